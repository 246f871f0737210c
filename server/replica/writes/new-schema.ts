import { checkSchema } from '../../../config/schema/schema-admission.ts';
import { failure } from '../../../src/wire/errors.ts';
import type { RequestOf } from '../../../src/wire/ops.ts';
import type { Store } from '../../state/store.ts';
import type { Work } from '../../state/work.ts';
import { PASS, type Verdict } from './gates.ts';

/** Rejects a `set-policy` whose schema the cluster cannot enforce. */
export function* checkNewSchema(
  { access }: Store,
  request: RequestOf<'set-policy'>,
  login: number | undefined,
): Work<Verdict> {
  // Checking a schema is expensive, so check the user's permission first.
  const denial = access.checkPermission(login, request);
  if (denial !== undefined) return { type: 'reject', failure: denial };
  const problem = yield* checkSchema(request.schema ?? '{}');
  if (problem === undefined) return PASS;
  const message = `the schema cannot be enforced: ${problem}`;
  return { type: 'reject', failure: failure('BAD_REQUEST', message, { field: 'schema' }) };
}
