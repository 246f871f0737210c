import { FEATURE_LEVEL } from '../wire/feature-levels.ts';
import type { LeaseId } from '../wire/fields.ts';
import { NEW_CLUSTER } from '../wire/limits.ts';
import { KeyOrder, shortened, utf8Bytes } from '../wire/text.ts';
import { Access } from './access.ts';
import { AccessLog } from './access-log.ts';
import { BTree, type Tree, TreeBuilder } from './b-tree.ts';
import { Digest, type Hash, hashOf, hashOfNumbers, isLong } from './digest.ts';
import {
  type Attribution,
  DEFAULT_HISTORY,
  type Entry,
  History,
  type HistoryBounds,
  type KeyEvent,
  newEntry,
  type Revision,
  UNATTRIBUTED,
} from './history.ts';
import { Holdings } from './holdings.ts';
import type { KeyRange } from './key-range.ts';
import { Leases } from './leases.ts';
import { Sessions } from './sessions.ts';

/** Work that may take long, in steps of about a millisecond. Other requests can be handled between two steps. */
export type Work<Result> = Generator<void, Result, void>;

/** An entry with its hash, which is needed when the entry is replaced or removed. */
interface HashedEntry extends Hash {
  readonly entry: Entry;
  /** The id of the user who wrote it; 0 without a login, or if an earlier version wrote it. */
  readonly owner: number;
}

/** When the keys of a lease are removed: the most other keys to step over before a new search is faster. */
const MOST_OTHERS = 32;
/** Steps of a change that are handled before other requests get a turn. */
const STRIDE = 1_024;
/** Roughly the bytes of memory that a key takes, without its name and its value. */
const KEY_BYTES = 160;
/** Roughly the bytes of memory that a lease takes, without its keys. */
const LEASE_BYTES = 200;
/** Milliseconds to which the time of day of a revision is known. */
export const GRAIN = 100;
/** Tells `editRange` what to do with a key. */
const DELETE = { delete: true };
const DELETE_AND_STOP = { delete: true, break: true };
const STOP = { break: true };

/**
 * The state of the state machine: the keys in code point order, the leases, the sessions of clients, the revision of the
 * last change, and the cluster time, which only an entry of the log can advance. A copy is O(1): the trees share what
 * neither copy has changed.
 *
 * A change is a number of `put` and `delete` calls, and then one `commit`, which gives it the next revision, or one
 * `rollback`, which undoes it.
 */
export class Store {
  #order: KeyOrder;
  #tree: Tree<string, HashedEntry>;
  #maxValueLength = 0;
  /** The keys of an image that is being read. */
  #restored: TreeBuilder<string, HashedEntry> | undefined;
  #digest: Digest;
  /** What each user holds. */
  holdings: Holdings;
  leases: Leases;
  sessions: Sessions;
  /** Users, roles and their rights. Each change creates a new object. */
  access: Access;
  history: History;
  /** Who has changed which rights, and whose logins were refused. Each change creates a new object. */
  accessLog: AccessLog;
  #rev: number;
  #time: number;
  #epoch: number | undefined;
  /** The time of day of the last complete backup, in milliseconds since 1970; undefined before the first. */
  backedUp: number | undefined;
  /** When the current change was made, and by whom. */
  #attribution = UNATTRIBUTED;
  /** What `#attribution` was made of. Most changes have the same as the one before. */
  #attributedAt = -1;
  #attributedTo: number | undefined;
  #attributedIn: Access | undefined;
  #level: number;
  /** Long values that were written after this revision have the hash of `FEATURE_LEVEL.fastHash`. */
  #quickAfter: number;
  /** Whether a key has such a hash, or had one. */
  #hasQuickHashes: boolean;
  /** The characters of all keys and values. */
  #characters: number;
  /** The `put` and `delete` steps since the last `commit`. */
  #steps: KeyEvent[] = [];
  /** Of these steps: how many set a key, and their characters in the history. So `commit` need not count them again. */
  #sets = 0;
  #stepCharacters = 0;
  /** What each of these steps replaced. A rollback puts it back without hashing it again. */
  #replaced: (HashedEntry | undefined)[] = [];

  /** Without `from`, this is empty. With it, this is an independent copy, made in O(1). */
  constructor(
    from?: Store,
    history: HistoryBounds = from === undefined ? DEFAULT_HISTORY : from.history.bounds,
  ) {
    this.#order = from === undefined ? new KeyOrder() : from.#order;
    this.#tree =
      from === undefined
        ? new BTree<string, HashedEntry>(undefined, this.#order.compare)
        : from.#tree.clone();
    this.#digest = new Digest(from === undefined ? undefined : from.#digest);
    this.holdings = new Holdings(from === undefined ? undefined : from.holdings);
    this.leases = new Leases(this.#order, this.holdings, from === undefined ? undefined : from.leases);
    this.sessions = new Sessions(this.holdings, from === undefined ? undefined : from.sessions);
    this.access = from === undefined ? new Access() : from.access;
    this.history = new History(history, from === undefined ? undefined : from.history);
    this.accessLog = from === undefined ? new AccessLog() : from.accessLog;
    this.#rev = from === undefined ? 0 : from.#rev;
    this.#time = from === undefined ? 0 : from.#time;
    this.#epoch = from === undefined ? undefined : from.#epoch;
    this.backedUp = from === undefined ? undefined : from.backedUp;
    this.#attribution = from === undefined ? UNATTRIBUTED : from.#attribution;
    this.#level = from === undefined ? 1 : from.#level;
    this.#quickAfter = from === undefined ? Number.POSITIVE_INFINITY : from.#quickAfter;
    this.#hasQuickHashes = from === undefined ? false : from.#hasQuickHashes;
    this.#characters = from === undefined ? 0 : from.#characters;
  }

  /** The revision of the last change; 0 before the first. */
  get rev(): number {
    return this.#rev;
  }

  /** Roughly the bytes of memory that each kind of data takes. */
  get memory(): { readonly [Kind in 'keys' | 'history' | 'leases' | 'sessions']: number } {
    return {
      keys: this.#characters + this.#tree.size * KEY_BYTES,
      history: this.history.characters,
      leases: this.leases.size * LEASE_BYTES,
      sessions: this.sessions.bytes,
    };
  }

  /** Roughly the bytes of memory that the whole store takes. */
  get bytes(): number {
    const { keys, history, leases, sessions } = this.memory;
    return keys + history + leases + sessions;
  }

  /** The number of keys. */
  get size(): number {
    return this.#tree.size;
  }

  /** The cluster time in milliseconds, from the last log entry that had a time. */
  get time(): number {
    return this.#time;
  }

  /** The time of day when cluster time was 0, in milliseconds since 1970; undefined until the log has it. */
  get epoch(): number | undefined {
    return this.#epoch;
  }

  set epoch(epoch: number | undefined) {
    this.#epoch = epoch;
    this.#attributedAt = -1;
  }

  get attribution(): Attribution {
    return this.#attribution;
  }

  /**
   * Notes who makes the current change: the user of a login, or else the name `who`. The time of day is no more precise
   * than in the log (see `ClusterTime`), so many revisions have the same, and share one object.
   */
  attribute(login: number | undefined, who: string | undefined): void {
    const { access } = this;
    const isSame = login === this.#attributedTo && this.#time === this.#attributedAt && who === undefined;
    if (isSame && access === this.#attributedIn) return;
    const date = this.#epoch === undefined ? undefined : this.#epoch + this.#time;
    const rounded = date === undefined ? undefined : date - (date % GRAIN);
    const user = access.nameOf(login) ?? who;
    const { date: lastDate, user: lastUser } = this.#attribution;
    if (rounded !== lastDate || user !== lastUser) this.#attribution = { date: rounded, user };
    this.#attributedAt = who === undefined ? this.#time : -1;
    this.#attributedTo = login;
    this.#attributedIn = access;
  }

  /** Notes that a backup is complete. */
  noteBackup(): void {
    this.backedUp = this.#attribution.date;
  }

  /** Advances the time. An earlier time is ignored. */
  advance(at: number): void {
    if (at > this.#time) this.#time = at;
  }

  /** The level that the nodes of the cluster have agreed on (see `command-levels.ts`). */
  get level(): number {
    return this.#level;
  }

  /** Raises the level. A lower one is ignored. */
  raise(level: number): void {
    if (level <= this.#level) return;
    this.#level = level;
    if (this.hasQuickHashes) this.#quickAfter = Math.min(this.#quickAfter, this.#rev);
  }

  /** Whether long texts that come now have the hash of `FEATURE_LEVEL.fastHash`. */
  get hasQuickHashes(): boolean {
    return this.#level >= FEATURE_LEVEL.fastHash;
  }

  /** The revision after which long values have the hash of `FEATURE_LEVEL.fastHash`; infinite before that level. */
  get quickAfter(): number {
    return this.#quickAfter;
  }

  /**
   * The revision of the latest change of rights. It is replicated state from the level of `FEATURE_LEVEL.fastHash` on. Some nodes do not
   * know of changes from long before, so all count them as made when the cluster reached that level.
   */
  get rightsRev(): number {
    return Math.max(this.#quickAfter, this.accessLog.rights.at(-1)?.rev ?? 0);
  }

  /**
   * Lowers the level as far as the content allows, so that earlier versions can read the store. This is for a copy that
   * leaves the cluster: the nodes of a cluster never lower their level. Retained results need no level here, since earlier
   * versions hash them in any form, and a restore ends all sessions.
   */
  lower(): void {
    const needed = [
      this.access.level,
      this.holdings.hasKeys ? FEATURE_LEVEL.keyOwners : 1,
      this.leases.hasText ? FEATURE_LEVEL.stringLeaseIds : 1,
      this.#hasQuickHashes ? FEATURE_LEVEL.fastHash : 1,
    ];
    this.#level = Math.min(this.#level, Math.max(...needed));
    if (!this.hasQuickHashes) this.#quickAfter = Number.POSITIVE_INFINITY;
  }

  get(key: string): Entry | undefined {
    return this.#tree.get(key)?.entry;
  }

  /** An upper bound for the length of all values. It is not replicated state: it depends on when this node started. */
  get maxValueLength(): number {
    return this.#maxValueLength;
  }

  /** Keys and entries in order, from the first that is not before `from`. */
  *entries(from: string): Generator<[string, Entry]> {
    for (const [key, { entry }] of this.#tree.entries(from)) yield [key, entry];
  }

  /** Keys and entries of a range in order, or with the last one first. */
  *within({ from, to }: KeyRange, isReversed = false): Generator<[string, Entry]> {
    const { compare } = this.#order;
    const all = isReversed ? this.#tree.entriesReversed(to, undefined, true) : this.#tree.entries(from);
    for (const [key, { entry }] of all) {
      if (isReversed ? compare(key, from) < 0 : to !== undefined && compare(key, to) >= 0) return;
      yield [key, entry];
    }
  }

  /** The number of keys in a range. This looks at some of them only, and so is much faster than to go through them. */
  count({ from, to }: KeyRange): number {
    const last = to ?? this.#tree.maxKey();
    if (last === undefined || this.#order.compare(from, last) > 0) return 0;
    return this.#tree.forRange(from, last, to === undefined);
  }

  /** All keys and entries in order, each with the id of the user who wrote it last, or 0. */
  *ownedEntries(): Generator<[key: string, entry: Entry, owner: number]> {
    for (const [key, { entry, owner }] of this.#tree.entries()) yield [key, entry, owner];
  }

  /** The revision that the current change will get, if it changes anything. */
  get next(): number {
    return this.#rev + 1;
  }

  /** Whether there was a `put` or `delete` since the last `commit` or `rollback`. */
  get hasChanged(): boolean {
    return this.#steps.length > 0;
  }

  /**
   * Writes a key, with a lease or without one, as a part of the current change. From then on the key belongs to the user
   * with the id `by`. Before the level that has owners, it belongs to nobody.
   */
  put(key: string, value: string, lease?: LeaseId, by = 0): Entry {
    const rev = this.next;
    const owner = this.#level < FEATURE_LEVEL.keyOwners ? 0 : by;
    let before: HashedEntry | undefined;
    let after: HashedEntry | undefined;
    // Most changes are to existing keys. One search of the tree finds the key and replaces its entry.
    this.#tree.editRange(key, key, true, (_key, found) => {
      const { create, version } = found.entry;
      before = found;
      after = this.#hashed(key, newEntry(value, create, rev, version + 1, lease), owner);
      return { value: after };
    });
    if (after === undefined) {
      after = this.#hashed(key, newEntry(value, rev, rev, 1, lease), owner);
      this.#order.admit(key);
      this.#tree.set(key, after);
    }
    this.#account(key, before, after);
    this.#note({ key, entry: after.entry, prev: before?.entry }, before);
    return after.entry;
  }

  /** Removes a key, as a part of the current change. Returns false if the key is absent. */
  delete(key: string): boolean {
    const before = this.#tree.get(key);
    if (before === undefined) return false;
    this.#place(key, before, undefined);
    this.#note({ key, entry: undefined, prev: before.entry }, before);
    return true;
  }

  /**
   * Removes the first keys of a range, at most `most` of them, as a part of the current change. Returns their number. It is
   * ten times faster to remove neighbours together than one by one.
   */
  deleteFirst({ from, to }: KeyRange, most: number): number {
    const last = to ?? this.#tree.maxKey();
    let count = 0;
    if (last === undefined || this.#order.compare(from, last) > 0) return 0;
    this.#tree.editRange(from, last, to === undefined, (key, before) => {
      this.#account(key, before, undefined);
      this.#note({ key, entry: undefined, prev: before.entry }, before);
      count += 1;
      return count === most ? DELETE_AND_STOP : DELETE;
    });
    return count;
  }

  /** Removes the first keys of a lease, at most `most` of them, as a part of the current change. Returns their number. */
  deleteFirstOf(lease: LeaseId, most: number): number {
    const keys = this.leases.release(lease, most);
    let next = 0;
    let others = 0;
    const last = keys.at(-1) ?? '';
    const visit = (key: string, before: HashedEntry) => {
      if (key !== keys[next]) {
        others += 1;
        return others > MOST_OTHERS ? STOP : undefined;
      }
      others = 0;
      next += 1;
      this.#digest.toggle(before);
      this.#count(key, before, -1);
      this.#note({ key, entry: undefined, prev: before.entry }, before);
      return DELETE;
    };
    // The keys of a lease are mostly neighbours. If many other keys are between them, a new search finds the next one.
    for (let key = keys[0]; key !== undefined; key = keys[next]) {
      others = 0;
      this.#tree.editRange(key, last, true, visit);
    }
    return keys.length;
  }

  /** The number of keys in a range, or `most` if there are more. */
  countUpTo(range: KeyRange, most: number): number {
    let count = 0;
    for (const _ of this.within(range)) {
      count += 1;
      if (count === most) break;
    }
    return count;
  }

  #hashed(key: string, entry: Entry, owner: number): HashedEntry {
    const isQuick = entry.mod > this.#quickAfter;
    if (isQuick && isLong(entry.value)) this.#hasQuickHashes = true;
    const { high, low } = hashOf(key, entry, owner, isQuick);
    return { entry, high, low, owner };
  }

  /** Adds a step. Most changes have only one, and a list of one item takes the least memory. */
  #note(step: KeyEvent, replaced: HashedEntry | undefined): void {
    this.#replaced[this.#steps.length] = replaced;
    if (this.#steps.length === 0) this.#steps = [step];
    else this.#steps.push(step);
    if (step.entry !== undefined) this.#sets += 1;
    this.#stepCharacters += this.history.charactersOf(step);
  }

  /** Replaces the entry of a key. */
  #place(key: string, before: HashedEntry | undefined, after: HashedEntry | undefined): void {
    if (after === undefined) this.#tree.delete(key);
    else this.#tree.set(key, after);
    this.#account(key, before, after);
  }

  /** Updates the digest, the counts and the leases after a change of the tree. */
  #account(key: string, before: HashedEntry | undefined, after: HashedEntry | undefined): void {
    // Most changes replace the value of a key, and the key stays with its owner.
    if (before !== undefined && after !== undefined && before.owner === after.owner) {
      const [now, earlier] = [after.entry.value, before.entry.value];
      this.#characters += now.length - earlier.length;
      if (after.owner > 0) this.holdings.addKeys(after.owner, 0, utf8Bytes(now) - utf8Bytes(earlier));
    } else {
      if (before !== undefined) this.#count(key, before, -1);
      if (after !== undefined) this.#count(key, after, 1);
    }
    if (before !== undefined) {
      this.#digest.toggle(before);
      if (before.entry.lease !== undefined) this.leases.detach(before.entry.lease, key);
    }
    if (after !== undefined) {
      this.#digest.toggle(after);
      if (after.entry.lease !== undefined) this.leases.attach(after.entry.lease, key);
    }
  }

  /** Adds the size of a key to the counts, or takes it away with -1. */
  #count(key: string, { entry, owner }: HashedEntry, sign: 1 | -1): void {
    if (entry.value.length > this.#maxValueLength) this.#maxValueLength = entry.value.length;
    const { value } = entry;
    this.#characters += sign * (key.length + value.length);
    if (owner > 0) this.holdings.addKeys(owner, sign, sign * (utf8Bytes(key) + utf8Bytes(value)));
  }

  /** Ends the current change, and returns its revision. */
  commit(): number {
    // Most changes are a single step, or remove keys, each of them once.
    if (this.#sets === 0 || this.#steps.length === 1) return this.#end(this.#steps);
    for (const steps = this.commitInSteps(); ; ) {
      const { done, value } = steps.next();
      if (done) return value;
    }
  }

  /** The same in steps, for a change with up to a million keys. Other requests can be handled between two steps. */
  *commitInSteps(): Generator<void, number, void> {
    return this.#end(yield* eventsOf(this.#steps));
  }

  #end(events: Revision): number {
    this.#rev += 1;
    this.history.add(events, this.#time, this.#stepCharacters, this.#attribution);
    this.#begin();
    return this.#rev;
  }

  /** Begins a change. */
  #begin(): void {
    this.#steps = [];
    this.#sets = 0;
    this.#stepCharacters = 0;
    // Most writes have one step and reuse the array.
    if (this.#replaced.length > 1) this.#replaced = [];
  }

  /** Undoes the latest steps of the current change, at most `most` of them, and returns their number. */
  rollback(most = Number.POSITIVE_INFINITY): number {
    let count = 0;
    for (; count < most; count += 1) {
      const step = this.#steps.pop();
      if (step === undefined) break;
      this.#place(step.key, this.#tree.get(step.key), this.#replaced[this.#steps.length]);
    }
    if (this.#steps.length === 0) this.#begin();
    return count;
  }

  /** Restores the next key from an image, which has them in order. The keys are there after `endRestore`. */
  restore(key: string, entry: Entry, owner: number): void {
    const hashed = this.#hashed(key, entry, owner);
    this.#order.admit(key);
    this.#restored ??= new TreeBuilder(this.#order.compare);
    if (!this.#restored.add(key, hashed))
      throw new Error(`the key ${shortened(key)} is there already, or out of order`);
    this.#digest.toggle(hashed);
    this.#count(key, hashed, 1);
    if (entry.lease !== undefined) this.leases.attach(entry.lease, key);
  }

  /** All keys of the image were restored. */
  endRestore(): void {
    if (this.#restored !== undefined) this.#tree = this.#restored.finish();
    this.#restored = undefined;
  }

  /** Restores the revision after which long values have the hash of `FEATURE_LEVEL.fastHash`, before the keys. */
  restoreQuickAfter(rev: number): void {
    this.#quickAfter = rev;
  }

  /** Restores the revision and the time from an image, after everything else. */
  restoreRev(rev: number, time: number): void {
    this.#rev = rev;
    this.#time = time;
  }

  /**
   * Makes this the first state of a new cluster that continues from an earlier one. Clients may know revisions, leases and
   * sessions of the earlier cluster that this state does not have. So none of those numbers is used again, and watches begin
   * after them.
   *
   * Leases stay and are renewed, because their holders may still rely on them for the whole `ttl`. Sessions end, because the
   * results of their latest changes may be lost.
   */
  succeed(): void {
    this.#rev += NEW_CLUSTER;
    this.history.inherit(NEW_CLUSTER);
    this.accessLog = this.accessLog.inherit(NEW_CLUSTER);
    for (const { id } of [...this.leases.entries(0)]) this.leases.renew(id, this.#time);
    this.leases.restoreLast(this.leases.last + NEW_CLUSTER);
    const { last } = this.sessions;
    for (const { user } of this.sessions.entries())
      if (user !== undefined) this.holdings.add(user, 'sessions', -1);
    this.sessions = new Sessions(this.holdings);
    this.sessions.restoreLast(last + NEW_CLUSTER);
  }

  /** Takes over the content of another store, which must not be used afterwards. References to this store stay valid. */
  become(other: Store): void {
    this.#order = other.#order;
    this.#tree = other.#tree;
    this.#maxValueLength = other.#maxValueLength;
    this.#digest = other.#digest;
    this.holdings = other.holdings;
    this.leases = other.leases;
    this.sessions = other.sessions;
    this.access = other.access;
    other.history.limit(this.history.bounds);
    this.history = other.history;
    this.accessLog = other.accessLog;
    this.#rev = other.#rev;
    this.#time = other.#time;
    this.epoch = other.#epoch;
    this.backedUp = other.backedUp;
    this.#level = other.#level;
    this.#quickAfter = other.#quickAfter;
    this.#hasQuickHashes = other.#hasQuickHashes;
    this.#characters = other.#characters;
  }

  /** A checksum of the replicated state, including its revision. Equal stores have equal checksums. */
  get hash(): string {
    const whole = new Digest(this.#digest);
    whole.add(this.leases.digest);
    whole.add(this.sessions.digest);
    whole.add(this.access.digest);
    whole.toggle(hashOfNumbers(this.#time, this.leases.last, this.sessions.last));
    // At level 1, the hash must equal that of earlier versions, which have no level.
    if (this.#level > 1) whole.toggle(hashOfNumbers(this.#level));
    return `${whole}-${this.#rev}`;
  }
}

/**
 * Combines the steps of a change to one event for each key: a watch reports only the final state of a key in a revision. If a
 * key was set and removed again in one revision, there is still an event, because the revision exists.
 */
function* eventsOf(steps: readonly KeyEvent[]): Generator<void, Revision, void> {
  // Only a key that was set can appear twice. So the map has only these keys, and not a million removed ones.
  const set = new Map<string, number | undefined>();
  for (const { key, entry } of steps) if (entry !== undefined) set.set(key, undefined);
  const events: KeyEvent[] = [];
  for (const [at, step] of steps.entries()) {
    if (at % STRIDE === STRIDE - 1) yield;
    const { key, entry } = step;
    const place = set.get(key);
    const first = place === undefined ? undefined : events[place];
    if (place !== undefined && first !== undefined) events[place] = { key, entry, prev: first.prev };
    else {
      if (set.has(key)) set.set(key, events.length);
      events.push(step);
    }
  }
  return events;
}
