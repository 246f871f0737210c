import type { Client } from '../../../client/client.ts';
import { LEASED_OMISSION_WARNING } from '../../../client/keys/history.ts';
import type { Change, ChangesReply } from '../../../client/results.ts';
import { findLayer } from '../../../client/tooling/read/environment.ts';
import { readInheritedChanges } from '../../../client/tooling/read/inherited-changes.ts';
import { startsInSkippedRevisions } from '../../../client/tooling/read/states.ts';
import { parseOnly } from '../../../client/views/layer-names.ts';
import { isInitialRevision } from '../../../src/wire/limits.ts';
import { truncateText } from '../../../src/wire/text.ts';
import { keyPrefix } from '../../options/prefix.ts';
import { clientCommand, reportNoResult, sendRequest } from '../../program/command-context.ts';
import { UsageError } from '../../program/command-spec.ts';
import { formatCount, print, printError, printTable, quoteIfNeeded } from '../../program/output.ts';
import { formatLocalTime, formatVersionTime, parseTime } from '../../program/times.ts';
import { loadMasking, maskChange, REVEAL_FLAG } from '../../review/sensitive.ts';

const MAX_VALUE_WIDTH = 40;
const CONTEXT_CHARACTERS = 15;

export const changes = clientCommand({
  name: 'changes',
  about: 'prints the audit log: what changed, when, and by whom',
  usage: 'changes [[only:]PREFIX] [--since TIME | --from REV] [--reveal]',
  details: `Prints one line per change under PREFIX, oldest first, and exits with 1 if there are none. Nodes
retain only recent history, and a warning says if earlier changes are gone.

changes reads the environment: for a layer, it includes the changes that the layer inherits from its bases.
Write only:PREFIX to leave those out.`,
  examples: [
    'raftline changes /app/ --since yesterday',
    `raftline changes --since 2h --json | jq 'select(.user == "ann")'`,
  ],
  flags: {
    since: {
      type: 'time',
      about: 'start at this time, such as 18:00, yesterday, or 2h for two hours ago',
    },
    from: { type: 'integer', value: 'REV', about: 'start at this revision', min: 1 },
    ...REVEAL_FLAG,
    json: { type: 'boolean', about: 'print a JSON object for each change' },
  },
  arity: [0, 1],
  isListing: () => true,
  async perform(invocation, { client, signal }) {
    const { prefix, isAlone } = parseOnly(invocation.args[0] ?? '');
    const { since, from, json, quiet } = invocation.flags;
    if (since !== undefined && from !== undefined)
      throw new UsageError('changes: --since and --from are mutually exclusive');
    const time = since === undefined ? undefined : new Date(parseTime(since) as number);
    const fields = { prefix, since: time?.toISOString(), from };
    const layer = isAlone
      ? undefined
      : await findLayer(client, keyPrefix(prefix), time ?? (from && from - 1), { signal });
    const inherited =
      layer === undefined
        ? undefined
        : await readInheritedChanges(client, layer, prefix, { since: time, from, signal });
    const isMasked = await loadMasking(invocation, client, [...(inherited?.bases.keys() ?? [])]);
    let pending = inherited?.events ?? [];
    let changeCount = 0;
    let untimedCount = 0;
    let page: ChangesReply | undefined;
    do {
      const after: string | undefined = page?.next ?? undefined;
      page = await sendRequest({ client, signal }, 'changes', { ...fields, after });
      if (after === undefined && !quiet) {
        // The history of an environment is complete only as far back as that of each layer.
        const [name, first] = [...(inherited?.bases ?? [])].reduce(
          (latest, base) => (base[1].oldest.rev > latest[1].oldest.rev ? base : latest),
          [prefix, page],
        );
        await warnIfCompacted(client, name, first, time, from);
      }
      if (after === undefined && !quiet && page.omitsLeased)
        printError(`changes: ${LEASED_OMISSION_WARNING}`);
      const lastRev = page.next === null ? Infinity : (page.changes.at(-1)?.rev ?? 0);
      const merged = [...pending.filter(({ rev }) => rev <= lastRev), ...page.changes].sort(
        (a, b) => a.rev - b.rev,
      );
      pending = pending.filter(({ rev }) => rev > lastRev);
      changeCount += merged.length;
      untimedCount += merged.filter(change => change.time === undefined).length;
      const shown = merged.map(change => (change.type === 'access' ? change : maskChange(change, isMasked)));
      if (json) for (const change of shown) await print(JSON.stringify(change));
      else
        await printTable(
          [
            'TIME',
            'USER',
            'REVISION',
            'CHANGE',
            'KEY',
            'VALUE',
            'BEFORE',
            ...(merged.some(change => 'message' in change) ? ['MESSAGE'] : []),
          ],
          shown.map(rowOf),
        );
    } while (page.next !== null && !signal?.aborted);
    if (time !== undefined && untimedCount > 0 && !quiet)
      printError(
        `changes: ${formatCount(untimedCount, 'change')} without a timestamp may be older than --since`,
      );
    if (changeCount > 0) return 0;
    return reportNoResult(
      invocation,
      `changes ${quoteIfNeeded(prefix)} at ${client.address}: no changes found`,
    );
  },
});

async function warnIfCompacted(
  client: Client,
  prefix: string,
  { before, oldest }: ChangesReply,
  since: Date | undefined,
  from: number | undefined,
): Promise<void> {
  const isComplete =
    isInitialRevision(oldest.rev) ||
    before.rev > oldest.rev ||
    (from !== undefined && from > oldest.rev) ||
    (since !== undefined && oldest.time !== undefined && Date.parse(oldest.time) < since.getTime());
  if (isComplete || (from !== undefined && (await startsInSkippedRevisions(client, { prefix }, from))))
    return;
  const time = oldest.time === undefined ? '' : `, of ${formatLocalTime(oldest.time)}`;
  printError(
    `changes: history up to revision ${oldest.rev}${time} has been compacted (serve --history-time keeps more)`,
  );
}

function rowOf(change: Change): string[] {
  const { time, user = '', rev } = change;
  const attribution = [formatVersionTime(time), quoteOrEmpty(user), String(rev)];
  if (change.type === 'access') {
    const { op, name = '', about = '', count: failedLogins, address } = change;
    if (failedLogins === undefined) return [...attribution, op, quoteOrEmpty(name), quoteOrEmpty(about), ''];
    const message = `${formatCount(failedLogins, 'login')} refused${address ? `, the last from ${address}` : ''}`;
    return [...attribution, op, quoteOrEmpty(name), message, ''];
  }
  const [value, previous] = [change.type === 'set' ? change.value : undefined, change.prev?.value];
  const start = value === undefined || previous === undefined ? 0 : excerptStart(value, previous);
  return [
    ...attribution,
    change.type,
    quoteIfNeeded(change.key),
    ...[value, previous].map(text => (text === undefined ? '' : quotedValue(text, start))),
    ...(change.message === undefined ? [] : [quoteIfNeeded(change.message)]),
  ];
}

function quoteOrEmpty(text: string): string {
  return text === '' ? '' : quoteIfNeeded(text);
}

/** Where the excerpts of two long values begin, so that they include the first difference. */
export function excerptStart(a: string, b: string): number {
  let common = 0;
  while (common < a.length && a[common] === b[common]) common += 1;
  const fits = common < MAX_VALUE_WIDTH / 2 || Math.max(a.length, b.length) <= MAX_VALUE_WIDTH;
  return fits || a === b ? 0 : common - CONTEXT_CHARACTERS;
}

function quotedValue(whole: string, start: number): string {
  if (!process.stdout.isTTY) return quoteIfNeeded(whole);
  const value = start === 0 ? whole : `…${whole.slice(start)}`;
  // Escaping lengthens the string, so truncate again, leaving room for the quotes and the ellipsis.
  return truncateText(quoteIfNeeded(truncateText(value, MAX_VALUE_WIDTH)), MAX_VALUE_WIDTH + 3);
}
