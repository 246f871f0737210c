import { once } from 'node:events';
import { expect } from 'chai';
import type { Client, Lock } from '../../client/client.ts';
import { slow } from '../shared/long.ts';
import { advance, simulated } from '../shared/simulated.ts';
import { TestCluster } from '../shared/test-cluster.ts';

/** Longer than all the round trips of acquiring a free lock. */
const ACQUISITION_MS = 16;

describe(
  'closing a client',
  simulated(() => {
    const cluster = TestCluster.forSuite({ nodes: 1 });

    it('a withLock callback sees `lost` before another client gets the lock', async () => {
      const [holder, waiter] = [cluster.client(), cluster.client()];
      const events: string[] = [];
      const holding = holder.namespace('/app/').withLock('report', async ({ lost }) => {
        await once(lost, 'abort');
        events.push(lost.reason.code);
      });
      await advance(100);
      const waiting = waiter.namespace('/app/').withLock('report', () => events.push('next holder'));
      await advance(100);
      await holder.close();
      await waiting;
      expect(events).to.deep.equal(['SHUTTING_DOWN', 'next holder']);
      await holding;
    });

    it('a lock that the application has released is not lost', async () => {
      const client = cluster.client();
      const finished = await client.withLock('finished', lock => lock);
      const released = await client.withLock('released', async (lock): Promise<Lock> => {
        await lock.release();
        await client.close();
        return lock;
      });
      expect([finished.lost.aborted, released.lost.aborted]).to.deep.equal([false, false]);
    });

    const acquisitions: Record<string, (client: Client, onAcquired: () => void) => Promise<unknown>> = {
      lease: (client, onAcquired) => client.lease(60).then(onAcquired),
      lock: (client, onAcquired) => client.lock('racing').then(onAcquired),
      elect: (client, onAcquired) => client.elect('racing', '').then(onAcquired),
      withLock: (client, onAcquired) => client.withLock('racing', onAcquired),
      lead: (client, onAcquired) => client.lead('racing', '', async () => onAcquired()),
    };
    for (const [name, acquire] of Object.entries(acquisitions)) {
      slow.orLong(name !== 'withLock')(
        `${name} acquires nothing once the client is closing, at whichever step it is`,
        async () => {
          for (let delayMs = 0; delayMs < ACQUISITION_MS; delayMs += 0.5) {
            const client = cluster.client();
            // Revoking this lease keeps the connection open while the client closes.
            await client.lease(60);
            let isAcquired = false;
            const acquiring = acquire(client, () => {
              isAcquired = true;
            }).catch(() => {});
            await advance(delayMs);
            const wasAcquired = isAcquired;
            await Promise.all([client.close(), acquiring]);
            expect([isAcquired, client.unreleased], `after ${delayMs} ms`).to.deep.equal([
              wasAcquired,
              undefined,
            ]);
          }
        },
      );
    }
  }),
);
