import type { Change, ChangesReply } from '../../client/results.ts';
import { isInitialRevision } from '../../src/wire/limits.ts';
import { truncateText } from '../../src/wire/text.ts';
import { clientCommand, reportNoResult } from '../program/command-context.ts';
import { UsageError } from '../program/command-spec.ts';
import { formatCount, print, printError, printTable, quoteIfNeeded } from '../program/output.ts';
import { formatLocalTime } from '../program/times.ts';

/** The most characters of a value at a terminal. */
const MAX_VALUE_WIDTH = 40;

export const changes = clientCommand({
  name: 'changes',
  about: 'prints what has happened to keys, when, and who did it',
  usage: 'changes [PREFIX] [--since TIME | --from REV]',
  details: `Prints a line for each change of a key that begins with PREFIX, oldest first: its time, the user, its revision, "set" or "remove",
the key, the value, and the value before. In a pipe there are tabs between these. There is no user if nobody had logged in, or if a
lease has ended by itself. If you have all rights, changes of rights and refused logins are in the list as well.

TIME is local time, as "2026-12-22 18:00", 18:00, yesterday or "yesterday 18:00". With 2h the list begins two hours ago. The nodes
keep only the latest changes (see raftline serve --help). If earlier changes are missing, a message says so. Exits with 1 if no change
is known.

  raftline changes /app/ --since yesterday
  raftline changes --since 2h --json | jq 'select(.user == "ann")'
  raftline export /app/ --at 18:00     all keys as they were then`,
  flags: {
    since: { type: 'time', about: 'begin at this time' },
    from: { type: 'integer', value: 'REV', about: 'begin with this revision', min: 1 },
    json: { type: 'boolean', about: 'a JSON object for each change' },
  },
  arity: [0, 1],
  async perform(invocation, { client, signal }) {
    const [prefix = ''] = invocation.args;
    const { since, from, json, quiet } = invocation.flags;
    if (since !== undefined && from !== undefined)
      throw new UsageError('changes: give --since or --from, not both');
    const time = typeof since === 'number' ? new Date(since) : undefined;
    const fields = { prefix, since: time?.toISOString(), from };
    let changeCount = 0;
    let page: ChangesReply | undefined;
    do {
      const after: string | undefined = page?.next ?? undefined;
      page = (await client.request('changes', { ...fields, after }, signal && { signal })) as ChangesReply;
      if (after === undefined && !quiet) warnIfCompacted(page, time, from);
      changeCount += page.changes.length;
      if (json) for (const change of page.changes) await print(JSON.stringify(change));
      else
        await printTable(
          ['TIME', 'USER', 'REVISION', 'CHANGE', 'KEY', 'VALUE', 'BEFORE'],
          page.changes.map(rowOf),
        );
    } while (page.next !== null && !signal?.aborted);
    if (changeCount > 0) return 0;
    return reportNoResult(
      invocation,
      `changes ${quoteIfNeeded(prefix)} at ${client.address}: no change is known since then`,
    );
  },
});

/** Says on standard error that the nodes have forgotten a part of what was asked for. */
function warnIfCompacted({ before, oldest }: ChangesReply, since: Date | undefined, from: unknown): void {
  const isComplete =
    isInitialRevision(oldest.rev) ||
    before.rev > oldest.rev ||
    (typeof from === 'number' && from > oldest.rev) ||
    (since !== undefined && oldest.time !== undefined && Date.parse(oldest.time) < since.getTime());
  if (isComplete) return;
  const time = oldest.time === undefined ? '' : `, of ${formatLocalTime(oldest.time)}`;
  printError(
    `changes: what happened up to revision ${oldest.rev}${time} is forgotten (serve --history-time keeps more)`,
  );
}

function rowOf(change: Change): string[] {
  const { time, user = '', rev } = change;
  const attribution = [formatLocalTime(time), quoteOrEmpty(user), String(rev)];
  if (change.type === 'access') {
    const { op, name = '', about = '', count: failedLogins, address } = change;
    if (failedLogins === undefined) return [...attribution, op, quoteOrEmpty(name), quoteOrEmpty(about), ''];
    const message = `${formatCount(failedLogins, 'login')} refused${address ? `, the last from ${address}` : ''}`;
    return [...attribution, op, quoteOrEmpty(name), message, ''];
  }
  const value = change.type === 'set' ? quotedValue(change.value) : '';
  return [
    ...attribution,
    change.type,
    quoteIfNeeded(change.key),
    value,
    change.prev ? quotedValue(change.prev.value) : '',
  ];
}

/** A name or a text that may be missing. */
function quoteOrEmpty(text: string): string {
  return text === '' ? '' : quoteIfNeeded(text);
}

function quotedValue(value: string): string {
  if (!process.stdout.isTTY) return quoteIfNeeded(value);
  // Escapes make a text longer, so it is shortened after them, too. The quotes and the ellipsis have room.
  return truncateText(quoteIfNeeded(truncateText(value, MAX_VALUE_WIDTH)), MAX_VALUE_WIDTH + 3);
}
