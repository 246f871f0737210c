import { expect } from 'chai';
import { DEFAULT_TIMING } from '../../../src/raft/core.ts';
import { eventually } from '../../shared/cluster.ts';
import { long } from '../../shared/long.ts';
import { TestCluster } from '../../shared/test-cluster.ts';
import type { TestNodeOptions } from '../../shared/test-node.ts';
import { FaultyProxy, type Flow } from './faulty-proxy.ts';

const MTU_BYTES = 1_400;
const LARGE_VALUE = 'x'.repeat(3_000);
const SNAPSHOT_VALUE = 'x'.repeat(900_000);

/* grpc-js cannot run in a simulation, so these tests use real time. The other files test the timing of the rules. */
for (const transport of ['lines', 'grpc'] as const)
  describe(`the rules of a link, over ${transport}`, () => {
    let cluster: TestCluster;
    let proxy: FaultyProxy;

    beforeEach(async () => {
      cluster = new TestCluster();
      proxy = new FaultyProxy(address => cluster.ids.find(id => cluster.address(id) === address) ?? '');
      await proxy.listen();
    });
    afterEach(async () => {
      proxy.judge = () => 'pass';
      await cluster.close();
      await proxy.close();
    });

    function optionsOf(id: string): TestNodeOptions {
      return { transport, peerProxy: proxy.urlFor(id), limits: { tail: 0, catchUp: 0 } };
    }

    function dropLargePackets(isAffected: (flow: Flow) => boolean): void {
      proxy.judge = (flow, bytes) => (isAffected(flow) && bytes > MTU_BYTES ? 'stall' : 'pass');
    }

    async function setLargeValue(id: string): Promise<boolean> {
      const { ok } = await cluster.request(id, { op: 'set', key: '/a', value: LARGE_VALUE, timeout: 300 });
      return ok;
    }

    async function stallsAt(id: string): Promise<string> {
      const notices: { code: string; message: string }[] = (await cluster.status(id)).notices ?? [];
      return notices.flatMap(({ code, message }) => (code === 'link-stalled' ? [message] : [])).join('\n');
    }

    for (const [what, sender, receiver] of [
      ['entries', 'n1', 'n2'],
      ['forwarded writes', 'n2', 'n1'],
    ] as const)
      long.it(`a node names the peer whose ${what} are stuck`, async () => {
        await cluster.bootstrapPinned(3, optionsOf);
        dropLargePackets(({ from, to }) => from === sender && to === receiver);
        await eventually(`${receiver} reports the stall`, async () => {
          await setLargeValue(sender);
          return (await stallsAt(receiver)).includes(`the network from ${sender} drops large packets`);
        });
      });

    long.it('a node names the peer whose replies are stuck', async () => {
      await cluster.bootstrapPinned(3, optionsOf);
      await cluster.set('n1', '/a', LARGE_VALUE);
      await cluster.waitForEqualState(...cluster.ids);
      const setAndGet = {
        op: 'txn',
        then: [
          { op: 'set', key: '/b', value: '' },
          { op: 'get', key: '/a' },
        ],
      };
      expect((await cluster.request('n2', setAndGet)).error).to.equal(undefined);
      dropLargePackets(({ from, to }) => from === 'n1' && to === 'n2');
      await eventually('n2 reports the stall', async () => {
        await cluster.request('n2', { ...setAndGet, timeout: 300 });
        return (await stallsAt('n2')).includes('the network from n1 drops large packets');
      });
    });

    const FAULTS_OF_LEADER: Record<string, (leader: string) => void> = {
      'large packets cannot reach': leader => dropLargePackets(({ to }) => to === leader),
      'its followers can no longer connect to': leader => {
        proxy.judge = ({ acceptor }) => (acceptor === leader ? 'stall' : 'pass');
      },
    };

    for (const [what, impair] of Object.entries(FAULTS_OF_LEADER))
      long.it(`a leader that ${what} is replaced`, async () => {
        for (const id of ['n1', 'n2', 'n3'])
          await cluster.start(id, { ...optionsOf(id), timing: DEFAULT_TIMING });
        await cluster.initialise(...cluster.ids);
        const [leader = '', ...followers] = await cluster.idsFromLeader();
        impair(leader);
        await eventually('the followers accept large writes again', async () =>
          (await Promise.all(followers.map(setLargeValue))).every(Boolean),
        );
      });

    long.it('a link whose connections have gone silent reconnects', async () => {
      await cluster.bootstrapPinned(2, optionsOf);
      // A new connection has carried nothing yet.
      const newFlows = new WeakSet<Flow>();
      proxy.judge = flow => {
        if (flow.bytes === 0) newFlows.add(flow);
        return newFlows.has(flow) ? 'pass' : 'stall';
      };
      await eventually('a forwarded write commits', () => setLargeValue('n2'));
    });

    long.it('a snapshot transfer resumes after its connection closes within a large value', async () => {
      const keyCount = 6;
      await cluster.bootstrapPinned(1, optionsOf);
      for (let key = 0; key < keyCount; key += 1) await cluster.set('n1', `/${key}`, SNAPSHOT_VALUE);
      await cluster.request('n1', { op: 'snapshot' });
      // No connection lasts for the whole snapshot.
      let cutCount = 0;
      proxy.judge = ({ bytes }) => {
        if (bytes < 2.5 * SNAPSHOT_VALUE.length) return 'pass';
        cutCount += 1;
        return 'cut';
      };
      await cluster.start('n2', optionsOf('n2'));
      expect(await cluster.addLearner('n2', 'n1')).to.include({ ok: true });
      await eventually('n2 has the snapshot', async () => (await cluster.status('n2')).keys === keyCount);
      expect(cutCount).to.be.above(1);
    });
  });

describe('members that move, over grpc', () => {
  const cluster = TestCluster.forEachTest();

  long.it('a cluster elects a leader after two of its three members restart at new addresses', async () => {
    const options = { transport: 'grpc', timing: DEFAULT_TIMING } as const;
    const moved = ['n2', 'n3'];
    for (const id of ['n1', ...moved]) await cluster.start(id, options);
    await cluster.initialise(...cluster.ids);
    for (const id of moved) await cluster.stop(id);
    await eventually('n1 has no leader', async () => (await cluster.status('n1')).leader === null);
    for (const id of moved) {
      cluster.node(id).address = '';
      await cluster.start(id, options);
    }
    for (const id of moved)
      await eventually(`${id} has its new address`, async () => (await cluster.addLearner(id)).ok);
    await eventually('a write commits', async () => (await cluster.set('n1', '/a', '1')).ok);
    await cluster.waitForEqualState(...cluster.ids);
  });
});
