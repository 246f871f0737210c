import { expect } from 'chai';
import { GRPC_STATUS } from '../../../../src/wire/grpc-status.ts';
import { eventually } from '../../../shared/cluster.ts';
import { long } from '../../../shared/long.ts';
import { base64, SecuredNode } from './secured-node.ts';

long.describe('etcd locks under a rate limit', function () {
  this.timeout(60_000);
  let node: SecuredNode;
  let ann: string;
  let lease: string;

  // The limit is set last, so the first request of each test is admitted, and uses up the quota for a second.
  beforeEach(async () => {
    node = await SecuredNode.start();
    await node.asRoot({ op: 'access', on: true });
    ann = await node.logIn('ann');
    lease = (await node.call('lease/grant', { TTL: 600 }, ann)).ID;
    await node.asRoot({ op: 'set-role', role: 'ann', limits: { rate: 1 } });
  });

  afterEach(() => node.etcd.close());

  const name = base64('/locks/job');
  const queue = async () => (await node.asRoot({ op: 'list', prefix: '/locks/job/' })).keys as string[];

  for (const hasLease of [true, false])
    it(`a Lock call ${hasLease ? 'with' : 'without'} a lease waits, and leaves the queue when cancelled`, async () => {
      await node.asRoot({ op: 'set', key: '/locks/job/holder', value: '' });
      const cancellation = new AbortController();
      const waiter = node
        .call('lock/lock', { name, ...(hasLease && { lease }) }, ann, cancellation.signal)
        .catch(error => error.name);
      await eventually('the call waits', async () => (await node.asRoot({ op: 'status' })).watches === 2);
      expect(await queue()).to.have.length(2);
      cancellation.abort();
      expect(await waiter).to.equal('AbortError');
      await eventually('the waiter has left the queue', async () => (await queue()).length === 1);
    });

  it('a delete whose condition fails cannot be repeated above the rate limit', async () => {
    const { key } = await node.call('lock/lock', { name, lease }, ann);
    const compare = [{ key, target: 'CREATE', create_revision: 987_654 }];
    const remove = () => node.call('kv/txn', { compare, success: [{ request_delete_range: { key } }] }, ann);
    await eventually('a delete is rate-limited', async () => {
      const replies = await Promise.all([remove(), remove(), remove()]);
      return replies.some(({ code }) => code === GRPC_STATUS.RESOURCE_EXHAUSTED);
    });
  });

  it('a user at the rate limit can delete the keys of their own leases, but no others', async () => {
    const { key } = await node.call('lock/lock', { name, lease }, ann);
    expect(await node.call('lock/unlock', { key }, ann)).to.have.property('header');
    for (const key of ['/locks/job/a', '/locks/job/b'])
      await node.asRoot({ op: 'set', key, value: '', lease: Number(lease) });
    // These are the requests with which clientv3 unlocks a mutex and resigns from an election.
    await node.call('kv/deleterange', { key: base64('/locks/job/a') }, ann);
    const leaderKey = base64('/locks/job/b');
    const { create } = await node.asRoot({ op: 'get', key: '/locks/job/b' });
    const compare = [{ key: leaderKey, target: 'CREATE', create_revision: create }];
    await node.call('kv/txn', { compare, success: [{ request_delete_range: { key: leaderKey } }] }, ann);
    expect(await queue()).to.deep.equal([]);

    const { lease: rootLease } = await node.asRoot({ op: 'grant', ttl: 600 });
    await eventually('a delete is rate-limited', async () => {
      await node.asRoot({ op: 'set', key: '/locks/other', value: '', lease: rootLease });
      const remove = () => node.call('kv/deleterange', { key: base64('/locks/other') }, ann);
      await Promise.all([remove(), remove(), remove()]);
      return (await node.asRoot({ op: 'get', key: '/locks/other' })).value !== null;
    });
  });
});
