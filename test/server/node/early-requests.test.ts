import { expect } from 'chai';
import { EarlyRequests } from '../../../server/node/early-requests.ts';
import { advance, now, simulated, simulation } from '../../shared/simulated.ts';

describe(
  'requests that reach a node before it has a cluster',
  simulated(() => {
    it('each request proceeds once: shortly before its deadline, after the leader timeout, or when released', async () => {
      await advance(1_000);
      const requests = new EarlyRequests(simulation().main.clock, 2_000);
      const startedAt = now();
      const log: string[] = [];
      const wait = (name: string, timeoutMs: number) =>
        requests.wait(now() + timeoutMs, () =>
          log.push(`${name} at ${Math.round((now() - startedAt) / 100) / 10} s`),
        );
      wait('patient', 60_000);
      wait('hurried', 1_000);
      await advance(3_000);
      wait('first', 60_000);
      wait('second', 60_000);
      requests.release();
      requests.release();
      await advance(3_000);
      expect(log).to.deep.equal(['hurried at 0.8 s', 'patient at 2 s', 'first at 3 s', 'second at 3 s']);
    });
  }),
);
