import { hostname } from 'node:os';
import { currentPlatform } from '../../../client/connection/platform.ts';
import type { Turn } from '../../../client/coordination/lead.ts';
import type { Leadership, Lock } from '../../../client/coordination/lock.ts';
import { hasTime } from '../../../client/coordination/run-id.ts';
import { ClientError } from '../../../client/errors.ts';
import { type Timer, yieldToEventLoop } from '../../../src/ports/clock.ts';
import { ChildCommand } from '../../program/child-command.ts';
import {
  type CommandContext,
  clientCommand,
  printConfirmation,
  rejectAtPrompt,
  reportNoResult,
  runUntilStopped,
  whenAborted,
} from '../../program/command-context.ts';
import { type Flag, type Flags, type Invocation, UsageError } from '../../program/command-spec.ts';
import { closedPipeSignal, print, printError, quoteIfNeeded } from '../../program/output.ts';
import { reserveChildSignals, stopBySignal } from '../../program/signals.ts';
import { parseSeconds } from '../../program/times.ts';

export const TTL_FLAG = {
  type: 'seconds',
  about: 'the TTL of the lease, which expires if this process dies (default: 10)',
  min: 1,
} satisfies Flag;

const DEFAULT_TTL_SECONDS = 10;
/** The time from SIGTERM to SIGKILL after a loss. A lock counts as lost a tenth of its TTL before it can expire. */
const LOST_GRACE_MS_PER_TTL_SECOND = 100;
/** The child's grace period if this process is killed. The period ends before the lock expires. */
const ORPHAN_GRACE_MS_PER_TTL_SECOND = 300;
/** The grace period of background processes that outlive the child. */
const BACKGROUND_STOP_TIMEOUT_MS = 10_000;
/** The delay before warning that a `--once` run succeeded but is not recorded yet. Ctrl-C then cancels the wait. */
const UNRECORDED_WARNING_DELAY_MS = 2_000;
const EXIT_LOCK_LOST = 3;
const EXIT_NO_REPLY = 3;
/** EX_TEMPFAIL in sysexits.h, which child commands rarely use. */
const EXIT_LOCK_HELD = 75;

const LOCK_FLAGS = {
  ttl: TTL_FLAG,
  json: { type: 'boolean', about: 'has no effect' },
  wait: { type: 'seconds', about: 'give up after this time; 0 means do not wait' },
  once: {
    type: 'string',
    value: 'RUN',
    about: 'run COMMAND only if no machine has completed it for this id, such as a date',
  },
  keep: {
    type: 'string',
    value: 'TIME|forever',
    about: 'how long to record the RUN; required unless its id has a year or a Unix time',
  },
  'conflict-exit-code': {
    type: 'integer',
    value: 'N',
    about: `the exit status if the lock is still held after --wait (default: ${EXIT_LOCK_HELD})`,
  },
} satisfies Flags;

type LockInvocation = Invocation<typeof LOCK_FLAGS>;

export const lock = clientCommand({
  name: 'lock',
  staysConnected: true,
  hasSession: true,
  about: 'runs a command while holding a lock',
  usage: 'lock NAME [--wait SECONDS | --once RUN] [OPTIONS] -- COMMAND…',
  details: `Waits for the lock, runs COMMAND, and exits with its status. COMMAND gets the fencing token in
RAFTLINE_FENCE. If the lock is lost, COMMAND is terminated, and the exit status is ${EXIT_LOCK_LOST}.

With --once, a job that several machines start runs on only one of them. RUN is an id for that run, such as a
date. The other machines wait until the run has succeeded, and exit with 0.`,
  examples: [
    'raftline lock report -- ./make-report',
    'raftline lock report --once "$(date +\\%F)" -- ./make-report',
  ],
  flags: LOCK_FLAGS,
  arity: [1, 1],
  takesCommand: true,
  async perform(invocation, context) {
    const [name = ''] = invocation.args;
    if (invocation.childArgv.length === 0)
      throw new UsageError('lock: missing COMMAND: put it after --, as in lock a -- ls');
    rejectAtPrompt('lock', context);
    reserveChildSignals();
    const { once, wait, keep } = invocation.flags;
    if (once !== undefined && wait !== undefined)
      throw new UsageError('lock: --once and --wait are mutually exclusive');
    if (once === undefined && keep !== undefined) throw new UsageError('lock: --keep requires --once');
    const labels = { commandName: 'lock', subject: `lock ${quoteIfNeeded(name)}` };
    if (once !== undefined) {
      const job = { name, runId: once, keep: keepSecondsOf(once, keep), hasStarted: false };
      // Once the command has started, SIGHUP is only forwarded, and the command decides what it means.
      return runUntilStopped(
        context,
        stopSignal => runOnce(job, invocation, context, stopSignal, labels),
        () => job.hasStarted,
      );
    }
    return runUntilStopped(context, async stopSignal => {
      const handle = await acquireLock(name, invocation, context, stopSignal);
      if (typeof handle === 'number') return handle;
      return runWhileHeld(invocation, handle, stopSignal, labels).finally(() =>
        handle[Symbol.asyncDispose](),
      );
    });
  },
});

/** Waits for the lock. Resolves with an exit status instead if the wait times out or is cancelled. */
async function acquireLock(
  name: string,
  invocation: LockInvocation,
  { client }: CommandContext,
  stopSignal: AbortSignal,
): Promise<Lock | number> {
  const { wait, ttl } = invocation.flags;
  const waitOption = wait !== undefined ? { wait } : {};
  try {
    return await client.lock(name, { ttl: ttl ?? DEFAULT_TTL_SECONDS, signal: stopSignal, ...waitOption });
  } catch (error) {
    if (stopSignal.aborted) return stopBySignal(stopSignal.reason);
    // The error has a `holder` field only if the wait timed out. The field is undefined if no node responded.
    if (!(error instanceof ClientError) || !('holder' in error.failure)) throw error;
    const { holder } = error.failure;
    const message =
      typeof holder === 'string'
        ? `it is held by ${quoteIfNeeded(holder)}`
        : `no response within ${wait} s; check the cluster (raftline status)`;
    printError(`lock ${quoteIfNeeded(name)} at ${client.address}: ${message}`);
    return typeof holder === 'string'
      ? (invocation.flags['conflict-exit-code'] ?? EXIT_LOCK_HELD)
      : EXIT_NO_REPLY;
  }
}

interface Job {
  readonly name: string;
  readonly runId: string;
  /** In seconds. Undefined for the default of `client.once`. */
  readonly keep: number | undefined;
  hasStarted: boolean;
}

function keepSecondsOf(runId: string, keep: string | undefined): number | undefined {
  if (keep === undefined) {
    if (hasTime(runId)) return undefined;
    throw new UsageError(
      `lock: --once ${quoteIfNeeded(runId)} has no year or Unix time, so say how long to remember the run: add --keep forever if it must never run again, or a time, such as --keep 1d`,
    );
  }
  const seconds = keep === 'forever' ? Infinity : parseSeconds(keep);
  if (seconds !== undefined && seconds > 0) return seconds;
  throw new UsageError('lock: --keep must be a duration such as 90s, 12h or 7d, or forever');
}

/** Runs the command unless another client has completed this run. Resolves with 0 in either case. */
async function runOnce(
  job: Job,
  invocation: LockInvocation,
  { client }: CommandContext,
  stopSignal: AbortSignal,
  labels: MessageLabels,
): Promise<number> {
  const waitController = new AbortController();
  const cancelWait = () => waitController.abort();
  stopSignal.addEventListener('abort', cancelWait);
  let status = 0;
  let wasStopped = false;
  let warningTimer: Timer | undefined;
  const warnUnrecorded = () => {
    printError(`${labels.subject}: the command succeeded, but this is not recorded yet: waiting for a node`);
    if (stopSignal.aborted) cancelWait();
    else stopSignal.addEventListener('abort', cancelWait);
  };
  const work = async ({ signal: lost, fence, guard }: Turn) => {
    // From here on, signals are forwarded to the child instead of cancelling the wait.
    stopSignal.removeEventListener('abort', cancelWait);
    job.hasStarted = true;
    const onExit = () => {
      wasStopped = stopSignal.aborted;
    };
    status = await runWhileHeld(invocation, { key: guard.key, fence, lost }, stopSignal, labels, onExit);
    // If the child was stopped, the abort makes `once` reject, unless the child has recorded the run itself. If the
    // lock was lost, the abort keeps `once` from running the child again.
    const isLost = lost.aborted;
    if (wasStopped || isLost) waitController.abort();
    if (wasStopped && !isLost) return;
    // Throwing marks the attempt as failed.
    if (status !== 0) throw new Error(`exit status ${status}`);
    warningTimer = currentPlatform().clock.after(UNRECORDED_WARNING_DELAY_MS, warnUnrecorded);
  };
  try {
    const ttl = invocation.flags.ttl ?? DEFAULT_TTL_SECONDS;
    await client.once(job.name, job.runId, work, { ttl, keep: job.keep, signal: waitController.signal });
    return status;
  } catch (error) {
    if (wasStopped) printError(`${labels.subject}: the command was stopped, so the run is not done`);
    if (status !== 0) return status;
    if (stopSignal.aborted) return stopBySignal(stopSignal.reason);
    throw error;
  } finally {
    warningTimer?.stop();
  }
}

interface MessageLabels {
  readonly commandName: string;
  readonly subject: string;
}

/**
 * Runs the child while a lock or leadership is held. Resolves when its whole process tree has exited, with its exit
 * status or `EXIT_LOCK_LOST`. `onExit` is called as soon as the child itself is not running.
 */
async function runWhileHeld(
  { childArgv, flags }: Invocation<{ ttl: typeof TTL_FLAG }>,
  handle: Pick<Lock, 'key' | 'fence' | 'lost'>,
  stopSignal: AbortSignal,
  { commandName, subject }: MessageLabels,
  onExit = (): void => {},
): Promise<number> {
  // A stop signal arrived before the child was started.
  if (stopSignal.aborted) {
    onExit();
    return stopBySignal(stopSignal.reason);
  }
  const ttl = flags.ttl ?? DEFAULT_TTL_SECONDS;
  const env = { RAFTLINE_FENCE: String(handle.fence), RAFTLINE_LOCK_KEY: handle.key };
  const child = new ChildCommand(childArgv, {
    commandName,
    env,
    isWrapped: true,
    stopTimeout: ttl * ORPHAN_GRACE_MS_PER_TTL_SECOND,
  });
  const onLost = () => {
    printError(
      `${subject} is lost (${abortReason(handle.lost)}): terminating ${quoteIfNeeded(childArgv[0] ?? '')}`,
    );
    void child.terminate(ttl * LOST_GRACE_MS_PER_TTL_SECOND);
  };
  if (handle.lost.aborted) onLost();
  else handle.lost.addEventListener('abort', onLost, { once: true });
  const status = await child.status;
  // After Ctrl-C, the child's exit can arrive just before this process's own SIGINT.
  await yieldToEventLoop(currentPlatform().clock);
  onExit();
  await child.terminate(BACKGROUND_STOP_TIMEOUT_MS);
  handle.lost.removeEventListener('abort', onLost);
  return handle.lost.aborted ? EXIT_LOCK_LOST : status;
}

export const elect = clientCommand({
  name: 'elect',
  staysConnected: true,
  hasSession: true,
  about: 'prints the leader of an election, or campaigns in it',
  usage: 'elect NAME [VALUE] [-- COMMAND…]',
  details: `With only a NAME, elect prints the leader's value, or exits with 1 if there is no leader. With a
VALUE, it campaigns, and leads until Ctrl-C.

With a COMMAND, it leads while COMMAND runs, and treats COMMAND as raftline lock does. VALUE then defaults to
the host name and process id. If the leadership is lost, the exit status is ${EXIT_LOCK_LOST}.`,
  examples: ['raftline elect scheduler', 'raftline elect scheduler -- ./scheduler'],
  flags: { ttl: TTL_FLAG, json: { type: 'boolean', about: 'print the leader as a JSON object' } },
  arity: [1, 2],
  takesCommand: true,
  async perform(invocation, context) {
    const [name = '', valueArg] = invocation.args;
    const hasCommand = invocation.childArgv.length > 0;
    if (valueArg === undefined && !hasCommand) return printLeader(name, invocation, context);
    if (hasCommand) {
      rejectAtPrompt('elect', context);
      reserveChildSignals();
    }
    const value = valueArg ?? `${hostname()} ${process.pid}`;
    return runUntilStopped(context, async stopSignal => {
      let leadership: Leadership;
      try {
        leadership = await context.client.elect(name, value, {
          ttl: invocation.flags.ttl ?? DEFAULT_TTL_SECONDS,
          signal: stopSignal,
        });
      } catch (error) {
        if (stopSignal.aborted) return hasCommand ? stopBySignal(stopSignal.reason) : 0;
        throw error;
      }
      const subject = `the leadership of ${quoteIfNeeded(name)}`;
      const labels = { commandName: 'elect', subject };
      if (hasCommand)
        return runWhileHeld(invocation, leadership, stopSignal, labels).finally(
          leadership[Symbol.asyncDispose],
        );
      const { key, fence, lost } = leadership;
      const confirmation = `${quoteIfNeeded(value)} leads ${quoteIfNeeded(name)}, fence ${fence}`;
      if (invocation.flags.json) await print(JSON.stringify({ name, value, key, fence }));
      else await printConfirmation(invocation, confirmation);
      await whenAborted(AbortSignal.any([stopSignal, lost, closedPipeSignal()]));
      await leadership.resign().catch(() => {});
      if (!lost.aborted) return 0;
      printError(`elect ${quoteIfNeeded(name)}: the leadership is lost (${abortReason(lost)})`);
      return EXIT_LOCK_LOST;
    });
  },
});

async function printLeader(name: string, invocation: Invocation, context: CommandContext): Promise<number> {
  const { client, signal } = context;
  const leader = await client.leader(name, signal && { signal });
  const subject = `elect ${quoteIfNeeded(name)} at ${client.address}`;
  if (leader === null) return reportNoResult(invocation, `${subject}: there is no leader`);
  await print(invocation.flags.json ? JSON.stringify({ name, ...leader }) : leader.value);
  return 0;
}

function abortReason({ reason }: AbortSignal): string {
  return reason instanceof Error ? reason.message : String(reason);
}
