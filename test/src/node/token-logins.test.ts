import { expect } from 'chai';
import { generateTokenKey } from '../../../src/net/signed-tokens.ts';
import { TokenLogins } from '../../../src/node/token-logins.ts';
import { Store } from '../../../src/state/store.ts';
import { failure } from '../../../src/wire/errors.ts';
import { FEATURE_LEVEL } from '../../../src/wire/feature-levels.ts';
import { DEFAULT_REQUEST_TIMEOUT_MS } from '../../../src/wire/limits.ts';
import { cheapHash } from '../../shared/passwords.ts';
import { advance, date, now, simulated, simulation } from '../../shared/simulated.ts';
import { write } from '../state/stores.ts';

describe(
  'auth tokens during an upgrade',
  simulated(() => {
    const upgrade = (level: number) => ({ op: 'upgrade', level, version: 'test' });
    const raise = upgrade(FEATURE_LEVEL.signedTokens);
    const setKey = { op: 'token-key', key: generateTokenKey(0), at: 0 };
    const setUser = { op: 'set-user', user: 'ann', hash: cheapHash('secret') };

    /** A node at the level before signed tokens, which applies `backlog` when it catches up. */
    function startNode(...backlog: object[]) {
      const store = write(new Store(), upgrade(FEATURE_LEVEL.signedTokens - 1), setUser);
      const catchUp = async () => void write(store, ...backlog);
      const tokens = new TokenLogins({ store: () => store, catchUp, clock: simulation().main.clock });
      return { store, tokens, login: store.access.user('ann')?.login ?? 0 };
    }

    it('a legacy token stays valid after the feature level rises, until it is idle for its TTL', async () => {
      const { store, tokens, login } = startNode();
      const token = String(await tokens.issue(login, 'secret'));
      expect(await tokens.resolve(token)).to.deep.equal({ user: 'ann', password: 'secret' });
      expect(tokens.extend(token)).to.equal(true);
      await advance(600_000);
      write(store, raise, { ...setKey, key: generateTokenKey(date()) });
      for (const _ of [1, 2]) {
        await advance(299_000);
        expect(await tokens.resolve(token)).to.deep.equal({ user: 'ann', password: 'secret' });
      }
      await advance(301_000);
      expect(await tokens.resolve(token)).to.include({ code: 'UNAUTHENTICATED' });
      expect(tokens.extend(token)).to.equal(false);
    });

    it('a login waits for the key, and a lagging node catches up to accept its token', async () => {
      const { store, tokens, login } = startNode();
      write(store, raise);
      const token = tokens.issue(login, 'secret');
      write(store, setKey);
      expect(await startNode(raise, setKey).tokens.resolve(String(await token))).to.equal(login);
    });

    /** Tokens of a node that cannot reach its leader. */
    function isolated(store: Store | undefined): TokenLogins {
      const catchUp = async () => failure('NO_LEADER', 'no leader');
      return new TokenLogins({ store: () => store, catchUp, clock: simulation().main.clock }, 1_000);
    }

    it('a login fails if no leader creates the key within the request timeout', async () => {
      const { store, tokens, login } = startNode();
      write(store, raise);
      const startedAt = now();
      expect(await tokens.issue(login, 'secret')).to.include({ code: 'NO_LEADER' });
      expect(now() - startedAt).to.be.closeTo(DEFAULT_REQUEST_TIMEOUT_MS, 10);
    });

    it('a signed token needs no leader, and expires unless it is extended', async () => {
      const { store, login } = startNode();
      const tokens = isolated(write(store, raise, setKey));
      const token = String(await tokens.issue(login, 'secret'));
      await advance(900);
      expect(tokens.extend(token)).to.equal(true);
      await advance(900);
      expect(await tokens.resolve(token)).to.equal(login);
      await advance(1_100);
      expect(tokens.extend(token)).to.equal(false);
    });

    it('an invalid token makes a node catch up only if its login or its key may be missing there', async () => {
      const { store, login } = startNode();
      const codesOf = async (...tokens: string[]) =>
        (await Promise.all(tokens.map(token => isolated(store).resolve(token)))).map(
          result => Object(result).code,
        );
      const [invalid, lagging] = ['UNAUTHENTICATED', 'NO_LEADER'];
      expect(await codesOf(`${login}.legacy`, '0.1.signed', 'text')).to.deep.equal([
        invalid,
        invalid,
        invalid,
      ]);
      expect(await codesOf(`${login + 1}.legacy`, `${login}.1.signed`)).to.deep.equal([lagging, lagging]);
      expect(isolated(store).extend('any legacy token'), 'legacy tokens do not expire').to.equal(true);
      write(store, raise, setKey);
      expect(await codesOf(`${login}.1.signed`, `${login + 1}.1.signed`)).to.deep.equal([invalid, lagging]);
    });

    it('a node without a cluster issues and accepts no tokens', async () => {
      const tokens = isolated(undefined);
      expect([await tokens.issue(1, 'secret'), tokens.use('1.a'), tokens.extend('1.a')]).to.deep.equal([
        undefined,
        undefined,
        false,
      ]);
    });
  }),
);
