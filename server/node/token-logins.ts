import { type Clock, sleep } from '../../src/ports/clock.ts';
import { type Failure, failure } from '../../src/wire/errors.ts';
import { DEFAULT_REQUEST_TIMEOUT_MS } from '../../src/wire/limits.ts';
import type { Tokens } from '../net/raft-service.ts';
import { SignedTokens } from '../net/signed-tokens.ts';
import type { Store } from '../state/store.ts';

const KEY_POLL_INTERVAL_MS = 10;

const INVALID_TOKEN = failure(
  'UNAUTHENTICATED',
  'the token is not valid: it has expired, or its user was removed or has a new password; log in again',
);

interface TokenHost {
  /** Undefined while the node belongs to no cluster. */
  store(): Store | undefined;
  catchUp(): Promise<Failure | undefined>;
  readonly clock: Clock;
}

/** Issues and checks auth tokens, and waits for the key that signs them if this node lacks it. */
export class TokenLogins implements Tokens {
  readonly #host: TokenHost;
  readonly #signedTokens: SignedTokens;

  constructor(host: TokenHost, ttlMs?: number) {
    this.#host = host;
    this.#signedTokens = new SignedTokens(ttlMs);
  }

  get ttlMs(): number {
    return this.#signedTokens.ttlMs;
  }

  async issue(login: number): Promise<string | Failure | undefined> {
    const { clock } = this.#host;
    // Wait for the signing key, which the leader proposes just after access control is enabled.
    for (const deadline = clock.now() + DEFAULT_REQUEST_TIMEOUT_MS; clock.now() < deadline;) {
      const store = this.#host.store();
      if (store === undefined) return undefined;
      if (store.tokenKey !== undefined) return this.#signedTokens.issue(store, login, clock.date());
      await sleep(clock, KEY_POLL_INTERVAL_MS);
    }
    return failure('NO_LEADER', 'no leader has created the key that signs tokens yet; try again');
  }

  /** Returns the login of a valid token, and extends the token. */
  use(token: string): number | undefined {
    const store = this.#host.store();
    return store && this.#signedTokens.use(store, token, this.#host.clock.date());
  }

  extend(token: string): boolean {
    return this.use(token) !== undefined;
  }

  /** Like `use`, but catches up with the leader first if the token's login or key may not have replicated here yet. */
  async resolve(token: string): Promise<number | Failure> {
    const result = this.use(token);
    if (result !== undefined) return result;
    const store = this.#host.store();
    const lacksKey = store?.tokenKey === undefined;
    // A token starts with its login id.
    const login = Number.parseInt(token, 10);
    const mayLag = login > (store?.access.lastId ?? 0) || (login > 0 && lacksKey);
    return (mayLag ? await this.#host.catchUp() : undefined) ?? this.use(token) ?? INVALID_TOKEN;
  }
}
