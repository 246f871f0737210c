/* What the policies say about single values, for the CLI and the console. No schema is read for this. */
import { isSensitive } from '../../src/document/sensitive.ts';
import type { ListedPolicy } from '../../src/wire/policy-ops.ts';
import type { Client } from '../client.ts';
import { EncryptedPrefixes } from '../encryption/encrypted-prefixes.ts';
import { PolicyLoader } from '../encryption/policy-loader.ts';
import type { CallOptions } from '../options.ts';
import { type ClientContext, contextsByClient } from '../recipes/context.ts';

/** Whether a policy masks or encrypts a value, or a member of it. */
export async function isSecretValue(
  client: Client,
  key: string,
  value: string,
  options: CallOptions,
): Promise<boolean> {
  return isSensitive(await policiesAround(client, key, options), key, value);
}

/** Whether some value of one of these keys could be masked or encrypted. */
export async function mayHoldSecrets(
  client: Client,
  keys: readonly string[],
  options: CallOptions,
): Promise<boolean> {
  return (await policiesAround(client, '', options)).some(
    ({ prefix, sensitive, encrypt }) =>
      (sensitive ?? encrypt) !== undefined &&
      keys.some(key => key.startsWith(prefix) || prefix.startsWith(`${key}/`)),
  );
}

function policiesAround(client: Client, prefix: string, options: CallOptions): Promise<ListedPolicy[]> {
  const loader = new PolicyLoader(contextsByClient.get(client) as ClientContext, new EncryptedPrefixes());
  return loader.withoutSchemas([prefix], () => options);
}
