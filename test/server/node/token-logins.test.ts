import { expect } from 'chai';
import { generateTokenKey } from '../../../server/net/signed-tokens.ts';
import { TokenLogins } from '../../../server/node/token-logins.ts';
import { Store } from '../../../server/state/store.ts';
import { failure } from '../../../src/wire/errors.ts';
import { DEFAULT_REQUEST_TIMEOUT_MS } from '../../../src/wire/limits.ts';
import { cheapHash } from '../../shared/passwords.ts';
import { advance, now, simulated, simulation } from '../../shared/simulated.ts';
import { write } from '../state/stores.ts';

describe(
  'auth tokens',
  simulated(() => {
    const setKey = { op: 'token-key', key: generateTokenKey(), at: 0 };
    const setUser = { op: 'set-user', user: 'ann', hash: cheapHash('secret') };

    /** A node without a signing key, which applies `backlog` when it catches up. */
    function startNode(...backlog: object[]) {
      const store = write(new Store(), setUser);
      const catchUp = async () => void write(store, ...backlog);
      const tokens = new TokenLogins({ store: () => store, catchUp, clock: simulation().main.clock });
      return { store, tokens, login: store.access.user('ann')?.login ?? 0 };
    }

    it('a login waits for the key, and a lagging node catches up to accept its token', async () => {
      const { store, tokens, login } = startNode();
      const token = tokens.issue(login);
      write(store, setKey);
      expect(await startNode(setKey).tokens.resolve(String(await token))).to.equal(login);
    });

    /** Tokens of a node that cannot reach its leader. */
    function isolated(store: Store | undefined): TokenLogins {
      const catchUp = async () => failure('NO_LEADER', 'no leader');
      return new TokenLogins({ store: () => store, catchUp, clock: simulation().main.clock }, 1_000);
    }

    it('a login fails if no leader creates the key within the request timeout', async () => {
      const { tokens, login } = startNode();
      const startedAt = now();
      expect(await tokens.issue(login)).to.include({ code: 'NO_LEADER' });
      expect(now() - startedAt).to.be.closeTo(DEFAULT_REQUEST_TIMEOUT_MS, 10);
    });

    it('a signed token needs no leader, and expires unless it is extended', async () => {
      const { store, login } = startNode();
      const tokens = isolated(write(store, setKey));
      const token = String(await tokens.issue(login));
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
      expect(await codesOf('0.1.signed', 'text', `${login}.1.signed`)).to.deep.equal([
        invalid,
        invalid,
        lagging,
      ]);
      write(store, setKey);
      expect(await codesOf(`${login}.1.signed`, `${login + 1}.1.signed`)).to.deep.equal([invalid, lagging]);
    });

    it('a node without a cluster issues and accepts no tokens', async () => {
      const tokens = isolated(undefined);
      expect([await tokens.issue(1), tokens.use('1.a'), tokens.extend('1.a')]).to.deep.equal([
        undefined,
        undefined,
        false,
      ]);
    });
  }),
);
