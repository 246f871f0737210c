/* Loads the schema of a policy when it is first needed. The leader has checked it before it was stored. */

import { type EncryptionPolicy, encryptsKey, isCiphertext } from '../document/encrypted.ts';
import { policiesNear } from '../document/policy-index.ts';
import { compiledPartsVersion } from './compiled-parts.ts';
import type { BrokenRule, CiphertextTest } from './evaluator.ts';
import { LegacySchema } from './legacy-schema.ts';
import { NoRoomError } from './load-guard.ts';
import { type KeyRules, StandardSchema } from './standard-schema.ts';
import { TooExpensiveError, type Validation } from './work.ts';

export interface SchemaPolicy extends EncryptionPolicy {
  readonly schema?: string | undefined;
  /** The schema was set at `FEATURE_LEVEL.standardSchemas` or later. */
  readonly isStandard?: boolean;
  readonly partial?: boolean;
  /** The policies that encrypt keys of its document. By default, only the policy itself. */
  readonly encryption?: readonly EncryptionPolicy[];
}

/** Adds `encryption` to a policy if needed. Otherwise it returns the same object, whose schema is already cached. */
export function withEncryption<Policy extends SchemaPolicy>(
  policy: Policy,
  all: readonly EncryptionPolicy[],
): Policy {
  const encryption = policiesNear(all, policy.prefix).filter(({ encrypt }) => encrypt !== undefined);
  return encryption.every(other => other === policy) ? policy : { ...policy, encryption };
}

function ciphertextTestOf(policy: SchemaPolicy): CiphertextTest | undefined {
  const { encryption = policy.encrypt && [policy] } = policy;
  return encryption && ((key, text) => isCiphertext(text) && encryptsKey(encryption, key()));
}

const TOO_EXPENSIVE: BrokenRule = {
  rule: 'limit',
  reason: 'is too large to be validated against its schema',
};

/** The memory of a loaded schema, as measured: its Ajv, and each of its keywords. */
const SCHEMA_BYTES = 50_000;
const KEYWORD_BYTES = 100;

interface LoadedSchema {
  readonly rules: KeyRules;
  /** Without its `CompiledParts`. */
  readonly bytes: number;
  /** The value of `useCount` when it was last used. */
  lastUse: number;
}

/** The cache of loaded schemas. It cannot go stale, since a policy object is replaced whenever the policy changes. */
const loaded = new WeakMap<SchemaPolicy, LoadedSchema>();
let useCount = 0;
let loadCount = 0;

/** Changes whenever the cache grows, so that a node knows when to call `evictSchemas`. */
export function schemaCacheVersion(): number {
  return loadCount + compiledPartsVersion();
}

/** Unloads the least recently used schemas of these policies beyond `maxBytes`, and returns the size of the others. */
export function evictSchemas(policies: Iterable<SchemaPolicy>, maxBytes: number): number {
  const cached = [...policies].flatMap(policy => {
    const schema = loaded.get(policy);
    return schema === undefined ? [] : [{ policy, schema }];
  });
  let bytes = 0;
  for (const { policy, schema } of cached.sort((a, b) => b.schema.lastUse - a.schema.lastUse)) {
    const schemaBytes = schema.bytes + schema.rules.meter.parts.bytes;
    if (bytes + schemaBytes <= maxBytes) bytes += schemaBytes;
    else loaded.delete(policy);
  }
  return bytes;
}

function addToCache(policy: SchemaPolicy, rules: KeyRules): void {
  const text = policy.schema ?? '';
  const objects = text.split('{').length - 1;
  const bytes = SCHEMA_BYTES + 2 * text.length + KEYWORD_BYTES * (objects + text.split(',').length);
  loaded.set(policy, { rules, bytes, lastUse: 0 });
  loadCount += 1;
  useCached(policy);
}

/** The rules of a policy for one check; undefined if they are not loaded. */
function useCached(policy: SchemaPolicy): KeyRules | undefined {
  const schema = loaded.get(policy);
  if (schema === undefined) return undefined;
  useCount += 1;
  schema.lastUse = useCount;
  return schema.rules;
}

/**
 * Loads a schema in steps that report no work. Otherwise loading would use up part of a request's budget, and a write
 * could fail only because it is the first one that a new leader validates.
 */
export function* loadSchema(policy: SchemaPolicy): Validation<KeyRules> {
  const known = useCached(policy);
  if (known !== undefined) return known;
  const loading = (policy.isStandard ? StandardSchema : LegacySchema).load(
    policy.prefix,
    JSON.parse(policy.schema ?? '{}'),
    { isPartial: policy.partial === true, isEncrypted: ciphertextTestOf(policy) },
  );
  for (let step = loading.next(); ; step = loading.next()) {
    if (step.done) {
      addToCache(policy, step.value);
      return step.value;
    }
    yield 0;
  }
}

/** Whether a schema may have a rule that spans keys. True for a standard schema that is not loaded yet. */
export function maySpanKeys(policy: SchemaPolicy): boolean {
  const schema = loaded.get(policy)?.rules;
  return schema instanceof StandardSchema ? schema.spansKeys : policy.isStandard === true;
}

/** Runs a check with the schema of a policy. No schema or value may stop a node, so a failure is a broken rule. */
export function* withSchema<Result>(
  policy: SchemaPolicy,
  check: (schema: KeyRules) => Validation<Result>,
  onFailure: (broken: BrokenRule) => Result,
): Validation<Result> {
  let schema = useCached(policy);
  let result: Result;
  try {
    schema ??= yield* loadSchema(policy);
    result = yield* check(schema);
  } catch (error) {
    result = onFailure(brokenRuleFor(error));
  }
  yield schema?.meter.take() ?? 0;
  return result;
}

function brokenRuleFor(error: unknown): BrokenRule {
  if (error instanceof NoRoomError) return { rule: 'limit', reason: `cannot be validated: ${error.message}` };
  // A deeply nested value overflows the stack.
  const isTooLarge = error instanceof TooExpensiveError || error instanceof RangeError;
  return isTooLarge ? TOO_EXPENSIVE : { rule: 'limit', reason: 'cannot be validated' };
}
