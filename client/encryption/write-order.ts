/*
 * Writes under encrypting prefixes are sent in the order of the calls, so they wait behind one that is being encrypted.
 * But encrypting thousands of values takes seconds, which a write with a time limit does not have.
 */
import { prefixEnd } from '../../src/wire/key-order.ts';
import type { Call, Fields } from '../call.ts';
import { isInRange, type KeyRange, rangeOfKey, rangesOverlap } from '../recipes/key-ranges.ts';
import { objectsIn } from './value-fields.ts';

const KEY_WRITES: ReadonlySet<unknown> = new Set(['set', 'add', 'remove']);
const LEASE_WRITES: ReadonlySet<unknown> = new Set(['grant', 'revoke']);

/**
 * Returns the queued writes that may be sent ahead of the held ones. There are none until one of them is urgent. Then all
 * that do not conflict with a waiting write go together, so that they keep their order among themselves.
 */
export function findOvertakers(
  queued: readonly Call[],
  isHeld: (call: Call) => boolean,
  now: number,
): Set<Call> {
  const overtakers = new Set<Call>();
  const writes = queued.filter(call => !call.isSettled && !call.isSafe && call.op !== 'renew');
  if (!writes.some(call => !isHeld(call) && isUrgent(call, now))) return overtakers;
  const [read, written] = [new Scope(), new Scope()];
  const conflicts = (part: Fields) => written.overlaps(part) || (isWrite(part) && read.overlaps(part));
  for (const call of writes) {
    const parts = partsOf({ ...call.fields, op: call.op });
    if (!isHeld(call) && !parts.some(conflicts)) overtakers.add(call);
    else for (const part of parts) (isWrite(part) ? written : read).add(part);
  }
  return overtakers;
}

/** The keys that a request reads or writes. */
export function rangesOf({ fields }: Call): KeyRange[] {
  return partsOf(fields).flatMap(
    part => multiKeyRangeOf(part) ?? (typeof part.key === 'string' ? rangeOfKey(part.key) : []),
  );
}

/** A signal or a lease may end at any time. */
function isUrgent({ op, fields, hasSignal, madeAt, timeout }: Call, now: number): boolean {
  if (hasSignal || op === 'grant' || now - madeAt >= timeout / 2) return true;
  return partsOf(fields).some(({ lease }) => lease !== undefined);
}

/**
 * A request, its conditions and its operations, at any depth. Attaching a key only reads its lease, so that is a part
 * of its own. The request may be malformed, which the node will report.
 */
function partsOf(fields: Fields): Fields[] {
  const { op, key, to, prefix, lease } = fields;
  const own = LEASE_WRITES.has(op) ? [{ op, lease }] : [{ op, key, to, prefix }, { lease }];
  return [...own, ...[fields.if, fields.then, fields.else].flatMap(objectsIn).flatMap(partsOf)];
}

function isWrite({ op }: Fields): boolean {
  return KEY_WRITES.has(op) || LEASE_WRITES.has(op);
}

/** A set of keys, ranges and leases. */
class Scope {
  readonly #keys = new Set<string>();
  readonly #ranges: KeyRange[] = [];
  readonly #leases = new Set<string>();

  add(part: Fields): void {
    const range = multiKeyRangeOf(part);
    if (range !== undefined) this.#ranges.push(range);
    else if (typeof part.key === 'string') this.#keys.add(part.key);
    else if (part.lease !== undefined) this.#leases.add(String(part.lease));
  }

  overlaps(part: Fields): boolean {
    const { key, lease } = part;
    const range = multiKeyRangeOf(part);
    if (range !== undefined) return this.#overlapsRange(range) || this.#hasKeyIn(range);
    if (typeof key === 'string') return this.#keys.has(key) || this.#overlapsRange(rangeOfKey(key));
    return lease !== undefined && this.#leases.has(String(lease));
  }

  #overlapsRange(range: KeyRange): boolean {
    return this.#ranges.some(other => rangesOverlap(other, range));
  }

  #hasKeyIn(range: KeyRange): boolean {
    return [...this.#keys].some(key => isInRange(key, range));
  }
}

function multiKeyRangeOf({ key, to, prefix }: Fields): KeyRange | undefined {
  if (typeof prefix === 'string') return { key: prefix, to: prefixEnd(prefix) ?? '' };
  return typeof key === 'string' && typeof to === 'string' ? { key, to } : undefined;
}
