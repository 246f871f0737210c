import type { Client, Policy, Violation } from '../../client/client.ts';
import { ignoring } from '../../client/errors.ts';
import { rootKeyOf } from '../../config/document/paths.ts';
import { Store } from '../../server/state/store.ts';
import { validate } from '../../server/state/validate.ts';
import { runToCompletion } from '../../server/state/work.ts';
import { listEntries } from '../options/prefix.ts';

/**
 * The stored keys that the schema of `edited` would reject. A node validates only with the schemas that it has stored.
 */
export async function findRejectedKeys(
  client: Client,
  edited: Policy,
  others: readonly Policy[],
): Promise<Violation[]> {
  const { prefix } = edited;
  const store = new Store();
  const root = await client.get(rootKeyOf(prefix)).catch(ignoring('DENIED', 'BAD_REQUEST'));
  if (typeof root?.value === 'string') store.put(rootKeyOf(prefix), root.value);
  // A key with a lease is no part of the document.
  for (const { key, value, lease } of await listEntries(client, prefix))
    if (lease === undefined) store.put(key, value ?? '');
  for (const { prefix, encrypt } of others)
    if (encrypt !== undefined) store.policies = store.policies.with(prefix, { prefix, encrypt });
  store.policies = store.policies.with(prefix, { ...edited, isStandard: true });
  const violations: Violation[] = [];
  for (let after: string | null | undefined; after !== null;) {
    const page = runToCompletion(validate(store, { op: 'validate', prefix, ...(after && { after }) }));
    violations.push(...page.violations);
    after = page.next;
  }
  return violations.filter(({ rule }) => rule !== 'encrypt');
}
