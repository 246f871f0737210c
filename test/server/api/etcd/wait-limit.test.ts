import { expect } from 'chai';
import { outcomeOf } from '../../../client/outcome.ts';
import { FaultyCluster } from '../../../shared/faulty-cluster.ts';
import { long, slow } from '../../../shared/long.ts';
import { advance, now, simulated } from '../../../shared/simulated.ts';
import { EtcdClient } from './etcd-client.ts';
import { WITH_ETCD } from './etcd-cluster.ts';

const NEEDS_LEADER = { hasleader: 'true' };
const NO_LEADER = { code: 14, details: 'etcdserver: no leader' };

describe(
  'an etcd call that waits for a lock or an election',
  simulated(() => {
    const nodes = FaultyCluster.forEachTest();
    const { cluster } = nodes;
    let holderKey: string;

    const call = (id: string, method: string, request: object, headers = {}) =>
      new EtcdClient(cluster.etcdAddress(id)).call(method, request, headers);
    const queue = async (): Promise<string[]> =>
      (await cluster.request(await cluster.leader(), { op: 'list', prefix: 'jobs/' })).keys;

    /** The lease is renewed for as long as the test runs. */
    async function join(id: string, method: string, ttl: number, headers: object = NEEDS_LEADER) {
      const lease = await cluster.client(['n1']).lease(ttl);
      const outcome = outcomeOf(call(id, method, { name: 'jobs', lease: lease.id }, headers));
      await advance(100);
      return outcome;
    }

    beforeEach(async () => {
      await nodes.bootstrap(3, WITH_ETCD);
      const { lease } = await cluster.request('n1', { op: 'grant', ttl: 900 });
      holderKey = String((await call('n1', 'Lock', { name: 'jobs', lease })).key);
    });

    for (const isFullAtStart of [true, false])
      slow.it(
        `leaves its queue after one TTL at a node whose disk ${isFullAtStart ? 'is full' : 'fills up'}, if it requires a leader`,
        async () => {
          if (isFullAtStart) await nodes.fillDisk('n3');
          const blind = await join('n3', 'Lock', 10);
          const next = await join('n2', 'Lock', 10);
          const lenient = await join('n3', 'Lock', 10, {});
          if (!isFullAtStart) await nodes.fillDisk('n3');
          await call('n1', 'Unlock', { key: holderKey });
          await advance(9_000);
          expect({ blind: blind.state, next: next.state }).to.deep.equal({
            blind: 'pending',
            next: 'pending',
          });
          await advance(5_000);
          expect(blind.error).to.include(NO_LEADER);
          expect({ next: next.state, lenient: lenient.state }).to.deep.equal({
            next: 'resolved',
            lenient: 'pending',
          });
        },
      );

    slow.it('outlasts a lost quorum that is shorter than its TTL, but not a longer one', async () => {
      const [patient, hasty] = [await join('n2', 'Campaign', 90), await join('n2', 'Campaign', 5)];
      await advance(25_000);
      cluster.partition(cluster.ids.map(id => [id]));
      await advance(10_000);
      expect(hasty.error).to.include(NO_LEADER);
      cluster.heal();
      await call(await cluster.leader(), 'Unlock', { key: holderKey });
      await advance(2_000);
      expect(patient.state).to.equal('resolved');
    });

    long.it('keeps its place while every fsync takes 4 s', async () => {
      const { lease } = await cluster.request('n1', { op: 'grant', ttl: 15 });
      const waiter = outcomeOf(call('n3', 'Campaign', { name: 'jobs', lease }, NEEDS_LEADER));
      await advance(100);
      const before = await queue();
      for (const id of cluster.ids) nodes.disk(id).throttleUs = 4_000_000;
      const renewer = cluster.client(['n1'], { timeout: 60_000 });
      for (const endsAt = now() + 45_000; now() < endsAt; await advance(2_000)) {
        renewer.request('renew', { lease }).catch(() => {});
        renewer.set('/other', 'x').catch(() => {});
      }
      nodes.repair();
      expect({ queue: await queue(), state: waiter.state }).to.deep.equal({
        queue: before,
        state: 'pending',
      });
    });
  }),
);
