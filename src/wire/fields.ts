import { parseIsoTime } from '../text/time.ts';
import {
  checkNodes,
  formatAddress,
  isNodeId,
  NODE_ID_RULE,
  type NodeAddress,
  parseAddress,
} from './address.ts';
import { isBinaryKey, isCanonicalKey } from './binary-key.ts';
import { rejectRequest } from './errors.ts';
import { FEATURE_LEVEL } from './feature-levels.ts';
import { isObject, jsonBytesOf } from './json.ts';
import {
  LARGE_LIMITS,
  LIMITS,
  MAX_LEASE_TTL_SECONDS,
  MAX_LEASES_PER_RENEW,
  MAX_WRITE_MESSAGE_BYTES,
} from './limits.ts';
import { excerpt, isLongerThan, keyBytes, quotingAdvice, truncateText } from './text.ts';

/** A field of a request. `check` returns the value to use, or throws an error that names the field. */
export interface Field<T> {
  /** Describes the valid values, worded to follow "must be" in an error message. */
  readonly type: string;
  /** `isLarge`: whether the request has `LARGE_LIMITS`. */
  readonly check: (input: unknown, name: string, stage: number, isLarge?: boolean) => T;
  /** The first stage that has the field; 0 by default. */
  readonly stage?: number;
}

export type Fields = Readonly<Record<string, Field<unknown>>>;

/** A field that may be written to the log. */
export interface LoggedField<T> extends Field<T> {
  /** The lowest feature level at which it may be written to the log (see `server/state/command-levels.ts`). */
  readonly level: number;
}

export type LoggedFields = Readonly<Record<string, LoggedField<unknown>>>;

/** The type of a checked field. */
export type FieldValue<F> = F extends Field<infer T> ? T : never;

/** The checked fields of a request: required ones and optional ones. */
export type CheckedFields<Spec extends { readonly required: Fields; readonly optional: Fields }> = {
  readonly [K in keyof Spec['required']]: FieldValue<Spec['required'][K]>;
} & { readonly [K in keyof Spec['optional']]?: FieldValue<Spec['optional'][K]> };

/** Throws BAD_REQUEST, with the field in its details. */
export function rejectField(field: string, message: string): never {
  rejectRequest('BAD_REQUEST', message, { field });
}

export function rejectFieldType(name: string, type: string, input: unknown): never {
  rejectField(name, `"${name}" must be ${type}, not ${describeValue(input)}`);
}

function describeValue(input: unknown): string {
  if (input === null) return 'null';
  if (Array.isArray(input)) return input.length === 0 ? 'an empty list' : 'a list';
  if (typeof input === 'object') return Object.keys(input).length === 0 ? 'an empty object' : 'an object';
  if (input === '') return 'an empty string';
  return typeof input === 'string' ? excerpt(input) : String(input);
}

/** Checks a string. A lone surrogate is rejected, since UTF-8 cannot encode it. */
function checkString(input: unknown, name: string, type: string, limit: number): string {
  if (typeof input !== 'string') rejectFieldType(name, type, input);
  if (isLongerThan(input, limit)) {
    rejectRequest('TOO_LARGE', `"${name}" is longer than ${limit} bytes of UTF-8`, { field: name, limit });
  }
  if (!input.isWellFormed())
    rejectField(name, `"${name}" is not valid Unicode: it contains a lone surrogate`);
  return input;
}

/** Earlier stages replicate writes as protobuf strings, which cannot hold binary keys. */
const FIRST_STAGE_WITH_BINARY_KEYS = 4;

/** Checks a key, a prefix or a bound. Unlike other strings, these can spell any bytes (see `binary-key.ts`). */
function checkKey(input: unknown, name: string, type: string, limit: number, stage: number): string {
  if (stage < FIRST_STAGE_WITH_BINARY_KEYS) return checkString(input, name, type, limit);
  // With the `u` flag, the class matches only lone surrogates: here, those that are not escapes.
  if (typeof input !== 'string' || !isBinaryKey(input) || /[\ud800-\udc7f\udd00-\udfff]/u.test(input))
    return checkString(input, name, type, limit);
  if (input.length > limit || (input.length * 3 > limit && keyBytes(input) > limit))
    rejectRequest('TOO_LARGE', `"${name}" is longer than ${limit} bytes`, { field: name, limit });
  if (!isCanonicalKey(input))
    rejectField(
      name,
      `"${name}" escapes bytes that are valid UTF-8: write them as the character that they encode`,
    );
  return input;
}

/** A field whose input is used as it is, if it passes a test. */
function fieldOf<T>(type: string, isValid: (input: unknown) => boolean): Field<T> {
  return {
    type,
    check: (input, name) => (isValid(input) ? (input as T) : rejectFieldType(name, type, input)),
  };
}

function textField(type: string, isValid: (text: string) => boolean): Field<string> {
  return fieldOf(type, input => typeof input === 'string' && isValid(input));
}

export function integer(type: string, min: number, max: number): Field<number> {
  return fieldOf(type, input => Number.isSafeInteger(input) && Number(input) >= min && Number(input) <= max);
}

export const key: Field<string> = {
  type: 'a non-empty string',
  check: (input, name, stage) =>
    input === ''
      ? rejectFieldType(name, key.type, input)
      : checkKey(input, name, key.type, LIMITS.key, stage),
};

/**
 * An exclusive end of a key range. It may be one byte longer than a key, since a key's successor is that key plus
 * U+0000.
 */
export const rangeEnd: Field<string> = {
  type: 'a string',
  check: (input, name, stage) => checkKey(input, name, rangeEnd.type, LIMITS.key + 1, stage),
};

/** The start of a range of keys. */
export const rangeStart: Field<string> = {
  type: key.type,
  check: (input, name, stage) =>
    input === '' ? rejectFieldType(name, key.type, input) : rangeEnd.check(input, name, stage),
};

export function oneOf<const Choice extends string>(...choices: readonly Choice[]): Field<Choice> {
  const type = choices.map(choice => `"${choice}"`).join(' or ');
  return fieldOf(type, input => choices.includes(input as Choice));
}

/** A prefix of keys. The empty one is a prefix of all keys. */
export const prefix: Field<string> = {
  type: 'a string',
  check: (input, name, stage) => checkKey(input, name, prefix.type, LIMITS.key, stage),
};

/** A prefix that is not binary, so that `startsWith` finds its keys. */
export const textPrefix: Field<string> = {
  type: prefix.type,
  check: (input, name) => checkString(input, name, prefix.type, LIMITS.key),
};

export const value: Field<string> = {
  type: 'a string',
  check: (input, name, _stage, isLarge) => {
    if (typeof input === 'number' || typeof input === 'boolean' || typeof input === 'object')
      rejectField(name, `"${name}" must be a string, not ${describeValue(input)}: ${quotingAdvice(input)}`);
    const checked = checkString(input, name, value.type, isLarge ? LARGE_LIMITS.value : LIMITS.value);
    const limit = isLarge ? LARGE_LIMITS.value : MAX_VALUE_JSON_BYTES;
    if (isTooLongAsJson(checked, limit)) {
      const errorMessage = `"${name}" exceeds ${limit} bytes as JSON, including escapes`;
      rejectRequest('TOO_LARGE', errorMessage, { field: name, limit });
    }
    return checked;
  },
};

/** The maximum size of a value as JSON, so that it fits on a line together with its key and revisions. */
const MAX_VALUE_JSON_BYTES = LIMITS.line - 16_384;

/** Whether a value would not fit on a reply line as JSON, where an escape takes up to six characters. */
export function isTooLongAsJson(text: string, maxBytes = MAX_VALUE_JSON_BYTES): boolean {
  return text.length * 6 > maxBytes && jsonBytesOf(text) > maxBytes;
}

/** Whether only a request with `"large": true` can write this value. */
export function isLargeValue(text: string): boolean {
  return isLongerThan(text, LIMITS.value) || isTooLongAsJson(text);
}

/** The name of a user or a role, restricted to characters that are safe in certificates and URLs. */
export const accountName = textField(
  `a name (1 to ${LIMITS.name} letters, digits, ".", "_", "@" or "-", the first a letter or digit)`,
  text => text.length <= LIMITS.name && /^[A-Za-z0-9][\w.@-]*$/.test(text),
);

export function checkLength(list: readonly unknown[], field: string, limit: number, noun: string): void {
  if (list.length > limit)
    rejectRequest('BAD_REQUEST', `"${field}" has more than ${limit} ${noun}`, { field, limit });
}

export function listOf<T>(
  item: Field<T>,
  type: string,
  limit: number = LIMITS.conditions,
): Field<readonly T[]> {
  return {
    type,
    check: (input, name, stage) => {
      if (!Array.isArray(input)) rejectFieldType(name, type, input);
      checkLength(input, name, limit, 'items');
      return input.map((element, index) => item.check(element, `${name}[${index}]`, stage));
    },
  };
}

export const accountNames = listOf(accountName, 'a list of names');
export const prefixes = listOf(prefix, 'a list of strings');

/** The quotas for each user of a role. */
export interface RoleLimits {
  /** The maximum number of keys that the user was the last to write. */
  readonly keys?: number;
  /** The maximum UTF-8 size of those keys and their values. */
  readonly bytes?: number;
  readonly leases?: number;
  /** The maximum number of sessions, each of which can retain up to 8 MB of results. */
  readonly sessions?: number;
  /** The maximum number of watches per node. */
  readonly watches?: number;
  /** Requests per second at each node. */
  readonly rate?: number;
}

const nonNegative = integer('a non-negative integer', 0, LIMITS.integer);

/** The fields of `limits`. 0 removes a limit. */
export const ROLE_LIMITS: Readonly<Record<keyof RoleLimits, LoggedField<number>>> = {
  keys: fromLevel(4, nonNegative),
  bytes: fromLevel(4, nonNegative),
  leases: fromLevel(4, nonNegative),
  sessions: fromLevel(4, nonNegative),
  watches: fromLevel(4, nonNegative),
  rate: fromLevel(4, nonNegative),
};

export const roleLimits: Field<RoleLimits> = {
  type: 'an object of limits, such as {"keys":1000,"rate":200}',
  check: (input, name, stage) => {
    if (!isObject(input)) rejectFieldType(name, roleLimits.type, input);
    for (const [limit, number] of Object.entries(input)) {
      if (!Object.hasOwn(ROLE_LIMITS, limit)) {
        const errorMessage = `"${name}" has an unknown limit ${excerpt(limit)}: expected one of ${Object.keys(ROLE_LIMITS).join(', ')}`;
        rejectField(name, errorMessage);
      }
      ROLE_LIMITS[limit as keyof RoleLimits].check(number, `${name}.${limit}`, stage);
    }
    return input;
  },
};

/** A password. Its validation errors never echo the input. */
export const password: Field<string> = {
  type: `a string of 1 to ${LIMITS.password} bytes`,
  check: (input, name) => {
    const isPassword = typeof input === 'string' && input !== '' && input.isWellFormed();
    if (isPassword && !isLongerThan(input, LIMITS.password)) return input;
    rejectField(name, `"${name}" must be ${password.type}`);
  },
};

/** A password hash in PHC string format. The scrypt cost is bounded, since nodes recompute the hash at each login. */
export const passwordHash: Field<string> = {
  type: 'a hash as $scrypt$ln=14,r=8,p=5$salt$hash',
  check: (input, name) => {
    const isHash =
      typeof input === 'string' &&
      /^\$scrypt\$ln=1[0-7],r=8,p=[1-9]\$[A-Za-z0-9+/]{16,64}\$[A-Za-z0-9+/]{43}$/.test(input);
    if (isHash) return input;
    rejectField(name, `"${name}" must be ${passwordHash.type}`);
  },
};

export const flag = fieldOf<boolean>('true or false', input => typeof input === 'boolean');

export const positive = integer('a positive integer', 1, LIMITS.integer);
/**
 * The store assigns small lease ids, but a client may choose any 64-bit integer except 0. Ids beyond ±2^53 are always
 * strings, since JSON numbers would lose precision.
 */
export type LeaseId = number | string;

/** The feature level from which a lease can have this id. */
export function levelOfLeaseId(id: LeaseId): number {
  if (Number(id) < 0) return FEATURE_LEVEL.etcdLeaseRanges;
  return typeof id === 'string' ? FEATURE_LEVEL.stringLeaseIds : 1;
}

/** Undefined if the digits are not a valid lease id. */
export function parseLeaseId(digits: string): LeaseId | undefined {
  if (!/^-?[1-9]\d{0,18}$/.test(digits) || BigInt.asIntN(64, BigInt(digits)) !== BigInt(digits))
    return undefined;
  const number = Number(digits);
  return Number.isSafeInteger(number) ? number : digits;
}

/** Accepts only the canonical form, so that ids can be compared with `===`. */
export const leaseId = fieldOf<LeaseId>(
  'a non-zero 64-bit integer (beyond ±(2^53-1) a decimal string)',
  input =>
    typeof input === 'string' ? parseLeaseId(input) === input : input !== 0 && Number.isSafeInteger(input),
);

export const leaseIds = listOf(leaseId, 'a list of lease ids', MAX_LEASES_PER_RENEW);

/** The lease that a condition expects a key to have; 0 means no lease. */
export const leaseOrNone: Field<LeaseId> = {
  type: 'a lease id, or 0',
  check: (input, name, stage) => (input === 0 ? input : leaseId.check(input, name, stage)),
};

/** The increment of an `add`. */
export const amount = integer('an integer within ±(2^53-1)', -LIMITS.integer, LIMITS.integer);
export const revision = integer('a revision (a non-negative integer)', 0, LIMITS.integer);
export const keyCount = integer('a number of keys (a non-negative integer)', 0, LIMITS.integer);
export const seconds = integer(`seconds (an integer from 1 to ${LIMITS.ttl})`, 1, LIMITS.ttl);
export const leaseSeconds = integer(
  `seconds (an integer from 1 to ${MAX_LEASE_TTL_SECONDS})`,
  1,
  MAX_LEASE_TTL_SECONDS,
);
export const pageSize = integer(`an integer from 1 to ${LIMITS.list}`, 1, LIMITS.list);

export const time = textField(
  'a timestamp with a time zone, such as 2026-12-22T18:00:00Z',
  text => text.length <= 64 && parseIsoTime(text) !== undefined,
);

export const changesCursor = textField('the "next" cursor of the previous page', text =>
  /^\d{1,16}\.\d{1,16}$/.test(text),
);

export type ReadMode = 'linearizable' | 'stale';
export const readMode: Field<ReadMode> = oneOf('linearizable', 'stale');

export const nodeId = textField(`a node id (${NODE_ID_RULE})`, isNodeId);

/** Nodes as `{id: address}`. The checked value is a list with canonical addresses. */
export const nodeAddresses: Field<readonly NodeAddress[]> = {
  type: 'an object that maps node ids to addresses, such as {"n1":"127.0.0.1:7001"}',
  check: (input, name, stage) => {
    if (!isObject(input) || Object.keys(input).length === 0) rejectFieldType(name, nodeAddresses.type, input);
    const nodes = Object.entries(input).map(([id, address]) => {
      nodeId.check(id, `${name}: ${truncateText(id)}`, stage);
      if (typeof address !== 'string')
        rejectFieldType(`${name}.${id}`, 'an address of the form host:port', address);
      return { id, address: formatAddress(parseAddress(address)) };
    });
    checkNodes(nodes);
    return nodes;
  },
};

const MAX_INSTANCE_LENGTH = 64;

/** The data-directory ids of nodes, as `{id: instance}`. */
export const nodeInstances: Field<Readonly<Record<string, string>>> = {
  type: 'an object that maps node ids to the "instance" in their status',
  check: (input, name, stage) => {
    if (!isObject(input)) rejectFieldType(name, nodeInstances.type, input);
    for (const [id, instance] of Object.entries(input)) {
      nodeId.check(id, `${name}: ${truncateText(id)}`, stage);
      if (typeof instance !== 'string' || instance === '' || instance.length > MAX_INSTANCE_LENGTH)
        rejectFieldType(`${name}.${id}`, `a string of 1 to ${MAX_INSTANCE_LENGTH} characters`, instance);
    }
    return input as Record<string, string>;
  },
};

/** One node as `{id, address}`, with the canonical address. */
export const nodeAddress: Field<NodeAddress> = {
  type: 'an object with the id and address of a node, such as {"id":"n4","address":"127.0.0.1:7004"}',
  check: (input, name, stage) => {
    if (!isObject(input)) rejectFieldType(name, nodeAddress.type, input);
    const { id, address, ...extraFields } = input as Record<string, unknown>;
    const [extraField] = Object.keys(extraFields);
    if (extraField !== undefined)
      rejectField(name, `"${name}" has an unknown field ${excerpt(extraField)}: expected id and address`);
    if (typeof address !== 'string')
      rejectFieldType(`${name}.address`, 'an address of the form host:port', address);
    const node = { id: nodeId.check(id, `${name}.id`, stage), address: formatAddress(parseAddress(address)) };
    checkNodes([node]);
    return node;
  },
};

/** A list of node ids without duplicates. */
export const nodeIds: Field<readonly string[]> = {
  type: 'a non-empty list of node ids',
  check: (input, name, stage) => {
    if (!Array.isArray(input) || input.length === 0) rejectFieldType(name, nodeIds.type, input);
    const ids = input.map((id, index) => nodeId.check(id, `${name}[${index}]`, stage));
    const seen = new Set<string>();
    const duplicate = ids.find(id => seen.size === seen.add(id).size);
    if (duplicate !== undefined) rejectField(name, `"${name}" contains ${duplicate} twice`);
    return ids;
  },
};

export const literalTrue = fieldOf<true>('true', input => input === true);

export function fromStage<F extends Field<unknown>>(stage: number, field: F): F {
  return { ...field, stage };
}

/** Returns the field with the minimum feature level at which it may be written to the log. */
export function fromLevel<T>(featureLevel: number, field: Field<T>): LoggedField<T> {
  return { ...field, level: featureLevel };
}

/**
 * Fields that any write may have. With `session` and `seq`, a write is applied exactly once even if it is retried.
 * `answered` acknowledges the replies up to that `seq`, so that the cluster can drop them (thesis §6.3).
 */
export const SESSION_FIELDS = {
  session: fromStage(6, fromLevel(1, positive)),
  seq: fromStage(6, fromLevel(1, positive)),
  answered: fromStage(6, fromLevel(4, positive)),
};

/** Says why a write was made. The history records it with the time and the user. */
export const writeMessage: LoggedField<string> = {
  type: 'a string',
  stage: 4,
  level: 8,
  check: (input, name) => checkString(input, name, writeMessage.type, MAX_WRITE_MESSAGE_BYTES),
};

export function rejectWrongStage(name: string, firstStage: number, stage: number): never {
  rejectRequest('WRONG_STAGE', `"${name}" requires stage ${firstStage}; this node runs stage ${stage}`, {
    stage: firstStage,
  });
}
