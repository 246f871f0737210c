/*
 * A token is an encrypted secret as one word in a file:
 *
 *     encrypted:4f1c9a2e:07b3:YWdlLWVuY3J5cHRpb24…
 *
 * Its parts are a digest of the recipients, a checksum, and an age file in base64. The first two catch a token of
 * another layer and a cut-off paste. They are no signature.
 */
import {
  type EncryptionPolicy,
  isCiphertext,
  plainParts,
  recipientsOf,
  replaceParts,
  type ValuePart,
} from './encrypted.ts';

/**
 * Where a token is valid. Readers take a decrypted key literally, but parse a decrypted list member as JSON. The
 * password 1234 is therefore encrypted with quotes for a list, and without them for a key. The index of the scope is
 * added to the checksum, so that `apply` can check the scope without decrypting.
 */
const SCOPES = ['anywhere', 'key', 'list'] as const;
type Scope = (typeof SCOPES)[number];

const TOKEN = /^encrypted:([\da-f]{8}):([\da-f]{4}):([A-Za-z\d+/]+=*)$/;
const TOKEN_START = /^\s*["']?encrypted:[\da-f]{8}:/;

interface Token {
  readonly recipientsDigest: string;
  readonly scope: Scope;
  /** The armoured age file that the store holds. */
  readonly ciphertext: string;
}

/** Replaces each token at an encrypted path by its ciphertext, if its recipients and its scope fit that path. */
export function unwrapTokens(policies: readonly EncryptionPolicy[], key: string, value: string): string {
  if (!mayHoldToken(value)) return value;
  const ciphertexts = plainParts(policies, key, value).flatMap(part => {
    const token = parseToken(part.text.trim());
    const isUsable =
      token?.recipientsDigest === digestOf(recipientsOf(policies, part.key)) && fitsScope(token, part);
    return isUsable ? { ...part, text: token.ciphertext } : [];
  });
  return replaceParts(value, ciphertexts);
}

export function mayHoldToken(value: string): boolean {
  return value.includes('encrypted:');
}

/** Also true if the token is cut off, or was pasted with its quotes. */
export function startsWithToken(text: string): boolean {
  return TOKEN_START.test(text);
}

export function fitsScope({ scope }: Token, part: ValuePart): boolean {
  return scope === 'anywhere' || scope === scopeOf(part);
}

export function scopeOf({ span }: ValuePart): Scope {
  return span === undefined ? 'key' : 'list';
}

export function formatToken(ciphertext: string, recipients: readonly string[], scope: Scope): string {
  const base64 = ciphertext.replace(/-----[A-Z ]+-----|\s/g, '');
  return `encrypted:${digestOf(recipients)}:${checksumOf(base64, scope)}:${base64}`;
}

export function parseToken(text: string): Token | undefined {
  const [, recipientsDigest = '', checksum, base64 = ''] = TOKEN.exec(text) ?? [];
  const scope = SCOPES.find(candidate => checksumOf(base64, candidate) === checksum);
  const lines = base64.replace(/.{1,64}/g, '$&\n');
  const ciphertext = `-----BEGIN AGE ENCRYPTED FILE-----\n${lines}-----END AGE ENCRYPTED FILE-----\n`;
  return scope !== undefined && isCiphertext(ciphertext)
    ? { recipientsDigest, scope, ciphertext }
    : undefined;
}

export function digestOf(recipients: readonly string[] = []): string {
  return sha256([...new Set(recipients)].sort().join('\n'))
    .toString('hex')
    .slice(0, 8);
}

function checksumOf(base64: string, scope: Scope): string {
  const sum = sha256(base64).readUInt16BE() + SCOPES.indexOf(scope);
  return (sum & 0xffff).toString(16).padStart(4, '0');
}

/** `node:crypto` is loaded lazily, to keep the start of the CLI fast. */
function sha256(text: string): Buffer {
  return process.getBuiltinModule('node:crypto').createHash('sha256').update(text).digest();
}
