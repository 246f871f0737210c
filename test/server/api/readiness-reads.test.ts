import { expect } from 'chai';
import { Readiness } from '../../../server/api/readiness.ts';
import type { RaftService } from '../../../server/net/raft-service.ts';
import { simulated } from '../../shared/simulated.ts';

describe(
  'the read of a readiness check',
  simulated(() => {
    /** A follower with this status, whose reads succeed. */
    function createFollower(status: object = {}) {
      const reads = { count: 0 };
      const service = {
        execute: (_: unknown, { reply }: { reply(status: object): void }) =>
          reply({ node: 'n2', role: 'follower', leader: 'n1', ...status }),
        async catchUp() {
          reads.count += 1;
        },
      };
      return {
        readiness: new Readiness({ service: service as unknown as RaftService, isStopping: false }),
        reads,
      };
    }

    it('does not make a node with a stalled disk ready', async () => {
      expect(await createFollower().readiness.check()).to.equal(undefined);
      expect(await createFollower({ stalled: ['disk'] }).readiness.check()).to.include('disk of n2');
    });

    it('is shared by concurrent checks, but not by a later one', async () => {
      const { readiness, reads } = createFollower();
      await Promise.all([readiness.check(), readiness.check()]);
      expect(reads.count).to.equal(1);
      await readiness.check();
      expect(reads.count).to.equal(2);
    });
  }),
);
