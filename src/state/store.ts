import type { KeyRange } from '../kv/key-range.ts';
import { type Entry, Keyspace } from '../kv/keyspace.ts';
import { FEATURE_LEVEL } from '../wire/feature-levels.ts';
import type { LeaseId } from '../wire/fields.ts';
import { NEW_CLUSTER_OFFSET } from '../wire/limits.ts';
import { truncateText, utf8Bytes } from '../wire/text.ts';
import { Access } from './access.ts';
import { AccessLog } from './access-log.ts';
import { Digest, type Hash, hashOf, hashOfNumbers, isFastHashLength } from './digest.ts';
import {
  type Attribution,
  DEFAULT_HISTORY,
  History,
  type HistoryBounds,
  type KeyEvent,
  type Revision,
  UNATTRIBUTED,
} from './history.ts';
import { Leases } from './leases.ts';
import { QuotaUsage } from './quota-usage.ts';
import { Sessions } from './sessions.ts';
import { TreeBuilder } from './tree-builder.ts';

/** Work that may take long, in steps of about a millisecond. Other requests can be handled between two steps. */
export type Work<Result> = Generator<void, Result, void>;

/** An entry with its hash, which is needed when the entry is replaced or removed. */
interface HashedEntry extends Hash {
  readonly entry: Entry;
  /** The id of the user who wrote it; 0 without a login, or if an earlier version wrote it. */
  readonly owner: number;
}

/** When the keys of a lease are removed: the most other keys to step over before a new search is faster. */
const MAX_SKIPPED_KEYS = 32;
/** Steps of a change that are handled before other requests get a turn. */
const EVENTS_PER_STEP = 1_024;
/** Roughly the bytes of memory that a key takes, without its name and its value. */
const KEY_BYTES = 160;
/** Roughly the bytes of memory that a lease takes, without its keys. */
const LEASE_BYTES = 200;
/** Milliseconds to which the time of day of a revision is known. */
export const TIMESTAMP_RESOLUTION_MS = 100;
/** Tells `editRange` what to do with a key. */
const DELETE = { delete: true };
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
  #keys: Keyspace<HashedEntry>;
  #maxValueLength = 0;
  /** The keys of an image that is being read. */
  #restoreBuilder: TreeBuilder<string, HashedEntry> | undefined;
  #digest: Digest;
  /** What each user holds. */
  quotaUsage: QuotaUsage;
  leases: Leases;
  sessions: Sessions;
  /** Users, roles and their rights. Each change creates a new object. */
  access: Access;
  history: History;
  /** Who has changed which rights, and whose logins were refused. Each change creates a new object. */
  accessLog: AccessLog;
  #time: number;
  #epoch: number | undefined;
  /** The time of day of the last complete backup, in milliseconds since 1970; undefined before the first. */
  lastBackupAt: number | undefined;
  /** When the current change was made, and by whom. */
  #attribution = UNATTRIBUTED;
  /** What `#attribution` was made of. Most changes have the same as the one before. */
  #attributionTime = -1;
  #attributionLogin: number | undefined;
  #attributionAccess: Access | undefined;
  #featureLevel: number;
  /** Long values that were written after this revision have the hash of `FEATURE_LEVEL.fastHash`. */
  #fastHashAfterRev: number;
  /** Whether a key has such a hash, or had one. */
  #hasFastHashedKeys: boolean;
  /** The characters of all keys and values. */
  #characters: number;
  /** The `put` and `delete` steps since the last `commit`. */
  #pendingEvents: KeyEvent[] = [];
  /** Of these steps: how many set a key, and their characters in the history. So `commit` need not count them again. */
  #pendingSetCount = 0;
  #pendingCharacters = 0;
  /** What each of these steps replaced. A rollback puts it back without hashing it again. */
  #replaced: (HashedEntry | undefined)[] = [];

  /** Without `from`, this is empty. With it, this is an independent copy, made in O(1). */
  constructor(
    source?: Store,
    history: HistoryBounds = source === undefined ? DEFAULT_HISTORY : source.history.bounds,
  ) {
    this.#keys = source === undefined ? new Keyspace() : source.#keys.clone();
    this.#digest = new Digest(source === undefined ? undefined : source.#digest);
    this.quotaUsage = new QuotaUsage(source === undefined ? undefined : source.quotaUsage);
    this.leases = new Leases(
      this.#keys.order,
      this.quotaUsage,
      source === undefined ? undefined : source.leases,
    );
    this.sessions = new Sessions(this.quotaUsage, source === undefined ? undefined : source.sessions);
    this.access = source === undefined ? new Access() : source.access;
    this.history = new History(history, source === undefined ? undefined : source.history);
    this.accessLog = source === undefined ? new AccessLog() : source.accessLog;
    this.#time = source === undefined ? 0 : source.#time;
    this.#epoch = source === undefined ? undefined : source.#epoch;
    this.lastBackupAt = source === undefined ? undefined : source.lastBackupAt;
    this.#attribution = source === undefined ? UNATTRIBUTED : source.#attribution;
    this.#featureLevel = source === undefined ? 1 : source.#featureLevel;
    this.#fastHashAfterRev = source === undefined ? Number.POSITIVE_INFINITY : source.#fastHashAfterRev;
    this.#hasFastHashedKeys = source === undefined ? false : source.#hasFastHashedKeys;
    this.#characters = source === undefined ? 0 : source.#characters;
  }

  /** The revision of the last change; 0 before the first. */
  get rev(): number {
    return this.#keys.rev;
  }

  /** Roughly the bytes of memory that each kind of data takes. */
  get memory(): { readonly [Kind in 'keys' | 'history' | 'leases' | 'sessions']: number } {
    return {
      keys: this.#characters + this.#keys.tree.size * KEY_BYTES,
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
    return this.#keys.tree.size;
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
    this.#attributionTime = -1;
  }

  get attribution(): Attribution {
    return this.#attribution;
  }

  /**
   * Notes who makes the current change: the user of a login, or else the name `who`. The time of day is no more precise
   * than in the log (see `ClusterTime`), so many revisions have the same, and share one object.
   */
  setAttribution(login: number | undefined, certificateName: string | undefined): void {
    const { access } = this;
    const isSame =
      login === this.#attributionLogin &&
      this.#time === this.#attributionTime &&
      certificateName === undefined;
    if (isSame && access === this.#attributionAccess) return;
    const date = this.#epoch === undefined ? undefined : this.#epoch + this.#time;
    const rounded = date === undefined ? undefined : date - (date % TIMESTAMP_RESOLUTION_MS);
    const user = access.nameOf(login) ?? certificateName;
    const { date: lastDate, user: lastUser } = this.#attribution;
    if (rounded !== lastDate || user !== lastUser) this.#attribution = { date: rounded, user };
    this.#attributionTime = certificateName === undefined ? this.#time : -1;
    this.#attributionLogin = login;
    this.#attributionAccess = access;
  }

  /** Notes that a backup is complete. */
  recordBackup(): void {
    this.lastBackupAt = this.#attribution.date;
  }

  /** Advances the time. An earlier time is ignored. */
  advanceTime(time: number): void {
    if (time > this.#time) this.#time = time;
  }

  /** The level that the nodes of the cluster have agreed on (see `command-levels.ts`). */
  get level(): number {
    return this.#featureLevel;
  }

  /** Raises the level. A lower one is ignored. */
  raiseFeatureLevel(featureLevel: number): void {
    if (featureLevel <= this.#featureLevel) return;
    this.#featureLevel = featureLevel;
    if (this.usesFastHash) this.#fastHashAfterRev = Math.min(this.#fastHashAfterRev, this.#keys.rev);
  }

  /** Whether long texts that come now have the hash of `FEATURE_LEVEL.fastHash`. */
  get usesFastHash(): boolean {
    return this.#featureLevel >= FEATURE_LEVEL.fastHash;
  }

  /** The revision after which long values have the hash of `FEATURE_LEVEL.fastHash`; infinite before that level. */
  get fastHashAfterRev(): number {
    return this.#fastHashAfterRev;
  }

  /**
   * The revision of the latest change of rights. It is replicated state from the level of `FEATURE_LEVEL.fastHash` on. Some nodes do not
   * know of changes from long before, so all count them as made when the cluster reached that level.
   */
  get permissionsRev(): number {
    return Math.max(this.#fastHashAfterRev, this.accessLog.rights.at(-1)?.rev ?? 0);
  }

  /**
   * Lowers the level as far as the content allows, so that earlier versions can read the store. This is for a copy that
   * leaves the cluster: the nodes of a cluster never lower their level. Retained results need no level here, since earlier
   * versions hash them in any form, and a restore ends all sessions.
   */
  downgradeForBackup(): void {
    const requiredLevels = [
      this.access.minFeatureLevel,
      this.quotaUsage.hasKeys ? FEATURE_LEVEL.keyOwners : 1,
      this.leases.hasStringIds ? FEATURE_LEVEL.stringLeaseIds : 1,
      this.#hasFastHashedKeys ? FEATURE_LEVEL.fastHash : 1,
    ];
    this.#featureLevel = Math.min(this.#featureLevel, Math.max(...requiredLevels));
    if (!this.usesFastHash) this.#fastHashAfterRev = Number.POSITIVE_INFINITY;
  }

  get(key: string): Entry | undefined {
    return this.#keys.get(key);
  }

  /** An upper bound for the length of all values. It is not replicated state: it depends on when this node started. */
  get maxValueLength(): number {
    return this.#maxValueLength;
  }

  entries(from: string): Generator<[string, Entry]> {
    return this.#keys.entries(from);
  }

  entriesInRange(range: KeyRange, isReversed = false): Generator<[string, Entry]> {
    return this.#keys.entriesInRange(range, isReversed);
  }

  /** Counts the keys of a range, much faster than iterating over them. */
  count({ from, to }: KeyRange): number {
    const { tree, order } = this.#keys;
    const lastKey = to ?? tree.maxKey();
    if (lastKey === undefined || order.compare(from, lastKey) > 0) return 0;
    return tree.forRange(from, lastKey, to === undefined);
  }

  /** All keys and entries in order, each with the id of the user who wrote it last, or 0. */
  *ownedEntries(): Generator<[key: string, entry: Entry, owner: number]> {
    for (const [key, { entry, owner }] of this.#keys.tree.entries()) yield [key, entry, owner];
  }

  /** The revision that the current change will get, if it changes anything. */
  get nextRev(): number {
    return this.#keys.nextRev;
  }

  /** Whether there was a `put` or `delete` since the last `commit` or `rollback`. */
  get hasChanged(): boolean {
    return this.#pendingEvents.length > 0;
  }

  /**
   * Writes a key, with a lease or without one, as a part of the current change. From then on the key belongs to the user
   * with the id `by`. Before the level that has owners, it belongs to nobody.
   */
  put(key: string, value: string, lease?: LeaseId, userId = 0): Entry {
    const owner = this.#featureLevel < FEATURE_LEVEL.keyOwners ? 0 : userId;
    return this.#keys.put(key, value, lease, (entry, before) => {
      const after = this.#hashEntry(key, entry, owner);
      this.#updateIndexes(key, before, after);
      this.#recordEvent({ key, entry, prev: before?.entry }, before);
      return after;
    });
  }

  /** Returns false if the key is absent. */
  delete(key: string): boolean {
    const before = this.#keys.tree.get(key);
    if (before === undefined) return false;
    this.#replaceEntry(key, before, undefined);
    this.#recordEvent({ key, entry: undefined, prev: before.entry }, before);
    return true;
  }

  /** Deletes up to `limit` keys from the start of a range, and returns their number. */
  deleteFirst(range: KeyRange, limit: number): number {
    return this.#keys.deleteRange(range, limit, (key, before) => {
      this.#updateIndexes(key, before, undefined);
      this.#recordEvent({ key, entry: undefined, prev: before.entry }, before);
    });
  }

  /** Removes the first keys of a lease, at most `most` of them, as a part of the current change. Returns their number. */
  deleteFirstOfLease(lease: LeaseId, limit: number): number {
    const keys = this.leases.detachFirstKeys(lease, limit);
    let keyIndex = 0;
    let skippedKeys = 0;
    const lastKey = keys.at(-1) ?? '';
    const visit = (key: string, before: HashedEntry) => {
      if (key !== keys[keyIndex]) {
        skippedKeys += 1;
        return skippedKeys > MAX_SKIPPED_KEYS ? STOP : undefined;
      }
      skippedKeys = 0;
      keyIndex += 1;
      this.#digest.toggle(before);
      this.#adjustUsage(key, before, -1);
      this.#recordEvent({ key, entry: undefined, prev: before.entry }, before);
      return DELETE;
    };
    // The keys of a lease are mostly neighbours. If many other keys are between them, a new search finds the next one.
    for (let key = keys[0]; key !== undefined; key = keys[keyIndex]) {
      skippedKeys = 0;
      this.#keys.tree.editRange(key, lastKey, true, visit);
    }
    return keys.length;
  }

  /** The number of keys in a range, or `most` if there are more. */
  countUpTo(range: KeyRange, limit: number): number {
    let count = 0;
    for (const _ of this.entriesInRange(range)) {
      count += 1;
      if (count === limit) break;
    }
    return count;
  }

  #hashEntry(key: string, entry: Entry, owner: number): HashedEntry {
    const useFastHash = entry.mod > this.#fastHashAfterRev;
    if (useFastHash && isFastHashLength(entry.value)) this.#hasFastHashedKeys = true;
    const { high, low } = hashOf(key, entry, owner, useFastHash);
    return { entry, high, low, owner };
  }

  /** Adds a step. Most changes have only one, and a list of one item takes the least memory. */
  #recordEvent(event: KeyEvent, replaced: HashedEntry | undefined): void {
    this.#replaced[this.#pendingEvents.length] = replaced;
    if (this.#pendingEvents.length === 0) this.#pendingEvents = [event];
    else this.#pendingEvents.push(event);
    if (event.entry !== undefined) this.#pendingSetCount += 1;
    this.#pendingCharacters += this.history.charactersOf(event);
  }

  /** Replaces the entry of a key. */
  #replaceEntry(key: string, before: HashedEntry | undefined, after: HashedEntry | undefined): void {
    if (after === undefined) this.#keys.tree.delete(key);
    else this.#keys.tree.set(key, after);
    this.#updateIndexes(key, before, after);
  }

  /** Updates the digest, the counts and the leases after a change of the tree. */
  #updateIndexes(key: string, before: HashedEntry | undefined, after: HashedEntry | undefined): void {
    // Most changes replace the value of a key, and the key stays with its owner.
    if (before !== undefined && after !== undefined && before.owner === after.owner) {
      const [newValue, oldValue] = [after.entry.value, before.entry.value];
      this.#characters += newValue.length - oldValue.length;
      if (after.owner > 0) this.quotaUsage.addKeys(after.owner, 0, utf8Bytes(newValue) - utf8Bytes(oldValue));
    } else {
      if (before !== undefined) this.#adjustUsage(key, before, -1);
      if (after !== undefined) this.#adjustUsage(key, after, 1);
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
  #adjustUsage(key: string, { entry, owner }: HashedEntry, sign: 1 | -1): void {
    if (entry.value.length > this.#maxValueLength) this.#maxValueLength = entry.value.length;
    const { value } = entry;
    this.#characters += sign * (key.length + value.length);
    if (owner > 0) this.quotaUsage.addKeys(owner, sign, sign * (utf8Bytes(key) + utf8Bytes(value)));
  }

  /** Ends the current change, and returns its revision. */
  commit(): number {
    // Most changes are a single step, or remove keys, each of them once.
    if (this.#pendingSetCount === 0 || this.#pendingEvents.length === 1)
      return this.#finishCommit(this.#pendingEvents);
    for (const steps = this.commitInSteps(); ; ) {
      const { done, value } = steps.next();
      if (done) return value;
    }
  }

  /** The same in steps, for a change with up to a million keys. Other requests can be handled between two steps. */
  *commitInSteps(): Generator<void, number, void> {
    return this.#finishCommit(yield* mergeEventsByKey(this.#pendingEvents));
  }

  #finishCommit(events: Revision): number {
    this.#keys.commit();
    this.history.add(events, this.#time, this.#pendingCharacters, this.#attribution);
    this.#resetPending();
    return this.#keys.rev;
  }

  /** Begins a change. */
  #resetPending(): void {
    this.#pendingEvents = [];
    this.#pendingSetCount = 0;
    this.#pendingCharacters = 0;
    // Most writes have one step and reuse the array.
    if (this.#replaced.length > 1) this.#replaced = [];
  }

  /** Undoes the latest steps of the current change, at most `most` of them, and returns their number. */
  rollback(limit = Number.POSITIVE_INFINITY): number {
    let count = 0;
    for (; count < limit; count += 1) {
      const event = this.#pendingEvents.pop();
      if (event === undefined) break;
      this.#replaceEntry(
        event.key,
        this.#keys.tree.get(event.key),
        this.#replaced[this.#pendingEvents.length],
      );
    }
    if (this.#pendingEvents.length === 0) this.#resetPending();
    return count;
  }

  /** Restores the next key from an image, which has them in order. The keys are there after `finishRestore`. */
  restore(key: string, entry: Entry, owner: number): void {
    const hashed = this.#hashEntry(key, entry, owner);
    this.#keys.order.registerKey(key);
    this.#restoreBuilder ??= new TreeBuilder(this.#keys.order.compare);
    if (!this.#restoreBuilder.add(key, hashed))
      throw new Error(`the key ${truncateText(key)} is there already, or out of order`);
    this.#digest.toggle(hashed);
    this.#adjustUsage(key, hashed, 1);
    if (entry.lease !== undefined) this.leases.attach(entry.lease, key);
  }

  /** All keys of the image were restored. */
  finishRestore(): void {
    if (this.#restoreBuilder !== undefined) this.#keys.tree = this.#restoreBuilder.finish();
    this.#restoreBuilder = undefined;
  }

  /** Restores the revision after which long values have the hash of `FEATURE_LEVEL.fastHash`, before the keys. */
  restoreFastHashAfterRev(rev: number): void {
    this.#fastHashAfterRev = rev;
  }

  /** Restores the revision and the time from an image, after everything else. */
  restoreRev(rev: number, time: number): void {
    this.#keys.rev = rev;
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
  rebaseForNewCluster(): void {
    this.#keys.rev += NEW_CLUSTER_OFFSET;
    this.history.rebase(NEW_CLUSTER_OFFSET);
    this.accessLog = this.accessLog.rebase(NEW_CLUSTER_OFFSET);
    for (const { id } of [...this.leases.entries(0)]) this.leases.renew(id, this.#time);
    this.leases.restoreLastId(this.leases.lastId + NEW_CLUSTER_OFFSET);
    const { lastId } = this.sessions;
    for (const { user } of this.sessions.entries())
      if (user !== undefined) this.quotaUsage.add(user, 'sessions', -1);
    this.sessions = new Sessions(this.quotaUsage);
    this.sessions.restoreLastId(lastId + NEW_CLUSTER_OFFSET);
  }

  /** Takes over the content of another store, which must not be used afterwards. References to this store stay valid. */
  replaceWith(other: Store): void {
    this.#keys = other.#keys;
    this.#maxValueLength = other.#maxValueLength;
    this.#digest = other.#digest;
    this.quotaUsage = other.quotaUsage;
    this.leases = other.leases;
    this.sessions = other.sessions;
    this.access = other.access;
    other.history.setBounds(this.history.bounds);
    this.history = other.history;
    this.accessLog = other.accessLog;
    this.#time = other.#time;
    this.epoch = other.#epoch;
    this.lastBackupAt = other.lastBackupAt;
    this.#featureLevel = other.#featureLevel;
    this.#fastHashAfterRev = other.#fastHashAfterRev;
    this.#hasFastHashedKeys = other.#hasFastHashedKeys;
    this.#characters = other.#characters;
  }

  /** A checksum of the replicated state, including its revision. Equal stores have equal checksums. */
  get hash(): string {
    const combined = new Digest(this.#digest);
    combined.add(this.leases.digest);
    combined.add(this.sessions.digest);
    combined.add(this.access.digest);
    combined.toggle(hashOfNumbers(this.#time, this.leases.lastId, this.sessions.lastId));
    // At level 1, the hash must equal that of earlier versions, which have no level.
    if (this.#featureLevel > 1) combined.toggle(hashOfNumbers(this.#featureLevel));
    return `${combined}-${this.#keys.rev}`;
  }
}

/**
 * Combines the steps of a change to one event for each key: a watch reports only the final state of a key in a revision. If a
 * key was set and removed again in one revision, there is still an event, because the revision exists.
 */
function* mergeEventsByKey(steps: readonly KeyEvent[]): Generator<void, Revision, void> {
  // Only a key that was set can appear twice. So the map has only these keys, and not a million removed ones.
  const positionBySetKey = new Map<string, number | undefined>();
  for (const { key, entry } of steps) if (entry !== undefined) positionBySetKey.set(key, undefined);
  const events: KeyEvent[] = [];
  for (const [index, event] of steps.entries()) {
    if (index % EVENTS_PER_STEP === EVENTS_PER_STEP - 1) yield;
    const { key, entry } = event;
    const position = positionBySetKey.get(key);
    const first = position === undefined ? undefined : events[position];
    if (position !== undefined && first !== undefined) events[position] = { key, entry, prev: first.prev };
    else {
      if (positionBySetKey.has(key)) positionBySetKey.set(key, events.length);
      events.push(event);
    }
  }
  return events;
}
