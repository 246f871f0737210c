import { type Client, ClientError } from '../../client/client.ts';
import { DocumentOracle, unleased } from '../checks/documents.ts';
import { DOCUMENT_PREFIX, DocumentOperations } from '../generator/documents.ts';
import type { Workload } from './application.ts';
import type { Run } from './run.ts';

/** Sets a schema with rules that span keys. Returns a workload that writes to its document, and then validates it. */
export async function documentWorkload(run: Run, administrator: Client): Promise<Workload> {
  const operations = new DocumentOperations(run.rng.fork());
  const { op, ...policy } = operations.setSchema();
  await administrator.request(op, policy);
  const oracle = new DocumentOracle(policy.schema ?? '');
  return async ({ client, name }) => {
    const { op, ...fields } = operations.write();
    await client.request(op, fields).catch(error => {
      if (!(error instanceof ClientError && ['BAD_REQUEST', 'KEY_NOT_FOUND'].includes(error.code)))
        throw error;
    });
    const { entries = [], rev } = await client.range(DOCUMENT_PREFIX, { to: `${DOCUMENT_PREFIX}~` });
    const [error] = oracle.errorsOf(unleased(entries as Parameters<typeof unleased>[0]));
    const details = `${name} at revision ${rev}: ${error?.instancePath} ${error?.message}`;
    run.check('no write breaks a schema', error === undefined, details);
  };
}
