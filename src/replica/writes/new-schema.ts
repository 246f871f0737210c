import { NoRoomError } from '../../schema/load-guard.ts';
import { checkSchema } from '../../schema/schema-admission.ts';
import type { Store } from '../../state/store.ts';
import type { Work } from '../../state/work.ts';
import { failure } from '../../wire/errors.ts';
import { FEATURE_LEVEL } from '../../wire/feature-levels.ts';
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
  let problem: string | undefined;
  let isLevelTooLow = false;
  try {
    const schema = request.schema ?? '{}';
    problem = yield* checkSchema(schema, level);
    if (problem !== undefined && level < FEATURE_LEVEL.describedSchemas)
      isLevelTooLow = (yield* checkSchema(schema, FEATURE_LEVEL.describedSchemas)) === undefined;
  } catch (error) {
    if (!(error instanceof NoRoomError)) throw error;
    return { type: 'reject', failure: failure('NO_SPACE', error.message) };
  }
  if (problem === undefined) return PASS;
  const message = `the schema cannot be enforced: ${problem}`;
  const type = isLevelTooLow ? 'reject at this level' : 'reject';
  return { type, failure: failure('BAD_REQUEST', message, { field: 'schema' }) };
}
