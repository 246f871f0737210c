/* Decides whether a cluster can enforce a schema, before the leader logs the policy that has it. */
import { FEATURE_LEVEL } from '../wire/feature-levels.ts';
import { MAX_SCHEMA_BYTES } from '../wire/limits.ts';
import { escapeInvisible, isLongerThan, truncateText } from '../wire/text.ts';
import { whyNotLegacy } from './legacy-admission.ts';
import { checkSchemaText } from './schema-text.ts';
import type { Validation } from './work.ts';

const MAX_REPORTED_PROBLEMS = 20;

/** Returns why no cluster can enforce a schema; undefined if it is valid. */
export function* checkSchema(text: string): Validation<string | undefined> {
  const { problems } = yield* checkSchemaText(text);
  if (problems.length === 0) return undefined;
  const omitted = problems.length - MAX_REPORTED_PROBLEMS;
  return problems.slice(0, MAX_REPORTED_PROBLEMS).join('; ') + (omitted > 0 ? `; and ${omitted} more` : '');
}

/** Returns why a cluster at a feature level cannot enforce a valid schema; undefined if it can. */
export function* checkSchemaLevel(text: string, level: number): Validation<string | undefined> {
  if (level < FEATURE_LEVEL.describedSchemas && isLongerThan(text, MAX_SCHEMA_BYTES))
    return `it is longer than ${MAX_SCHEMA_BYTES} bytes with its descriptions, which requires raftline 0.7.0 on every node (feature level ${FEATURE_LEVEL.describedSchemas})`;
  const needed = FEATURE_LEVEL.standardSchemas;
  const feature = level < needed ? yield* whyNotLegacy(JSON.parse(text)) : undefined;
  if (feature === undefined) return undefined;
  return `it requires raftline 0.6.0 on every node (feature level ${needed}), because of ${escapeInvisible(truncateText(feature, 200))}`;
}
