import { hostname } from 'node:os';
import { ClientError } from '../../client/errors.ts';
import type { Turn } from '../../client/recipes/lead.ts';
import type { Leadership, Lock } from '../../client/recipes/lock.ts';
import { ChildCommand, exitCodeForSignal } from '../program/child-command.ts';
import {
  type CommandContext,
  clientCommand,
  printConfirmation,
  reportNoResult,
  runUntilStopped,
  whenAborted,
} from '../program/command-context.ts';
import { type Flag, type Invocation, UsageError } from '../program/command-spec.ts';
import { print, printError, quoteIfNeeded } from '../program/output.ts';

export const TTL_FLAG: Flag = {
  type: 'seconds',
  about: 'seconds after which it ends when this process is gone (10)',
  min: 1,
};

const DEFAULT_TTL_SECONDS = 10;
/**
 * Milliseconds for each second of `ttl`. When a lock is lost, a tenth of its `ttl` is left before another client can
 * get it. The command has this time to end.
 */
const LOST_GRACE_MS_PER_TTL_SECOND = 100;
/**
 * Milliseconds for each second of `ttl` that the command has to end when this process is killed. The lock is held for
 * longer than that.
 */
const ORPHAN_GRACE_MS_PER_TTL_SECOND = 300;
/** Milliseconds that background processes of the command have to end after it. */
const STOP_TIMEOUT_MS = 10_000;
/** Milliseconds until the user is told that no node has recorded the run yet. From then on, Ctrl-C ends the wait. */
const UNRECORDED_WARNING_DELAY_MS = 2_000;
/** The exit status when the lock or leadership is lost. */
const EXIT_LOCK_LOST = 3;
/** The exit status when no node answered in time. */
const EXIT_NO_REPLY = 3;
/**
 * The exit status when another client holds the lock. It means "try again later" in sysexits.h, and commands hardly
 * ever use it.
 */
const EXIT_LOCK_HELD = 75;

export const lock = clientCommand({
  name: 'lock',
  staysConnected: true,
  hasSession: true,
  about: 'runs a command while holding a lock',
  usage: 'lock NAME [--wait SECONDS | --once RUN] -- COMMAND…',
  details: `Waits for the lock, runs COMMAND, and releases the lock. Clients get the lock in the order in which they came. raftline exits with
the status of COMMAND. Signals go to COMMAND and to all processes that it has started. Processes that are left when COMMAND ends
are ended before the lock is released, unless they have their own process group (setsid).

COMMAND gets the fencing token in RAFTLINE_FENCE, and the key of the lock in RAFTLINE_LOCK_KEY. A change with the condition
"if":{"key":RAFTLINE_LOCK_KEY,"create":RAFTLINE_FENCE} is refused when the lock is no longer held.

If no node can be reached in time, the lock is lost. Then COMMAND and its processes get SIGTERM and soon after SIGKILL (on
Windows they end at once), and the exit status is 3. When --wait is over, the exit status is ${EXIT_LOCK_HELD} if another client holds the
lock, and 3 if no node answered. It is 127 if COMMAND does not exist.

With --once, COMMAND succeeds only once for each RUN, such as a date, even if another machine starts a moment later. Others wait
until it is done, and exit with 0. If it fails, the next of them tries, up to 3 times. The cluster forgets the RUN after a day.

  raftline lock report -- ./make-report
  raftline lock report --wait 0 -- ./make-report     only if nobody holds it
  raftline lock report --once "$(date +\\%F)" -- ./make-report     in a crontab, on several machines`,
  flags: {
    ttl: TTL_FLAG,
    json: { type: 'boolean', about: 'changes nothing: only COMMAND prints' },
    wait: { type: 'seconds', about: 'give up after this time; with 0, ask only once' },
    once: { type: 'string', value: 'RUN', about: 'only if no machine has done this run yet' },
    'conflict-exit-code': {
      type: 'integer',
      value: 'N',
      about: `the exit status when another holds it after --wait (${EXIT_LOCK_HELD})`,
    },
  },
  arity: [1, 1],
  takesCommand: true,
  async perform(invocation, context) {
    const [name = ''] = invocation.args;
    if (invocation.childArgv.length === 0)
      throw new UsageError('lock: the command is missing: put it after --, as in lock a -- ls');
    rejectAtPrompt('lock', context);
    if (invocation.flags.once !== undefined && invocation.flags.wait !== undefined)
      throw new UsageError('lock: --once waits until the run is done: leave out --wait');
    const labels = { verb: 'lock', what: `lock ${quoteIfNeeded(name)}` };
    return runUntilStopped(context, async stopSignal => {
      if (invocation.flags.once !== undefined) return runOnce(name, invocation, context, stopSignal, labels);
      const handle = await acquireLock(name, invocation, context, stopSignal);
      if (typeof handle === 'number') return handle;
      return runWhileHeld(invocation, handle, stopSignal, labels).finally(() => releaseQuietly(handle));
    });
  },
});

/** Throws at the prompt, since a command needs the terminal for itself. */
export function rejectAtPrompt(commandName: string, { isPrompt }: CommandContext): void {
  if (!isPrompt) return;
  throw new UsageError(
    `${commandName}: a command would share the terminal with this prompt; run it from a shell`,
  );
}

/** Waits for the lock. Resolves with an exit status if the wait was ended. */
async function acquireLock(
  name: string,
  invocation: Invocation,
  { client }: CommandContext,
  stopSignal: AbortSignal,
): Promise<Lock | number> {
  const { wait, ttl } = invocation.flags;
  const waitOption = typeof wait === 'number' ? { wait } : {};
  try {
    return await client.lock(name, { ttl: ttlOrDefault(ttl), signal: stopSignal, ...waitOption });
  } catch (error) {
    if (stopSignal.aborted) return exitCodeForSignal(stopSignal.reason);
    // Only the end of the wait has a holder, which is undefined if no node has answered.
    if (!(error instanceof ClientError) || !('holder' in error.failure)) throw error;
    const { holder } = error.failure;
    const message =
      typeof holder === 'string'
        ? `it is held by another, ${quoteIfNeeded(holder)}`
        : `no answer within ${wait} s; see how the nodes are (raftline status)`;
    printError(`lock ${quoteIfNeeded(name)} at ${client.address}: ${message}`);
    return typeof holder === 'string'
      ? Number(invocation.flags['conflict-exit-code'] ?? EXIT_LOCK_HELD)
      : EXIT_NO_REPLY;
  }
}

/** Runs the command, unless another client has done this run. Resolves with 0 if it is done, here or there. */
async function runOnce(
  name: string,
  invocation: Invocation,
  { client }: CommandContext,
  stopSignal: AbortSignal,
  labels: MessageLabels,
): Promise<number> {
  const waitController = new AbortController();
  const endWait = () => waitController.abort();
  stopSignal.addEventListener('abort', endWait);
  let status = 0;
  let warningTimer: NodeJS.Timeout | undefined;
  const warnUnrecorded = () => {
    printError(
      `${labels.what}: the command has succeeded, but this is not recorded: it waits until a node answers`,
    );
    if (stopSignal.aborted) endWait();
    else stopSignal.addEventListener('abort', endWait);
  };
  const work = async ({ signal: lost, fence, guard }: Turn) => {
    // From now on, signals are for the command.
    stopSignal.removeEventListener('abort', endWait);
    status = await runWhileHeld(invocation, { key: guard.key, fence, lost }, stopSignal, labels);
    if (status === 0) {
      warningTimer = setTimeout(warnUnrecorded, UNRECORDED_WARNING_DELAY_MS);
      return;
    }
    // An error says that the run is not done. This program does not try it again.
    waitController.abort();
    throw new Error(`exit status ${status}`);
  };
  try {
    const options = { ttl: ttlOrDefault(invocation.flags.ttl), signal: waitController.signal };
    await client.once(name, String(invocation.flags.once), work, options);
    return 0;
  } catch (error) {
    if (status !== 0) return status;
    if (stopSignal.aborted) return exitCodeForSignal(stopSignal.reason);
    throw error;
  } finally {
    clearTimeout(warningTimer);
  }
}

function ttlOrDefault(ttl: unknown): number {
  return typeof ttl === 'number' ? ttl : DEFAULT_TTL_SECONDS;
}

/** The verb that runs a command, and the name of what it holds. */
interface MessageLabels {
  readonly verb: string;
  readonly what: string;
}

/**
 * Runs the command of a verb while a lock or a leadership is held. Resolves when all processes of the command have
 * ended, with the exit status of the command, or with `EXIT_LOCK_LOST`.
 */
async function runWhileHeld(
  { childArgv, flags }: Invocation,
  handle: Pick<Lock, 'key' | 'fence' | 'lost'>,
  stopSignal: AbortSignal,
  { verb: commandName, what: subject }: MessageLabels,
): Promise<number> {
  // The user has already stopped this program, before the command was started.
  if (stopSignal.aborted) return exitCodeForSignal(stopSignal.reason);
  const ttl = ttlOrDefault(flags.ttl);
  const env = { RAFTLINE_FENCE: String(handle.fence), RAFTLINE_LOCK_KEY: handle.key };
  const child = new ChildCommand(childArgv, {
    commandName,
    env,
    stopTimeout: ttl * ORPHAN_GRACE_MS_PER_TTL_SECOND,
  });
  const onLost = () => {
    printError(
      `${subject} is lost (${abortReason(handle.lost)}): ending ${quoteIfNeeded(childArgv[0] ?? '')}`,
    );
    void child.terminate(ttl * LOST_GRACE_MS_PER_TTL_SECOND);
  };
  if (handle.lost.aborted) onLost();
  else handle.lost.addEventListener('abort', onLost, { once: true });
  const status = await child.status;
  await child.terminate(STOP_TIMEOUT_MS);
  handle.lost.removeEventListener('abort', onLost);
  return handle.lost.aborted ? EXIT_LOCK_LOST : status;
}

/** Releases what a command has needed. If that fails, the client reports it when it is closed. */
async function releaseQuietly(handle: Lock | Leadership): Promise<void> {
  await ('release' in handle ? handle.release() : handle.resign()).catch(() => {});
}

export const elect = clientCommand({
  name: 'elect',
  staysConnected: true,
  hasSession: true,
  about: 'prints the leader of an election, or takes part in it',
  usage: 'elect NAME | elect NAME VALUE | elect NAME [VALUE] -- COMMAND…',
  details: `With only a NAME it prints the value of the leader, and exits with 1 if nobody leads.

With a VALUE it waits until it is the leader, says so, and leads until Ctrl-C. With a COMMAND it leads while COMMAND runs, and exits
with the status of COMMAND. The default VALUE is then this host and process. COMMAND gets the same variables and signals as with
raftline lock.

The exit status is 3 when the leadership is lost, since no node could be reached in time.

  raftline elect scheduler
  raftline elect scheduler "$(hostname)"
  raftline elect scheduler "$(hostname)" -- ./scheduler`,
  flags: { ttl: TTL_FLAG, json: { type: 'boolean', about: 'print the leader as a JSON object' } },
  arity: [1, 2],
  takesCommand: true,
  async perform(invocation, context) {
    const [name = '', valueArg] = invocation.args;
    const hasCommand = invocation.childArgv.length > 0;
    if (valueArg === undefined && !hasCommand) return printLeader(name, invocation, context);
    if (hasCommand) rejectAtPrompt('elect', context);
    const value = valueArg ?? `${hostname()} ${process.pid}`;
    return runUntilStopped(context, async stopSignal => {
      let leadership: Leadership;
      try {
        leadership = await context.client.elect(name, value, {
          ttl: ttlOrDefault(invocation.flags.ttl),
          signal: stopSignal,
        });
      } catch (error) {
        if (stopSignal.aborted) return hasCommand ? exitCodeForSignal(stopSignal.reason) : 0;
        throw error;
      }
      const subject = `the leadership of ${quoteIfNeeded(name)}`;
      if (hasCommand)
        return runWhileHeld(invocation, leadership, stopSignal, { verb: 'elect', what: subject }).finally(
          () => releaseQuietly(leadership),
        );
      const { key, fence, lost } = leadership;
      if (invocation.flags.json) await print(JSON.stringify({ name, value, key, fence }));
      else
        await printConfirmation(
          invocation,
          `${quoteIfNeeded(value)} leads ${quoteIfNeeded(name)}, fence ${fence}`,
        );
      await whenAborted(AbortSignal.any([stopSignal, lost]));
      await leadership.resign().catch(() => {});
      if (!lost.aborted) return 0;
      printError(`elect ${quoteIfNeeded(name)}: the leadership is lost (${abortReason(lost)})`);
      return EXIT_LOCK_LOST;
    });
  },
});

async function printLeader(
  name: string,
  invocation: Invocation,
  { client, signal }: CommandContext,
): Promise<number> {
  const leader = await client.leader(name, signal && { signal });
  if (leader === null)
    return reportNoResult(invocation, `elect ${quoteIfNeeded(name)} at ${client.address}: nobody leads`);
  await print(invocation.flags.json ? JSON.stringify({ name, ...leader }) : leader.value);
  return 0;
}

function abortReason({ reason }: AbortSignal): string {
  return reason instanceof Error ? reason.message : String(reason);
}
