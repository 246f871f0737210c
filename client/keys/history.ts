import { formatIsoTime } from '../../src/text/time.ts';
import { byCodePoint } from '../../src/wire/key-order.ts';
import { isInitialRevision } from '../../src/wire/limits.ts';
import {
  explainRenumbering,
  explainSkip,
  generationOf,
  wasWrittenBy,
} from '../../src/wire/renumbered-revision.ts';
import { warn } from '../connection/notifications.ts';
import type { ClientContext, WithEvery } from '../context/context.ts';
import { keyFilterOf } from '../context/outlines.ts';
import { localError } from '../errors.ts';
import type { CallOptions, ChangesOptions, HistoryOptions } from '../options.ts';
import type { Change, ChangesReply, Entry, HistoryEvent, KeyHistory } from '../results.ts';
import { entryOf, type WatchTarget } from '../views/watch.ts';
import { type PastUse, undoneChangeCheck } from './ambiguous-time.ts';

/** The largest page size that a node accepts. */
const PAGE_SIZE = 10_000;

export const LEASED_OMISSION_WARNING =
  'the result may lack earlier versions of keys with a lease or TTL; to keep them from now on, use raftline policy set --keep-leased';

const warnedClients = new WeakSet<ClientContext>();

/** Warns if a result may lack leased keys. Each client does so once, since a program may read many keys. */
export function warnIfIncomplete(
  context: ClientContext,
  { omitsLeased }: Pick<KeyHistory, 'omitsLeased'>,
): void {
  if (!omitsLeased || warnedClients.has(context)) return;
  warnedClients.add(context);
  warn(LEASED_OMISSION_WARNING);
}

export async function* changePages(
  context: ClientContext,
  target: WatchTarget,
  { since, from, ...options }: ChangesOptions = {},
): AsyncGenerator<ChangesReply, void, void> {
  const time = since instanceof Date ? formatIsoTime(since.getTime()) : since;
  let after: string | undefined;
  do {
    const fields = { ...target, since: time, from, limit: PAGE_SIZE, after } satisfies WithEvery<
      ChangesOptions & HistoryOptions
    >;
    const page = await context.request('changes', fields, options);
    yield page;
    after = page.next ?? undefined;
  } while (after !== undefined);
}

export async function* changes(
  context: ClientContext,
  target: WatchTarget,
  options?: ChangesOptions,
): AsyncGenerator<Change, void, void> {
  for await (const page of changePages(context, target, options)) {
    warnIfIncomplete(context, page);
    yield* page.changes;
  }
}

/**
 * The changes of a key from a revision until now, oldest first. The nodes keep a limited history, so the result may
 * begin later than requested.
 */
export async function history(
  context: ClientContext,
  key: string,
  options: HistoryOptions = {},
): Promise<KeyHistory> {
  const keyHistory = await readHistory(context, key, options);
  warnIfIncomplete(context, keyHistory);
  return keyHistory;
}

async function readHistory(
  context: ClientContext,
  key: string,
  options: HistoryOptions,
): Promise<KeyHistory> {
  const { from = 1 } = options;
  const events: HistoryEvent[] = [];
  let compactedRev = 0;
  let omitsLeased: true | undefined;
  for await (const page of changePages(context, { key }, { ...options, from })) {
    if (events.length === 0) compactedRev = page.oldest.rev;
    omitsLeased ??= page.omitsLeased;
    for (const change of page.changes) if (change.type !== 'access') events.push(change);
  }
  return { from: Math.max(from, compactedRev + 1), events, ...(omitsLeased && { omitsLeased }) };
}

/**
 * A key as it was at a revision. `value` is null if it did not exist then. Rejects with COMPACTED when the nodes no
 * longer have that revision, and with FUTURE_REV when the store has not reached it.
 */
export async function getAt(
  context: ClientContext,
  key: string,
  rev: number,
  options: CallOptions = {},
): Promise<Entry> {
  const current = await context.request('get', { key }, options);
  if (rev > current.rev) {
    const message = `the store is at revision ${current.rev}; a later revision cannot be read yet`;
    throw localError('FUTURE_REV', message, { op: 'get' }, { rev: current.rev });
  }
  // A later generation's revision may be from another restore of the same backup. Only the history can tell.
  const isKnownWithoutHistory = (mod: number) =>
    wasWrittenBy(mod, rev) && generationOf(mod) === generationOf(rev);
  if (current.value !== null && isKnownWithoutHistory(current.mod)) return entryOf(current);
  const later = await readHistory(context, key, { ...options, from: rev + 1 });
  const { from, events } = later;
  const hasHistory = from <= rev + 1;
  const isKnown = (mod: number) => (hasHistory ? wasWrittenBy(mod, rev) : isKnownWithoutHistory(mod));
  if (current.value !== null && isKnown(current.mod)) return entryOf(current);
  // The next change's `prev` is the entry at `rev`, unless the history between `rev` and that change was compacted.
  const [next] = events;
  if (next?.prev && isKnown(next.prev.mod)) return { key, ...next.prev };
  warnIfIncomplete(context, later);
  if (hasHistory) return { key, value: null, create: 0, mod: 0, version: 0 };
  const skip = (await wasSkipped(context, { key }, rev, options)) ? explainSkip(rev) : undefined;
  const message =
    skip ??
    explainRenumbering(rev, from - 1) ??
    `the value of ${key} at revision ${rev} has been compacted; history starts at revision ${from}`;
  throw localError('COMPACTED', message, { op: 'get' }, { compacted: from - 1 });
}

/**
 * Yields the keys with a prefix, in order, as of a revision or time. It lists the current keys and undoes later
 * changes: the first later change of a key carries its previous value.
 */
export async function* listAt(
  context: ClientContext,
  prefix: string,
  when: number | Date,
  options: CallOptions = {},
): AsyncGenerator<Entry, void, void> {
  const moment = await momentAt(context, { prefix }, when, options);
  const { rev } = moment;
  const checkUndone = typeof when === 'number' ? undefined : undoneChangeCheck(when, moment, 'read');
  const entries = new Map<string, Entry>();
  let after: string | undefined;
  do {
    const fields = { prefix, values: true, limit: PAGE_SIZE, after };
    const page = await context.request('list', fields, options);
    for (const entry of page.entries ?? []) entries.set(entry.key, entry);
    after = page.next ?? undefined;
  } while (after !== undefined);
  const revertedKeys = new Set<string>();
  const laterPages = changePages(context, { prefix }, { ...options, from: rev + 1 });
  for await (const page of laterPages) {
    const { changes: items, oldest } = page;
    // The node may have compacted more in the meantime, or the client may have failed over.
    if (oldest.rev > rev) throw compactedError(when, oldest);
    warnIfIncomplete(context, page);
    for (const item of items) {
      checkUndone?.(item);
      if (item.type === 'access' || revertedKeys.has(item.key)) continue;
      // A change without a timestamp may predate the requested time.
      if (typeof when !== 'number' && item.time === undefined)
        throw missingHistoryError(when, { compacted: item.rev, untimed: true });
      const { key, prev } = item;
      revertedKeys.add(key);
      if (prev) entries.set(key, { key, ...prev });
      else entries.delete(key);
    }
  }
  for (const key of [...entries.keys()].filter(keyFilterOf(context, prefix, options)).sort(byCodePoint)) {
    const entry = entries.get(key) as Entry;
    // Policies may not have kept the changes of leased keys.
    if (entry.lease === undefined || wasWrittenBy(entry.mod, rev)) yield entry;
  }
}

/** Resolves a time to the last revision at or before it. Rejects if that revision is no longer retained. */
export async function revisionAt(
  context: Pick<ClientContext, 'request'>,
  target: WatchTarget,
  when: number | Date,
  options: CallOptions,
): Promise<number> {
  return (await momentAt(context, target, when, options)).rev;
}

/** Warns or rejects if the time fits several revisions, between which one of the keys that matter has changed. */
export async function checkTimeIsUnambiguous(
  context: ClientContext,
  target: WatchTarget,
  when: Date,
  matters: (key: string) => boolean,
  use: PastUse,
  options: CallOptions,
): Promise<void> {
  let checkUndone: ((change: Change) => void) | undefined;
  for await (const page of changePages(context, target, {
    ...options,
    since: new Date(when.getTime() + 1),
  })) {
    checkUndone ??= undoneChangeCheck(when, page.before, use);
    for (const change of page.changes)
      if (change.type !== 'access' && matters(change.key)) checkUndone(change);
  }
}

async function momentAt(
  context: Pick<ClientContext, 'request'>,
  target: WatchTarget,
  when: number | Date,
  options: CallOptions,
): Promise<ChangesReply['before']> {
  const start = typeof when === 'number' ? { from: when + 1 } : { since: formatIsoTime(when.getTime() + 1) };
  const reply = await context.request('changes', { ...target, ...start, limit: 1 }, options);
  const { before, oldest, rev } = reply;
  if (typeof when === 'number') {
    if (when > rev) {
      const message = `the store is at revision ${rev}; a later revision cannot be read yet`;
      throw localError('FUTURE_REV', message, { op: 'list' }, { rev });
    }
    if (oldest.rev <= when) return { rev: when };
    if (!(await wasSkipped(context, target, when, options))) throw compactedError(when, oldest);
    throw missingHistoryError(when, { compacted: oldest.rev, time: oldest.time, skipped: true });
  }
  // A revision without a timestamp may be later than the requested time.
  const isKnown =
    isInitialRevision(before.rev) || (before.time !== undefined && Date.parse(before.time) <= when.getTime());
  if (!isKnown) throw compactedError(when, oldest);
  return before;
}

/**
 * Whether a revision that `changes` reports as unavailable was skipped after a restore, and not compacted. The reply is
 * the same for both, but only a skipped revision has history before it.
 */
export async function wasSkipped(
  context: Pick<ClientContext, 'request'>,
  target: WatchTarget,
  rev: number,
  options?: CallOptions,
): Promise<boolean> {
  const { oldest } = await context.request('changes', { ...target, from: 1, limit: 1 }, options);
  return oldest.rev <= rev;
}

/** Why `listAt` cannot read the keys. These are the details of its COMPACTED error. */
export interface MissingHistory {
  /** The oldest available revision, or with `untimed` the revision that has no timestamp. */
  readonly compacted: number;
  /** The time of that revision, in ISO 8601. */
  readonly time?: string | undefined;
  readonly untimed?: true;
  /** Set if the cluster has skipped the revision. `compacted` is then the next one that it has. */
  readonly skipped?: true;
}

function compactedError(when: number | Date, { rev, time }: ChangesReply['oldest']): Error {
  return missingHistoryError(when, { compacted: rev, time });
}

function missingHistoryError(when: number | Date, missing: MissingHistory): Error {
  return localError('COMPACTED', describeMissingHistory(when, missing), { op: 'list' }, { ...missing });
}

export function describeMissingHistory(
  when: number | Date,
  { compacted: rev, time, untimed, skipped }: MissingHistory,
  formatTime = (isoTime: string): string => isoTime,
): string {
  if (skipped && typeof when === 'number') return explainSkip(when);
  const pointInTime =
    typeof when === 'number' ? `revision ${when}` : formatTime(formatIsoTime(when.getTime()));
  if (untimed) {
    const reason = `revision ${rev} has no timestamp, because a release before 0.3.0 wrote it`;
    return `cannot determine the keys at ${pointInTime}: ${reason}; give a revision instead of a time`;
  }
  const oldest = `the oldest available revision is ${rev}, ${time === undefined ? 'which has no timestamp' : `of ${formatTime(time)}`}`;
  const hint =
    'to retain more, start the nodes with a longer --history-time, or use raftline policy set --keep-versions';
  const renumbering = typeof when === 'number' ? explainRenumbering(when, rev) : undefined;
  return renumbering ?? `the history at ${pointInTime} has been compacted: ${oldest}; ${hint}`;
}
