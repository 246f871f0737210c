/*
 * Single values and their secrets, for the CLI and the console. No schema is read for this. An identity is the text of
 * an age identity file.
 */

import { isSensitive } from '../../../config/document/sensitive.ts';
import { mayHoldToken } from '../../../config/document/token.ts';
import type { Finding } from '../../../config/engine/findings.ts';
import { plan } from '../../../config/engine/plan.ts';
import {
  forbiddenPartsOf,
  isLineWithNewline,
  leavesOf,
  looksSecret,
  mayHoldCiphertext,
} from '../../../config/engine/secrets.ts';
import type { ListedPolicy } from '../../../src/wire/policy-ops.ts';
import type { FieldsOf } from '../../../src/wire/request-fields.ts';
import { generateKeyPair } from '../../age/age.ts';
import { Identity } from '../../age/identity.ts';
import type { Client } from '../../client.ts';
import { withForbiddenSecrets } from '../../config/layer-records.ts';
import { contextOfClient, type IdentityOption, isStoredAlready } from '../../config/target.ts';
import { EncryptedPrefixes } from '../../encryption/encrypted-prefixes.ts';
import { distinctPolicies, PolicyLoader } from '../../encryption/policy-loader.ts';
import { valueFieldsOf } from '../../encryption/value-fields.ts';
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

/**
 * The findings about the values of a `set` or a `txn`, which may be refusals. So call this before the write. There are
 * none if the user may not read the policies.
 */
export async function reviewRequest<Op extends 'set' | 'txn'>(
  client: Client,
  op: Op,
  fields: FieldsOf<Op>,
): Promise<Finding[]> {
  const written = valueFieldsOf(op, fields).filter(({ isCondition }) => !isCondition);
  const keys = written.map(({ key }) => key);
  const own = await policiesAround(client, keys).catch(ignoring('DENIED'));
  if (own === undefined) return [];
  const layers = await withForbiddenSecrets(contextOfClient(client), own, keys);
  const isForbidden = (key: string, value: string) => forbiddenPartsOf(layers, key, value).length > 0;
  const suspects = written.filter(
    ({ key, value }) =>
      leavesOf(key, value, looksSecret).length > 0 ||
      mayBeEncrypted(value) ||
      isLineWithNewline(value) ||
      isForbidden(key, value),
  );
  // A partial layer is compared with the prefixes that it may override.
  const needsAll = suspects.length > 0 && own.some(({ partial }) => partial);
  const policies = needsAll ? distinctPolicies([...(await policiesAround(client, [''])), ...layers]) : layers;
  const findings: Finding[] = [];
  for (const { key, value } of suspects) {
    // A secret that the key has already is no finding. The write itself reports an invalid key.
    const stored =
      mayBeEncrypted(value) || isForbidden(key, value)
        ? await client.get(key).catch(ignoring('DENIED', 'BAD_REQUEST'))
        : undefined;
    const entries = new Map(stored?.value ? [[key, { value: stored.value }]] : []);
    const values = new Map([[key, { value }]]);
    findings.push(
      ...plan({ base: '', entries, policies }, { kind: 'set', values, isVerbatim: true }).findings,
    );
  }
  return findings;
}

function mayBeEncrypted(value: string): boolean {
  return mayHoldCiphertext(value) || mayHoldToken(value);
}

function policiesAround(
  client: Client,
  keys: readonly string[],
  options: CallOptions = {},
): Promise<ListedPolicy[]> {
  return new PolicyLoader(contextOfClient(client), new EncryptedPrefixes()).withoutSchemas(keys, options);
}
