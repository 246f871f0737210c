import { once } from 'node:events';
import { expect } from 'chai';
import type { Client } from '../../../client/client.ts';
import { countReferences } from '../../../sim/applications/application.ts';
import { slow } from '../../shared/long.ts';
import { advance, simulated } from '../../shared/simulated.ts';
import { TestCluster } from '../../shared/test-cluster.ts';
import { collectProcessWarnings } from '../../shared/warnings.ts';

describe(
  'a long-lived signal',
  simulated(() => {
    const cluster = TestCluster.forSuite({ nodes: 1 });
    collectProcessWarnings(/waits for the store/);

    const calls: Record<string, (client: Client, signal: AbortSignal) => Promise<unknown>> = {
      get: (client, signal) => client.get('/key', { signal }),
      transaction: (client, signal) => client.transaction(tx => tx.get('/key'), { signal }),
      withLock: (client, signal) => client.withLock('name', () => {}, { signal }),
      elect: async (client, signal) => (await client.elect('name', '', { signal })).resign(),
      lead: (client, signal) => client.lead('name', '', async () => {}, { signal }),
      once: (client, signal) => client.once('name', '2027', () => {}, { signal }),
      register: async (client, signal) =>
        (await client.register('name', { id: 'id', address: '' }, { signal })).withdraw(),
    };
    for (const [name, call] of Object.entries(calls)) {
      it(`${name} leaves nothing on it`, async () => {
        const { signal } = new AbortController();
        await call(cluster.client(), signal);
        expect(countReferences(signal)).to.equal(0);
      });
    }

    slow.it('any number of waiters share one listener, and are all aborted', async () => {
      const client = cluster.client();
      const controller = new AbortController();
      const { signal } = controller;
      await client.lock('taken');
      const waiters = Array.from({ length: 12 }, () =>
        client.lock('taken', { signal }).catch(error => error),
      );
      await advance(100);
      expect(countReferences(signal)).to.equal(1);
      controller.abort('enough');
      for (const error of await Promise.all(waiters))
        expect(error).to.include({ name: 'AbortError', cause: 'enough' });
    });

    const pendingCalls: typeof calls = {
      watches: (client, signal) => client.watch('/idle/', { signal }).next(),
      'cluster watches': async (client, signal) => {
        for await (const _ of client.watchCluster({ signal }));
      },
      transactions: (client, signal) => client.transaction(() => new Promise(() => {}), { signal }),
      candidates: (client, signal) => client.lead('busy', '', term => once(term.signal, 'abort'), { signal }),
      registrations: (client, signal) => client.register('name', { id: 'id', address: '' }, { signal }),
    };
    for (const [name, call] of Object.entries(pendingCalls))
      slow.it(`eleven ${name} share one listener, also while they back off in an outage`, async () => {
        const client = cluster.client();
        const controller = new AbortController();
        const { signal } = controller;
        const start = () => Array.from({ length: 11 }, () => call(client, signal).catch(() => {}));
        const pending = start();
        await advance(100);
        let mostListeners = countReferences(signal);
        cluster.node('n1').kill();
        pending.push(...start());
        for (let step = 0; step < 300; step += 1) {
          await advance(20);
          mostListeners = Math.max(mostListeners, countReferences(signal));
        }
        await cluster.node('n1').start();
        controller.abort();
        await Promise.all(pending);
        expect({ mostListeners, left: countReferences(signal) }).to.deep.equal({ mostListeners: 1, left: 0 });
      });

    it('it aborts the signal of a running callback with its reason', async () => {
      const controller = new AbortController();
      const leading = cluster
        .client()
        .lead('name', '', ({ signal }) => once(signal, 'abort').then(() => signal.reason), controller);
      await advance(100);
      controller.abort('enough');
      expect(await leading).to.equal('enough');
    });
  }),
);
