import type { Cached, Services } from '../../client/client.ts';
import type { ClusterEvent, HistoryEvent, WatchUpdate } from '../../client/results.ts';
import { rejectAtPrompt } from '../coordination/lock.ts';
import { ChildCommand, EXIT_NOT_FOUND } from '../program/child-command.ts';
import {
  type CommandContext,
  clientCommand,
  reportNoResult,
  runUntilStopped,
  whenAborted,
} from '../program/command-context.ts';
import { type Invocation, UsageError } from '../program/command-spec.ts';
import { colourise, formatCount, print, printError, printTable, quoteIfNeeded } from '../program/output.ts';
import { formatLocalTime } from '../program/times.ts';

export const watch = clientCommand({
  name: 'watch',
  staysConnected: true,
  about: 'prints what happens to keys, or runs a command when they change',
  usage: 'watch PREFIX [--from REV] [--who] | watch PREFIX -- COMMAND… | watch --cluster',
  details: `Prints a line for each event, with tabs: revision, "set", key, value; or revision, "remove", key. Some keys and values are printed as
JSON strings, as with raftline list. It continues until Ctrl-C, even when a node is lost. If the cluster no longer has all events, a
line with the revision and "reset" comes, and then all present keys, as if they were set. With --who the time and the user of the
change come last on each line.

With a COMMAND it runs the command at the start, and again after each change of the keys. COMMAND gets the present keys on standard
input, one JSON object with "key", "value" and "mod" on each line, and their revision in RAFTLINE_REV. It never runs twice at the
same time: after changes during a run, it runs once more. If it fails, a message is printed, and it runs again after the next change.

  raftline watch /app/
  raftline watch /app/ --from 42     what happened since, from revision 42 on
  raftline watch /nginx/ -- ./write-config-and-reload
  raftline watch --cluster           a line when another node leads, or the members change`,
  flags: {
    from: { type: 'integer', value: 'REV', about: 'begin with this revision', min: 1 },
    who: { type: 'boolean', about: 'also print when each change was made, and by whom' },
    cluster: { type: 'boolean', about: 'watch the leader and the members instead of keys' },
    json: { type: 'boolean', about: 'a JSON object for each event' },
  },
  arity: [0, 1],
  takesCommand: true,
  async perform(invocation, context) {
    const { from, who, cluster } = invocation.flags;
    const [prefix] = invocation.args;
    const hasCommand = invocation.childArgv.length > 0;
    if (cluster && (prefix !== undefined || from !== undefined || who || hasCommand)) {
      throw new UsageError('watch: --cluster stands alone, without a prefix, --from, --who or a command');
    }
    if (!cluster && prefix === undefined) {
      throw new UsageError('watch: which keys? Give a prefix, "" for all of them, or --cluster');
    }
    if (hasCommand && (from !== undefined || who))
      throw new UsageError('watch: a command gets the keys as they are now: leave out --from and --who');
    if (hasCommand) rejectAtPrompt('watch', context);
    return runUntilStopped(context, async signal => {
      try {
        if (hasCommand) return await runOnChanges(prefix ?? '', invocation.childArgv, context, signal);
        if (cluster) await watchCluster(invocation, context, signal);
        else await watchKeys(prefix ?? '', invocation, context, signal);
      } catch (error) {
        if (!signal.aborted) throw error;
      }
      return 0;
    });
  },
});

/** Remembers whether caches have changed, so that no change is missed while a command runs. */
export class ChangeTracker {
  #isDirty = false;
  #wake = () => {};

  track(cache: Cached | Services): void {
    const markDirty = () => {
      this.#isDirty = true;
      this.#wake();
    };
    cache.onChange(markDirty);
    void cache.ended.then(markDirty);
  }

  /** Forgets all changes until now, since the caller is about to read the caches. */
  markSeen(): void {
    this.#isDirty = false;
  }

  /** Resolves when something has changed since the last call, or since `seen`, or when the signal is aborted. */
  async waitForChange(signal: AbortSignal): Promise<void> {
    if (!this.#isDirty && !signal.aborted) {
      await new Promise<void>(resolve => {
        this.#wake = resolve;
        signal.addEventListener('abort', this.#wake);
      });
      signal.removeEventListener('abort', this.#wake);
    }
    this.markSeen();
  }
}

/** Runs a command now, and again after each change of the keys, until the signal is aborted. */
async function runOnChanges(
  prefix: string,
  argv: readonly string[],
  { client }: CommandContext,
  signal: AbortSignal,
): Promise<number> {
  const cache = client.cached(prefix);
  await Promise.race([cache.ready, whenAborted(signal)]);
  const changeTracker = new ChangeTracker();
  changeTracker.track(cache);
  while (!signal.aborted) {
    const { rev } = cache;
    const lines = cache
      .entries()
      .map(({ key, value, mod, lease }) => JSON.stringify({ key, value, mod, lease }));
    const input = lines.map(line => `${line}\n`).join('');
    const env = { RAFTLINE_REV: String(rev), RAFTLINE_PREFIX: prefix };
    const status = await new ChildCommand(argv, { commandName: 'watch', env, input }).waitForExit();
    if (status === EXIT_NOT_FOUND) return status;
    if (status !== 0 && !signal.aborted)
      printError(
        `watch ${quoteIfNeeded(prefix)}: ${quoteIfNeeded(argv[0] ?? '')} exited with ${status} at revision ${rev}`,
      );
    await changeTracker.waitForChange(signal);
    if (cache.failure !== undefined) throw cache.failure;
  }
  return 0;
}

export const history = clientCommand({
  name: 'history',
  about: 'prints what has happened to a key',
  usage: 'history KEY [--from REV] [--who]',
  details: `Prints a line for each change, oldest first: its revision, its time, the user who made it, "set" or "remove", and the value. There is
no user if nobody had logged in. In a pipe the line has tabs: revision, "set" and the value, or revision and "remove". With --who
the time and the user come last there. The nodes keep only the latest changes of the whole store (see raftline serve --help). If
earlier changes may be missing, a message says so. Exits with 1 if no change is known.

  raftline history /app/db
  raftline get /app/db --rev 41      the value as it was then
  raftline get /app/db --rev 41 --raw | raftline set /app/db -     and there it is again`,
  flags: {
    from: { type: 'integer', value: 'REV', about: 'begin with this revision', min: 1 },
    who: { type: 'boolean', about: 'in a pipe, too, print when each change was made, and by whom' },
    json: { type: 'boolean', about: 'a JSON object for each change, with what was there before' },
  },
  arity: [1, 1],
  async perform(invocation, { client, signal }) {
    const [key = ''] = invocation.args;
    const { from = 1, who, json } = invocation.flags;
    const keyHistory = await client.history(key, { from: Number(from), ...(signal && { signal }) });
    if (json) for (const event of keyHistory.events) await print(JSON.stringify(event));
    else await printChanges(keyHistory.events, who === true);
    const errorPrefix = `history ${quoteIfNeeded(key)} at ${client.address}`;
    if (keyHistory.events.length === 0)
      return reportNoResult(
        invocation,
        `${errorPrefix}: no change is known since revision ${keyHistory.from}`,
      );
    const isComplete = keyHistory.from <= Number(from) || keyHistory.events[0]?.prev === null;
    if (!isComplete && !invocation.flags.quiet)
      printError(`${errorPrefix}: what happened before revision ${keyHistory.from} is forgotten`);
    return 0;
  },
});

/**
 * At a terminal the value comes last, since it may be long. In a pipe it stays where scripts expect it, and nothing follows
 * unless it is asked for.
 */
function printChanges(events: readonly HistoryEvent[], showsAttribution: boolean): Promise<void> {
  const rows = events.map(event => {
    const { rev, type, time, user = '' } = event;
    const change = type === 'set' ? [type, quoteIfNeeded(event.value)] : [type];
    const who = [formatLocalTime(time), quotedName(user)];
    if (process.stdout.isTTY) return [String(rev), ...who, ...change];
    return [String(rev), ...change, ...(showsAttribution ? [...(type === 'set' ? [] : ['']), ...who] : [])];
  });
  return printTable(['REVISION', 'TIME', 'USER', 'CHANGE', 'VALUE'], rows);
}

/** The name in a certificate can have any characters. */
function quotedName(name: string): string {
  return name === '' ? '' : quoteIfNeeded(name);
}

async function watchKeys(
  prefix: string,
  invocation: Invocation,
  { client }: CommandContext,
  signal: AbortSignal,
): Promise<void> {
  const { from, who } = invocation.flags;
  const options = { signal, ...(typeof from === 'number' && { from }), ...(who === true && { who }) };
  for await (const update of client.watch(prefix, options)) {
    const lines = invocation.flags.json ? jsonLines(update) : eventLines(update, who === true);
    await print(lines.join('\n'));
    if (update.type === 'reset') {
      const keys = formatCount(update.entries.length, 'key');
      printError(
        `watch ${quoteIfNeeded(prefix)}: what happened before revision ${update.rev} is compacted; ${keys} now`,
      );
    }
  }
}

function eventLines(update: WatchUpdate, showsAttribution: boolean): string[] {
  if (update.type === 'reset') {
    const entries = update.entries.map(({ key, value, mod }) =>
      line(mod, 'set', quoteIfNeeded(key), quoteIfNeeded(value ?? '')),
    );
    return [line(update.rev, 'reset'), ...entries];
  }
  const { rev, time, user = '' } = update;
  const who = showsAttribution ? [formatLocalTime(time), quotedName(user)] : [];
  return update.events.map(event =>
    event.type === 'set'
      ? line(rev, colourise('good', 'set'), quoteIfNeeded(event.key), quoteIfNeeded(event.value), ...who)
      : line(
          rev,
          colourise('bad', 'remove'),
          quoteIfNeeded(event.key),
          ...(showsAttribution ? ['', ...who] : []),
        ),
  );
}

function jsonLines(update: WatchUpdate): string[] {
  if (update.type === 'reset') return [JSON.stringify(update)];
  const { type, events, ...metadata } = update;
  return events.map(event => JSON.stringify({ ...metadata, ...event }));
}

async function watchCluster(
  invocation: Invocation,
  { client }: CommandContext,
  signal: AbortSignal,
): Promise<void> {
  for await (const event of client.watchCluster({ signal })) {
    await print(invocation.flags.json ? JSON.stringify(event) : clusterLine(event));
  }
}

function clusterLine(event: ClusterEvent): string {
  if (event.type === 'leader') {
    return line('leader', event.id ?? 'none', event.address ?? '', `term ${event.term}`);
  }
  return line('members', ...event.members.map(({ id, address, role }) => `${id} ${address} ${role}`));
}

function line(...fields: readonly (string | number)[]): string {
  return fields.join('\t');
}
