import { expect } from 'chai';
import { generateTokenKey } from '../../../src/net/signed-tokens.ts';
import { TokenLogins } from '../../../src/node/token-logins.ts';
import { systemClock } from '../../../src/ports/system-clock.ts';
import { Store } from '../../../src/state/store.ts';
import { FEATURE_LEVEL } from '../../../src/wire/feature-levels.ts';
import { cheapHash } from '../../shared/passwords.ts';
import { write } from '../state/stores.ts';

describe('auth tokens during an upgrade', () => {
  const upgrade = (level: number) => ({ op: 'upgrade', level, version: 'test' });
  const raise = upgrade(FEATURE_LEVEL.signedTokens);
  const setKey = { op: 'token-key', key: generateTokenKey(), at: 0 };
  const setUser = { op: 'set-user', user: 'ann', hash: cheapHash('secret') };

  /** A node at the level before signed tokens, which applies `backlog` when it catches up. */
  function startNode(...backlog: object[]) {
    const store = write(new Store(), upgrade(FEATURE_LEVEL.signedTokens - 1), setUser);
    const catchUp = async () => void write(store, ...backlog);
    const tokens = new TokenLogins({ store: () => store, catchUp, clock: systemClock });
    return { store, tokens, login: store.access.user('ann')?.login ?? 0 };
  }

  it('a legacy token is valid until the feature level rises', async () => {
    const { store, tokens, login } = startNode();
    const token = String(await tokens.issue(login, 'secret'));
    expect(await tokens.resolve(token)).to.deep.equal({ user: 'ann', password: 'secret' });
    expect(tokens.extend(token)).to.equal(true);
    write(store, raise);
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
});
