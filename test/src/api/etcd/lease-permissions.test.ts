import { expect } from 'chai';
import { base64, SecuredNode } from './secured-node.ts';

const DENIED = 'etcdserver: permission denied';

describe('permissions for leases on the etcd port', function () {
  this.timeout(60_000);
  let node: SecuredNode;
  let ann: string;
  let bob: string;

  before(async () => {
    node = await SecuredNode.start();
    await node.asRoot({ op: 'access', on: true });
    ann = await node.logIn('ann');
    bob = await node.logIn('bob');
  });

  afterEach(() => node.asRoot({ op: 'set-role', role: 'ann', write: ['/ann/', '/locks/'] }));

  after(() => node.etcd.close());

  /** Grants a lease as `ann`, and attaches keys to it as `root`. */
  async function grantWithKeys(...keys: string[]): Promise<string> {
    const { ID } = await node.call('lease/grant', { TTL: 600 }, ann);
    for (const key of keys) await node.asRoot({ op: 'set', key, value: 'x', lease: Number(ID) });
    return ID;
  }

  it('a user who has lost the permission for a lock cannot renew it, but still renews other leases', async () => {
    const leases = [await grantWithKeys('/ann/alive'), await grantWithKeys('/locks/job/1')];
    const renewAll = async () => {
      const requests = leases.map(ID => ({ ID }));
      const outcomes: string[] = [];
      for await (const { result, error } of node.stream('lease/keepalive', requests, ann))
        outcomes.push(result?.TTL ?? error.message);
      return outcomes;
    };
    expect(await renewAll()).to.deep.equal(['600', '600']);
    await node.asRoot({ op: 'set-role', role: 'ann', write: ['/ann/'], read: ['/locks/'] });
    expect(await renewAll()).to.deep.equal(['600', DENIED]);
  });

  it('the owner of a lease can neither list nor delete a forbidden key, wherever it sorts', async () => {
    for (const key of ['/a', '/ann0', '/bob/db', '/z']) {
      const ID = await grantWithKeys('/ann/1', '/ann/2', '/locks/1', key);
      expect((await node.call('lease/timetolive', { ID, keys: true }, ann)).message).to.equal(DENIED);
      expect((await node.call('lease/revoke', { ID }, ann)).message).to.equal(DENIED);
      expect((await node.asRoot({ op: 'remove', key })).removed).to.equal(1);
      expect((await node.call('lease/timetolive', { ID, keys: true }, ann)).keys).to.have.length(3);
      expect(await node.call('lease/revoke', { ID }, ann)).to.have.property('header');
    }
  });

  it('read permission is enough to list the keys of a lease, but not to revoke it', async () => {
    const ID = await grantWithKeys('/bob/db');
    await node.asRoot({ op: 'set-role', role: 'ann', read: ['/bob/'] });
    const { keys } = await node.call('lease/timetolive', { ID, keys: true }, ann);
    expect(keys).to.deep.equal([base64('/bob/db')]);
    expect((await node.call('lease/revoke', { ID }, ann)).message).to.equal(DENIED);
  });

  it('every user sees the TTL of another user’s lease, and its keys only with read permission', async () => {
    const ID = await grantWithKeys('/locks/shared/1');
    const reply = await node.call('lease/timetolive', { ID, keys: true }, bob);
    expect(reply).to.deep.include({ grantedTTL: '600', keys: [base64('/locks/shared/1')] });
    await node.asRoot({ op: 'set', key: '/ann/private', value: 'x', lease: Number(ID) });
    expect((await node.call('lease/timetolive', { ID, keys: true }, bob)).message).to.equal(DENIED);
    const withoutKeys = await node.call('lease/timetolive', { ID }, bob);
    expect(Number(withoutKeys.TTL)).to.be.above(0);
    expect(withoutKeys).not.to.have.property('keys');
    expect((await node.call('lease/timetolive', { ID })).message).to.include('user name is empty');
    expect(await node.call('lease/timetolive', { ID: 987_654 }, bob)).to.include({ TTL: '-1' });
  });
});
