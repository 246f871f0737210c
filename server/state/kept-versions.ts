/**
 * The versions that policies keep. Unlike the `History`, they are replicated state: they count toward quotas, and so
 * decide whether a write succeeds.
 *
 * For each key, this is an undo log: a change holds the entry that it replaced. The entry that it wrote is the `prev` of
 * the key's next change, or else the current entry. Setting a policy therefore copies nothing.
 *
 * Locks and rate limiters write leased keys constantly, and `raftline rollback` never restores those. So with
 * `ignoresLeased`:
 * - A key's log starts only when a change writes or replaces an entry without a lease.
 * - From then on it records every change, since each change finds the entry that it wrote in the next one.
 * - Trimming a change between two leased entries does not set `trimmed`, so earlier revisions stay readable.
 * - Each change that is skipped or trimmed in this way leaves a gap, which reads report (see `kept-gaps.ts`).
 */
import { BTree, type Tree } from '../../src/kv/b-tree.ts';
import { encloses, enclosingRange, isBeforeEnd, type KeyRange } from '../../src/kv/key-range.ts';
import type { Entry } from '../../src/kv/keyspace.ts';
import { byCodePoint } from '../../src/wire/key-order.ts';
import { keyBytes, utf8Bytes } from '../../src/wire/text.ts';
import { entryBytes, OBJECT_BYTES, stringBytes } from '../memory/sizes.ts';
import {
  combineHashes,
  Digest,
  fingerprintOf,
  type Hash,
  hashOf,
  hashOfNumbers,
  hashOfText,
} from './digest.ts';
import type { Attribution } from './history.ts';
import { type Gap, withGap } from './kept-gaps.ts';
import type { QuotaUsage } from './quota-usage.ts';
import { TreeBuilder } from './tree-builder.ts';

/** A revision, and its time in Unix milliseconds. Times derive from `Store.epoch`, and neither is in the state hash. */
export interface Moment {
  readonly rev: number;
  readonly date?: number | undefined;
}

/** Where a change is in the history: its revision, and its index among the events of that revision. */
export interface Position {
  readonly rev: number;
  readonly item: number;
}

/** A write or a deletion of one key. */
export interface KeptChange extends Position {
  readonly key: string;
  /** The entry before this revision; undefined if the key was absent. */
  readonly prev: Entry | undefined;
  /** The id of the user who wrote `prev`, and whose quota it counts toward; 0 if there is none. */
  readonly owner: number;
  readonly attribution: Attribution;
}

interface HashedChange extends KeptChange, Hash {}

/** The kept changes of one key. Immutable. */
export interface KeyVersions {
  /** Oldest first, and never empty. */
  readonly changes: readonly HashedChange[];
  /** Whether the last change is a deletion. */
  readonly isDeleted: boolean;
  /** The newest change that was dropped to stay within the limit. The key's value before that revision is unknown. */
  readonly trimmed: Moment | undefined;
}

/** A range whose versions were purged, so that it is unknown before that revision. */
export interface Purge extends KeyRange, Moment {}

/** Beyond this number, the two oldest purges are merged into one that covers both. */
const MAX_PURGES = 256;
const VISITS_PER_STEP = 512;

export class KeptVersions {
  readonly #byKey: Tree<string, KeyVersions>;
  /** All changes, oldest first. */
  #byPosition: Tree<Position, KeptChange>;
  #backdatedRevs: Set<number>;
  readonly #digest: Digest;
  readonly #quotaUsage: QuotaUsage;
  #starts: ReadonlyMap<string, Moment>;
  #purges: readonly Purge[];
  #gaps: readonly Gap[];
  #bytes: number;
  /** The versions that each key had before the current write, so that the write can be rolled back. */
  readonly #beforeWrite = new Map<string, KeyVersions>();
  /** The current write's first unrecorded change to each leased key, in case the write later removes the lease. */
  readonly #ignoredInWrite = new Map<string, KeptChange>();

  /** Creates an empty table, or a copy of `source` in O(1). */
  constructor(quotaUsage: QuotaUsage, source?: KeptVersions) {
    this.#quotaUsage = quotaUsage;
    this.#byKey = source === undefined ? new BTree(undefined, byCodePoint) : source.#byKey.clone();
    this.#byPosition = source === undefined ? new BTree(undefined, byPosition) : source.#byPosition.clone();
    this.#backdatedRevs = new Set(source?.backdatedRevs);
    this.#digest = new Digest(source === undefined ? undefined : source.#digest);
    this.#starts = source?.starts ?? new Map();
    this.#purges = source?.purges ?? [];
    this.#gaps = source?.gaps ?? [];
    this.#bytes = source?.bytes ?? 0;
  }

  /** Estimated memory use. */
  get bytes(): number {
    return this.#bytes;
  }

  get digest(): Digest {
    const combined = new Digest(this.#digest);
    for (const [prefix, { rev }] of this.#starts) combined.toggle(fingerprintOf({ prefix, rev }));
    if (this.#purges.length > 0)
      combined.toggle(fingerprintOf(this.#purges.map(({ from, to, rev }) => ({ from, to, rev }))));
    return combined;
  }

  /** For the prefix of each policy with `keepVersions`: the revision after which its changes have been recorded. */
  get starts(): ReadonlyMap<string, Moment> {
    return this.#starts;
  }

  /** Oldest first. */
  get purges(): readonly Purge[] {
    return this.#purges;
  }

  get gaps(): readonly Gap[] {
    return this.#gaps;
  }

  get(key: string): KeyVersions | undefined {
    return this.#byKey.get(key);
  }

  /** The keys of a range that have kept changes, in order. */
  inRange(range: KeyRange): Iterable<readonly [key: string, KeyVersions]> {
    return pairsInRange(this.#byKey, range);
  }

  /** The changes of all keys from a position on, oldest first. */
  changesFrom(start: Position): Iterable<KeptChange> {
    return this.#byPosition.values(start);
  }

  /** The attributions of the changes just before and after a position. */
  attributionsAround(position: Position): Attribution[] {
    const pairs = [this.#byPosition.nextLowerPair(position), this.#byPosition.getPairOrNextHigher(position)];
    return pairs.flatMap(pair => pair?.[1].attribution ?? []);
  }

  /** The first revision from this one on that has a kept change. */
  momentFrom(rev: number): Moment | undefined {
    const [, change] = this.#byPosition.getPairOrNextHigher({ rev, item: 0 }) ?? [];
    return change && momentOf(change);
  }

  /** The revisions whose date is earlier than that of the previous kept change. */
  get backdatedRevs(): ReadonlySet<number> {
    return this.#backdatedRevs;
  }

  /** Records a `put` of `entry`, or a `delete`, of the current write, and keeps the last `limit` changes of its key. */
  record(step: KeptChange, entry: Entry | undefined, limit: number, ignoresLeased = false): void {
    const { key, rev } = step;
    const isDeleted = entry === undefined;
    const current = this.#byKey.get(key);
    const last = current?.changes.at(-1);
    // A transaction may write a key several times, and its first step has the entry from before the revision.
    const change = last?.rev === rev ? last : (this.#ignoredInWrite.get(key) ?? step);
    if (current !== undefined && change !== last) this.#beforeWrite.set(key, current);
    const isIgnored =
      ignoresLeased && !this.#beforeWrite.has(key) && isLeasedOrAbsentThroughout(change.prev, entry);
    if (isIgnored) {
      this.#ignoredInWrite.set(key, change);
      this.addGap(key, rev);
    }
    if (isIgnored || (isDeleted && change.prev === undefined)) this.rollBack(key, rev);
    else if (current !== undefined && change === last) this.#replace(key, current, { ...current, isDeleted });
    else {
      // Use `concat`, since an array built by spreading would reserve room for 16 more changes.
      const changes = (current?.changes ?? []).concat(withHash(change));
      const versions = { changes, isDeleted, trimmed: current?.trimmed };
      this.#replace(key, current, this.#trimToLimit(versions, limit, ignoresLeased));
    }
  }

  /** Undoes what the current write, which would get the revision `rev`, has recorded for a key. */
  rollBack(key: string, rev: number): void {
    const current = this.#byKey.get(key);
    if (current?.changes.at(-1)?.rev === rev) this.#replace(key, current, this.#beforeWrite.get(key));
  }

  /** Called when the current write is committed or rolled back. */
  endWrite(): void {
    if (this.#beforeWrite.size > 0) this.#beforeWrite.clear();
    if (this.#ignoredInWrite.size > 0) this.#ignoredInWrite.clear();
  }

  /** Keeps the last `limitOf(key)` changes of each key in a range, which may be 0. Returns how many were dropped. */
  *trim(
    range: KeyRange,
    limitOf: (key: string) => number,
    ignoresLeased: (key: string) => boolean = () => false,
  ): Generator<unknown, number, void> {
    let dropped = 0;
    let visitsInStep = 0;
    for (const [key, current] of pairsInRange(this.#byKey.clone(), range)) {
      const limit = limitOf(key);
      const excess = Math.max(0, current.changes.length - limit);
      if (excess > 0)
        this.#replace(
          key,
          current,
          limit === 0 ? undefined : this.#trimToLimit(current, limit, ignoresLeased(key)),
        );
      dropped += excess;
      visitsInStep += 1 + excess;
      if (visitsInStep < VISITS_PER_STEP) continue;
      visitsInStep = 0;
      yield;
    }
    return dropped;
  }

  setStart(prefix: string, start: Moment | undefined): void {
    const starts = new Map(this.#starts);
    if (start === undefined) starts.delete(prefix);
    else starts.set(prefix, start);
    this.#starts = starts;
    if (starts.size > 0) return;
    this.#purges = [];
    this.#gaps = [];
  }

  addGap(key: string, rev: number): void {
    this.#gaps = withGap(this.#gaps, key, rev);
  }

  restoreGaps(gaps: readonly Gap[]): void {
    this.#gaps = gaps;
  }

  addPurge(purge: Purge): void {
    const purges = [...this.#purges.filter(older => !encloses(purge, older)), purge];
    const [oldest, next, ...rest] = purges;
    const isFull = oldest !== undefined && next !== undefined && purges.length > MAX_PURGES;
    this.#purges = isFull ? [{ ...next, ...enclosingRange(oldest, next) }, ...rest] : purges;
  }

  /** Adds a purge from a snapshot. `addPurge` could drop or merge earlier ones, which would change the state hash. */
  restorePurge(purge: Purge): void {
    this.#purges = [...this.#purges, purge];
  }

  /** Adds a key from a snapshot. */
  restore(
    key: string,
    changes: readonly KeptChange[],
    isDeleted: boolean,
    trimmed: Moment | undefined,
  ): void {
    this.#replace(key, this.#byKey.get(key), {
      changes: changes.map(change => withHash(change)),
      isDeleted,
      trimmed,
    });
  }

  /** See `rebaseForNewCluster`. The memory and the quotas stay as they are. This blocks a restored node's first start. */
  rebase(offset: number): void {
    const shift = <T extends Moment>(item: T): T => ({ ...item, rev: item.rev + offset });
    const allChanges: HashedChange[] = [];
    for (const [key, versions] of this.#byKey.toArray()) {
      const { isDeleted, trimmed } = versions;
      const changes = versions.changes.map(change => withHash(change, offset));
      const shifted = { changes, isDeleted, trimmed: trimmed && shift(trimmed) };
      this.#byKey.set(key, shifted);
      for (const toggled of [versions, shifted]) {
        this.#toggleKeyHash(key, toggled);
        for (const change of toggled.changes) this.#digest.toggle(change);
      }
      allChanges.push(...changes);
    }
    const index = new TreeBuilder<Position, KeptChange>(byPosition);
    for (const change of allChanges.sort(byPosition)) index.add(change, change);
    this.#byPosition = index.finish();
    this.#backdatedRevs = new Set([...this.#backdatedRevs].map(rev => rev + offset));
    this.#starts = new Map([...this.#starts].map(([prefix, start]) => [prefix, shift(start)]));
    this.#purges = this.#purges.map(shift);
    this.#gaps = this.#gaps.map(shift);
  }

  #trimToLimit(versions: KeyVersions, limit: number, ignoresLeased: boolean): KeyVersions {
    const { changes, isDeleted, trimmed } = versions;
    if (changes.length <= limit) return versions;
    const dropped = changes.slice(0, -limit);
    const lastDropped = dropped.at(-1) as HashedChange;
    const lastLost = dropped.findLast(
      ({ prev }, index) => !(ignoresLeased && isLeasedOrAbsentThroughout(prev, changes[index + 1]?.prev)),
    );
    if (lastLost !== lastDropped) this.addGap(lastDropped.key, lastDropped.rev);
    return { changes: changes.slice(-limit), isDeleted, trimmed: lastLost ? momentOf(lastLost) : trimmed };
  }

  #replace(key: string, before: KeyVersions | undefined, after: KeyVersions | undefined): void {
    if (after === undefined) this.#byKey.delete(key);
    else this.#byKey.set(key, after);
    if (before !== undefined) this.#account(key, before, after, -1);
    if (after !== undefined) this.#account(key, after, before, 1);
  }

  /** Adds or subtracts a key's versions, except for the changes that `other` has too. */
  #account(key: string, versions: KeyVersions, other: KeyVersions | undefined, sign: 1 | -1): void {
    const { changes, isDeleted } = versions;
    const firstShared = other?.changes[0]?.rev ?? Number.POSITIVE_INFINITY;
    const lastShared = other?.changes.at(-1)?.rev ?? 0;
    // A write adds changes at the end and trims them at the start. The rest are shared, so visit only the two ends.
    let [start, end] = [0, changes.length];
    for (; start < end && (changes[start] as HashedChange).rev < firstShared; start += 1)
      this.#accountChange(changes[start] as HashedChange, sign);
    for (; start < end && (changes[end - 1] as HashedChange).rev > lastShared; end -= 1)
      this.#accountChange(changes[end - 1] as HashedChange, sign);
    this.#bytes += sign * OBJECT_BYTES.keptKey;
    this.#toggleKeyHash(key, versions);
    // A deleted key with kept versions still counts toward the key quota, or a user could fill the memory with them.
    const owner = isDeleted ? (changes.at(-1)?.owner ?? 0) : 0;
    if (owner > 0) this.#quotaUsage.addKeys(owner, sign, 0);
  }

  #toggleKeyHash(key: string, { isDeleted, trimmed }: KeyVersions): void {
    if (!isDeleted && trimmed === undefined) return;
    this.#digest.toggle(combineHashes(hashOfText(key), hashOfNumbers(Number(isDeleted), trimmed?.rev ?? 0)));
  }

  #checkDatesAround(rev: number): void {
    this.#backdatedRevs.delete(rev);
    for (const moment of [this.momentFrom(rev), this.momentFrom(rev + 1)]) {
      if (moment === undefined) continue;
      const previous = this.#byPosition.nextLowerPair({ rev: moment.rev, item: 0 })?.[1];
      if ((moment.date ?? 0) < (previous?.attribution.date ?? 0)) this.#backdatedRevs.add(moment.rev);
      else this.#backdatedRevs.delete(moment.rev);
    }
  }

  #accountChange(change: HashedChange, sign: 1 | -1): void {
    const {
      key,
      prev,
      owner,
      attribution: { message },
    } = change;
    if (sign === 1) this.#byPosition.set(change, change);
    else this.#byPosition.delete(change);
    // Removing a change cannot put ordered dates out of order.
    if (sign === 1 || this.#backdatedRevs.size > 0) this.#checkDatesAround(change.rev);
    this.#digest.toggle(change);
    const contentBytes = (prev ? entryBytes(prev.value) : 0) + (message ? stringBytes(message) : 0);
    this.#bytes += sign * (OBJECT_BYTES.keptChange + stringBytes(key) + contentBytes);
    if (prev !== undefined && owner > 0)
      this.#quotaUsage.addKeys(owner, 0, sign * (keyBytes(key) + utf8Bytes(prev.value)));
  }
}

function* pairsInRange(
  tree: Tree<string, KeyVersions>,
  range: KeyRange,
): Generator<readonly [key: string, KeyVersions]> {
  for (const pair of tree.entries(range.from)) {
    if (!isBeforeEnd(pair[0], range)) return;
    yield pair;
  }
}

export function byPosition(a: Position, b: Position): number {
  return a.rev - b.rev || a.item - b.item;
}

function momentOf({ rev, attribution }: KeptChange): Moment {
  return { rev, date: attribution.date };
}

function withHash(change: KeptChange, revOffset = 0): HashedChange {
  const { key, item, prev, owner, attribution } = change;
  const rev = change.rev + revOffset;
  const { user = '', message = '' } = attribution;
  const entryHash = prev === undefined ? hashOfText(key) : hashOf(key, prev, owner, true);
  const authorHash = combineHashes(hashOfText(user), hashOfText(message));
  const { high, low } = combineHashes(combineHashes(hashOfNumbers(rev, item), entryHash), authorHash);
  return { key, rev, item, prev, owner, attribution, high, low };
}

/** Whether a key has a lease or is absent, both before and after a change. */
function isLeasedOrAbsentThroughout(before: Entry | undefined, after: Entry | undefined): boolean {
  return (
    (before === undefined || before.lease !== undefined) && (after === undefined || after.lease !== undefined)
  );
}
