import type { Entry } from '../kv/keyspace.ts';
import { LIMITS } from '../wire/limits.ts';
import type { RequestOf } from '../wire/ops.ts';
import type { Outcome } from '../wire/reply.ts';
import { formatIsoTime, jsonBytesOf, parseIsoTime } from '../wire/text.ts';
import type { AuditRecord } from './access-log.ts';
import type { Attribution, History, KeyEvent } from './history.ts';
import type { Store } from './store.ts';

/** Events that are looked at for one page. A page may be empty, and yet not be the last. */
const MAX_SCANNED_EVENTS = 32_768;
/** The notes of a revision are numbered from here, behind its events. */
const AUDIT_ITEM_OFFSET = 1_000_000_000;

/** A place in the list: a revision, and the number of one of its items. */
type Cursor = readonly [rev: number, item: number];

/** When a revision was made, and by whom, as replies and notifications have it. What is not known is missing. */
export function fieldsOfAttribution({ date, user }: Attribution): { time?: string; user?: string } {
  return {
    ...(date !== undefined && { time: formatIsoTime(date) }),
    ...(user !== undefined && { user }),
  };
}

/** An event as a watcher gets it. */
export function fieldsOfEvent({ key, entry, prev }: KeyEvent, withPrev: boolean): object {
  const prevField = withPrev ? { prev: prev ?? null } : {};
  if (entry === undefined) return { type: 'remove', key, ...prevField };
  return { type: 'set', key, ...fieldsOf(entry), ...prevField };
}

function fieldsOf({ value, create, mod, version, lease }: Entry): object {
  return { value, create, mod, version, ...(lease === undefined ? {} : { lease }) };
}

function fieldsOfAuditRecord({ rev, date, user, ...record }: AuditRecord): object {
  return { rev, ...fieldsOfAttribution({ date, user }), type: 'access', ...record };
}

/**
 * A page of the changes of some keys, oldest first, with what each key was before. A user with all rights also gets the
 * changes of rights, and refused logins. `room`: the most bytes of the page, unless a single change takes more.
 */
export function listChanges(
  store: Store,
  query: RequestOf<'changes'>,
  login: number | undefined,
  maxBytes: number,
): Outcome {
  const { limit = LIMITS.listDefault, after, since } = query;
  const { history } = store;
  const sinceMs = since === undefined ? undefined : parseIsoTime(since);
  const firstRev = Math.max(query.from ?? 1, sinceMs === undefined ? 0 : history.firstSince(sinceMs));
  const from = Math.max(firstRev, history.compacted + 1);
  const auditRecords = canReadAuditLog(store, login)
    ? auditRecordsFrom(store, query.from ?? 0, sinceMs ?? 0)
    : [];
  const items: object[] = [];
  let bytesLeft = maxBytes;
  let next: string | null = null;
  for (const [cursor, item] of itemsFrom(store, query, from, auditRecords, parseCursor(after))) {
    if (item !== undefined) bytesLeft -= jsonBytesOf(item) + 1;
    if (item === undefined || items.length === limit || (bytesLeft < 0 && items.length > 0)) {
      next = cursor.join('.');
      break;
    }
    items.push(item);
  }
  return {
    ok: true,
    rev: store.rev,
    changes: items,
    next,
    before: describeRevision(history, from - 1),
    oldest: describeRevision(history, history.compacted),
  };
}

function describeRevision(history: History, rev: number): object {
  return { rev, ...fieldsOfAttribution({ ...history.attributionOf(rev), user: undefined }) };
}

/** The place where a page begins, from the `next` of the page before. */
function parseCursor(after = ''): Cursor {
  const [rev = 0, item = 0] = after.split('.').map(Number);
  return [rev, item];
}

/** Whether a login may see who has which rights. */
function canReadAuditLog({ access }: Store, login: number | undefined): boolean {
  return access.checkPermission(login, { op: 'users' }) === undefined;
}

type CursorItem = readonly [place: Cursor, item: object | undefined];

/** The notes about rights and logins since a revision and a date. */
function auditRecordsFrom({ accessLog }: Store, from: number, sinceMs: number): CursorItem[] {
  const auditRecords: CursorItem[] = [];
  let lastRev = 0;
  let ordinal = 0;
  for (const record of accessLog.records) {
    ordinal = record.rev === lastRev ? ordinal + 1 : 0;
    lastRev = record.rev;
    if (record.rev < from || (record.date ?? 0) < sinceMs) continue;
    auditRecords.push([[record.rev, AUDIT_ITEM_OFFSET + ordinal], fieldsOfAuditRecord(record)]);
  }
  return auditRecords;
}

/**
 * The changes from a revision on, each with its place, beginning at `begin`. The notes come behind the events of their
 * revisions. They are kept for longer than the history. The last item is undefined if there may be more.
 */
function* itemsFrom(
  { history }: Store,
  { key: exactKey, prefix = '' }: RequestOf<'changes'>,
  from: number,
  auditRecords: readonly CursorItem[],
  [startRev, startItem]: Cursor,
): Generator<CursorItem> {
  const pendingRecords = auditRecords.filter(
    ([[rev, item]]) => rev > startRev || (rev === startRev && item >= startItem),
  );
  let scannedEvents = 0;
  let recordIndex = 0;
  for (let rev = Math.max(from, startRev); rev <= history.lastRev; rev += 1) {
    for (
      let next = pendingRecords[recordIndex];
      next !== undefined && next[0][0] < rev;
      next = pendingRecords[recordIndex]
    ) {
      yield next;
      recordIndex += 1;
    }
    const events = history.at(rev) ?? [];
    for (let item = rev === startRev ? startItem : 0; item < events.length; item += 1) {
      const event = events[item] as KeyEvent;
      scannedEvents += 1;
      if (scannedEvents > MAX_SCANNED_EVENTS) {
        yield [[rev, item], undefined];
        return;
      }
      if (exactKey === undefined ? !event.key.startsWith(prefix) : event.key !== exactKey) continue;
      const attributionFields = fieldsOfAttribution(history.attributionOf(rev));
      yield [[rev, item], { rev, ...attributionFields, ...fieldsOfEvent(event, true) }];
    }
  }
  yield* pendingRecords.slice(recordIndex);
}
