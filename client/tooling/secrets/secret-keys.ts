/*
 * Single values and their secrets, for the CLI and the console. No schema is read for this. An identity is the text of
 * an age identity file.
 */

import { isSensitive } from '../../../config/document/sensitive.ts';
import { mayHoldToken } from '../../../config/document/token.ts';
import {
  isLineWithNewline,
  leavesOf,
  looksSecret,
  mayHoldCiphertext,
} from '../../../config/engine/secrets.ts';
import type { ListedPolicy } from '../../../src/wire/policy-ops.ts';
import { generateKeyPair } from '../../age/age.ts';
import { Identity } from '../../age/identity.ts';
import type { Client } from '../../client.ts';
import { contextOfClient, type IdentityOption, isStoredAlready } from '../../config/target.ts';
import { EncryptedPrefixes } from '../../encryption/encrypted-prefixes.ts';
import { PolicyLoader } from '../../encryption/policy-loader.ts';
import { ignoring } from '../../errors.ts';
import type { CallOptions } from '../../options.ts';
import type { Entry } from '../../results.ts';

export function createIdentity(): Promise<{ readonly secretKey: string; readonly recipient: string }> {
  return generateKeyPair();
}

export function decryptEntry(identity: string, key: string, entry: Entry): Promise<Entry> {
  return new Identity(identity).decryptAll(entry, key);
}

/** Adds the keys that were encrypted to `decryptedKeys`. */
export async function* decryptEach<Item extends Pick<Entry, 'key' | 'value'>>(
  identity: string,
  entries: AsyncIterable<Item>,
  decryptedKeys: string[],
): AsyncGenerator<Item> {
  const decrypter = new Identity(identity);
  for await (const entry of entries) {
    const value = entry.value && (await decrypter.decrypt(entry.key, entry.value));
    if (value !== entry.value) decryptedKeys.push(entry.key);
    yield value === entry.value ? entry : { ...entry, value };
  }
}

/** Whether `stored` is the properly encrypted form of `value`. */
export async function isEncryptedFormOf(
  client: Client,
  { key, stored, value }: { readonly key: string; readonly stored: string; readonly value: string },
  { identity }: IdentityOption,
): Promise<boolean> {
  if (identity === undefined && !(mayHoldToken(value) && mayHoldCiphertext(stored))) return false;
  const decrypter = identity === undefined ? undefined : new Identity(identity);
  return isStoredAlready(await policiesAround(client, [key]), { key, stored, value }, decrypter);
}

/** Whether a value or a member of it looks like a secret, or a policy masks or encrypts it. */
export async function isSecretValue(
  client: Client,
  key: string,
  value: string,
  options: CallOptions,
): Promise<boolean> {
  return (
    leavesOf(key, value, looksSecret).length > 0 ||
    isSensitive(await policiesAround(client, [key], options), key, value)
  );
}

/** Whether some value of one of these keys could be masked or encrypted. */
export async function mayHoldSecrets(
  client: Client,
  keys: readonly string[],
  options: CallOptions,
): Promise<boolean> {
  return (await policiesAround(client, [''], options)).some(
    ({ prefix, sensitive, encrypt }) =>
      (sensitive ?? encrypt) !== undefined &&
      keys.some(key => key.startsWith(prefix) || prefix.startsWith(`${key}/`)),
  );
}

/** Drops the line end that `echo` or an editor has put after a secret of one line. */
export async function withoutLineEndOfSecret(client: Client, key: string, value: string): Promise<string> {
  if (!isLineWithNewline(value)) return value;
  const policies = await policiesAround(client, [key]).catch(ignoring('DENIED'));
  return isSensitive(policies ?? [], key) ? value.replace(/\r?\n$/, '') : value;
}

export function policiesAround(
  client: Client,
  keys: readonly string[],
  options: CallOptions = {},
): Promise<ListedPolicy[]> {
  return new PolicyLoader(contextOfClient(client), new EncryptedPrefixes()).withoutSchemas(keys, options);
}
