import { rejectRequest } from '../../src/wire/errors.ts';
import { parseJson } from '../../src/wire/json.ts';
import type { ConsoleApi } from './api.ts';

type TypeName<Value> = Value extends string ? 'string' : Value extends number ? 'integer' : 'boolean';
type FieldsOf<Request> = { readonly [Name in keyof Request]: TypeName<Request[Name]> };

const TARGET = { path: 'string', isPrefix: 'boolean' } as const;
const EDIT = { key: 'string', value: 'string', mod: 'integer' } as const;

/** All fields are required: a write without its `mod` must not become unconditional. */
const REQUEST_FIELDS: { readonly [Name in keyof ConsoleApi]: FieldsOf<Parameters<ConsoleApi[Name]>[0]> } = {
  session: {},
  health: {},
  entry: { key: 'string', reveal: 'boolean' },
  children: { prefix: 'string' },
  history: { ...TARGET, limit: 'integer' },
  historyDiff: { key: 'string', rev: 'integer', reveal: 'boolean' },
  encodeFile: { base64: 'string' },
  review: { ...EDIT, reveal: 'boolean' },
  save: { ...EDIT, keepLease: 'boolean', message: 'string' },
  remove: { key: 'string', mod: 'integer', message: 'string' },
  planRollback: { ...TARGET, rev: 'integer' },
  rollbackDiff: { plan: 'string', key: 'string', reveal: 'boolean' },
  applyRollback: { plan: 'string', message: 'string' },
};

export function isApiMethod(name: string): name is keyof ConsoleApi {
  return Object.hasOwn(REQUEST_FIELDS, name);
}

/** Checks the types of a request's fields. The cluster checks their contents. */
export function parseRequest(method: keyof ConsoleApi, body: string): object {
  const json = parseJson(body);
  if (json === undefined) rejectRequest('BAD_JSON', 'the request is not valid JSON');
  const request: Record<string, unknown> = { ...json };
  for (const [name, type] of Object.entries(REQUEST_FIELDS[method])) {
    const value = request[name];
    const isValid =
      type === 'integer' ? Number.isSafeInteger(value) && Number(value) >= 0 : typeof value === type;
    if (!isValid) rejectRequest('BAD_REQUEST', `${method} needs the ${type} field "${name}"`);
  }
  return request;
}
