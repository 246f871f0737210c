/*
 * A token is an encrypted secret as one word in a file:
 *
 *     encrypted:4f1c9a2e:07b3:YWdlLWVuY3J5cHRpb24…
 *
 * Its parts are a digest of the recipients, a checksum, and an age file in base64. The first two catch a token of
 * another layer and a cut-off paste. They are no signature.
 */
import { createHash } from 'node:crypto';
import { ciphertextsOf, leavesOf } from '../../../src/config/secrets.ts';
import {
  type EncryptionPolicy,
  encryptsKey,
  isCiphertext,
  plainParts,
  replaceParts,
  type ValuePart,
} from '../../../src/document/encrypted.ts';
import { parseJson } from '../../../src/wire/json.ts';
import { encryptText } from '../../encryption/age.ts';
import { Identity } from '../../encryption/identity.ts';

/**
 * Where a token may stand. Readers take the plain text of a key as it is, but parse that of a list's member if it is
 * valid JSON. So the password 1234 needs quotes in a list, and must have none elsewhere. The index of the scope is
 * added to the checksum, which lets `apply` tell without a secret key.
 */
const SCOPES = ['anywhere', 'key', 'list'] as const;
type Scope = (typeof SCOPES)[number];

const TOKEN = /^encrypted:([\da-f]{8}):([\da-f]{4}):([A-Za-z\d+/]+=*)$/;
/** What remains of a token if either end is lost. Every age file starts with the same base64. */
const TOKEN_FRAGMENT = /^encrypted:[\da-f]+$|encrypted:[\da-f]{8}:|YWdlLWVuY3J5cHRpb24/;

interface Token {
  readonly recipientsDigest: string;
  readonly scope: Scope;
  /** The armoured age file that the store holds. */
  readonly ciphertext: string;
}

export interface SecretFault {
  readonly key: string;
  readonly code: 'plain' | 'blank' | 'damaged' | 'other-recipients' | 'other-scope';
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
    else if (token.scope !== 'anywhere' && token.scope !== scopeOf(part)) faults.set(part.key, 'other-scope');
    else ciphertexts.push({ ...part, text: token.ciphertext });
  }
  const resolved = replaceParts(value, ciphertexts);
  // Nodes accept these two texts anywhere, but a real null has no key, so they would become the password.
  if ((value === 'null' || value === '{}') && isSecretKey(policy, key)) faults.set(key, 'plain');
  for (const part of plainParts([policy], key, resolved))
    if (!faults.has(part.key)) faults.set(part.key, part.text === '' ? 'blank' : 'plain');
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

/** The tokens in a value that are damaged, or are for other recipients. */
export function outdatedTokensOf(key: string, value: string, recipients: readonly string[]): ValuePart[] {
  return tokenPartsOf(key, value).filter(
    ({ text }) => parseToken(text)?.recipientsDigest !== digestOf(recipients),
  );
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

function tokenPartsOf(key: string, value: string): ValuePart[] {
  return leavesOf(key, value)
    .filter(({ text }) => isToken(text))
    .map(part => ({ ...part, text: part.text.trim() }));
}

function scopeOf({ span }: ValuePart): Scope {
  return span === undefined ? 'key' : 'list';
}

function formatToken(ciphertext: string, recipients: readonly string[], scope: Scope): string {
  const base64 = ciphertext.replace(/-----[A-Z ]+-----|\s/g, '');
  return `encrypted:${digestOf(recipients)}:${checksumOf(base64, scope)}:${base64}`;
}

function parseToken(text: string): Token | undefined {
  const [, recipientsDigest = '', checksum, base64 = ''] = TOKEN.exec(text) ?? [];
  const scope = SCOPES.find(candidate => checksumOf(base64, candidate) === checksum);
  const lines = base64.replace(/.{1,64}/g, '$&\n');
  const ciphertext = `-----BEGIN AGE ENCRYPTED FILE-----\n${lines}-----END AGE ENCRYPTED FILE-----\n`;
  return scope !== undefined && isCiphertext(ciphertext)
    ? { recipientsDigest, scope, ciphertext }
    : undefined;
}

function digestOf(recipients: readonly string[] = []): string {
  return createHash('sha256')
    .update([...new Set(recipients)].sort().join('\n'))
    .digest('hex')
    .slice(0, 8);
}

function checksumOf(base64: string, scope: Scope): string {
  const sum = createHash('sha256').update(base64).digest().readUInt16BE() + SCOPES.indexOf(scope);
  return (sum & 0xffff).toString(16).padStart(4, '0');
}
