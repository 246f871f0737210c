/** Validates requests for server.ts. A parsed line can be any JSON value, so nothing reaches the core unchecked. */
import {
  type FieldTypes,
  flag,
  integer,
  key,
  oneOf,
  revision,
  string,
  value,
} from '../../src/kv/field-types.ts';
import { OPERATIONS, type Request } from '../../src/kv/operations.ts';
import { rejectRequest } from '../../src/wire/errors.ts';
import { isObject } from '../../src/wire/json.ts';
import { LIMITS } from '../../src/wire/request-limits.ts';
import { quotingAdvice } from '../../src/wire/text.ts';

type Fields = Record<string, unknown>;

const CONDITION = {
  key,
  value,
  mod: revision,
  create: revision,
  version: revision,
  absent: oneOf(true),
  exists: oneOf(true),
};
/** Fields that every request may have, and every read. They have no effect on a single server that replies at once. */
const COMMON = { timeout: integer(1), forward: flag };
const READ = { read: oneOf('linearizable', 'stale') };

/** The id is checked first, so that the reply to an otherwise invalid request can carry it. */
export function idOf(message: unknown): string | number | undefined {
  if (!isObject(message)) reject('a request must be a JSON object');
  const { id } = message as { id?: string | number };
  if (id !== undefined)
    check({ id }, { id: typeof id === 'string' ? string(0, LIMITS.id) : integer(-LIMITS.integer) });
  return id;
}

/** `otherOps` are those that the server of this stage handles before it calls this function. */
export function validate(message: unknown, stage = 0, otherOps: readonly string[] = []): Request {
  const { id: _, op, ...fields } = message as Fields;
  if (typeof op !== 'string' || !Object.hasOwn(OPERATIONS, op)) {
    const ops = [...Object.keys(OPERATIONS), ...otherOps].join(', ');
    rejectRequest(
      'UNKNOWN_OP',
      `"op" must be one of ${ops}; for the production node, which has more, run npx raftline lab ${stage}`,
    );
  }
  const { kind, required, optional, faultOf } = OPERATIONS[op as Request['op']];
  check(fields, { ...COMMON, ...(kind === 'read' && READ), ...required, ...optional });
  for (const name of Object.keys(required ?? {})) if (!(name in fields)) reject(`${op} requires "${name}"`);
  const fault = faultOf?.(fields as never);
  if (fault !== undefined) reject(fault);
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
function check(fields: Fields, types: FieldTypes, path = ''): void {
  for (const [name, input] of Object.entries(fields)) {
    // `hasOwn`, because every object inherits names such as "constructor".
    const type = Object.hasOwn(types, name) ? types[name] : undefined;
    if (type === undefined) reject(`unknown field "${path}${name.slice(0, 60).toWellFormed()}"`);
    if (name === 'value' && type === value && typeof input !== 'string')
      reject(`"${path}value" must be a string: ${quotingAdvice(input)}`);
    if (!type.test(input)) reject(`"${path}${name}" must be ${type.description}`);
  }
}

function reject(message: string): never {
  return rejectRequest('BAD_REQUEST', message);
}
