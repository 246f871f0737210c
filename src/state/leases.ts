import { compareLeases, type LeaseId } from '../wire/fields.ts';
import type { KeyOrder } from '../wire/text.ts';
import { BTree, Deadlines, type Tree } from './b-tree.ts';
import { Digest, type Hash, hashOfBoth, hashOfNumbers, hashOfText } from './digest.ts';
import type { Holdings } from './holdings.ts';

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
  readonly #holdings: Holdings;
  #last: number;
  /** Numbers that clients had chosen, and that the store's own numbers have stepped over. */
  readonly #steppedOver = new Set<LeaseId>();
  #hasText: boolean;

  /**
   * Without `from`, this is empty. With it, this is a copy, made in O(1). `order` is the order of the keys, and `holdings`
   * counts the leases of each user.
   */
  constructor(order: KeyOrder, holdings: Holdings, from?: Leases) {
    this.#holdings = holdings;
    const compare = (a: Attachment, b: Attachment) => compareLeases(a[0], b[0]) || order.compare(a[1], b[1]);
    this.#leases =
      from === undefined ? new BTree<LeaseId, Lease>(undefined, compareLeases) : from.#leases.clone();
    this.#attachments =
      from === undefined ? new BTree<Attachment, undefined>(undefined, compare) : from.#attachments.clone();
    this.#deadlines = new Deadlines<LeaseId>(from === undefined ? undefined : from.#deadlines);
    this.#digest = new Digest(from === undefined ? undefined : from.#digest);
    this.#last = from === undefined ? 0 : from.#last;
    this.#hasText = from === undefined ? false : from.#hasText;
  }

  get size(): number {
    return this.#leases.size;
  }

  /** The number of the last new lease whose number no client has chosen. The store uses no number twice. */
  get last(): number {
    return this.#last;
  }

  /** When the first lease is due, in milliseconds of cluster time. */
  get nextDue(): number | undefined {
    return this.#deadlines.next;
  }

  /** Whether any lease has had a number that is text. Earlier versions cannot read it, also in the history. */
  get hasText(): boolean {
    return this.#hasText;
  }

  noteText(): void {
    this.#hasText = true;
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
  grant(ttl: number, now: number, user?: number, chosen?: LeaseId): Lease {
    if (user !== undefined) this.#holdings.add(user, 'leases', 1);
    return this.#put({ id: chosen ?? this.#next(), ttl, deadline: now + ttl * 1_000, keys: 0, user });
  }

  #next(): number {
    for (this.#last += 1; this.#leases.has(this.#last); this.#last += 1) this.#steppedOver.add(this.#last);
    return this.#last;
  }

  /** Renews a lease; undefined if there is no such lease. */
  renew(id: LeaseId, now: number): Lease | undefined {
    const lease = this.#leases.get(id);
    if (lease === undefined) return undefined;
    this.#drop(lease);
    return this.#put({ ...lease, deadline: now + lease.ttl * 1_000 });
  }

  /** Removes a lease. The store must remove its keys first. */
  end(id: LeaseId): void {
    const lease = this.#leases.get(id);
    if (lease === undefined) return;
    if (lease.keys > 0) throw new Error(`broken invariant: lease ${id} ends before its ${lease.keys} keys`);
    this.#drop(lease);
    this.#leases.delete(id);
    this.#steppedOver.delete(id);
    if (lease.user !== undefined) this.#holdings.add(lease.user, 'leases', -1);
  }

  /** Takes back the leases after `last`, which a change has granted that is undone. Their keys must be removed first. */
  takeBack(last: number): void {
    for (let id = this.#last; id > last; id -= 1) if (!this.#steppedOver.delete(id)) this.end(id);
    this.#last = last;
  }

  /** The expired leases, earliest first, at most `most` of them. */
  due(at: number, most: number): LeaseId[] {
    return this.#deadlines.due(at, most).map(([, id]) => id);
  }

  /** The first keys of a lease, at most `most` of them. */
  keysOf(id: LeaseId, most: number): string[] {
    const keys: string[] = [];
    for (const [[lease, key]] of this.#attachments.entries([id, ''])) {
      if (lease !== id || keys.length === most) break;
      keys.push(key);
    }
    return keys;
  }

  /** Detaches the first keys of a lease, at most `most` of them, and returns them. */
  release(id: LeaseId, most: number): string[] {
    const keys = this.keysOf(id, most);
    const last = keys.at(-1);
    if (last === undefined) return keys;
    this.#attachments.deleteRange([id, ''], [id, last], true);
    this.#count(id, -keys.length);
    return keys;
  }

  attach(id: LeaseId, key: string): void {
    this.#attachments.set([id, key], undefined);
    this.#count(id, 1);
  }

  detach(id: LeaseId, key: string): void {
    this.#attachments.delete([id, key]);
    this.#count(id, -1);
  }

  #count(id: LeaseId, change: number): void {
    const lease = this.#leases.get(id);
    if (lease === undefined) throw new Error(`broken invariant: a key of lease ${id}, which is not there`);
    // The hash of a lease does not include the number of its keys, because the hash of each key includes its lease.
    this.#leases.set(id, { ...lease, keys: lease.keys + change });
  }

  /** Restores a lease from an image. Its keys are restored later. */
  restore(id: LeaseId, ttl: number, deadline: number, user?: number): void {
    if (this.#leases.has(id)) throw new Error(`lease ${id} is there already`);
    if (user !== undefined) this.#holdings.add(user, 'leases', 1);
    this.#put({ id, ttl, deadline, keys: 0, user });
  }

  /** Restores the last number from an image. */
  restoreLast(last: number): void {
    this.#last = last;
  }

  #put(lease: Lease): Lease {
    if (typeof lease.id === 'string') this.#hasText = true;
    this.#leases.set(lease.id, lease);
    this.#deadlines.add(lease.deadline, lease.id);
    this.#digest.toggle(hashOf(lease));
    return lease;
  }

  #drop(lease: Lease): void {
    this.#deadlines.delete(lease.deadline, lease.id);
    this.#digest.toggle(hashOf(lease));
  }
}

function hashOf({ id, ttl, deadline, user }: Lease): Hash {
  if (typeof id === 'string') return hashOfBoth(hashOfText(id), hashOfNumbers(ttl, deadline, user ?? 0));
  return user === undefined ? hashOfNumbers(id, ttl, deadline) : hashOfNumbers(id, ttl, deadline, user);
}
