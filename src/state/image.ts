import { FEATURE_LEVEL } from '../wire/feature-levels.ts';
import type { LeaseId } from '../wire/fields.ts';
import type { Outcome } from '../wire/reply.ts';
import type { Rights, User } from './access.ts';
import { AccessLog } from './access-log.ts';
import {
  type Attribution,
  type Entry,
  type KeyEvent,
  newEntry,
  UNATTRIBUTED,
  UNBOUNDED_HISTORY,
} from './history.ts';
import { Store } from './store.ts';
import { equalOr, StringPool } from './string-pool.ts';

/**
 * The whole state as JSON values, one for each line of a snapshot or a backup. No value is larger than the request
 * that brought it. They are made one by one, so that the writer can handle other requests between two. The store must
 * not change meanwhile: pass a copy (a `Store` copies itself in O(1)).
 *
 * 1. The head, `{rev, keys, hash, time, leases, sessions}`. `leases` and `sessions` are the last numbers in use. If the level
 *    is above 1, the head also has a `level`. After the first complete backup it has the time of the last one, `backedUp`. From
 *    level 6 on, `quickAfter` is the revision after which long values have another hash (see `FEATURE_LEVEL.fastHash`).
 * 2. Each lease, `{lease: [id, ttl, deadline]}`, and each session, `{session: [id, ttl, used, floor]}`. If they have an owner,
 *    the id of that user follows at the end of the list. If there are users or roles: `{access: [last, on]}` with the last
 *    number of a user or login, then each role, `{role: {name, …}}`, and each user, `{user: {name, …}}`.
 * 3. Each result that a session remembers, `{result: [session, seq, high, low, outcome]}`. `high` and `low` are the two halves
 *    of the fingerprint of the change. From level 7 on, the outcome of a failed write is a `Rejection`.
 * 4. Each key, `[key, value, create, mod, version]`, and its lease if it has one. If a user owns the key, the list ends with
 *    the lease, or 0, and the id of that user.
 * 5. The whole history: `{history: rev}` with the revision before it, then for each
 *    revision `{revision: rev}` and its events, `{set: [key, …]}` or `{removed: key}`, each followed by `{prev: […]}` if
 *    the key was there before. From level 4 on, `history` also has the `epoch` (see `Dated`), the `date` of that
 *    revision, the last revision of an earlier cluster (`inherited`), and who has changed which rights (see `AccessLog`). A revision then has its `date`
 *    and its `user` if one of them differs from the revision before. Earlier versions ignore these fields.
 *    From level 7 on, no value is written twice: `{set: key}` refers to the present entry of the key, and `{prev: true}`
 *    to the entry of the key's last event in the image.
 *
 * `isDated`: whether to include them. A backup has them at any level.
 */
export function* imageOf(store: Store, isDated = store.level >= FEATURE_LEVEL.auditLog): Generator<unknown> {
  const { rev, time, hash, leases, sessions, access, history, level, epoch, accessLog, backedUp } = store;
  const totals = { rev, keys: store.size, hash, time, leases: leases.last, sessions: sessions.last };
  yield {
    ...totals,
    ...(backedUp !== undefined && { backedUp }),
    ...(level > 1 && { level }),
    ...(store.hasQuickHashes && { quickAfter: store.quickAfter }),
  };
  for (const { id, ttl, deadline, user } of leases.entries(0))
    yield { lease: [id, ttl, deadline, ...(user === undefined ? [] : [user])] };
  for (const { id, ttl, used, floor, user } of sessions.entries())
    yield { session: [id, ttl, used, floor, ...(user === undefined ? [] : [user])] };
  if (access.last > 0 || access.hasRoles) yield { access: [access.last, Number(access.isOn)] };
  for (const [name, role] of access.roles()) yield { role: { name, ...role } };
  for (const [name, user] of access.users()) yield { user: { name, ...user } };
  for (const { id, results } of sessions.entries()) {
    for (const { seq, fingerprint, outcome } of results)
      yield { result: [id, seq, fingerprint.high, fingerprint.low, outcome] };
  }
  for (const [key, entry, owner] of store.ownedEntries())
    yield owner === 0 ? [key, ...listOf(entry)] : [key, ...listOf({ lease: 0, ...entry }), owner];
  // In an earlier version, watches can begin wherever the history does.
  const stored = isDated ? history.compacted : Math.max(history.compacted, history.inherited);
  const { date } = history.attributionOf(stored);
  const inherited = history.inherited > 0 ? history.inherited : undefined;
  yield isDated ? { history: stored, epoch, date, inherited, access: accessLog } : { history: stored };
  const hasReferences = level >= FEATURE_LEVEL.historyReferences;
  let before = UNATTRIBUTED;
  for (let at = stored + 1; at <= history.last; at += 1) {
    const attribution = history.attributionOf(at);
    yield isDated && attribution !== before ? { revision: at, ...attribution } : { revision: at };
    before = attribution;
    for (const { key, entry, prev } of history.at(at) ?? []) {
      if (entry === undefined) yield { removed: key };
      else yield { set: hasReferences && store.get(key) === entry ? key : [key, ...listOf(entry)] };
      if (prev !== undefined) yield { prev: hasReferences && prev.mod > stored ? true : listOf(prev) };
    }
  }
}

function listOf({ value, create, mod, version, lease }: Entry): unknown[] {
  return lease === undefined ? [value, create, mod, version] : [value, create, mod, version, lease];
}

/** The level of a state, from the first value of its image. */
export function levelOfState(first: unknown): number {
  return (first as Partial<Head> | undefined)?.level ?? 1;
}

interface Head {
  readonly rev: number;
  readonly keys: number;
  readonly hash: string;
  readonly time: number;
  readonly leases: number;
  readonly sessions: number;
  readonly level: number;
  readonly backedUp?: number;
  readonly quickAfter?: number;
}

/** What the record before the history has from level 4 on. */
interface HistoryHead {
  readonly epoch?: number;
  readonly date?: number;
  readonly inherited?: number;
  readonly access?: Pick<AccessLog, 'rights' | 'logins'>;
}

/** Builds a state from its image. Throws where the values are no image; what is wrong with one value shows at once. */
export class ImageReader {
  readonly #store: Store;
  /**
   * Characters of previous values that may still go uncounted. The writer's history did not count them either (see
   * `History.prevCharactersOf`), so counting them here would shorten a full history with each restart.
   */
  #uncounted: number;
  #head: Head | undefined;
  /** The events of the revision that is being read, and when it was made. */
  #revision: KeyEvent[] | undefined;
  #attribution = UNATTRIBUTED;
  /** The names of users, so that each is in memory only once. */
  readonly #names = new Map<string | undefined, string>();
  /** The strings of retained results, which keys and the history then share. */
  readonly #strings = new StringPool();
  /** The last state of each key in the history. */
  readonly #latest = new Map<string, Entry>();
  /** The state of the key of the last event, before that event. */
  #before: Entry | undefined;

  /**
   * `maxHistoryCharacters`: the oldest revisions beyond this are dropped while reading, since the writer may have had
   * more memory. The caller can set the other limits of the history later.
   */
  constructor(maxHistoryCharacters = Number.POSITIVE_INFINITY) {
    this.#store = new Store(undefined, { ...UNBOUNDED_HISTORY, characters: maxHistoryCharacters });
    this.#uncounted = maxHistoryCharacters;
  }

  take(record: unknown): void {
    if (this.#head === undefined) {
      this.#head = headOf(record);
      this.#store.backedUp = this.#head.backedUp;
      if (this.#head.quickAfter !== undefined) this.#store.restoreQuickAfter(this.#head.quickAfter);
    } else if (Array.isArray(record)) this.#takeKey(record);
    else this.#takeField(record);
  }

  /** A key with its owner. Only the records of the present keys have owners, and not those of the history. */
  #takeKey(record: unknown[]): void {
    const isOwned = record.length === 7;
    const entry = this.#entryOf(record, isOwned ? (record[5] === 0 ? 5 : 6) : record.length);
    this.#store.restore(this.#strings.find(record[0] as string), entry, isOwned ? countOf(record[6]) : 0);
  }

  /** The entry in a record. It shares its value with retained results, and with the key's last event if that is equal. */
  #entryOf(record: unknown[], length = record.length): Entry {
    const { 0: key, 1: value } = record;
    if (typeof value === 'string')
      record[1] = equalOr(this.#latest.get(key as string)?.value, this.#strings.find(value));
    return entryOf(record, length);
  }

  #takeField(record: unknown): void {
    const [[name, content] = [], ...more] = Object.entries(record ?? {});
    const { leases, sessions, access } = this.#store;
    switch (name) {
      case 'lease': {
        const [id, ...rest] = Array.isArray(content) ? (content as unknown[]) : [];
        const [ttl, deadline, user] = countsOf(rest, 2, 3);
        leases.restore(leaseOf(id), ttl, deadline, user);
        return;
      }
      case 'session': {
        const [id, ttl, used, floor, user] = countsOf(content, 4, 5);
        sessions.restore({ id, ttl, used, floor, user });
        return;
      }
      case 'access': {
        const [last, isOn] = countsOf(content, 2);
        access.restoreLast(last, isOn === 1);
        return;
      }
      case 'role': {
        const { name: role, ...rights } = content as { name: string } & Rights;
        access.restoreRole(role, rights);
        return;
      }
      case 'user': {
        const { name: user, ...account } = content as { name: string } & User;
        access.restoreUser(user, account);
        return;
      }
      case 'result':
        this.#takeResult(content);
        return;
      case 'history':
        this.#beginHistory(countOf(content), record as HistoryHead);
        return;
      case 'revision':
        this.#beginRevision(countOf(content));
        if (more.length > 0) this.#attribute(record as Partial<Attribution>);
        return;
      default:
        this.#takeEvent(name, content);
    }
  }

  #beginHistory(rev: number, { date, epoch, inherited = 0, access }: HistoryHead): void {
    this.#store.endRestore();
    this.#store.history.begin(rev, date);
    this.#store.history.restoreInherited(inherited);
    this.#store.epoch = epoch;
    this.#store.accessLog = new AccessLog(access?.rights, access?.logins);
  }

  #attribute({ date, user }: Partial<Attribution>): void {
    if (date !== undefined) countOf(date);
    const name = this.#names.get(user) ?? user;
    if (name !== undefined) this.#names.set(name, name);
    this.#attribution = { date, user: name };
  }

  #takeResult(content: unknown): void {
    if (!Array.isArray(content) || content.length !== 5) throw new Error('this record is not a result');
    const [session, seq] = countsOf(content.slice(0, 2), 2);
    const [high, low, outcome] = content.slice(2) as [unknown, unknown, unknown];
    if (!Number.isInteger(high) || !Number.isInteger(low) || !isOutcome(outcome)) {
      throw new Error('this record is not a result');
    }
    this.#strings.shareAll(outcome);
    const fingerprint = { high: high as number, low: low as number };
    this.#store.sessions.restoreResult(session, seq, { fingerprint, outcome });
  }

  #takeEvent(name: string | undefined, content: unknown): void {
    const last = this.#revision?.at(-1);
    if (name === 'set') {
      const [key, known] = this.#setOf(content);
      if (typeof known.lease === 'string') this.#store.leases.noteText();
      this.#before = this.#latest.get(key);
      this.#latest.set(key, known);
      this.#revision?.push({ key, entry: known, prev: undefined });
    } else if (name === 'removed' && typeof content === 'string') {
      this.#before = this.#latest.get(content);
      this.#latest.delete(content);
      this.#revision?.push({ key: content, entry: undefined, prev: undefined });
    } else if (name === 'prev' && content === true && last !== undefined && this.#before !== undefined) {
      this.#revision?.splice(-1, 1, { ...last, prev: this.#before });
    } else if (name === 'prev' && Array.isArray(content) && last !== undefined) {
      const prev = this.#entryOf([last.key, ...content]);
      if (typeof prev.lease === 'string') this.#store.leases.noteText();
      this.#revision?.splice(-1, 1, { ...last, prev: shared(this.#before, prev) });
    } else throw new Error('this record does not belong to a snapshot');
  }

  /** The key and the entry of a `set` record. */
  #setOf(content: unknown): readonly [key: string, entry: Entry] {
    if (typeof content === 'string') {
      const present = this.#store.get(content);
      if (present === undefined)
        throw new Error('this record refers to a key that the snapshot does not have');
      return [content, present];
    }
    const record = Array.isArray(content) ? (content as unknown[]) : [];
    const entry = this.#entryOf(record);
    const key = record[0] as string;
    return [key, shared(this.#store.get(key), entry)];
  }

  #beginRevision(rev: number): void {
    this.#endRevision();
    const { last } = this.#store.history;
    if (rev !== last + 1) throw new Error(`revision ${rev} follows ${last}`);
    this.#revision = [];
  }

  #endRevision(): void {
    if (this.#revision === undefined) return;
    const { date } = this.#attribution;
    const { epoch, history } = this.#store;
    const { time = 0 } = this.#head ?? {};
    // The cluster time of a revision is not in the image. If its date is missing as well, it gets the time of the image.
    const at = date === undefined || epoch === undefined ? time : Math.min(time, date - epoch);
    let characters = 0;
    for (const event of this.#revision) {
      const uncounted = Math.min(history.prevCharactersOf(event), this.#uncounted);
      this.#uncounted -= uncounted;
      characters += history.charactersOf(event) - uncounted;
    }
    history.add(this.#revision, at, characters, this.#attribution);
    this.#revision = undefined;
  }

  /** The state, after the last record. */
  finish(): Store {
    if (this.#head === undefined) throw new Error('there is no record');
    const { rev, keys, hash, time, leases, sessions, level } = this.#head;
    this.#store.endRestore();
    this.#endRevision();
    this.#store.leases.restoreLast(leases);
    this.#store.sessions.restoreLast(sessions);
    this.#store.restoreRev(rev, time);
    this.#store.raise(level);
    const { history } = this.#store;
    if (this.#store.size !== keys) throw new Error(`it has ${this.#store.size} keys instead of ${keys}`);
    if (this.#store.hash !== hash) throw new Error(`its hash is ${this.#store.hash} instead of ${hash}`);
    if (history.last !== rev) throw new Error(`its history ends at ${history.last} instead of ${rev}`);
    return this.#store;
  }
}

/** Returns the known entry if it is equal, so that a start takes no more memory than the run before it. */
function shared(known: Entry | undefined, entry: Entry): Entry {
  return known?.mod === entry.mod && known.value === entry.value ? known : entry;
}

function headOf(record: unknown): Head {
  const {
    rev,
    keys,
    hash,
    time,
    leases,
    sessions,
    level = 1,
    backedUp,
    quickAfter,
  } = (record ?? {}) as Record<string, unknown>;
  const counts = { rev, keys, time, leases, sessions, level };
  if (typeof hash !== 'string' || !Object.values(counts).every(isCount)) {
    throw new Error('this record does not have the revision and the totals');
  }
  return {
    ...(counts as Omit<Head, 'hash'>),
    hash,
    ...(isCount(backedUp) && { backedUp }),
    ...(isCount(quickAfter) && { quickAfter }),
  };
}

/**
 * The entry in a list that begins with the key, the value and the revisions. With a lease, the list has 6 items. `length`:
 * how many of its items count.
 */
function entryOf(record: readonly unknown[], length: number): Entry {
  const { 0: key, 1: value, 2: create, 3: mod, 4: version } = record;
  const isKey = typeof key === 'string' && typeof value === 'string' && (length === 5 || length === 6);
  if (!isKey || !isCount(create) || !isCount(mod) || !isCount(version)) {
    throw new Error('this record is not a key with its value and its revisions');
  }
  return newEntry(value, create, mod, version, length === 5 ? undefined : leaseOf(record[5]));
}

/** Checks a list of counts, whose length is fixed or between two limits. */
function countsOf<Length extends 2 | 3 | 4>(
  content: unknown,
  length: Length,
  most: number = length,
): Counts[Length] {
  const isWhole = Array.isArray(content) && content.length >= length && content.length <= most;
  if (!isWhole) throw new Error('this record is incomplete');
  return content.map(countOf) as unknown as Counts[Length];
}

interface Counts {
  2: [number, number, number?];
  3: [number, number, number, number?];
  4: [number, number, number, number, number?];
}

/** The number of a lease, which is text if it is large. */
function leaseOf(value: unknown): LeaseId {
  return typeof value === 'string' && /^\d{16,19}$/.test(value) ? value : countOf(value);
}

function countOf(value: unknown): number {
  if (!isCount(value)) throw new Error('a number is missing in this record');
  return value;
}

function isCount(value: unknown): value is number {
  return Number.isSafeInteger(value) && (value as number) >= 0;
}

function isOutcome(value: unknown): value is Outcome {
  return typeof value === 'object' && value !== null && 'ok' in value && typeof value.ok === 'boolean';
}
