/* Reviews new lists of sensitive or encrypted patterns against the stored secrets. */

import type { Finding } from '../../../config/engine/findings.ts';
import { unprotectedSecrets } from '../../../config/engine/secrets.ts';
import type { Client } from '../../client.ts';
import type { PolicyChange } from '../../config/policies.ts';
import { contextOfClient, loadPolicies } from '../../config/target.ts';
import { readSurroundings } from '../../keys/surroundings.ts';
import type { Entry } from '../../results.ts';

/** Finds the stored secrets that a new list would not protect. Whoever clears a list means that, so it is no finding. */
export async function reviewPatterns(
  client: Client,
  prefix: string,
  { sensitive, encrypt }: PolicyChange,
): Promise<Finding[]> {
  if (!sensitive && !encrypt) return [];
  const policies = await loadPolicies(contextOfClient(client));
  const stored = policies.find(policy => policy.prefix === prefix);
  const old = {
    ...stored,
    prefix,
    sensitive: sensitive === null ? undefined : stored?.sensitive,
    encrypt: encrypt === null ? undefined : stored?.encrypt,
  };
  const next = { ...old, sensitive: sensitive ?? old.sensitive, encrypt: encrypt ?? old.encrypt };
  if (includesAll(next.sensitive, old.sensitive) && includesAll(next.encrypt, old.encrypt)) return [];
  const others = policies.filter(policy => policy !== stored);
  const [before, after] = [
    [...others, old],
    [...others, next],
  ];
  const keys: string[] = [];
  for await (const { key, value } of entriesOf(client, prefix))
    for (const secret of unprotectedSecrets(value, { key, policies: before }, { key, policies: after }))
      keys.push(secret);
  return keys.length === 0 ? [] : [{ code: 'secret-unprotected', keys, by: 'patterns' }];
}

function includesAll(patterns: readonly string[] = [], wanted: readonly string[] = []): boolean {
  return wanted.every(pattern => patterns.includes(pattern));
}

/** A JSON object in `/app`, or further up, can have members under `/app/`. */
async function* entriesOf(client: Client, prefix: string): AsyncGenerator<Entry> {
  yield* await readSurroundings(contextOfClient(client), prefix, {});
  yield* client.list(prefix, { values: true });
}
