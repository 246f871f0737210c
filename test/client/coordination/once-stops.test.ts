import { expect } from 'chai';
import type { Turn } from '../../../client/client.ts';
import { slow } from '../../shared/long.ts';
import { failureOf } from '../../shared/scripted-server.ts';
import { advance, simulated } from '../../shared/simulated.ts';
import { TestCluster } from '../../shared/test-cluster.ts';
import { outcomeOf } from '../outcome.ts';

describe(
  'a job of once that is stopped',
  simulated(() => {
    const cluster = TestCluster.forEachTest({ nodes: 1 });
    const RECORD = '/once/mail/2027-01-05';
    const record = async () => (await cluster.client().get(RECORD)).value?.replace(/ by .*/, '');

    async function loopUntilStopped({ signal }: Turn): Promise<void> {
      while (!signal.aborted) await advance(50);
    }

    /** Starts the job, stops it while it runs, and resolves with the outcome of the call. */
    async function runAndStop(way: 'signal' | 'close', work: (turn: Turn) => unknown) {
      const [client, shutdown] = [cluster.client(), new AbortController()];
      const outcome = outcomeOf(client.once('mail', '2027-01-05', work, { signal: shutdown.signal }));
      await advance(100);
      if (way === 'signal') shutdown.abort();
      else await client.close();
      await advance(1_000);
      return outcome;
    }

    for (const [way, error] of [
      ['signal', { name: 'AbortError' }],
      ['close', { code: 'SHUTTING_DOWN' }],
    ] as const) {
      it(`by ${way} is not done if it has read its signal, and the call rejects`, async () => {
        expect((await runAndStop(way, loopUntilStopped)).error).to.include(error);
        expect(await record()).to.equal('attempt 0 after 1 stops');
        expect(await cluster.client().once('mail', '2027-01-05', () => {})).to.equal(true);
      });

      it(`by ${way} is done if it has never read its signal`, async () => {
        expect(await runAndStop(way, () => advance(500))).to.include({ value: true });
        expect(await record()).to.equal('done');
      });

      it(`by ${way} is done if it has set its own record`, async () => {
        const work = async (turn: Turn) => {
          await cluster.client().set(RECORD, 'sent', { if: turn.guard });
          await loopUntilStopped(turn);
        };
        expect(await runAndStop(way, work)).to.include({ value: true });
        expect(await record()).to.equal('sent');
      });
    }

    it('uses no attempt if it throws because of the stop, and one if it has never read its signal', async () => {
      await runAndStop('signal', turn => loopUntilStopped(turn).then(() => turn.signal.throwIfAborted()));
      expect(await record()).to.equal('attempt 0 after 1 stops');
      await runAndStop('signal', () => advance(500).then(() => Promise.reject(new Error('failed'))));
      expect(await record()).to.equal('attempt 1 after 1 stops');
    });

    slow.it('uses up attempts from its eleventh stop on', async () => {
      for (let stops = 0; stops < 12; stops += 1) await runAndStop('close', loopUntilStopped);
      expect(await record()).to.equal('attempt 2 after 10 stops');
      await runAndStop('close', loopUntilStopped);
      expect(await failureOf(cluster.client().once('mail', '2027-01-05', () => {}))).to.include({
        code: 'CONFLICT',
      });
    });
  }),
);
