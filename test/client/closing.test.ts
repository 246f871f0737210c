import { once } from 'node:events';
import { expect } from 'chai';
import type { Client, Lock } from '../../client/client.ts';
import { slow } from '../shared/long.ts';
import { advance, now, simulated } from '../shared/simulated.ts';
import { TestCluster } from '../shared/test-cluster.ts';
import { outcomeOf } from './outcome.ts';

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

    type Callback = (guard: Lock['guard'], stop: AbortSignal) => Promise<void>;
    const holders: Record<string, (client: Client, callback: Callback) => Promise<unknown>> = {
      withLock: (client, callback) => client.withLock('busy', ({ guard, lost }) => callback(guard, lost)),
      lead: (client, callback) => client.lead('busy', '', ({ guard, signal }) => callback(guard, signal)),
      once: (client, callback) => client.once('busy', '2027', ({ guard, signal }) => callback(guard, signal)),
    };
    for (const [name, hold] of Object.entries(holders)) {
      it(`a callback of ${name} can finish its guarded writes, while other handles are released at once`, async () => {
        const [client, observer] = [cluster.client().namespace('/app/'), cluster.client().namespace('/app/')];
        const bare = await client.lock('bare');
        const registration = await client.register('web', { id: 'a', address: 'a:80' });
        const exists = async (key: string) => (await observer.get(key)).value !== null;
        let key = '';
        let seen: unknown;
        outcomeOf(
          hold(client, async (guard, stop) => {
            await once(stop, 'abort');
            await advance(1_500);
            await client.set('/last-words', name, { if: guard });
            ({ key } = guard);
            seen = {
              own: await exists(key),
              bare: await exists(bare.key),
              instance: await exists(registration.key),
            };
          }),
        );
        await advance(100);
        const startedAt = now();
        await client.close();
        expect(now() - startedAt, 'the milliseconds that close takes').to.be.within(1_500, 1_700);
        expect(seen).to.deep.equal({ own: true, bare: false, instance: false });
        expect({ own: await exists(key), unreleased: client.unreleased }).to.deep.equal({
          own: false,
          unreleased: undefined,
        });
      });

      it(`a callback of ${name} that does not end loses its lock after 2 s`, async () => {
        const client = cluster.client();
        let key = '';
        void hold(client, guard => {
          ({ key } = guard);
          return new Promise(() => {});
        });
        await advance(100);
        const startedAt = now();
        await client.close();
        expect(now() - startedAt, 'the milliseconds that close takes').to.be.within(1_999, 2_100);
        expect(await cluster.client().get(key)).to.include({ value: null });
      });
    }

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
