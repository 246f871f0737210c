import { checkSchema, checkSchemaLevel } from '../../schema/schema-admission.ts';
import type { Store } from '../../state/store.ts';
import type { Work } from '../../state/work.ts';
import { type Failure, failure } from '../../wire/errors.ts';
import type { RequestOf } from '../../wire/ops.ts';
import { PASS, type Verdict } from './gates.ts';

/** Rejects a `set-policy` whose schema the cluster cannot enforce. */
export function* checkNewSchema(
  { access, level }: Store,
  request: RequestOf<'set-policy'>,
  login: number | undefined,
): Work<Verdict> {
  // Checking a schema is expensive, so check the user's permission first.
  const denial = access.checkPermission(login, request);
  if (denial !== undefined) return { type: 'reject', failure: denial };
  const schema = request.schema ?? '{}';
  const problem = yield* checkSchema(schema);
  if (problem !== undefined) return { type: 'reject', failure: unenforceable(problem) };
  const levelProblem = yield* checkSchemaLevel(schema, level);
  if (levelProblem === undefined) return PASS;
  return { type: 'reject at this level', failure: unenforceable(levelProblem) };
}

function unenforceable(problem: string): Failure {
  return failure('BAD_REQUEST', `the schema cannot be enforced: ${problem}`, { field: 'schema' });
}
