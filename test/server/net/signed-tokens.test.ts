import { expect } from 'chai';
import { generateTokenKey, SignedTokens } from '../../../server/net/signed-tokens.ts';
import { rebaseForNewCluster } from '../../../server/state/new-cluster.ts';
import { Store } from '../../../server/state/store.ts';
import { cheapHash } from '../../shared/passwords.ts';
import { reload } from '../state/reload.ts';
import { storeAfter, write } from '../state/stores.ts';

const TTL_MS = 1_000;

describe('signed tokens', () => {
  const newKey = () => ({ op: 'token-key', key: generateTokenKey(), at: 0 });
  const setUser = (user: string) => ({ op: 'set-user', user, hash: cheapHash('secret') });
  const store = storeAfter(setUser('ann'), setUser('bob'), newKey());
  const [login = 0, otherLogin] = ['ann', 'bob'].map(user => store.access.user(user)?.login);
  const newNode = () => new SignedTokens(TTL_MS);
  const token = newNode().issue(store, login, 0) ?? '';

  it('with a TTL of 0 no token expires, until the node gets a TTL again or the password changes', () => {
    const [node, year] = [new SignedTokens(0), 31_536_000_000];
    const tokens = [token, node.issue(store, login, 0) ?? ''];
    const changed = write(new Store(store), setUser('ann'));
    for (const each of tokens) {
      expect(node.use(store, each, year)).to.equal(login);
      expect(newNode().use(store, each, year)).to.equal(undefined);
      expect(node.use(changed, each, year)).to.equal(undefined);
    }
  });

  it('every node accepts a token until it expires, also after loading a snapshot', () => {
    expect(newNode().use(reload(store), token, TTL_MS - 1)).to.equal(login);
    expect(newNode().use(store, token, TTL_MS)).to.equal(undefined);
  });

  it('each use extends a token at that node, until it is idle for its TTL', () => {
    const node = newNode();
    for (const now of [900, 1_800, 2_700]) expect(node.use(store, token, now)).to.equal(login);
    for (const now of [3_700, 3_701]) expect(node.use(store, token, now)).to.equal(undefined);
  });

  it('a token that is used after a long idle time of the node is extended like any other', () => {
    const node = newNode();
    expect(node.use(store, token, 0)).to.equal(login);
    const later = node.issue(store, login, 10_000) ?? '';
    for (const now of [10_999, 11_998, 12_997]) expect(node.use(store, later, now)).to.equal(login);
    expect(node.use(store, token, 12_997)).to.equal(undefined);
  });

  it('a password change or the removal of the user invalidates a token that is in use', () => {
    for (const change of [setUser('ann'), { op: 'remove-user', user: 'ann' }]) {
      const node = newNode();
      const changed = write(new Store(store), change);
      expect(node.use(store, token, 0)).to.equal(login);
      for (const verifier of [node, newNode()]) expect(verifier.use(changed, token, 0)).to.equal(undefined);
      expect(node.issue(changed, login, 0)).to.equal(undefined);
    }
  });

  it('an altered or malformed token is rejected', () => {
    const signature = token.split('.')[2];
    for (const invalid of [
      `${otherLogin}.${TTL_MS}.${signature}`,
      `${login}.${TTL_MS + 1}.${signature}`,
      `${login}.${TTL_MS}.${'A'.repeat(43)}`,
      `${login}.${TTL_MS}.${'ä'.repeat(43)}`,
      token.slice(0, -1),
      '',
    ])
      expect(newNode().use(store, invalid, 0), invalid).to.equal(undefined);
  });

  it('neither a backup nor a successor cluster has the key', () => {
    const [backup, successor] = [new Store(store), new Store(store)];
    backup.prepareBackup();
    rebaseForNewCluster(successor);
    for (const copy of [reload(backup), successor]) {
      expect(copy.tokenKey).to.equal(undefined);
      write(copy, newKey());
      expect(newNode().use(copy, token, 0)).to.equal(undefined);
      expect(newNode().use(store, newNode().issue(copy, login, 0) ?? '', 0)).to.equal(undefined);
    }
  });

  it('a second key in the log does not replace the first', () => {
    expect(write(new Store(store), newKey()).tokenKey).to.equal(store.tokenKey);
  });
});
