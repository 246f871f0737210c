import type { ValueWrite } from '../../src/wire/ops.ts';
import { type Call, type Fields, objectsIn } from '../connection/call.ts';

/** Whether an operation has a whole value in its field `value`, which the client can then encrypt. */
const HAS_WHOLE_VALUE: ReadonlyMap<unknown, boolean> = new Map(
  Object.entries({ set: true, add: false } satisfies Record<ValueWrite['op'], boolean>),
);

/** A value in a request: one to store or validate, or one that a condition compares. */
export interface ValueField {
  readonly key: string;
  readonly value: string;
  readonly isCondition: boolean;
  /** The request, operation or condition that has this `value`. */
  readonly owner: Fields;
}

/** The values in a request. It may be malformed, which the node will report. */
export function valueFieldsOf(op: unknown, fields: Fields): ValueField[] {
  const fieldOf = (owner: Fields, isCondition: boolean) => {
    const { key = fields.key, value } = owner;
    return typeof key === 'string' && typeof value === 'string' ? [{ key, value, isCondition, owner }] : [];
  };
  const keepsValue = fields.keep === 'value' || fields.keep === 'both';
  return [
    ...((HAS_WHOLE_VALUE.get(op) && !keepsValue) || op === 'validate' ? fieldOf(fields, false) : []),
    ...objectsIn(fields.if).flatMap(condition => fieldOf(condition, true)),
    ...[...objectsIn(fields.then), ...objectsIn(fields.else)].flatMap(step => valueFieldsOf(step.op, step)),
  ];
}

const keysByCall = new WeakMap<Call, readonly string[]>();

/** The keys of a call's values. They are cached, since a queued call is checked at each flush. */
export function valueKeysOf(call: Call): readonly string[] {
  if (call.isSafe && call.op !== 'validate') return [];
  const keys = keysByCall.get(call) ?? valueFieldsOf(call.op, call.parseFields()).map(({ key }) => key);
  keysByCall.set(call, keys);
  return keys;
}

/** A copy of a request in which some operations, or the request itself, have new values. */
export function withValues(fields: Fields, values: ReadonlyMap<Fields, string>): Fields {
  const copy: Record<string, unknown> = { ...fields, value: values.get(fields) ?? fields.value };
  for (const branch of ['then', 'else']) {
    const steps = fields[branch];
    if (Array.isArray(steps)) copy[branch] = steps.map(step => step && withValues(step, values));
  }
  return copy;
}
