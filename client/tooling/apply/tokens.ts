/* Creates, checks and decrypts the tokens in the files of `apply`. */

import {
  type EncryptionPolicy,
  encryptsKey,
  isCiphertext,
  plainParts,
  recipientsOf,
  replaceParts,
  type ValuePart,
} from '../../../config/document/encrypted.ts';
import { digestOf, fitsScope, formatToken, parseToken, scopeOf } from '../../../config/document/token.ts';
import { ciphertextsOf, isSwitch, leavesOf } from '../../../config/engine/secrets.ts';
import { parseJson } from '../../../src/wire/json.ts';
import { encryptText } from '../../age/age.ts';
import { Identity } from '../../age/identity.ts';
import type { Client } from '../../client.ts';
import { ignoring } from '../../errors.ts';

export type { ValuePart };

/** What remains of a token if either end is lost. Every age file starts with the same base64. */
const TOKEN_FRAGMENT = /^encrypted:[\da-f]+$|encrypted:[\da-f]{8}:|YWdlLWVuY3J5cHRpb24/;

export interface SecretFault {
  readonly key: string;
  readonly code: 'plain' | 'switch' | 'blank' | 'damaged' | 'other-recipients' | 'other-scope';
}

export async function createToken(
  secret: string,
  recipients: readonly string[],
  isInList: boolean,
): Promise<string> {
  const scope = parseJson(secret) === undefined ? 'anywhere' : isInList ? 'list' : 'key';
  const ciphertext = await encryptText(scope === 'list' ? JSON.stringify(secret) : secret, recipients);
  return formatToken(ciphertext, recipients, scope);
}

/** Whether a text is an undamaged token for these recipients and this place. */
export function isUsableToken(text: string, recipients: readonly string[], isInList: boolean): boolean {
  const token = parseToken(text);
  const scopes = ['anywhere', isInList ? 'list' : 'key'];
  return token?.recipientsDigest === digestOf(recipients) && scopes.includes(token.scope);
}

/** The armoured age file in a text, as the store would hold it. Undefined if the text is something else. */
export function ageFileOf(text: string): string | undefined {
  const armoured = `${text.trim()}\n`;
  return isCiphertext(armoured) ? armoured : undefined;
}

/**
 * The token for an age file that the store holds as an encrypted value for a layer's recipients, in that layer or in
 * another; undefined for any other file. An age file does not name its recipients, so only the store can tell such a
 * value from a secret that happens to be an age file.
 */
export async function tokenOfStoredFile(
  client: Client,
  { prefix, recipients }: { readonly prefix: string; readonly recipients: readonly string[] },
  ageFile: string,
  isInList: boolean,
): Promise<string | undefined> {
  const token = formatToken(ageFile, recipients, isInList ? 'list' : 'key');
  if ((await keysHolding(client, prefix, ageFile)).length > 0) return token;
  const policies = await client.policies();
  const isForLayer = (key: string) => digestOf(recipientsOf(policies, key)) === digestOf(recipients);
  for (const policy of policies) {
    if (policy.recipients === undefined || policy.prefix === prefix || !isForLayer(policy.prefix)) continue;
    // The user may read only a part of what has a policy.
    const keys = await keysHolding(client, policy.prefix, ageFile).catch(ignoring('DENIED'));
    if (keys?.some(isForLayer)) return token;
  }
  return undefined;
}

async function keysHolding(client: Client, prefix: string, ageFile: string): Promise<string[]> {
  const keys: string[] = [];
  for await (const { key, value } of client.list(prefix, { values: true }))
    if (ciphertextsOf(key, value).some(({ text }) => ageFileOf(text) === ageFile)) keys.push(key);
  return keys;
}

/** The secret in an age file; undefined if the identity cannot read it. */
export function decryptAgeFile(key: string, ageFile: string, identity: string): Promise<string | undefined> {
  return new Identity(identity).decrypt(key, ageFile).catch(ignoring('BAD_REQUEST'));
}

/** Replaces the tokens in a value by their ciphertext, and finds the secrets that are not valid tokens. */
export function resolveTokens(
  policy: EncryptionPolicy,
  key: string,
  value: string,
): { readonly value: string; readonly faults: readonly SecretFault[] } {
  const faults = new Map<string, SecretFault['code']>();
  const ciphertexts: ValuePart[] = [];
  for (const part of tokenPartsOf(key, value)) {
    const token = parseToken(part.text);
    if (token === undefined) faults.set(part.key, 'damaged');
    else if (token.recipientsDigest !== digestOf(policy.recipients)) faults.set(part.key, 'other-recipients');
    else if (!fitsScope(token, part)) faults.set(part.key, 'other-scope');
    else ciphertexts.push({ ...part, text: token.ciphertext });
  }
  const resolved = replaceParts(value, ciphertexts);
  // Nodes accept these two texts anywhere, but a real null has no key, so they would become the password.
  if ((value === 'null' || value === '{}') && isSecretKey(policy, key)) faults.set(key, 'plain');
  for (const part of plainParts([policy], key, resolved))
    if (!faults.has(part.key))
      faults.set(part.key, part.text === '' ? 'blank' : isSwitch(part.text) ? 'switch' : 'plain');
  return { value: resolved, faults: [...faults].map(([key, code]) => ({ key, code })) };
}

/** It may still be damaged. */
export function isToken(text: string): boolean {
  return TOKEN_FRAGMENT.test(text);
}

export function isSecretKey(policy: EncryptionPolicy, key: string): boolean {
  return encryptsKey([policy], key);
}

/** The keys and members in a value that these policies would not accept as they are. */
export function unencryptedKeysOf(
  policies: readonly EncryptionPolicy[],
  key: string,
  value: string,
): string[] {
  return plainParts(policies, key, value).map(part => part.key);
}

/** The tokens that stand for the ciphertext in a stored value. */
export function tokensOfStored(key: string, value: string, recipients: readonly string[]): ValuePart[] {
  return ciphertextsOf(key, value).map(part => ({
    ...part,
    text: formatToken(part.text, recipients, scopeOf(part)),
  }));
}

/** A token with the same secret for other recipients; undefined if it is damaged. Rejects if the identity cannot read it. */
export async function rotateToken(
  { key, text }: ValuePart,
  identity: string,
  recipients: readonly string[],
): Promise<string | undefined> {
  const token = parseToken(text);
  if (token === undefined) return undefined;
  const secret = await new Identity(identity).decrypt(key, token.ciphertext);
  return formatToken(await encryptText(secret, recipients), recipients, token.scope);
}

/** The secret as readers get it; undefined if the token is damaged. Rejects if the identity cannot read it. */
export async function decryptToken({ key, text }: ValuePart, identity: string): Promise<string | undefined> {
  const token = parseToken(text);
  if (token === undefined) return undefined;
  const plain = await new Identity(identity).decrypt(key, token.ciphertext);
  const unquoted = token.scope === 'list' ? parseJson(plain) : undefined;
  return typeof unquoted === 'string' ? unquoted : plain;
}

export function tokenPartsOf(key: string, value: string): ValuePart[] {
  return leavesOf(key, value)
    .filter(({ text }) => isToken(text))
    .map(part => ({ ...part, text: part.text.trim() }));
}
