import { expect } from 'chai';
import { ClientError } from '../../client/client.ts';
import { long, slow } from '../shared/long.ts';
import { failureOf } from '../shared/scripted-server.ts';
import { simulated } from '../shared/simulated.ts';
import { TestCluster } from '../shared/test-cluster.ts';

describe(
  'the outcome of writes when leaders fail',
  simulated(() => {
    const cluster = TestCluster.forSuite();

    slow.it(
      'a write at a leader that becomes isolated fails with LEADER_LOST and an unknown outcome',
      async () => {
        const [leader = '', ...others] = await cluster.idsFromLeader();
        const client = cluster.client([leader], { session: false });
        await client.set('/cut/a', '1');
        cluster.partition([[leader], others]);
        const lost = await failureOf<ClientError>(client.set('/cut/a', '2'));
        expect(lost).to.include({ code: 'LEADER_LOST', definite: false });
        expect(lost.failure.leader).to.equal(null);
      },
    );

    long.it('the outcome of a write is unknown if it was sent, and definite if it was not', async () => {
      const client = cluster.client();
      await client.set('/honest/a', '1');
      for (const node of cluster.nodes) node.pause();
      const sent = await failureOf<ClientError>(client.set('/honest/a', '2', { timeout: 300 }));
      expect(sent).to.include({ code: 'TIMEOUT', definite: false });
      for (const node of cluster.nodes) node.resume();
      for (const node of cluster.nodes) node.kill();
      const unsent = await failureOf<ClientError>(cluster.client().set('/honest/b', '1', { timeout: 300 }));
      expect(unsent).to.be.instanceOf(ClientError);
      expect(unsent).to.include({ code: 'NODE_UNREACHABLE', definite: true });
    });

    it('a write whose condition fails is rejected with a definite CONFLICT', async () => {
      const client = cluster.client();
      await client.set('/reasons/a', '1');
      const conflict = await failureOf<ClientError>(client.set('/reasons/a', '2', { if: { absent: true } }));
      expect(conflict).to.include({ code: 'CONFLICT', definite: true });
      expect((await client.set('/reasons/a', '2', { if: { value: '1' } })).ok).to.equal(true);
    });
  }),
);
