import { expect } from 'chai';
import { long } from '../../../shared/long.ts';
import { simulated } from '../../../shared/simulated.ts';
import { TestCluster } from '../../../shared/test-cluster.ts';
import { addUsers, asRoot, base64, JsonGateway, ONE_NODE } from './etcd-cluster.ts';

const DENIED = 'etcdserver: permission denied';

describe(
  'permissions for leases on the etcd port',
  simulated(() => {
    const cluster = TestCluster.forSuite(ONE_NODE);
    const gateway = new JsonGateway(cluster);
    let ann: string;
    let bob: string;

    before(async () => {
      await addUsers(cluster);
      await asRoot(cluster, { op: 'access', on: true });
      ann = await gateway.logIn('ann');
      bob = await gateway.logIn('bob');
    });

    afterEach(() => asRoot(cluster, { op: 'set-role', role: 'ann', write: ['/ann/', '/locks/'] }));

    /** Grants a lease as `ann`, and attaches keys to it as `root`. */
    async function grantWithKeys(...keys: string[]): Promise<string> {
      const { ID } = await gateway.call('lease/grant', { TTL: 600 }, ann);
      for (const key of keys) await asRoot(cluster, { op: 'set', key, value: 'x', lease: Number(ID) });
      return ID;
    }

    it('a user who has lost the permission for a lock cannot renew it, but still renews other leases', async () => {
      const leases = [await grantWithKeys('/ann/alive'), await grantWithKeys('/locks/job/1')];
      const renewAll = async () => {
        const requests = leases.map(ID => ({ ID }));
        const outcomes: string[] = [];
        for await (const { result, error } of gateway.stream('lease/keepalive', requests, ann))
          outcomes.push(result?.TTL ?? error.message);
        return outcomes;
      };
      expect(await renewAll()).to.deep.equal(['600', '600']);
      await asRoot(cluster, { op: 'set-role', role: 'ann', write: ['/ann/'], read: ['/locks/'] });
      expect(await renewAll()).to.deep.equal(['600', DENIED]);
    });

    long.it(
      'the owner of a lease can neither list nor delete a forbidden key, wherever it sorts',
      async () => {
        for (const key of ['/a', '/ann0', '/bob/db', '/z']) {
          const ID = await grantWithKeys('/ann/1', '/ann/2', '/locks/1', key);
          expect((await gateway.call('lease/timetolive', { ID, keys: true }, ann)).message).to.equal(DENIED);
          expect((await gateway.call('lease/revoke', { ID }, ann)).message).to.equal(DENIED);
          expect((await asRoot(cluster, { op: 'remove', key })).removed).to.equal(1);
          expect((await gateway.call('lease/timetolive', { ID, keys: true }, ann)).keys).to.have.length(3);
          expect(await gateway.call('lease/revoke', { ID }, ann)).to.have.property('header');
        }
      },
    );

    it('read permission is enough to list the keys of a lease, but not to revoke it', async () => {
      const ID = await grantWithKeys('/bob/db');
      await asRoot(cluster, { op: 'set-role', role: 'ann', read: ['/bob/'] });
      const { keys } = await gateway.call('lease/timetolive', { ID, keys: true }, ann);
      expect(keys).to.deep.equal([base64('/bob/db')]);
      expect((await gateway.call('lease/revoke', { ID }, ann)).message).to.equal(DENIED);
    });

    it('every user sees the TTL of another user’s lease, and its keys only with read permission', async () => {
      const ID = await grantWithKeys('/locks/shared/1');
      const reply = await gateway.call('lease/timetolive', { ID, keys: true }, bob);
      expect(reply).to.deep.include({ grantedTTL: '600', keys: [base64('/locks/shared/1')] });
      await asRoot(cluster, { op: 'set', key: '/ann/private', value: 'x', lease: Number(ID) });
      expect((await gateway.call('lease/timetolive', { ID, keys: true }, bob)).message).to.equal(DENIED);
      const withoutKeys = await gateway.call('lease/timetolive', { ID }, bob);
      expect(Number(withoutKeys.TTL)).to.be.above(0);
      expect(withoutKeys).not.to.have.property('keys');
      expect((await gateway.call('lease/timetolive', { ID })).message).to.include('user name is empty');
      expect(await gateway.call('lease/timetolive', { ID: 987_654 }, bob)).to.include({ TTL: '-1' });
    });
  }),
);
