/**
 * The auth tokens of a cluster below `FEATURE_LEVEL.signedTokens`. Its older members accept no others, and a client
 * sends one token to all nodes.
 */
import { createCipheriv, createDecipheriv, createHmac, randomBytes } from 'node:crypto';
import type { Access } from '../state/access.ts';

const CIPHER = 'aes-256-gcm';
const NONCE_BYTES = 12;
const TAG_BYTES = 16;
/** Passwords are padded, so that a token does not reveal their length. */
const PADDING_BLOCK_BYTES = 64;

export interface Credentials {
  readonly user: string;
  readonly password: string;
}

/**
 * Creates a stateless auth token: the login id, and the password encrypted with a key derived from its hash. Every
 * node has the hash, so every node can verify the token. Changing the password or deleting the user invalidates the
 * login id, and with it the token.
 *
 * The hash alone cannot forge a token, because the node also verifies the password inside. Otherwise anyone with a
 * backup could impersonate any user. Returns undefined if the login is no longer valid.
 */
export function createLegacyToken(access: Access, login: number, password: string): string | undefined {
  const key = deriveTokenKey(access, login);
  if (key === undefined) return undefined;
  const passwordBytes = Buffer.from(password);
  const blocks = Math.ceil((passwordBytes.length + 2) / PADDING_BLOCK_BYTES);
  const padded = Buffer.alloc(blocks * PADDING_BLOCK_BYTES);
  padded.writeUInt16BE(passwordBytes.length);
  passwordBytes.copy(padded, 2);
  const nonce = randomBytes(NONCE_BYTES);
  const cipher = createCipheriv(CIPHER, key, nonce, { authTagLength: TAG_BYTES });
  const encrypted = Buffer.concat([nonce, cipher.update(padded), cipher.final(), cipher.getAuthTag()]);
  return `${login}.${encrypted.toString('base64url')}`;
}

/** Returns undefined if the token or its login is not valid. */
export function decodeLegacyToken(access: Access, token: string): Credentials | undefined {
  const [, login = '', encoded = ''] = /^([1-9]\d{0,15})\.([\w-]+)$/.exec(token) ?? [];
  const user = access.nameOf(Number(login));
  const key = deriveTokenKey(access, Number(login));
  const encrypted = Buffer.from(encoded, 'base64url');
  const isTruncated = encrypted.length < NONCE_BYTES + PADDING_BLOCK_BYTES + TAG_BYTES;
  if (user === undefined || key === undefined || isTruncated) return undefined;
  const nonce = encrypted.subarray(0, NONCE_BYTES);
  const decipher = createDecipheriv(CIPHER, key, nonce, { authTagLength: TAG_BYTES });
  decipher.setAuthTag(encrypted.subarray(-TAG_BYTES));
  const padded = decipher.update(encrypted.subarray(NONCE_BYTES, -TAG_BYTES));
  try {
    decipher.final();
  } catch {
    return undefined; // The token was altered, or encrypted with another key.
  }
  return { user, password: padded.toString('utf8', 2, 2 + padded.readUInt16BE()) };
}

/** Returns undefined if the login is no longer valid, or its user has no password. */
function deriveTokenKey(access: Access, login: number): Buffer | undefined {
  const user = access.user(access.nameOf(login) ?? '');
  // A user has a second login id for client certificates. No token is issued or accepted for that one.
  if (user === undefined || user.login !== login || user.hash === '') return undefined;
  return createHmac('sha256', user.hash).update(`raftline token ${login}`).digest();
}

export function isLegacyToken(token: string): boolean {
  return /^\d+\.[\w-]+$/.test(token);
}
