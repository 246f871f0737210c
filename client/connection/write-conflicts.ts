import { prefixEnd } from '../../src/wire/key-order.ts';
import { isInRange, type KeyRange, rangeOfKey, rangesOverlap } from '../../src/wire/key-ranges.ts';
import { opsWhere } from '../../src/wire/ops.ts';
import { type Call, type Fields, objectsIn } from './call.ts';

const KEY_WRITES = opsWhere(({ right }) => right === 'write');
/** A renewal only reads its lease: it changes nothing that another request depends on. */
const LEASE_WRITES = opsWhere(({ kind, required, optional }, op) => {
  const hasLease = 'lease' in required || 'lease' in optional;
  return kind === 'change' && hasLease && !KEY_WRITES.has(op) && op !== 'renew';
});

const partsByCall = new WeakMap<Call, readonly Fields[]>();

/** A set of requests. Two conflict if one writes a key or lease that the other reads or writes. */
export class WriteConflicts {
  readonly #read = new Scope();
  readonly #written = new Scope();

  add(call: Call): void {
    for (const part of partsOf(call)) this.#scopeOf(part).count(part, 1);
  }

  /** The call must be in the set. */
  delete(call: Call): void {
    for (const part of partsOf(call)) this.#scopeOf(part).count(part, -1);
  }

  conflictsWith(call: Call): boolean {
    return partsOf(call).some(
      part => this.#written.overlaps(part) || (isWrite(part) && this.#read.overlaps(part)),
    );
  }

  #scopeOf(part: Fields): Scope {
    return isWrite(part) ? this.#written : this.#read;
  }
}

export function namesLease(call: Call): boolean {
  return partsOf(call).some(({ lease }) => lease !== undefined);
}

/**
 * A request, its conditions and its operations, at any depth. Attaching a key only reads its lease, so that is a part
 * of its own. A policy change counts as reading its prefix. The request may be malformed, which the node will report.
 */
function partsOf(call: Call): readonly Fields[] {
  const known = partsByCall.get(call);
  if (known !== undefined) return known;
  const parts: Fields[] = [];
  const visit = (op: unknown, fields: Fields): void => {
    const { key, to, prefix } = fields;
    const lease = typeof fields.lease === 'object' ? undefined : fields.lease;
    if (LEASE_WRITES.has(op)) parts.push({ op, lease });
    else parts.push({ op, key, to, prefix }, ...(lease === undefined ? [] : [{ lease }]));
    for (const inner of [fields.if, fields.then, fields.else].flatMap(objectsIn)) visit(inner.op, inner);
  };
  visit(call.op, call.parseFields());
  partsByCall.set(call, parts);
  return parts;
}

function isWrite({ op }: Fields): boolean {
  return KEY_WRITES.has(op) || LEASE_WRITES.has(op);
}

/** A multiset of keys, ranges and leases. */
class Scope {
  readonly #keys = new Map<string, number>();
  readonly #leases = new Map<string, number>();
  readonly #ranges = new Map<Fields, KeyRange>();

  count(part: Fields, change: 1 | -1): void {
    const range = multiKeyRangeOf(part);
    if (range !== undefined) {
      if (change > 0) this.#ranges.set(part, range);
      else this.#ranges.delete(part);
    } else if (typeof part.key === 'string') addToCount(this.#keys, part.key, change);
    else if (part.lease !== undefined) addToCount(this.#leases, String(part.lease), change);
  }

  overlaps(part: Fields): boolean {
    const { key, lease } = part;
    const range = multiKeyRangeOf(part);
    if (range !== undefined) return this.#overlapsRange(range) || this.#hasKeyIn(range);
    if (typeof key === 'string') return this.#keys.has(key) || this.#overlapsRange(rangeOfKey(key));
    return lease !== undefined && this.#leases.has(String(lease));
  }

  #overlapsRange(range: KeyRange): boolean {
    for (const other of this.#ranges.values()) if (rangesOverlap(other, range)) return true;
    return false;
  }

  #hasKeyIn(range: KeyRange): boolean {
    for (const key of this.#keys.keys()) if (isInRange(key, range)) return true;
    return false;
  }
}

function addToCount(counts: Map<string, number>, name: string, change: number): void {
  const count = (counts.get(name) ?? 0) + change;
  if (count === 0) counts.delete(name);
  else counts.set(name, count);
}

function multiKeyRangeOf({ key, to, prefix }: Fields): KeyRange | undefined {
  if (typeof prefix === 'string') return { key: prefix, to: prefixEnd(prefix) ?? '' };
  return typeof key === 'string' && typeof to === 'string' ? { key, to } : undefined;
}
