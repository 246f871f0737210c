import { expect } from 'chai';
import type { Turn } from '../../../client/client.ts';
import { advance, simulated, simulation } from '../../shared/simulated.ts';
import { TestCluster } from '../../shared/test-cluster.ts';

describe(
  'the signal of a turn',
  simulated(() => {
    const cluster = TestCluster.forSuite({ nodes: 1 });

    it('still stops the other tasks of a callback that a lost guard has ended', async () => {
      const client = cluster.client();
      const { network } = simulation();
      const signals: AbortSignal[] = [];
      const shutdown = new AbortController();
      const work = async ({ signal, guard }: Turn): Promise<void> => {
        if (signals.push(signal) === 2) return shutdown.abort();
        const conflict = await client.set(guard.key, '', { if: { absent: true } }).catch(error => error);
        // The callback ends before its client hears of the loss.
        network.cut('n1', cluster.hostOf(client).name);
        await cluster.request('n1', { op: 'remove', key: guard.key });
        void advance(100).then(() => network.heal());
        throw conflict;
      };
      await client.lead('election', 'me', work, { signal: shutdown.signal });
      expect(signals.map(({ aborted }) => aborted)).to.deep.equal([true, true]);
    });
  }),
);
