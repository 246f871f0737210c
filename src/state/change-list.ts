import { LIMITS } from '../wire/limits.ts';
import type { RequestOf } from '../wire/ops.ts';
import type { Outcome } from '../wire/reply.ts';
import { isoTime, jsonBytesOf, millisecondsIn } from '../wire/text.ts';
import type { AccessNote } from './access-log.ts';
import type { Attribution, Entry, History, KeyEvent } from './history.ts';
import type { Store } from './store.ts';

/** Events that are looked at for one page. A page may be empty, and yet not be the last. */
const MOST_LOOKED_AT = 32_768;
/** The notes of a revision are numbered from here, behind its events. */
const NOTES = 1_000_000_000;

/** A place in the list: a revision, and the number of one of its items. */
type Place = readonly [rev: number, item: number];

/** When a revision was made, and by whom, as replies and notifications have it. What is not known is missing. */
export function fieldsOfAttribution({ date, user }: Attribution): { time?: string; user?: string } {
  return {
    ...(date !== undefined && { time: isoTime(date) }),
    ...(user !== undefined && { user }),
  };
}

/** An event as a watcher gets it. */
export function fieldsOfEvent({ key, entry, prev }: KeyEvent, withPrev: boolean): object {
  const before = withPrev ? { prev: prev ?? null } : {};
  if (entry === undefined) return { type: 'remove', key, ...before };
  return { type: 'set', key, ...fieldsOf(entry), ...before };
}

function fieldsOf({ value, create, mod, version, lease }: Entry): object {
  return { value, create, mod, version, ...(lease === undefined ? {} : { lease }) };
}

function fieldsOfNote({ rev, date, user, ...note }: AccessNote): object {
  return { rev, ...fieldsOfAttribution({ date, user }), type: 'access', ...note };
}

/**
 * A page of the changes of some keys, oldest first, with what each key was before. A user with all rights also gets the
 * changes of rights, and refused logins. `room`: the most bytes of the page, unless a single change takes more.
 */
export function changes(
  store: Store,
  query: RequestOf<'changes'>,
  login: number | undefined,
  room: number,
): Outcome {
  const { limit = LIMITS.listDefault, after, since } = query;
  const { history } = store;
  const earliest = since === undefined ? undefined : millisecondsIn(since);
  const first = Math.max(query.from ?? 1, earliest === undefined ? 0 : history.firstSince(earliest));
  const from = Math.max(first, history.compacted + 1);
  const notes = mayAll(store, login) ? notesFrom(store, query.from ?? 0, earliest ?? 0) : [];
  const items: object[] = [];
  let left = room;
  let next: string | null = null;
  for (const [place, item] of itemsFrom(store, query, from, notes, placeIn(after))) {
    if (item !== undefined) left -= jsonBytesOf(item) + 1;
    if (item === undefined || items.length === limit || (left < 0 && items.length > 0)) {
      next = place.join('.');
      break;
    }
    items.push(item);
  }
  return {
    ok: true,
    rev: store.rev,
    changes: items,
    next,
    before: revisionIn(history, from - 1),
    oldest: revisionIn(history, history.compacted),
  };
}

function revisionIn(history: History, rev: number): object {
  return { rev, ...fieldsOfAttribution({ ...history.attributionOf(rev), user: undefined }) };
}

/** The place where a page begins, from the `next` of the page before. */
function placeIn(after = ''): Place {
  const [rev = 0, item = 0] = after.split('.').map(Number);
  return [rev, item];
}

/** Whether a login may see who has which rights. */
function mayAll({ access }: Store, login: number | undefined): boolean {
  return access.refusal(login, { op: 'users' }) === undefined;
}

type Listed = readonly [place: Place, item: object | undefined];

/** The notes about rights and logins since a revision and a date. */
function notesFrom({ accessLog }: Store, from: number, earliest: number): Listed[] {
  const notes: Listed[] = [];
  let last = 0;
  let number = 0;
  for (const note of accessLog.notes) {
    number = note.rev === last ? number + 1 : 0;
    last = note.rev;
    if (note.rev < from || (note.date ?? 0) < earliest) continue;
    notes.push([[note.rev, NOTES + number], fieldsOfNote(note)]);
  }
  return notes;
}

/**
 * The changes from a revision on, each with its place, beginning at `begin`. The notes come behind the events of their
 * revisions. They are kept for longer than the history. The last item is undefined if there may be more.
 */
function* itemsFrom(
  { history }: Store,
  { key: only, prefix = '' }: RequestOf<'changes'>,
  from: number,
  notes: readonly Listed[],
  [beginRev, beginItem]: Place,
): Generator<Listed> {
  const left = notes.filter(([[rev, item]]) => rev > beginRev || (rev === beginRev && item >= beginItem));
  let looked = 0;
  let note = 0;
  for (let rev = Math.max(from, beginRev); rev <= history.last; rev += 1) {
    for (let next = left[note]; next !== undefined && next[0][0] < rev; next = left[note]) {
      yield next;
      note += 1;
    }
    const events = history.at(rev) ?? [];
    for (let item = rev === beginRev ? beginItem : 0; item < events.length; item += 1) {
      const event = events[item] as KeyEvent;
      looked += 1;
      if (looked > MOST_LOOKED_AT) {
        yield [[rev, item], undefined];
        return;
      }
      if (only === undefined ? !event.key.startsWith(prefix) : event.key !== only) continue;
      const about = fieldsOfAttribution(history.attributionOf(rev));
      yield [[rev, item], { rev, ...about, ...fieldsOfEvent(event, true) }];
    }
  }
  yield* left.slice(note);
}
