/*
 * Writes are sent in the order of the calls, so they wait behind one that is being encrypted. But encrypting thousands
 * of values takes seconds, which a write with a time limit does not have.
 */
import { prefixEnd } from '../../src/wire/key-order.ts';
import type { Call, Fields } from '../call.ts';
import { isInRange, type KeyRange, rangeOfKey, rangesOverlap } from '../recipes/key-ranges.ts';
import { objectsIn } from './value-fields.ts';

/** The operations that affect only the keys and leases that they name. */
const SCOPED_OPS: ReadonlySet<string> = new Set(['set', 'add', 'remove', 'txn', 'grant', 'revoke']);

/**
 * Returns the queued writes that may be sent ahead of the held ones. There are none until one of them is urgent. Then all
 * that share no key or lease with a waiting write go together, so that they keep their order among themselves.
 */
export function findOvertakers(
  queued: readonly Call[],
  isHeld: (call: Call) => boolean,
  now: number,
): Set<Call> {
  const overtakers = new Set<Call>();
  const writes = queued.filter(call => !call.isSettled && !call.isSafe && call.op !== 'renew');
  if (!writes.some(call => !isHeld(call) && isUrgent(call, now))) return overtakers;
  const waiting = new Scope();
  for (const call of writes) {
    if (isHeld(call)) waiting.add(call.fields);
    else if (SCOPED_OPS.has(call.op) && !waiting.overlaps(call.fields)) overtakers.add(call);
    // Writes that never needed encryption keep their order among themselves.
    else if (call.encryption === 'unchecked') break;
    else waiting.add(call.fields);
  }
  return overtakers;
}

/** A signal or a lease may end at any time. */
function isUrgent({ op, fields, hasSignal, madeAt, timeout }: Call, now: number): boolean {
  if (hasSignal || op === 'grant' || now - madeAt >= timeout / 2) return true;
  return partsOf(fields).some(({ lease }) => lease !== undefined);
}

/** The keys and leases that some requests read or write. A request may be malformed, which the node will report. */
class Scope {
  readonly #keys = new Set<string>();
  readonly #ranges: KeyRange[] = [];
  readonly #leases = new Set<string>();

  add(fields: Fields): void {
    for (const part of partsOf(fields)) {
      const range = multiKeyRangeOf(part);
      if (range !== undefined) this.#ranges.push(range);
      else if (typeof part.key === 'string') this.#keys.add(part.key);
      if (part.lease !== undefined) this.#leases.add(String(part.lease));
    }
  }

  overlaps(fields: Fields): boolean {
    return partsOf(fields).some(part => {
      const { key, lease } = part;
      if (lease !== undefined && this.#leases.has(String(lease))) return true;
      const range = multiKeyRangeOf(part);
      if (range !== undefined) return this.#overlapsRange(range) || this.#hasKeyIn(range);
      return typeof key === 'string' && (this.#keys.has(key) || this.#overlapsRange(rangeOfKey(key)));
    });
  }

  #overlapsRange(range: KeyRange): boolean {
    return this.#ranges.some(other => rangesOverlap(other, range));
  }

  #hasKeyIn(range: KeyRange): boolean {
    return [...this.#keys].some(key => isInRange(key, range));
  }
}

/** A request, its conditions and its operations, at any depth. */
function partsOf(fields: Fields): Fields[] {
  return [fields, ...[fields.if, fields.then, fields.else].flatMap(objectsIn).flatMap(partsOf)];
}

function multiKeyRangeOf({ key, to, prefix }: Fields): KeyRange | undefined {
  if (typeof prefix === 'string') return { key: prefix, to: prefixEnd(prefix) ?? '' };
  return typeof key === 'string' && typeof to === 'string' ? { key, to } : undefined;
}
