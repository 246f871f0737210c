import { expect } from 'chai';
import { ClientError } from '../../../client/errors.ts';
import { eventually } from '../../shared/cluster.ts';
import { long, slow } from '../../shared/long.ts';
import { simulated } from '../../shared/simulated.ts';
import { TestCluster } from '../../shared/test-cluster.ts';
import { allowWarnings } from '../../shared/warnings.ts';

describe(
  'stage 8: replacing nodes during writes',
  simulated(() => {
    allowWarnings('refused');
    let cluster: TestCluster;

    beforeEach(async () => {
      cluster = await TestCluster.of('n1', 'n2', 'n3');
    });
    afterEach(() => cluster.close());

    /**
     * Writes keys one after the other until it is stopped. Every write must succeed, except one for each node that shuts
     * down: a request that was just forwarded to that node has an unknown outcome.
     */
    function startWriter(ids: readonly string[]) {
      // Without a session, a write with an unknown outcome is not retried, so every reply must be definite.
      const client = cluster.client(ids, { session: false });
      let isDone = false;
      let written = 0;
      let open = 0;
      const run = async () => {
        for (let number = 0; !isDone; number += 1) {
          try {
            await client.set(`/w/${number}`, String(number));
            written += 1;
          } catch (error) {
            if (!(error instanceof ClientError) || error.code !== 'LEADER_LOST') throw error;
            open += 1;
          }
        }
      };
      const done = run();
      done.catch(() => {});
      return {
        stop: async () => {
          isDone = true;
          try {
            await done;
          } finally {
            await client.close();
          }
          return { written, open };
        },
      };
    }

    const checkWrittenKeys = async (id: string, { written, open }: { written: number; open: number }) => {
      expect(written).to.be.greaterThan(0);
      expect(open).to.be.at.most(3);
      const { removed } = await cluster.request(id, { op: 'remove', prefix: '/w/' });
      expect(removed).to.be.within(written, written + open);
    };

    slow.it('all three nodes of a cluster can be replaced in one change while a client writes', async () => {
      for (const id of ['n4', 'n5', 'n6']) {
        await cluster.start(id);
        expect((await cluster.addLearner(id)).ok).to.equal(true);
      }
      await eventually('the leader reaches the new nodes', async () => {
        const { members } = await cluster.status(await cluster.leader());
        return members.every(({ active }: { active?: boolean }) => active);
      });
      const writeLoop = startWriter(['n1', 'n2', 'n3', 'n4', 'n5', 'n6']);
      const reply = await cluster.setVoters(['n4', 'n5', 'n6'], 'n2');
      expect(reply.ok, JSON.stringify(reply)).to.equal(true);
      expect(reply.members.map(({ id }: { id: string }) => id)).to.have.members(['n4', 'n5', 'n6']);
      await cluster.leader('n4', 'n5', 'n6');
      for (const id of ['n1', 'n2', 'n3']) await cluster.stop(id);
      await checkWrittenKeys('n5', await writeLoop.stop());
      await cluster.waitForEqualState('n4', 'n5', 'n6');
    });

    long.it('the nodes of a cluster can be replaced one by one while a client writes', async () => {
      for (const id of ['n4', 'n5', 'n6']) await cluster.start(id);
      const writeLoop = startWriter(['n1', 'n2', 'n3', 'n4', 'n5', 'n6']);
      let voters = ['n1', 'n2', 'n3'];
      for (const [old, newId] of [
        ['n1', 'n4'],
        ['n2', 'n5'],
        ['n3', 'n6'],
      ] as const) {
        const via = voters.find(id => id !== old) ?? '';
        expect((await cluster.addLearner(newId, via)).ok).to.equal(true);
        voters = [...voters.filter(id => id !== old), newId];
        const reply = await cluster.setVoters(voters, via);
        expect(reply.ok, JSON.stringify(reply)).to.equal(true);
        await cluster.stop(old);
      }
      await checkWrittenKeys('n5', await writeLoop.stop());
      await cluster.waitForEqualState('n4', 'n5', 'n6');
    });
  }),
);
