import { createHmac, randomBytes, timingSafeEqual } from 'node:crypto';
import type { Store } from '../state/store.ts';
import { TokenExtensions } from './token-extensions.ts';

/** As in etcd. */
const DEFAULT_TOKEN_TTL_MS = 300_000;
const KEY_BYTES = 32;
const TOKEN_PATTERN = /^([1-9]\d{0,15})\.(\d{1,16})\.([\w-]{43})$/;

type TokenState = Pick<Store, 'access' | 'tokenKey'>;

interface Claims {
  readonly login: number;
  /** In Unix milliseconds. */
  readonly expiresAt: number;
}

export function generateTokenKey(): string {
  return randomBytes(KEY_BYTES).toString('base64url');
}

/**
 * Issues and verifies auth tokens of the form `LOGIN.EXPIRY.SIGNATURE`. The signature is an HMAC under the cluster's
 * random `tokenKey`, so a token is of no use for guessing the password, and a backup, which omits the key, cannot forge
 * one. It also covers the password hash, so a stolen key is useless for a user whose password has changed since.
 *
 * Every node accepts a token until its signed expiry. As in etcd, each use also extends it, at that node only: some
 * clients never log in again while they are busy.
 */
export class SignedTokens {
  readonly ttlMs: number;
  readonly #enforcesExpiry: boolean;
  readonly #extensions: TokenExtensions;

  /**
   * With a TTL of 0, this node ignores expiry. Its tokens still carry an expiry, so that a TTL can be enabled later.
   */
  constructor(ttlMs = DEFAULT_TOKEN_TTL_MS) {
    this.ttlMs = ttlMs || DEFAULT_TOKEN_TTL_MS;
    this.#enforcesExpiry = ttlMs > 0;
    this.#extensions = new TokenExtensions(this.ttlMs);
  }

  /** Undefined if the login is no longer valid, or the cluster has no key yet. `now` is in Unix milliseconds. */
  issue(state: TokenState, login: number, now: number): string | undefined {
    const expiresAt = Math.min(Math.ceil(now + this.ttlMs), Number.MAX_SAFE_INTEGER);
    const signature = sign(state, login, expiresAt);
    return signature && `${login}.${expiresAt}.${signature}`;
  }

  /** Returns the login of a valid token, and extends the token. */
  use(state: TokenState, token: string, now: number): number | undefined {
    const claims = this.#extended(token, now) ?? verify(state, token);
    if (claims === undefined || (this.#enforcesExpiry && claims.expiresAt <= now)) return undefined;
    if (state.access.nameOf(claims.login) === undefined) return undefined;
    this.#extensions.extend(token, now);
    return claims.login;
  }

  /** Only verified tokens are extended, so this needs no check of the signature. */
  #extended(token: string, now: number): Claims | undefined {
    const expiresAt = this.#extensions.expiryOf(token) ?? now;
    return expiresAt > now ? { login: Number.parseInt(token, 10), expiresAt } : undefined;
  }
}

function verify(state: TokenState, token: string): Claims | undefined {
  const [, login, expiresAt, signature] = TOKEN_PATTERN.exec(token) ?? [];
  if (signature === undefined) return undefined;
  const claims = { login: Number(login), expiresAt: Number(expiresAt) };
  const expected = sign(state, claims.login, claims.expiresAt);
  const isAuthentic =
    expected !== undefined && timingSafeEqual(Buffer.from(expected), Buffer.from(signature));
  return isAuthentic ? claims : undefined;
}

function sign({ access, tokenKey }: TokenState, login: number, expiresAt: number): string | undefined {
  const user = access.user(access.nameOf(login) ?? '');
  // A user has a second login id for client certificates. No token is issued or accepted for that one.
  if (tokenKey === undefined || user?.login !== login) return undefined;
  return createHmac('sha256', tokenKey).update(`${login} ${expiresAt} ${user.hash}`).digest('base64url');
}
