import { BTree, type Tree } from '../../src/kv/b-tree.ts';
import type { KeyOrder } from '../../src/kv/key-order.ts';
import { BrokenInvariantError } from '../../src/raft/invariant-error.ts';
import type { LeaseId } from '../../src/wire/fields.ts';
import { compareLeases } from '../../src/wire/lease-order.ts';
import { Deadlines } from './deadlines.ts';
import { combineHashes, Digest, type Hash, hashOfNumbers, hashOfText } from './digest.ts';
import type { QuotaUsage } from './quota-usage.ts';

/** A lease expires, and its keys are deleted, when it has not been renewed for its `ttl`. */
export interface Lease {
  readonly id: LeaseId;
  /** The TTL in seconds. */
  readonly ttl: number;
  /** In milliseconds of cluster time. */
  readonly deadline: number;
  /** The number of attached keys. */
  readonly keys: number;
  /** The id of the user who owns the lease, if there was a login. */
  readonly user?: number | undefined;
  /**
   * Whether the lease was granted implicitly, for a key's TTL. Such a lease is deleted as soon as it has no keys, so
   * the key quota bounds the number of implicit leases, and the lease quota does not count them.
   */
  readonly isImplicit: boolean;
}

/** The time from which the TTL counts according to the log. For an open lease (see `Renewals`), it is in the future. */
export function loggedRenewalOf({ deadline, ttl }: Lease): number {
  return deadline - ttl * 1_000;
}

/** A lease without its keys. */
type LeaseTerms = Omit<Lease, 'keys'>;

type Attachment = readonly [lease: LeaseId, key: string];

/** All leases and their keys. Time comes from log entries, so a lease expires at the same index on every node. */
export class Leases {
  readonly #keyOrder: KeyOrder;
  readonly #leases: Tree<LeaseId, Lease>;
  readonly #attachments: Tree<Attachment, undefined>;
  readonly #deadlines: Deadlines<LeaseId>;
  readonly digest: Digest;
  readonly #quotaUsage: QuotaUsage;
  #lastId: number;
  /**
   * Ids that `#nextId` skipped because a client had already chosen them for a lease. `rollBackTo` deletes a range of
   * generated ids when a write fails, and must spare these.
   */
  readonly #skippedIds = new Set<LeaseId>();
  /** The implicit leases that lost their last key during the current write, even if only temporarily. */
  readonly #vacatedIds: LeaseId[] = [];

  /** Creates an empty table, or a copy of `source` in O(1). */
  constructor(order: KeyOrder, quotaUsage: QuotaUsage, source?: Leases) {
    this.#quotaUsage = quotaUsage;
    this.#keyOrder = order;
    const compare = (a: Attachment, b: Attachment) => compareLeases(a[0], b[0]) || order.compare(a[1], b[1]);
    this.#leases = source === undefined ? new BTree(undefined, compareLeases) : source.#leases.clone();
    this.#attachments = source === undefined ? new BTree(undefined, compare) : source.#attachments.clone();
    this.#deadlines = new Deadlines<LeaseId>(source === undefined ? undefined : source.#deadlines);
    this.digest = new Digest(source?.digest);
    this.#lastId = source === undefined ? 0 : source.#lastId;
  }

  /** The number of keys that have a lease. */
  get keyCount(): number {
    return this.#attachments.size;
  }

  get size(): number {
    return this.#leases.size;
  }

  /** The last generated id. Generated ids are never reused. */
  get lastId(): number {
    return this.#lastId;
  }

  /** When the first lease is due, in milliseconds of cluster time. */
  get nextExpiry(): number | undefined {
    return this.#deadlines.next;
  }

  get(id: LeaseId): Lease | undefined {
    return this.#leases.get(id);
  }

  /** Iterates in id order, starting at `from`. */
  *entries(from?: LeaseId): Generator<Lease> {
    for (const [, lease] of this.#leases.entries(from)) yield lease;
  }

  /** The caller must check that `requestedId` is free. */
  grant(ttl: number, now: number, user?: number, requestedId?: LeaseId): Lease {
    const id = requestedId ?? this.#nextId();
    return this.#insert({ id, ttl, deadline: now + ttl * 1_000, user, isImplicit: false });
  }

  /** The caller must attach a key in the same write. */
  grantImplicit(ttl: number, now: number, user?: number): Lease {
    return this.#insert({ id: this.#nextId(), ttl, deadline: now + ttl * 1_000, user, isImplicit: true });
  }

  #insert(terms: LeaseTerms): Lease {
    const lease = newLease(terms, terms.deadline, 0);
    this.#adjustLeaseCount(lease, 1);
    return this.#put(lease);
  }

  #adjustLeaseCount({ user, isImplicit }: Lease, delta: 1 | -1): void {
    if (!isImplicit && user !== undefined) this.#quotaUsage.add(user, 'leases', delta);
  }

  #nextId(): number {
    for (this.#lastId += 1; this.#leases.has(this.#lastId); this.#lastId += 1)
      this.#skippedIds.add(this.#lastId);
    return this.#lastId;
  }

  renew(id: LeaseId, now: number): Lease | undefined {
    const lease = this.#leases.get(id);
    if (lease === undefined) return undefined;
    this.#unindex(lease);
    return this.#put(newLease(lease, now + lease.ttl * 1_000, lease.keys));
  }

  /** The lease's keys must be deleted first. */
  delete(id: LeaseId): void {
    const lease = this.#leases.get(id);
    if (lease === undefined) return;
    if (lease.keys > 0) throw new BrokenInvariantError(`lease ${id} ends before its ${lease.keys} keys`);
    this.#unindex(lease);
    this.#leases.delete(id);
    this.#skippedIds.delete(id);
    this.#adjustLeaseCount(lease, -1);
  }

  /** Deletes the implicit leases that a committed write left without keys. Returns false if it stopped at `limit`. */
  deleteVacated(limit = Number.POSITIVE_INFINITY): boolean {
    for (let count = 0; count < limit; count += 1) {
      const id = this.#vacatedIds.pop();
      if (id === undefined) return true;
      if (this.#leases.get(id)?.keys === 0) this.delete(id);
    }
    return false;
  }

  /** Deletes the leases that a rolled-back write granted after `lastId`. Their keys must be deleted first. */
  rollBackTo(lastId: number): void {
    for (let id = this.#lastId; id > lastId; id -= 1) if (!this.#skippedIds.delete(id)) this.delete(id);
    this.#lastId = lastId;
    this.#vacatedIds.length = 0;
  }

  /** Up to `limit` expired leases, earliest first. */
  due(now: number, limit: number): LeaseId[] {
    return this.#deadlines.due(now, limit).map(([, id]) => id);
  }

  keysOf(id: LeaseId, limit: number): string[] {
    const keys: string[] = [];
    for (const [[lease, key]] of this.#attachments.entries([id, ''])) {
      if (lease !== id || keys.length === limit) break;
      keys.push(key);
    }
    return keys;
  }

  /** The first key of a lease that is not before `from`. */
  firstKeyOf(id: LeaseId, from: string): string | undefined {
    for (const [[lease, key]] of this.#attachments.entries([id, this.#keyOrder.toBound(from)]))
      return lease === id ? key : undefined;
    return undefined;
  }

  /** Detaches up to `limit` keys from a lease, and returns them. */
  detachFirstKeys(id: LeaseId, limit: number): string[] {
    const keys = this.keysOf(id, limit);
    const lastKey = keys.at(-1);
    if (lastKey === undefined) return keys;
    this.#attachments.deleteRange([id, ''], [id, lastKey], true);
    this.#adjustKeyCount(id, -keys.length);
    return keys;
  }

  attach(id: LeaseId, key: string): void {
    this.#attachments.set([id, key], undefined);
    this.#adjustKeyCount(id, 1);
  }

  detach(id: LeaseId, key: string): void {
    this.#attachments.delete([id, key]);
    const { keys, isImplicit } = this.#adjustKeyCount(id, -1);
    if (isImplicit && keys === 0) this.#vacatedIds.push(id);
  }

  #adjustKeyCount(id: LeaseId, delta: number): Lease {
    const lease = this.#leases.get(id);
    if (lease === undefined) throw new BrokenInvariantError(`a key refers to missing lease ${id}`);
    // The hash of a lease does not include the number of its keys, because the hash of each key includes its lease.
    const updated = newLease(lease, lease.deadline, lease.keys + delta);
    this.#leases.set(id, updated);
    return updated;
  }

  /** Restores a lease from a snapshot, before its keys. */
  restore(lease: LeaseTerms): void {
    if (this.#leases.has(lease.id)) throw new Error(`duplicate lease ${lease.id}`);
    this.#insert(lease);
  }

  restoreLastId(lastId: number): void {
    this.#lastId = lastId;
  }

  #put(lease: Lease): Lease {
    this.#leases.set(lease.id, lease);
    this.#deadlines.add(lease.deadline, lease.id);
    this.digest.toggle(hashOf(lease));
    return lease;
  }

  #unindex(lease: Lease): void {
    this.#deadlines.delete(lease.deadline, lease.id);
    this.digest.toggle(hashOf(lease));
  }
}

/** All leases come from this literal, so that they share a hidden class. A copy by spreading would not. */
function newLease({ id, ttl, user, isImplicit }: LeaseTerms, deadline: number, keys: number): Lease {
  return { id, ttl, deadline, keys, user, isImplicit };
}

function hashOf({ id, ttl, deadline, user, isImplicit }: Lease): Hash {
  if (isImplicit) return hashOfNumbers(Number(id), ttl, deadline, user ?? 0, 1);
  if (typeof id === 'string') return combineHashes(hashOfText(id), hashOfNumbers(ttl, deadline, user ?? 0));
  return user === undefined ? hashOfNumbers(id, ttl, deadline) : hashOfNumbers(id, ttl, deadline, user);
}
