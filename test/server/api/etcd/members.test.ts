import { expect } from 'chai';
import { eventually } from '../../../shared/cluster.ts';
import { long } from '../../../shared/long.ts';
import { startNode } from '../../../shared/nodes.ts';
import { simulated } from '../../../shared/simulated.ts';
import { TestCluster } from '../../../shared/test-cluster.ts';
import { simulatedEtcd3 } from './etcd3-client.ts';

const IDS = ['n1', 'n2', 'n3'];

describe(
  'the etcd Cluster and Maintenance services',
  simulated(() => {
    const cluster = new TestCluster();
    const clientOf = (id: string) => simulatedEtcd3(cluster.etcdAddress(id));

    before(async () => {
      for (const [index, id] of IDS.entries()) {
        // n2's etcd port listens on all interfaces, and n3 has no etcd port.
        const host = index === 0 ? '127.0.0.1' : '0.0.0.0';
        await cluster.start(id, index === 2 ? {} : { etcd: { host, port: 0 } });
      }
      await cluster.initialise(...IDS);
    });

    after(() => cluster.close());

    it('members are listed with their client addresses', async () => {
      const port = cluster.etcdAddress('n2').split(':')[1];
      const expected = {
        n1: [`http://${cluster.etcdAddress('n1')}`],
        n2: [`http://127.0.0.1:${port}`],
        n3: [],
      };
      for (const id of ['n1', 'n2']) {
        const client = clientOf(id);
        await eventually(`${id} knows all addresses`, async () => {
          const { members } = await client.cluster.memberList({});
          const found = Object.fromEntries(members.map(({ name, clientURLs }) => [name, clientURLs]));
          return JSON.stringify(found) === JSON.stringify(expected);
        });
      }
    });

    it('member ids are the same in every reply from every node', async () => {
      const [first, second] = await Promise.all(['n1', 'n2'].map(id => clientOf(id).cluster.memberList({})));
      expect(first?.members).to.deep.equal(second?.members);
      expect(first?.header.cluster_id).to.equal(second?.header.cluster_id);
      const ownMember = (reply: typeof first) =>
        reply?.members.find(({ ID }) => ID === reply.header.member_id)?.name;
      expect([ownMember(first), ownMember(second)]).to.deep.equal(['n1', 'n2']);
    });

    it('MoveLeader transfers leadership, and works only at the leader', async () => {
      await cluster.elect('n1');
      const { members } = await clientOf('n1').cluster.memberList({});
      const targetID = members.find(({ name }) => name === 'n2')?.ID ?? '';
      const rejection = await clientOf('n2')
        .maintenance.moveLeader({ targetID })
        .catch(error => error);
      expect(rejection.message).to.include('etcdserver: not leader');
      await clientOf('n1').maintenance.moveLeader({ targetID });
      await eventually('n2 leads', async () => (await cluster.leader()) === 'n2');
    });

    it('Alarm lists no alarms on a healthy node, and Defragment succeeds', async () => {
      const { maintenance } = clientOf('n1');
      expect((await maintenance.alarm({ action: 'Get' })).alarms).to.deep.equal([]);
      await maintenance.defragment();
    });

    long.it('members report their status without a leader, even before the first write', async () => {
      const pair = new TestCluster();
      try {
        await pair.start('a', { etcd: { host: '127.0.0.1', port: 0 } });
        await pair.start('b');
        await pair.initialise('a', 'b');
        await pair.stop('b');
        await eventually('there is no leader', async () => (await pair.status('a')).leader === null);
        const client = simulatedEtcd3(pair.etcdAddress('a'));
        // The read waits for a leader until it times out. `status` must not wait, so it replies first.
        const replies = [pair.request('a', { op: 'get', key: '/a' }), client.maintenance.status()];
        expect(await Promise.race<object>(replies)).to.include({ leader: '0' });
        // Even a serializable read fails: revision 0 would mean "now" to a client that resumes from it.
        const read = await client
          .get('/a')
          .serializable(true)
          .exec()
          .catch(error => error);
        expect(read.message).to.include('no leader');
      } finally {
        await pair.close();
      }
    });

    it('a stage 0 node, which has no Raft log, serves etcd reads and writes', async () => {
      const node = await startNode(0, { id: 'single', etcd: { host: '127.0.0.1', port: 0 } });
      try {
        const client = simulatedEtcd3(node.etcdAddress ?? '');
        expect(await client.get('/a')).to.equal(null);
        await client.put('/a').value('1');
        expect(await client.get('/a').string()).to.equal('1');
      } finally {
        await node.close();
      }
    });

    it('membership changes fail with an error that points to the raftline CLI', async () => {
      const { cluster: members } = clientOf('n1');
      const failure = await members.memberRemove({ ID: '1' }).catch(error => error);
      expect(failure.message).to.match(
        /UNIMPLEMENTED: raftline does not support MemberRemove: .*raftline remove-node/,
      );
    });
  }),
);
