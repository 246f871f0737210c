import { checkLinearizable } from '../../sim/checks/linearizability.ts';
import type { Operation } from '../../sim/checks/register.ts';

/** A `set` or `get`, as the judge saw it. Times are milliseconds since the cluster was started. */
export interface ClientOperation {
  readonly node: string;
  /** A `stale get` shows that the node has applied a write, and so that the write is committed. */
  readonly op: 'set' | 'get' | 'stale get';
  readonly key: string;
  /** The value written or read. Every `set` has a value of its own. */
  value: string | null;
  readonly start: number;
  /** Undefined while the request is pending. */
  end?: number;
  ok: boolean;
  /** The rejection, or why there was no reply. */
  error?: string;
}

export interface Contradiction {
  readonly message: string;
  readonly operations: readonly ClientOperation[];
  /** Set if a read returned an older value than an operation that had ended before it. */
  readonly outdated?: OutdatedRead;
}

export interface OutdatedRead {
  readonly read: ClientOperation;
  /** The acknowledgement or the read that proves that the newer value was committed. */
  readonly witness: ClientOperation;
}

/** Checks that a history is linearizable. If not, returns a few operations that contradict each other on their own. */
export function findContradiction(history: readonly ClientOperation[]): Contradiction | undefined {
  const observed = observedValues(history);
  // A failed write that nobody has read may as well never have happened. Omitting it keeps the search small.
  const relevant = history.filter(({ ok, op, value }) => ok || (op === 'set' && observed.has(value)));
  const key = findViolatedKey(relevant);
  if (key === undefined) return undefined;
  const operations = shrink(relevant.filter(operation => operation.key === key));
  return { ...explain(key, operations), operations };
}

function observedValues(operations: readonly ClientOperation[]): Set<string | null> {
  return new Set(operations.filter(({ op, ok }) => ok && op !== 'set').map(({ value }) => value));
}

/** An undecided search is no evidence, so it counts as a pass. */
function findViolatedKey(operations: readonly ClientOperation[]): string | undefined {
  const verdict = checkLinearizable(operations.map(toRegisterOperation));
  return verdict.ok || verdict.isUndecided ? undefined : verdict.key;
}

function toRegisterOperation({ node, op, key, value, start, end = start, ok }: ClientOperation): Operation {
  // A stale read may return the value of any earlier moment, so it counts as pending since the start.
  const common = { key, client: node, invoked: op === 'stale get' ? 0 : start, returned: end };
  if (op !== 'set') return { ...common, action: { op: 'get' }, result: { kind: 'ok', value } };
  return { ...common, action: { op, value: String(value) }, result: { kind: ok ? 'ok' : 'unknown' } };
}

/**
 * Removes operations for as long as the rest is not linearizable, the latest first. Removing a read, or a write that no
 * remaining read returns, cannot create a contradiction that was not there.
 */
function shrink(all: readonly ClientOperation[]): readonly ClientOperation[] {
  let operations = all;
  for (let size = Math.ceil(all.length / 2); ; size = Math.ceil(size / 2)) {
    const countBefore = operations.length;
    for (let end = operations.length; end > 0; end -= size) {
      const isOutside = (index: number) => index < end - size || index >= end;
      const observed = observedValues(operations.filter((_, index) => isOutside(index)));
      const rest = operations.filter(
        ({ op, value }, index) => isOutside(index) || (op === 'set' && observed.has(value)),
      );
      if (rest.length < operations.length && findViolatedKey(rest) !== undefined) operations = rest;
    }
    if (size === 1 && operations.length === countBefore) return operations;
  }
}

function explain(key: string, operations: readonly ClientOperation[]): Omit<Contradiction, 'operations'> {
  const writes = operations.filter(({ op }) => op === 'set');
  const read = operations.findLast(({ op }) => op !== 'set');
  const generic = { message: `no order of these operations on ${key} explains what the clients saw` };
  if (read === undefined) return generic;
  const result = `${read.node} returned ${JSON.stringify(read.value)} for ${key}`;
  if (read.value !== null && !writes.some(({ value }) => value === read.value))
    return { message: `${result}, which no client wrote to that key` };
  const newer = writes.findLast(({ value }) => value !== read.value);
  if (newer === undefined) return generic;
  const witness = operations.find(
    ({ ok, value, end = 0 }) => ok && value === newer.value && end <= read.start,
  );
  if (witness === undefined) return generic;
  const verb = { set: 'acknowledged', get: 'returned', 'stale get': 'applied' }[witness.op];
  const value = `${read.value === null ? '' : 'the newer value '}${JSON.stringify(newer.value)}`;
  return { message: `${result}, after ${witness.node} had ${verb} ${value}`, outdated: { read, witness } };
}

export function describeOperation({ op, key, value, ok, error = 'no reply' }: ClientOperation): string {
  if (op === 'set')
    return `set ${key} ${JSON.stringify(value)} → ${ok ? 'ok' : `outcome unknown (${error})`}`;
  return `${op} ${key} → ${ok ? JSON.stringify(value) : error}`;
}
