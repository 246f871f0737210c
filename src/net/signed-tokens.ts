import { createHmac, randomBytes, timingSafeEqual } from 'node:crypto';
import type { Store } from '../state/store.ts';
import { decodeLegacyToken } from './legacy-token.ts';

/** As in etcd. */
const DEFAULT_TOKEN_TTL_MS = 300_000;
const KEY_BYTES = 32;
/** The number of tokens that a node extends on use. Further tokens are valid only until their signed expiry. */
const MAX_ACTIVE_TOKENS = 100_000;
const TOKEN_PATTERN = /^([1-9]\d{0,15})\.(\d{1,16})\.([\w-]{43})$/;

type TokenState = Pick<Store, 'access' | 'tokenKey'>;

interface ActiveToken {
  readonly login: number;
  /** In Unix milliseconds. */
  expiresAt: number;
}

/** A key of the form `CREATED.RANDOM`. Its date tells all nodes, across restarts, when legacy tokens expire. */
export function generateTokenKey(now: number): string {
  return `${Math.ceil(now)}.${randomBytes(KEY_BYTES).toString('base64url')}`;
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
  readonly #ttlMs: number;
  readonly #enforcesExpiry: boolean;
  readonly #activeTokens = new Map<string, ActiveToken>();
  #prunedAt = 0;

  /**
   * With a TTL of 0, this node ignores expiry. Its tokens still carry an expiry, so that a TTL can be enabled later.
   */
  constructor(ttlMs = DEFAULT_TOKEN_TTL_MS) {
    this.#ttlMs = ttlMs || DEFAULT_TOKEN_TTL_MS;
    this.#enforcesExpiry = ttlMs > 0;
  }

  /** Undefined if the login is no longer valid, or the cluster has no key yet. `now` is in Unix milliseconds. */
  issue(state: TokenState, login: number, now: number): string | undefined {
    const expiresAt = Math.min(Math.ceil(now + this.#ttlMs), Number.MAX_SAFE_INTEGER);
    const signature = sign(state, login, expiresAt);
    return signature && `${login}.${expiresAt}.${signature}`;
  }

  /** Returns the login of a valid token, and extends the token. */
  use(state: TokenState, token: string, now: number): number | undefined {
    const known = this.#activeTokens.get(token);
    const active = known ?? verify(state, token) ?? this.#adoptLegacyToken(state, token);
    if (active === undefined || (this.#enforcesExpiry && active.expiresAt <= now)) return undefined;
    if (state.access.nameOf(active.login) === undefined) return undefined;
    active.expiresAt = Math.max(active.expiresAt, now + this.#ttlMs);
    if (known === undefined) this.#track(token, active, now);
    return active.login;
  }

  /**
   * A legacy token has no expiry of its own, so it counts as issued when the signing key was created. A key from 0.5.0
   * has no creation date, so under it such a token has already expired.
   */
  #adoptLegacyToken({ access, tokenKey = '' }: TokenState, token: string): ActiveToken | undefined {
    if (decodeLegacyToken(access, token) === undefined) return undefined;
    const [, createdAt = 0] = /^(\d+)\./.exec(tokenKey) ?? [];
    return { login: Number.parseInt(token, 10), expiresAt: Number(createdAt) + this.#ttlMs };
  }

  #track(token: string, active: ActiveToken, now: number): void {
    if (Math.abs(now - this.#prunedAt) >= this.#ttlMs) {
      this.#prunedAt = now;
      for (const [other, { expiresAt }] of this.#activeTokens)
        if (expiresAt <= now) this.#activeTokens.delete(other);
    }
    if (this.#activeTokens.size < MAX_ACTIVE_TOKENS) this.#activeTokens.set(token, active);
  }
}

function verify(state: TokenState, token: string): ActiveToken | undefined {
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
