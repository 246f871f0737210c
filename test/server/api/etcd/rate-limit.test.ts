import { expect } from 'chai';
import { GRPC_STATUS } from '../../../../src/wire/grpc-status.ts';
import { eventually } from '../../../shared/cluster.ts';
import { long, slow } from '../../../shared/long.ts';
import { simulated } from '../../../shared/simulated.ts';
import { TestCluster } from '../../../shared/test-cluster.ts';
import { addUsers, asRoot, base64, JsonGateway, ONE_NODE } from './etcd-cluster.ts';

describe(
  'etcd locks under a rate limit',
  simulated(() => {
    const cluster = TestCluster.forEachTest(ONE_NODE);
    const gateway = new JsonGateway(cluster);
    let ann: string;
    let lease: string;

    // The limit is set last, so the first request of each test is admitted, and uses up the quota for a second.
    beforeEach(async () => {
      await addUsers(cluster);
      await asRoot(cluster, { op: 'access', on: true });
      ann = await gateway.logIn('ann');
      lease = (await gateway.call('lease/grant', { TTL: 600 }, ann)).ID;
      await asRoot(cluster, { op: 'set-role', role: 'ann', limits: { rate: 1 } });
    });

    const name = base64('/locks/job');
    const queue = async () => (await asRoot(cluster, { op: 'list', prefix: '/locks/job/' })).keys as string[];

    for (const hasLease of [true, false])
      it(`a Lock call ${hasLease ? 'with' : 'without'} a lease waits, and leaves the queue when cancelled`, async () => {
        await asRoot(cluster, { op: 'set', key: '/locks/job/holder', value: '' });
        const cancellation = new AbortController();
        const waiter = gateway
          .call('lock/lock', { name, ...(hasLease && { lease }) }, ann, cancellation.signal)
          .catch(error => error.name);
        await eventually(
          'the call waits',
          async () => (await asRoot(cluster, { op: 'status' })).watches === 2,
        );
        expect(await queue()).to.have.length(2);
        cancellation.abort();
        expect(await waiter).to.equal('AbortError');
        await eventually('the waiter has left the queue', async () => (await queue()).length === 1);
      });

    slow.it('a delete whose condition fails cannot be repeated above the rate limit', async () => {
      const { key } = await gateway.call('lock/lock', { name, lease }, ann);
      const compare = [{ key, target: 'CREATE', create_revision: 987_654 }];
      const remove = () =>
        gateway.call('kv/txn', { compare, success: [{ request_delete_range: { key } }] }, ann);
      const replies = await Promise.all([remove(), remove(), remove()]);
      expect(replies.some(({ code }) => code === GRPC_STATUS.RESOURCE_EXHAUSTED)).to.equal(true);
    });

    long.it('a user at the rate limit can delete the keys of their own leases, but no others', async () => {
      const { key } = await gateway.call('lock/lock', { name, lease }, ann);
      expect(await gateway.call('lock/unlock', { key }, ann)).to.have.property('header');
      for (const key of ['/locks/job/a', '/locks/job/b'])
        await asRoot(cluster, { op: 'set', key, value: '', lease: Number(lease) });
      // These are the requests with which clientv3 unlocks a mutex and resigns from an election.
      await gateway.call('kv/deleterange', { key: base64('/locks/job/a') }, ann);
      const leaderKey = base64('/locks/job/b');
      const { create } = await asRoot(cluster, { op: 'get', key: '/locks/job/b' });
      const compare = [{ key: leaderKey, target: 'CREATE', create_revision: create }];
      await gateway.call('kv/txn', { compare, success: [{ request_delete_range: { key: leaderKey } }] }, ann);
      expect(await queue()).to.deep.equal([]);

      const { lease: rootLease } = await asRoot(cluster, { op: 'grant', ttl: 600 });
      await asRoot(cluster, { op: 'set', key: '/locks/other', value: '', lease: rootLease });
      const remove = () => gateway.call('kv/deleterange', { key: base64('/locks/other') }, ann);
      await Promise.all([remove(), remove(), remove()]);
      expect((await asRoot(cluster, { op: 'get', key: '/locks/other' })).value).to.equal('');
    });
  }),
);
