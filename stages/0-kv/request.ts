/** Validates requests for server.ts. A parsed line can be any JSON value, so nothing reaches the core unchecked. */
import { rejectRequest } from '../../src/wire/errors.ts';
import { quotingAdvice } from '../../src/wire/fields.ts';
import { LIMITS } from '../../src/wire/limits.ts';
import type { Request as AnyRequest, RequestId } from '../../src/wire/ops.ts';

export type Request = Extract<AnyRequest, { op: keyof typeof OPERATIONS }>;

type Fields = Record<string, unknown>;
type Type = readonly [description: string, test: (input: unknown) => boolean];

/** A lone surrogate such as "\ud800" is valid JSON, but has no UTF-8 encoding. */
const string = (min: number, max: number): Type => [
  `a well-formed string of ${min} to ${max} bytes`,
  input => typeof input === 'string' && input.isWellFormed() && isBetween(Buffer.byteLength(input), min, max),
];
/** `isInteger` also rules out 1e999, which parses to Infinity. */
const integer = (min: number, max: number = LIMITS.integer): Type => [
  `an integer from ${min} to ${max}`,
  input => Number.isInteger(input) && isBetween(input as number, min, max),
];
const oneOf = (...options: unknown[]): Type => [options.join(' or '), input => options.includes(input)];
const isBetween = (number: number, min: number, max: number) => min <= number && number <= max;
const isObject = (input: unknown): input is Fields =>
  typeof input === 'object' && input !== null && !Array.isArray(input);

const key = string(1, LIMITS.key);
const prefix = string(0, LIMITS.key);
const value = string(0, LIMITS.value);
const revision = integer(0);
const flag = oneOf(true, false);
const read = oneOf('linearizable', 'stale');
const conditions: Type = [
  `a condition, or a list of 1 to ${LIMITS.conditions}`,
  input => isBetween([input].flat().length, 1, LIMITS.conditions) && [input].flat().every(isObject),
];

const CONDITION = {
  key,
  value,
  mod: revision,
  create: revision,
  version: revision,
  absent: oneOf(true),
  exists: oneOf(true),
};
/** Fields that every request may have. They have no effect on a single server that replies at once. */
const COMMON = { timeout: integer(1), forward: flag };

export const OPERATIONS = {
  get: { key, read },
  set: { key, value, if: conditions, prev: flag },
  remove: { key, prefix, if: conditions },
  list: {
    prefix,
    after: prefix,
    depth: integer(1),
    limit: integer(1, LIMITS.list),
    values: flag,
    since: revision,
    before: revision,
    read,
  },
  ping: {},
  status: {},
  hello: {},
  help: {},
};

/** The id is checked first, so that the reply to an otherwise invalid request can carry it. */
export function idOf(message: unknown): RequestId | undefined {
  if (!isObject(message)) reject('a request must be a JSON object');
  const { id } = message;
  if (id !== undefined)
    check({ id }, { id: typeof id === 'string' ? string(0, LIMITS.id) : integer(-LIMITS.integer) });
  return id as RequestId | undefined;
}

export function validate(message: unknown): Request {
  const { id: _, op, ...fields } = message as Fields;
  if (typeof op !== 'string' || !Object.hasOwn(OPERATIONS, op))
    rejectRequest('UNKNOWN_OP', `"op" must be one of ${Object.keys(OPERATIONS).join(', ')}`);
  check(fields, { ...COMMON, ...OPERATIONS[op as Request['op']] });
  if ((op === 'get' || op === 'set') && !('key' in fields)) reject(`${op} requires "key"`);
  if (op === 'set' && !('value' in fields)) reject('set requires "value"');
  if (op === 'remove' && 'key' in fields === 'prefix' in fields)
    reject('remove requires either "key" or "prefix"');
  if ('since' in fields && 'before' in fields) reject('"since" and "before" are mutually exclusive');
  if ('if' in fields)
    fields.if = [fields.if as Fields].flat().map(item => validateCondition(item, fields.key));
  return { op, ...fields } as Request;
}

function validateCondition(condition: Fields, defaultKey: unknown): Fields {
  check(condition, CONDITION, 'if.');
  if (Object.keys(condition).every(name => name === 'key')) reject('"if" requires a test, such as "mod"');
  if ((condition.key ?? defaultKey) === undefined) reject('"if" requires "key" when removing a prefix');
  return condition;
}

/** Unknown fields are errors: ignoring a misspelt "if" would make the write unconditional. */
function check(fields: Fields, types: Readonly<Record<string, Type>>, path = ''): void {
  for (const [name, input] of Object.entries(fields)) {
    // `hasOwn`, because every object inherits names such as "constructor".
    if (!Object.hasOwn(types, name)) reject(`unknown field "${path}${name.slice(0, 60).toWellFormed()}"`);
    if (name === 'value' && typeof input !== 'string')
      reject(`"${path}value" must be a string: ${quotingAdvice(input)}`);
    const [description, test] = types[name] as Type;
    if (!test(input)) reject(`"${path}${name}" must be ${description}`);
  }
}

function reject(message: string): never {
  return rejectRequest('BAD_REQUEST', message);
}
