import { BTree, type Tree } from '../kv/b-tree.ts';
import { compareLeases, type LeaseId } from '../wire/fields.ts';
import type { KeyOrder } from '../wire/text.ts';
import { Deadlines } from './deadlines.ts';
import { combineHashes, Digest, type Hash, hashOfNumbers, hashOfText } from './digest.ts';
import type { QuotaUsage } from './quota-usage.ts';

/** A lease: its keys are removed when it has not been renewed for its `ttl`. */
export interface Lease {
  readonly id: LeaseId;
  /** Seconds. */
  readonly ttl: number;
  /** The end of the lease, in milliseconds of cluster time. */
  readonly deadline: number;
  /** The number of its keys. */
  readonly keys: number;
  /** The id of the user who owns the lease, if there was a login. */
  readonly user?: number | undefined;
}

type Attachment = readonly [lease: LeaseId, key: string];

/**
 * All leases with their keys. This class has no clock: the time comes from entries of the log. So a lease ends at the same
 * entry on every node.
 */
export class Leases {
  readonly #leases: Tree<LeaseId, Lease>;
  readonly #attachments: Tree<Attachment, undefined>;
  readonly #deadlines: Deadlines<LeaseId>;
  readonly #digest: Digest;
  readonly #quotaUsage: QuotaUsage;
  #lastId: number;
  /** Numbers that clients had chosen, and that the store's own numbers have stepped over. */
  readonly #skippedIds = new Set<LeaseId>();
  #hasStringIds: boolean;

  /**
   * Without `from`, this is empty. With it, this is a copy, made in O(1). `order` is the order of the keys, and `holdings`
   * counts the leases of each user.
   */
  constructor(order: KeyOrder, quotaUsage: QuotaUsage, source?: Leases) {
    this.#quotaUsage = quotaUsage;
    const compare = (a: Attachment, b: Attachment) => compareLeases(a[0], b[0]) || order.compare(a[1], b[1]);
    this.#leases =
      source === undefined ? new BTree<LeaseId, Lease>(undefined, compareLeases) : source.#leases.clone();
    this.#attachments =
      source === undefined
        ? new BTree<Attachment, undefined>(undefined, compare)
        : source.#attachments.clone();
    this.#deadlines = new Deadlines<LeaseId>(source === undefined ? undefined : source.#deadlines);
    this.#digest = new Digest(source === undefined ? undefined : source.#digest);
    this.#lastId = source === undefined ? 0 : source.#lastId;
    this.#hasStringIds = source === undefined ? false : source.#hasStringIds;
  }

  get size(): number {
    return this.#leases.size;
  }

  /** The number of the last new lease whose number no client has chosen. The store uses no number twice. */
  get lastId(): number {
    return this.#lastId;
  }

  /** When the first lease is due, in milliseconds of cluster time. */
  get nextExpiry(): number | undefined {
    return this.#deadlines.next;
  }

  /** Whether any lease has had a number that is text. Earlier versions cannot read it, also in the history. */
  get hasStringIds(): boolean {
    return this.#hasStringIds;
  }

  markStringIds(): void {
    this.#hasStringIds = true;
  }

  get digest(): Digest {
    return this.#digest;
  }

  get(id: LeaseId): Lease | undefined {
    return this.#leases.get(id);
  }

  /** Leases in the order of their numbers, from the first that is not before `from`. */
  *entries(from: LeaseId): Generator<Lease> {
    for (const [, lease] of this.#leases.entries(from)) yield lease;
  }

  /** Makes a lease, with the number `chosen` or the next one. A chosen number must be free. */
  grant(ttl: number, now: number, user?: number, requestedId?: LeaseId): Lease {
    if (user !== undefined) this.#quotaUsage.add(user, 'leases', 1);
    return this.#put({ id: requestedId ?? this.#nextId(), ttl, deadline: now + ttl * 1_000, keys: 0, user });
  }

  #nextId(): number {
    for (this.#lastId += 1; this.#leases.has(this.#lastId); this.#lastId += 1)
      this.#skippedIds.add(this.#lastId);
    return this.#lastId;
  }

  /** Renews a lease; undefined if there is no such lease. */
  renew(id: LeaseId, now: number): Lease | undefined {
    const lease = this.#leases.get(id);
    if (lease === undefined) return undefined;
    this.#unindex(lease);
    return this.#put({ ...lease, deadline: now + lease.ttl * 1_000 });
  }

  /** Removes a lease. The store must remove its keys first. */
  delete(id: LeaseId): void {
    const lease = this.#leases.get(id);
    if (lease === undefined) return;
    if (lease.keys > 0) throw new Error(`broken invariant: lease ${id} ends before its ${lease.keys} keys`);
    this.#unindex(lease);
    this.#leases.delete(id);
    this.#skippedIds.delete(id);
    if (lease.user !== undefined) this.#quotaUsage.add(lease.user, 'leases', -1);
  }

  /** Takes back the leases after `last`, which a change has granted that is undone. Their keys must be removed first. */
  rollBackTo(lastId: number): void {
    for (let id = this.#lastId; id > lastId; id -= 1) if (!this.#skippedIds.delete(id)) this.delete(id);
    this.#lastId = lastId;
  }

  /** The expired leases, earliest first, at most `most` of them. */
  due(now: number, limit: number): LeaseId[] {
    return this.#deadlines.due(now, limit).map(([, id]) => id);
  }

  /** The first keys of a lease, at most `most` of them. */
  keysOf(id: LeaseId, limit: number): string[] {
    const keys: string[] = [];
    for (const [[lease, key]] of this.#attachments.entries([id, ''])) {
      if (lease !== id || keys.length === limit) break;
      keys.push(key);
    }
    return keys;
  }

  /** Detaches the first keys of a lease, at most `most` of them, and returns them. */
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
    this.#adjustKeyCount(id, -1);
  }

  #adjustKeyCount(id: LeaseId, delta: number): void {
    const lease = this.#leases.get(id);
    if (lease === undefined) throw new Error(`broken invariant: a key of lease ${id}, which is not there`);
    // The hash of a lease does not include the number of its keys, because the hash of each key includes its lease.
    this.#leases.set(id, { ...lease, keys: lease.keys + delta });
  }

  /** Restores a lease from an image. Its keys are restored later. */
  restore(id: LeaseId, ttl: number, deadline: number, user?: number): void {
    if (this.#leases.has(id)) throw new Error(`lease ${id} is there already`);
    if (user !== undefined) this.#quotaUsage.add(user, 'leases', 1);
    this.#put({ id, ttl, deadline, keys: 0, user });
  }

  /** Restores the last number from an image. */
  restoreLastId(lastId: number): void {
    this.#lastId = lastId;
  }

  #put(lease: Lease): Lease {
    if (typeof lease.id === 'string') this.#hasStringIds = true;
    this.#leases.set(lease.id, lease);
    this.#deadlines.add(lease.deadline, lease.id);
    this.#digest.toggle(hashOf(lease));
    return lease;
  }

  #unindex(lease: Lease): void {
    this.#deadlines.delete(lease.deadline, lease.id);
    this.#digest.toggle(hashOf(lease));
  }
}

function hashOf({ id, ttl, deadline, user }: Lease): Hash {
  if (typeof id === 'string') return combineHashes(hashOfText(id), hashOfNumbers(ttl, deadline, user ?? 0));
  return user === undefined ? hashOfNumbers(id, ttl, deadline) : hashOfNumbers(id, ttl, deadline, user);
}
