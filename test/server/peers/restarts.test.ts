import { expect } from 'chai';
import { DEFAULT_TIMING } from '../../../src/raft/core.ts';
import { PEER_RECEIPT_TIMEOUT_MS } from '../../../src/wire/limits.ts';
import { advance, simulated, simulation } from '../../shared/simulated.ts';
import { TestCluster } from '../../shared/test-cluster.ts';

describe(
  'the idle link between two followers',
  simulated(() => {
    const cluster = TestCluster.forEachTest();
    const socketsOf = (id: string) => simulation().network.socketsOf(id);

    async function startCluster(): Promise<string[]> {
      for (const id of ['n1', 'n2', 'n3']) await cluster.start(id, { timing: DEFAULT_TIMING });
      await cluster.initialise(...cluster.ids);
      const ids = await cluster.idsFromLeader();
      await advance(2_000);
      return ids;
    }

    it('is replaced when one of them returns from a power loss, so the next election does not wait for it', async () => {
      const [leader = '', restarted = '', other = ''] = await startCluster();
      for (const socket of socketsOf(restarted)) socket.silence();
      cluster.node(restarted).kill();
      await cluster.node(restarted).start();
      await advance(PEER_RECEIPT_TIMEOUT_MS + 2_000);
      cluster.node(leader).kill();
      await advance(PEER_RECEIPT_TIMEOUT_MS / 2);
      const roles = [(await cluster.status(restarted)).role, (await cluster.status(other)).role];
      expect(roles).to.have.members(['leader', 'follower']);
    });
  }),
);
