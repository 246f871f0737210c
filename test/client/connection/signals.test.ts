import { once } from 'node:events';
import { expect } from 'chai';
import type { Client } from '../../../client/client.ts';
import { countReferences } from '../../../sim/applications/application.ts';
import { slow } from '../../shared/long.ts';
import { advance, simulated } from '../../shared/simulated.ts';
import { TestCluster } from '../../shared/test-cluster.ts';

describe(
  'a long-lived signal',
  simulated(() => {
    const cluster = TestCluster.forSuite({ nodes: 1 });

    const calls: Record<string, (client: Client, signal: AbortSignal) => Promise<unknown>> = {
      get: (client, signal) => client.get('/key', { signal }),
      transaction: (client, signal) => client.transaction(tx => tx.get('/key'), { signal }),
      withLock: (client, signal) => client.withLock('name', () => {}, { signal }),
      elect: async (client, signal) => (await client.elect('name', '', { signal })).resign(),
      lead: (client, signal) => client.lead('name', '', async () => {}, { signal }),
      once: (client, signal) => client.once('name', 'id', () => {}, { signal }),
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
