import { webcrypto } from 'node:crypto';
import { createGunzip, gzipSync } from 'node:zlib';
import { expect } from 'chai';
import { advance, now, simulated, simulation } from '../shared/simulated.ts';

describe(
  'work on the thread pool',
  simulated(() => {
    /** Time passes only up to the next timer, so one must be waiting. */
    async function simulatedDuration(work: () => Promise<unknown>): Promise<number> {
      const startedAt = now();
      simulation().main.clock.after(60_000, () => {});
      await work();
      return now() - startedAt;
    }

    it('decompression takes no simulated time, also after it has waited for its reader', async () => {
      const duration = await simulatedDuration(async () => {
        for await (const _ of createGunzip().end(gzipSync(Buffer.alloc(500_000)))) await advance(1);
      });
      expect(duration).to.be.below(1_000);
    });

    it('Web Crypto takes no simulated time', async () => {
      const digest = () => webcrypto.subtle.digest('SHA-256', Buffer.alloc(5_000_000));
      expect(await simulatedDuration(digest)).to.equal(0);
    });
  }),
);
