import {
  amount,
  type CheckedFields,
  checkLength,
  type Field,
  flag,
  fromLevel,
  fromStage,
  key,
  keyCount,
  type LeaseId,
  type LoggedField,
  leaseId,
  leaseOrNone,
  literalTrue,
  oneOf,
  pageSize,
  positive,
  prefix,
  rangeEnd,
  rangeStart,
  readMode,
  rejectField,
  rejectFieldType,
  rejectWrongStage,
  revision,
  SESSION_FIELDS,
  seconds,
  value,
  writeMessage,
} from './fields.ts';
import { isObject } from './json.ts';
import { LIMITS } from './limits.ts';
import type { KeyOpRow, LoggedOp, OwnFieldNames } from './op-traits.ts';
import { excerpt, truncateText } from './text.ts';

export type Comparison = '=' | '!=' | '<' | '>';

/**
 * A condition on the current state of a key. All fields must match. An absent key has `mod`, `create`, `version` and
 * `lease` 0.
 */
export interface Condition {
  readonly key?: string;
  /** Applies the condition to every key from `key` up to, but excluding, this one. Only in transactions. */
  readonly to?: string;
  /** The operator for comparing `mod`, `create`, `version`, `value` and `lease`; `=` by default. */
  readonly is?: Comparison;
  readonly mod?: number;
  readonly create?: number;
  readonly version?: number;
  readonly value?: string;
  readonly lease?: LeaseId;
  readonly absent?: true;
  readonly exists?: true;
  /** The range has exactly this many keys. Requires `to`. */
  readonly count?: number;
  /** The range excludes the keys that have a lease. Requires `to`. */
  readonly skipLeased?: true;
  /** Compares `value` by its bytes, which for a binary value are those in its data URL. Only in transactions. */
  readonly bytes?: true;
}

export const CONDITION_FIELDS: Readonly<Record<keyof Condition, LoggedField<unknown>>> = {
  key: fromLevel(1, key),
  mod: fromLevel(1, revision),
  create: fromLevel(1, revision),
  version: fromLevel(1, revision),
  value: fromLevel(1, value),
  absent: fromLevel(1, literalTrue),
  exists: fromLevel(1, literalTrue),
  to: fromLevel(5, rangeEnd),
  is: fromLevel(5, oneOf('=', '!=', '<', '>')),
  lease: fromLevel(5, leaseOrNone),
  count: fromLevel(8, keyCount),
  skipLeased: fromLevel(8, literalTrue),
  bytes: fromLevel(8, literalTrue),
};
const NON_PREDICATE_FIELDS: ReadonlySet<string> = new Set(['key', 'to', 'is', 'skipLeased']);

function checkCondition(input: unknown, name: string, stage: number, isLarge?: boolean): Condition {
  if (!isObject(input)) rejectFieldType(name, 'a condition or a list of them', input);
  let predicateCount = 0;
  for (const [fieldName, operand] of Object.entries(input)) {
    if (!Object.hasOwn(CONDITION_FIELDS, fieldName))
      rejectField(name, `"${name}" has an unknown condition ${excerpt(fieldName)}: ${conditionFieldsHint}`);
    CONDITION_FIELDS[fieldName as keyof Condition].check(operand, `${name}.${fieldName}`, stage, isLarge);
    if (!NON_PREDICATE_FIELDS.has(fieldName)) predicateCount += 1;
  }
  if (predicateCount === 0) rejectField(name, `"${name}" has an empty condition: ${conditionFieldsHint}`);
  for (const fieldName of ['count', 'skipLeased'])
    if (fieldName in input && !('to' in input))
      rejectField(`${name}.${fieldName}`, `"${name}.${fieldName}" requires "to", the end of a range`);
  if ('bytes' in input && !('value' in input))
    rejectField(`${name}.bytes`, `"${name}.bytes" requires "value"`);
  return input;
}

const conditionFieldsHint = `use ${Object.keys(CONDITION_FIELDS).join(', ')}`;

/** One condition, or a list of them. The checked value is always a list. */
function conditionListField(check: Field<Condition>['check']) {
  const type = 'a condition or a list of them';
  return {
    type,
    check: (input, name, stage, isLarge) => {
      if (!Array.isArray(input)) return [check(input, name, stage, isLarge)];
      // An accidentally empty list must not make a write unconditional.
      if (input.length === 0) rejectFieldType(name, type, input);
      checkLength(input, name, LIMITS.conditions, 'conditions');
      return input.map((item, index) => check(item, `${name}[${index}]`, stage, isLarge));
    },
  } satisfies Field<readonly Condition[]>;
}

/** The conditions of an operation on keys. */
export const conditions: Field<readonly Condition[]> = conditionListField((input, name, stage, isLarge) => {
  const checked = checkCondition(input, name, stage, isLarge);
  if (checked.bytes)
    rejectField(`${name}.bytes`, `"${name}" cannot have "bytes", which is allowed only in the "if" of a txn`);
  if (checked.to === undefined) return checked;
  const message = `"${name}" cannot have "to": range conditions are allowed only in the "if" of a txn`;
  rejectField(`${name}.to`, message);
});

/** The conditions of a transaction. They decide between `then` and `else`. */
export const txnConditions: Field<readonly Condition[]> = conditionListField(
  (input, name, stage, isLarge) => {
    const checked = checkCondition(input, name, stage, isLarge);
    if (checked.key !== undefined) return checked;
    rejectField('if', 'in a txn, each condition in "if" requires a "key"');
  },
);

/** The operations on keys. Each is a request in `OPS`, and a step of a transaction in `KEY_OPS`. */
export const SINGLE_OPS = {
  get: {
    kind: 'read',
    stage: 0,
    right: 'read',
    retains: 'nothing',
    isNamespaced: true,
    level: 1,
    about:
      'get key [read]: returns the value and revisions of a key; the value is null if the key does not exist',
    example: '{"op":"get","key":"/app/db"}',
    required: { key: fromLevel(1, key) },
    optional: {},
    standalone: { read: readMode },
  },
  set: {
    kind: 'change',
    stage: 0,
    right: 'write',
    isNamespaced: true,
    level: 1,
    retains: 'data',
    writesValue: true,
    valueField: 'value',
    computesValue: false,
    needsTime: false,
    about:
      'set key value [if, lease, ttl, prev, keep, message, large]: writes a key if all conditions hold; "ttl" expires it after that many seconds, and "keep" preserves its current value or lease',
    example: '{"op":"set","key":"/app/db","value":"pg"}',
    required: { key: fromLevel(1, key), value: fromLevel(1, value) },
    optional: {
      if: fromLevel(1, conditions),
      prev: fromLevel(1, flag),
      lease: fromStage(6, fromLevel(1, leaseId)),
      ttl: fromStage(6, fromLevel(7, seconds)),
      keep: fromStage(4, fromLevel(5, oneOf('value', 'lease', 'both'))),
    },
    standalone: { message: writeMessage, large: fromStage(4, fromLevel(8, flag)), ...SESSION_FIELDS },
  },
  add: {
    kind: 'change',
    stage: 4,
    right: 'write',
    isNamespaced: true,
    level: 4,
    retains: 'data',
    writesValue: true,
    valueField: null,
    computesValue: true,
    needsTime: false,
    about:
      'add key by [ttl, window, if, prev, message]: atomically adds "by" to the integer in a key, starting from 0; "ttl" sets a TTL in seconds if the key is new; "window" sets one on any key without a lease, for rate limits',
    example: '{"op":"add","key":"/limits/ann","by":1}',
    required: { key: fromLevel(4, key), by: fromLevel(4, amount) },
    optional: {
      if: fromLevel(4, conditions),
      prev: fromLevel(4, flag),
      ttl: fromStage(6, fromLevel(4, seconds)),
      window: fromStage(6, fromLevel(7, seconds)),
    },
    standalone: { message: writeMessage, ...SESSION_FIELDS },
  },
  remove: {
    kind: 'change',
    stage: 0,
    right: 'write',
    isNamespaced: true,
    level: 1,
    retains: 'nothing',
    writesValue: false,
    needsTime: false,
    about:
      'remove key or prefix [to, if, prev, message]: deletes a key, a range of keys ("to" is exclusive), or all keys with a prefix',
    example: '{"op":"remove","key":"/app/db"}',
    required: {},
    optional: {
      key: fromLevel(1, key),
      prefix: fromLevel(1, prefix),
      if: fromLevel(1, conditions),
      to: fromStage(4, fromLevel(5, rangeEnd)),
      prev: fromStage(4, fromLevel(5, flag)),
    },
    standalone: { message: writeMessage, ...SESSION_FIELDS },
  },
  list: {
    kind: 'read',
    stage: 0,
    right: 'read',
    retains: 'nothing',
    isNamespaced: true,
    level: 1,
    about:
      'list [prefix, depth, values, limit, after, since, before, read]: lists the keys with a prefix in key order; "since" or "before" orders them by create revision instead; for the next page, pass the "next" of the reply as "after"',
    example: '{"op":"list","prefix":"/app/","depth":1}',
    required: {},
    optional: {
      prefix: fromLevel(1, prefix),
      depth: fromLevel(1, positive),
      values: fromLevel(1, flag),
      limit: fromLevel(1, pageSize),
      after: fromLevel(1, prefix),
    },
    standalone: { since: revision, before: revision, read: readMode },
  },
  range: {
    kind: 'read',
    stage: 4,
    right: 'read',
    retains: 'nothing',
    isNamespaced: true,
    level: 5,
    about:
      'range key [to, limit, by, bytes, desc, only, minMod, maxMod, minCreate, maxCreate, rev, read]: returns and counts the keys in a range ("to" is exclusive), optionally sorted and filtered; "rev" reads at a past revision',
    example: '{"op":"range","key":"/app/","to":"/app0","by":"mod","desc":true,"limit":1}',
    required: { key: fromLevel(5, rangeStart) },
    optional: {
      to: fromLevel(5, rangeEnd),
      limit: fromLevel(5, positive),
      by: fromLevel(5, oneOf('key', 'version', 'create', 'mod', 'value')),
      desc: fromLevel(5, flag),
      only: fromLevel(5, oneOf('keys', 'count')),
      minMod: fromLevel(5, revision),
      maxMod: fromLevel(5, revision),
      minCreate: fromLevel(5, revision),
      maxCreate: fromLevel(5, revision),
      bytes: fromLevel(8, flag),
    },
    // A transaction must not read past revisions, since nodes retain different history.
    standalone: { rev: revision, read: readMode },
  },
} as const satisfies Record<string, KeyOpRow>;
SINGLE_OPS satisfies OwnFieldNames<typeof SINGLE_OPS>;

/** Any operation in a transaction, except a nested transaction. */
export type SingleOp = {
  [Name in keyof typeof SINGLE_OPS]: { readonly op: Name } & CheckedFields<(typeof SINGLE_OPS)[Name]>;
}[keyof typeof SINGLE_OPS];

type WriteName = {
  [Name in SingleOp['op']]: (typeof SINGLE_OPS)[Name]['kind'] extends 'change' ? Name : never;
}[SingleOp['op']];

export type SingleWrite = Extract<SingleOp, { readonly op: WriteName }>;

/** The conditions and operations of a transaction. */
export interface TxnBranches {
  readonly if?: readonly Condition[];
  readonly then: readonly KeyOp[];
  readonly else?: readonly KeyOp[];
}

/** A transaction nested in another. */
export interface NestedTxn extends TxnBranches {
  readonly op: 'txn';
}

export type KeyOp = SingleOp | NestedTxn;

export function isSingleWrite(op: KeyOp): op is SingleWrite {
  return op.op !== 'txn' && SINGLE_OPS[op.op].kind === 'change';
}

export const keyOps: Field<readonly KeyOp[]> = {
  type: 'a list of operations, such as [{"op":"set","key":"/a","value":"1"}]',
  check: (input, name, stage, isLarge) => {
    if (!Array.isArray(input)) rejectFieldType(name, keyOps.type, input);
    checkLength(input, name, LIMITS.operations, 'operations');
    return input.map((item, index) => checkKeyOp(item, `${name}[${index}]`, stage, isLarge));
  },
};

const NESTED_TXN = {
  right: 'parts',
  level: 5,
  required: { then: fromLevel(5, keyOps) },
  optional: { if: fromLevel(5, txnConditions), else: fromLevel(5, keyOps) },
} as const;

/** The operations allowed in a transaction, with their fields. Without a type, the declarations would repeat each row. */
export const KEY_OPS: typeof SINGLE_OPS & { readonly txn: typeof NESTED_TXN } = {
  ...SINGLE_OPS,
  txn: NESTED_TXN,
};

const KEY_OP_NAMES = Object.keys(KEY_OPS).join(', ');

/** The schema of each operation inside a transaction. */
const KEY_OP_SCHEMAS = new Map<unknown, LoggedOp & { readonly fields: ReadonlyMap<string, Field<unknown>> }>(
  Object.entries(KEY_OPS).map(([op, spec]: [string, LoggedOp]) => {
    const fields = new Map(Object.entries({ ...spec.optional, ...spec.required }));
    return [op, { ...spec, fields }];
  }),
);

function checkKeyOp(input: unknown, name: string, stage: number, isLarge?: boolean): KeyOp {
  if (!isObject(input))
    rejectFieldType(name, 'an operation, such as {"op":"set","key":"/a","value":"1"}', input);
  const content = input as Readonly<Record<string, unknown>>;
  const { op } = content;
  const spec = KEY_OP_SCHEMAS.get(op);
  if (spec === undefined) rejectFieldType(`${name}.op`, `one of ${KEY_OP_NAMES}`, op);
  const checked: Record<string, unknown> = { op };
  for (const fieldName in content) {
    if (fieldName === 'op') continue;
    const field = spec.fields.get(fieldName);
    if (field === undefined) {
      const fieldNames = [spec.required, spec.optional].flatMap(Object.keys).join(', ');
      const message = `"${name}": ${op} has no field ${excerpt(fieldName)} in a txn: its fields are ${fieldNames}`;
      rejectField(`${name}.${truncateText(fieldName)}`, message);
    }
    if (field.stage !== undefined && field.stage > stage)
      rejectWrongStage(`${name}.${fieldName}`, field.stage, stage);
    checked[fieldName] = field.check(content[fieldName], `${name}.${fieldName}`, stage, isLarge);
  }
  for (const fieldName in spec.required) {
    if (checked[fieldName] === undefined)
      rejectField(`${name}.${fieldName}`, `"${name}": ${op} needs "${fieldName}"`);
  }
  const keyOp = checked as unknown as KeyOp;
  KEY_OP_CHECKS[keyOp.op]?.(keyOp as never, name);
  return keyOp;
}

type OpOf<Name extends KeyOp['op']> = Extract<KeyOp, { readonly op: Name }>;

/** The rules that involve several fields, for steps and requests alike. `name` identifies the operation in errors. */
export const KEY_OP_CHECKS: { readonly [Name in KeyOp['op']]?: (op: OpOf<Name>, name: string) => void } = {
  set: checkSet,
  add: checkAdd,
  remove: checkRemove,
};

function checkRemove(op: OpOf<'remove'>, name: string): void {
  if ((op.key === undefined) === (op.prefix === undefined))
    rejectField('key', `${name} requires exactly one of "key" and "prefix"`);
  if (op.to !== undefined && op.key === undefined)
    rejectField('to', `${name}: "to" requires "key", the start of the range`);
  const isSingleKey = op.prefix === undefined && op.to === undefined;
  if (!isSingleKey && op.if?.some(condition => condition.key === undefined)) {
    const rangeKind = op.prefix === undefined ? '"to"' : 'a prefix';
    rejectField('if', `${name}: with ${rangeKind}, each condition requires a "key"`);
  }
}

/** A `set` cannot both keep and provide a value or a lease. */
function checkSet(op: OpOf<'set'>, name: string): void {
  const { keep, lease, ttl } = op;
  if (ttl !== undefined && lease !== undefined)
    rejectField('ttl', `${name}: "ttl" and "lease" are mutually exclusive`);
  if (keep === undefined) return;
  if (keep !== 'lease' && op.value !== '')
    rejectField('value', `${name} keeps the value, so its "value" must be ""`);
  if (keep === 'value') return;
  if (lease !== undefined) rejectField('lease', `${name} keeps the lease, so it cannot have "lease"`);
  if (ttl !== undefined) rejectField('ttl', `${name} keeps the lease, so it cannot have a "ttl"`);
}

function checkAdd({ ttl, window }: OpOf<'add'>, name: string): void {
  if (ttl !== undefined && window !== undefined)
    rejectField('window', `${name}: "ttl" and "window" are mutually exclusive`);
}

/** All operations in both branches of a transaction. A nested transaction is followed by its own operations. */
export function operationsOf({ then, else: elseOps }: TxnBranches): readonly KeyOp[] {
  const ops = elseOps === undefined ? then : [...then, ...elseOps];
  if (!ops.some(({ op }) => op === 'txn')) return ops;
  const all: KeyOp[] = [];
  const add = (op: KeyOp): void => {
    all.push(op);
    if (op.op === 'txn') [...op.then, ...(op.else ?? [])].forEach(add);
  };
  ops.forEach(add);
  return all;
}
