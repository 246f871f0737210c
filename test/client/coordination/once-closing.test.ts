import { expect } from 'chai';
import { long } from '../../shared/long.ts';
import { advance, simulated } from '../../shared/simulated.ts';
import { TestCluster } from '../../shared/test-cluster.ts';

long.describe(
  'once while its client closes',
  simulated(() => {
    const cluster = TestCluster.forSuite({ nodes: 1 });

    it('the call never rejects with CONFLICT, which would mean that the job has used up its attempts', async () => {
      const outcomes = new Set<string>();
      for (let delayMs = 0; delayMs < 30; delayMs += 0.25) {
        const client = cluster.client();
        const outcome = client
          .once('report', `2027-${delayMs}`, () => {})
          .then(
            () => 'done',
            error => error.code,
          );
        await advance(delayMs);
        await client.close();
        outcomes.add(await outcome);
      }
      expect([...outcomes]).to.have.members(['SHUTTING_DOWN', 'done']);
    });
  }),
);
