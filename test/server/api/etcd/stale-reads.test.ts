import { expect } from 'chai';
import { GRPC_STATUS } from '../../../../src/wire/grpc-status.ts';
import { slow } from '../../../shared/long.ts';
import { advance, simulated } from '../../../shared/simulated.ts';
import { TestCluster } from '../../../shared/test-cluster.ts';
import { EtcdClient } from './etcd-client.ts';
import { WITH_ETCD } from './etcd-cluster.ts';

const VALUE_TARGET = 3;
const get = (key: string) => ({ requestRange: { key } });
const isNew = { key: 'k', target: VALUE_TARGET, value: 'new' };

/** Each read, with the part of its reply that shows the latest write. */
const READS: Readonly<Record<string, readonly [method: string, request: object, latest: object]>> = {
  'a Txn of compares and gets': [
    'Txn',
    { compare: [isNew], success: [get('k'), get('other')], failure: [get('k')] },
    { succeeded: true, 'responses[0].responseRange.kvs[0].value': 'new' },
  ],
  'a Txn of one compare': ['Txn', { compare: [isNew] }, { succeeded: true }],
  'a Txn of gets': ['Txn', { success: [get('k')] }, { 'responses[0].responseRange.kvs[0].value': 'new' }],
  'a Range of one key': ['Range', { key: 'k' }, { 'kvs[0].value': 'new' }],
  'a Range of many keys': ['Range', { key: 'k', rangeEnd: 'l' }, { 'kvs[0].value': 'new' }],
};

describe(
  'etcd reads at a node that has missed a write',
  simulated(() => {
    const cluster = TestCluster.forSuite(WITH_ETCD);

    /** Resolves with a client of a node that has the old value, after `isolate` and a write at `writer`. */
    async function missWrite(id: string, writer: string, isolate: () => unknown): Promise<EtcdClient> {
      const client = new EtcdClient(cluster.etcdAddress(id));
      await client.call('Put', { key: 'k', value: 'old' });
      await client.call('Range', { key: 'k' });
      await isolate();
      expect(await cluster.set(writer, 'k', 'new')).to.include({ ok: true });
      return client;
    }

    for (const [description, [method, request, latest]] of Object.entries(READS)) {
      it(`${description} waits until a lagging follower has caught up`, async () => {
        const [leader = '', follower = ''] = await cluster.idsFromLeader();
        const client = await missWrite(follower, leader, () => cluster.partition([[follower]]));
        const local = await client.outcome('Range', { key: 'k', serializable: true });
        expect(local).to.nested.include({ 'kvs[0].value': 'old' });
        const reply = client.outcome(method, request);
        await advance(50);
        cluster.heal();
        expect(await reply).to.nested.include(latest);
      });

      slow.it(`${description} fails at a deposed leader that still takes itself for the leader`, async () => {
        const [deposed = '', ...others] = await cluster.idsFromLeader();
        const [successor = ''] = others;
        const client = await missWrite(deposed, successor, async () => {
          cluster.partition([[deposed]]);
          cluster.node(deposed).pause();
          await cluster.leader(...others);
        });
        const reply = client.outcome(method, request);
        await advance(10);
        expect(cluster.node(deposed).running?.inspector?.view()?.role).to.equal('leader');
        cluster.node(deposed).resume();
        expect(await reply).to.include({ code: GRPC_STATUS.UNAVAILABLE });
      });
    }
  }),
);
