import {
  type Field,
  flag,
  fromLevel,
  integer,
  isTooLongAsJson,
  key,
  listOf,
  oneOf,
  pageSize,
  prefix,
  readMode,
  rejectField,
  rejectFieldType,
  SESSION_FIELDS,
  textPrefix,
  value,
} from './fields.ts';
import { isObject, jsonBytesOf } from './json.ts';
import { MAX_GLOB_LIST_BYTES, MAX_KEPT_VERSIONS, MAX_SCHEMA_TEXT_BYTES } from './limits.ts';
import { recipients } from './recipients.ts';

export interface PolicySettings {
  /** How many versions and deletions of each key are kept, regardless of the limits of the history. */
  readonly keepVersions?: number;
  /** Whether `keepVersions` also keeps the changes of keys that have a lease. The longest prefix that sets it decides. */
  readonly keepLeased?: boolean;
  /** Globs, relative to the prefix, for the keys whose values tools should mask. */
  readonly sensitive?: readonly string[];
  /** The text of a JSON Schema for the document that the keys below the prefix form. */
  readonly schema?: string;
  /** The prefix is a layer that others complete, so the schema of this policy does not ask for keys that it lacks. */
  readonly partial?: true;
  /** Globs like `sensitive`, for the keys and JSON members that must be age files. Nodes reject plain text there. */
  readonly encrypt?: readonly string[];
  /** The age public keys for which clients encrypt. The longest prefix that sets them decides. */
  readonly recipients?: readonly string[];
  /** Globs, relative to the prefix, for the keys that a promotion never overwrites. Nodes only store them. */
  readonly pinned?: readonly string[];
}

/** A policy in the reply to `policies`. */
export interface ListedPolicy extends PolicySettings {
  readonly prefix: string;
  /** The schema was set before feature level 9, and keeps the meaning that it had then. */
  readonly legacySchema?: true;
  /** Replaces `schema` if the request has `omitSchemas`. */
  readonly hasSchema?: true;
}

/** A value that does not meet the schema of a policy, or is not encrypted. */
export interface Violation {
  readonly key: string;
  /** The prefix of the policy. */
  readonly prefix: string;
  /** A keyword of the schema, such as `maximum`, or `encrypt` for plain text. */
  readonly rule: string;
  /** Such as `must be <= 500`. It does not contain the value. */
  readonly reason: string;
}

/** A violation in a log entry. */
export interface LoggedViolation extends Violation {
  /**
   * The position of the violating operation among those that store a value. If omitted, the whole write is rejected.
   */
  readonly index?: number;
  /** For an `add`: the violation applies only to a sum in this inclusive range. */
  readonly from?: number;
  readonly to?: number;
}

/** A schema is stored as text. On the line protocol, it may also be sent as an object. */
const schemaText: Field<string> = {
  type: 'a JSON Schema, as an object or a string',
  check: (input, name, stage) => {
    const text = isObject(input) ? JSON.stringify(input) : input;
    if (typeof text !== 'string') rejectFieldType(name, schemaText.type, input);
    if (isTooLongAsJson(text, MAX_SCHEMA_TEXT_BYTES)) rejectLongSchema(name);
    return value.check(text, name, stage);
  },
};

function rejectLongSchema(name: string): never {
  rejectField(
    name,
    `"${name}" is longer than ${MAX_SCHEMA_TEXT_BYTES} bytes; remove some of its descriptions`,
  );
}

export const POLICY_SETTINGS = [
  'keepVersions',
  'sensitive',
  'schema',
  'partial',
  'keepLeased',
  'encrypt',
  'recipients',
  'pinned',
] as const satisfies (keyof PolicySettings)[];

/** gRPC cannot distinguish an empty list from a missing one, so an empty list cannot mean "remove the setting". */
function nonEmpty(list: Field<readonly string[]>): Field<readonly string[]> {
  return {
    type: list.type,
    check: (input, name, stage) => {
      const checked = list.check(input, name, stage);
      if (checked.length > 0) return checked;
      rejectField(name, `"${name}" must not be empty; to remove the setting, send "unset":["${name}"]`);
    },
  };
}

const globs = nonEmpty(listOf(key, 'a list of globs, such as ["db/*"]'));
const boundedGlobs: Field<readonly string[]> = {
  type: globs.type,
  check: (input, name, stage) => {
    const checked = globs.check(input, name, stage);
    if (jsonBytesOf(checked) <= MAX_GLOB_LIST_BYTES) return checked;
    rejectField(name, `"${name}" is longer than ${MAX_GLOB_LIST_BYTES} bytes; use * to combine globs`);
  },
};

const versionCount = integer(`an integer from 1 to ${MAX_KEPT_VERSIONS}`, 1, MAX_KEPT_VERSIONS);
const settingNames = listOf(oneOf(...POLICY_SETTINGS), 'a list of setting names');

/**
 * The operations on policies, as part of `OPS`. A policy may enclose a client's namespace, so the client converts their
 * prefixes itself.
 */
export const POLICY_OPS = {
  'set-policy': {
    kind: 'change',
    stage: 5,
    right: 'all',
    isNamespaced: false,
    level: 8,
    // An operator must be able to lower `keepVersions` while the store is full.
    retains: 'metadata',
    writesValue: false,
    needsTime: false,
    about:
      'set-policy prefix [keepVersions, keepLeased, schema, partial, sensitive, encrypt, recipients, pinned, unset]: creates or updates the policy of a prefix; omitted settings stay unchanged',
    example: '{"op":"set-policy","prefix":"/app/","keepVersions":50}',
    required: { prefix: fromLevel(8, textPrefix) },
    optional: {
      keepVersions: fromLevel(8, versionCount),
      keepLeased: fromLevel(10, flag),
      sensitive: fromLevel(8, globs),
      schema: fromLevel(8, schemaText),
      partial: fromLevel(10, flag),
      encrypt: fromLevel(10, boundedGlobs),
      recipients: fromLevel(10, nonEmpty(recipients)),
      pinned: fromLevel(10, boundedGlobs),
      unset: fromLevel(8, settingNames),
      ...SESSION_FIELDS,
    },
  },
  'remove-policy': {
    kind: 'change',
    stage: 5,
    right: 'all',
    isNamespaced: false,
    level: 8,
    retains: 'nothing',
    writesValue: false,
    needsTime: false,
    about:
      'remove-policy prefix: deletes the policy of a prefix, and the old versions that no other policy retains',
    example: '{"op":"remove-policy","prefix":"/app/"}',
    required: { prefix: fromLevel(8, prefix) },
    optional: SESSION_FIELDS,
  },
  purge: {
    kind: 'change',
    stage: 5,
    // Kept versions are an audit trail, so write permission must not be enough to erase them.
    right: 'all',
    isNamespaced: true,
    level: 8,
    retains: 'nothing',
    writesValue: false,
    needsTime: false,
    about:
      'purge key or prefix: discards the old versions that policies retain for these keys, to free their space',
    example: '{"op":"purge","prefix":"/app/old/"}',
    required: {},
    optional: { key: fromLevel(8, key), prefix: fromLevel(8, prefix), ...SESSION_FIELDS },
  },
  policies: {
    kind: 'read',
    stage: 5,
    right: 'login',
    retains: 'nothing',
    isNamespaced: false,
    about:
      'policies [prefix, after, limit, omitSchemas, read]: lists the policies that apply to readable keys with a prefix; for the next page, pass the "next" of the reply as "after"',
    example: '{"op":"policies"}',
    required: {},
    optional: { prefix, after: prefix, limit: pageSize, omitSchemas: flag, read: readMode },
  },
  validate: {
    kind: 'read',
    stage: 5,
    right: 'read',
    retains: 'nothing',
    isNamespaced: false,
    about:
      'validate key value, or prefix [after, read]: checks a value without writing it, or the stored keys with a prefix, against their schemas; for the next page, pass the "next" of the reply as "after"',
    example: '{"op":"validate","prefix":"/app/"}',
    required: {},
    optional: { key, value, prefix, after: prefix, read: readMode },
  },
} as const;
