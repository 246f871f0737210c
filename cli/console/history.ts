import type { Client, HistoryEvent } from '../../client/client.ts';
import { findLayer } from '../../client/tooling/read/environment.ts';
import { readInheritedChanges } from '../../client/tooling/read/inherited-changes.ts';
import { hasOutlineName } from '../../config/document/listing.ts';
import { describeOutlines } from '../review/outline-diff.ts';
import type { Masking } from '../review/sensitive.ts';
import type { History, HistoryEntry, Selection, Target } from './api.ts';
import { listedDiffs, type ValueChange } from './diffs.ts';
import { readMasking } from './masks.ts';

/** How many of the latest revisions to search for changes of a prefix. Each size is tried until enough are found. */
const HISTORY_WINDOWS = [64, 512, 4_096];

/** The latest changes of a target. In a layer, they include those of its bases that its applications have seen. */
export async function readHistory(client: Client, target: Selection, limit: number): Promise<History> {
  const { path, isPrefix, isAlone } = target;
  const [own, layer] = await Promise.all([
    latestEvents(client, target, limit + 1),
    isAlone ? undefined : findLayer(client, path),
  ]);
  const inherited =
    layer === undefined
      ? undefined
      : await readInheritedChanges(client, layer, isPrefix ? path : { key: path }, { from: own[limit]?.rev });
  const events = [...own, ...(inherited?.events ?? [])].sort((a, b) => b.rev - a.rev).slice(0, limit + 1);
  const isMasked = await readMasking(client, [layer ?? path, ...(inherited?.bases.keys() ?? [])]);
  const listedDiff = listedDiffs();
  const described = events.filter(({ key }) => isPrefix || key !== path);
  const outlines = await outlinesByRevision(client, described, isMasked);
  const entries = events.slice(0, limit).map((event): HistoryEntry => {
    const { key, rev, time, user, message } = event;
    const type = event.type === 'remove' ? 'removed' : event.version === 1 ? 'added' : 'changed';
    const change = changeOf(event);
    const diff = listedDiff(change, isMasked(key, change.before, change.after));
    return { key, rev, time, user, message, type, diff, members: outlines.get(rev)?.get(key) };
  });
  return { entries, hasMore: events.length > limit };
}

export function changeOf(event: HistoryEvent): ValueChange {
  return { before: event.prev?.value ?? null, after: event.type === 'set' ? event.value : null };
}

/** Describes the outlines that each revision has changed, with the values of that revision. */
async function outlinesByRevision(
  client: Client,
  events: readonly HistoryEvent[],
  isMasked: Masking,
): Promise<Map<number, Map<string, string[]>>> {
  const described = new Map<number, Map<string, string[]>>();
  for (const { rev } of events.filter(({ key }) => hasOutlineName(key))) {
    if (described.has(rev)) continue;
    const changes = events
      .filter(event => event.rev === rev)
      .map(event => [event.key, changeOf(event)] as const);
    const outlines = await describeOutlines(new Map(changes), {
      // `events` may have only some of the changes of its oldest revision.
      read: async key => ({
        before: (await client.getAt(key, rev - 1)).value,
        after: (await client.getAt(key, rev)).value,
      }),
      isMasked: (key, { before, after }) => isMasked(key, before, after),
    });
    described.set(rev, outlines);
  }
  return described;
}

/**
 * The last `count` changes of a target, newest first. Nodes list changes oldest first, so a prefix is first searched in
 * the latest revisions only.
 */
async function latestEvents(
  client: Client,
  { path, isPrefix }: Target,
  count: number,
): Promise<HistoryEvent[]> {
  const { rev } = await client.ping();
  const starts = isPrefix ? HISTORY_WINDOWS.map(revisions => rev - revisions).filter(from => from > 1) : [];
  let events: HistoryEvent[] = [];
  for (const from of [...starts, 1]) {
    events = [];
    for await (const change of client.changes(isPrefix ? path : { key: path }, { from })) {
      if (change.type !== 'set' && change.type !== 'remove') continue;
      events.push(change);
      if (events.length === 2 * count) events = events.slice(count);
    }
    if (events.length >= count) break;
  }
  // The sort is stable, so the keys of one revision stay in order.
  return events.slice(-count).sort((a, b) => b.rev - a.rev);
}
