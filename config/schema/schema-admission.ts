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
