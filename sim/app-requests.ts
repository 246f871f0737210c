import type { KeyOp } from '../src/wire/key-ops.ts';
import type { Request, RequestOf, WriteRequest } from '../src/wire/ops.ts';
import type { Outcome } from '../src/wire/reply.ts';
import type { Rng } from './core/rng.ts';
import { MS } from './event-loop.ts';
import { markCondition } from './ledger.ts';

/** A lease that an application holds, and the time until which it renews the lease. */
interface HeldLease {
  readonly ttl: number;
  readonly renewUntil: number;
  renewAt: number;
}

const TIMEOUTS_MS = [300, 1_000, 3_000];
/** Keys that only transactions change. */
const TXN_KEYS = ['/t/1', '/t/2', '/t/3', '/t/4'];
/** Keys that change only through `add`, or when their lease expires or is revoked. */
const COUNTER_KEYS = ['/l/count/1', '/l/count/2'];

/** Generates the requests of an application: single-key writes, transactions, and leases with their keys. */
export class AppRequests {
  readonly #name: string;
  readonly #rng: Rng;
  readonly #keys: readonly string[];
  readonly #leases = new Map<number, HeldLease>();
  #count = 0;

  constructor(name: string, rng: Rng, keys: readonly string[]) {
    this.#name = name;
    this.#rng = rng;
    this.#keys = keys;
  }

  nextRead(): Request {
    const rng = this.#rng;
    const read = rng.chance(0.3) ? ({ read: 'stale' } as const) : {};
    const timeout = rng.pick(TIMEOUTS_MS);
    if (rng.chance(0.5)) return { op: 'get', key: rng.pick(TXN_KEYS), timeout, ...read };
    return { op: 'list', prefix: rng.pick(['/t/', '/l/']), timeout, ...read };
  }

  /** Returns the next write. The renewal of a lease that is due takes priority over other writes. */
  nextWrite(now: number): WriteRequest {
    const rng = this.#rng;
    const timeout = rng.pick(TIMEOUTS_MS);
    for (const [lease, entry] of this.#leases) {
      if (now > entry.renewUntil) this.#leases.delete(lease);
      else if (now > entry.renewAt) {
        entry.renewAt = now + (entry.ttl * 1_000 * MS) / 2;
        return { op: 'renew', lease, timeout };
      }
    }
    const roll = rng.next();
    if (roll < 0.35) return this.#singleKeyWrite(timeout);
    if (roll < 0.65) return this.#transaction(timeout);
    if (roll < 0.78) return { op: 'grant', ttl: rng.between(1, 4), timeout };
    if (roll < 0.82) return { op: 'revoke', lease: this.#pickLease(), timeout };
    if (roll < 0.88) return { ...this.#addOp(rng.pick(COUNTER_KEYS)), timeout };
    const key = `/l/${this.#name}/${rng.below(5)}`;
    return { op: 'set', key, value: this.#nextValue(), lease: this.#pickLease(), timeout };
  }

  recordOutcome(request: WriteRequest, outcome: Outcome, now: number): void {
    if (request.op !== 'grant' || !outcome.ok) return;
    const ttl = Number(outcome.ttl);
    const renewUntil = now + this.#rng.between(1, 12) * 1_000 * MS;
    this.#leases.set(Number(outcome.lease), { ttl, renewUntil, renewAt: now + (ttl * 1_000 * MS) / 2 });
  }

  /** Adds a mark (see `markOf`) that identifies a sessionless transaction in the log. */
  withMark(request: RequestOf<'txn'>): RequestOf<'txn'> {
    this.#count += 1;
    return { ...request, if: [...(request.if ?? []), markCondition(`${this.#name}.${this.#count}`)] };
  }

  /** Usually picks a lease of this application, and sometimes a foreign or nonexistent lease. */
  #pickLease(): number {
    const rng = this.#rng;
    const leaseIds = [...this.#leases.keys()];
    return leaseIds.length === 0 || rng.chance(0.1) ? rng.between(1, 40) : rng.pick(leaseIds);
  }

  #nextValue(): string {
    this.#count += 1;
    return `${this.#name} ${this.#count} ${'y'.repeat(this.#rng.below(30))}`;
  }

  /** An `add` that sometimes has a TTL, which applies if the key is new, and sometimes overflows the counter. */
  #addOp(key: string): Extract<KeyOp, { op: 'add' }> {
    const rng = this.#rng;
    const delta = rng.chance(0.05) ? rng.pick([1, -1]) * Number.MAX_SAFE_INTEGER : rng.between(-2, 5);
    return { op: 'add', key, by: delta, ...(rng.chance(0.5) && { ttl: rng.between(1, 4) }) };
  }

  #singleKeyWrite(timeout: number): WriteRequest {
    const rng = this.#rng;
    const key = rng.pick(this.#keys);
    const condition = rng.chance(0.2) ? { if: [{ absent: true }] as const } : {};
    if (rng.chance(0.2)) return { op: 'remove', key, timeout, ...condition };
    return { op: 'set', key, value: this.#nextValue(), timeout, ...condition };
  }

  #transaction(timeout: number): RequestOf<'txn'> {
    const rng = this.#rng;
    const steps = (maxCount: number) => Array.from({ length: rng.between(1, maxCount) }, () => this.#txnOp());
    const condition = () => {
      const key = rng.pick(TXN_KEYS);
      return rng.chance(0.6) ? ({ key, exists: true } as const) : ({ key, absent: true } as const);
    };
    const conditions = rng.chance(0.6) ? { if: [condition()] } : {};
    // biome-ignore lint/suspicious/noThenProperty: a field of the protocol
    return { op: 'txn', ...conditions, then: steps(5), else: steps(2), timeout };
  }

  #txnOp(): KeyOp {
    const rng = this.#rng;
    const key = rng.pick(TXN_KEYS);
    const roll = rng.next();
    if (roll < 0.15) return { op: 'get', key };
    if (roll < 0.3) return { op: 'remove', key };
    if (roll < 0.35) return { op: 'remove', prefix: '/t/' };
    if (roll < 0.4) return this.#addOp(rng.chance(0.2) ? key : rng.pick(COUNTER_KEYS));
    const value = this.#nextValue();
    // Some transactions fail partway through, and must then be rolled back completely.
    if (roll < 0.47) return { op: 'set', key, value, if: [{ absent: true }] };
    if (roll < 0.55) return { op: 'set', key, value, lease: this.#pickLease() };
    return rng.chance(0.2) ? { op: 'set', key, value, prev: true } : { op: 'set', key, value };
  }
}
