/* Loads the schema of a policy when it is first needed. The leader has checked it before it was stored. */
import type { BrokenRule } from './evaluator.ts';
import { LegacySchema } from './legacy-schema.ts';
import { type KeyRules, StandardSchema } from './standard-schema.ts';
import { TooExpensiveError, type Validation } from './work.ts';

export interface SchemaPolicy {
  readonly prefix: string;
  readonly schema?: string | undefined;
  /** The schema was set at `FEATURE_LEVEL.standardSchemas` or later. */
  readonly isStandard?: boolean;
  readonly partial?: boolean;
}

const TOO_EXPENSIVE: BrokenRule = {
  rule: 'limit',
  reason: 'is too large to be validated against its schema',
};

/** The cache of loaded schemas. It cannot go stale, since a policy object is replaced whenever the policy changes. */
const loaded = new WeakMap<SchemaPolicy, KeyRules>();

/**
 * Loads a schema in steps that report no work. Otherwise loading would use up part of a request's budget, and a write
 * could fail only because it is the first one that a new leader validates.
 */
export function* loadSchema(policy: SchemaPolicy): Validation<KeyRules> {
  const known = loaded.get(policy);
  if (known !== undefined) return known;
  const loading = (policy.isStandard ? StandardSchema : LegacySchema).load(
    policy.prefix,
    JSON.parse(policy.schema ?? '{}'),
    policy.partial,
  );
  for (let step = loading.next(); ; step = loading.next()) {
    if (step.done) {
      loaded.set(policy, step.value);
      return step.value;
    }
    yield 0;
  }
}

/**
 * Whether a schema may have a rule that spans keys, such as `required`. Assumed of a standard schema until it is loaded.
 */
export function maySpanKeys(policy: SchemaPolicy): boolean {
  const schema = loaded.get(policy);
  return schema instanceof StandardSchema ? schema.spansKeys : policy.isStandard === true;
}

/** Runs a check with the schema of a policy. No schema or value may stop a node, so a failure is a broken rule. */
export function* withSchema<Result>(
  policy: SchemaPolicy,
  check: (schema: KeyRules) => Validation<Result>,
  onFailure: (broken: BrokenRule) => Result,
): Validation<Result> {
  let schema = loaded.get(policy);
  let result: Result;
  try {
    schema ??= yield* loadSchema(policy);
    result = yield* check(schema);
  } catch (error) {
    // A deeply nested value overflows the stack, and Ajv throws when it compares objects that have a "valueOf".
    const isTooLarge = error instanceof TooExpensiveError || error instanceof RangeError;
    result = onFailure(isTooLarge ? TOO_EXPENSIVE : { rule: 'limit', reason: 'cannot be validated' });
  }
  yield schema?.meter.take() ?? 0;
  return result;
}
