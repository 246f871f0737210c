import { expect } from 'chai';
import type { Client } from '../../client/client.ts';
import { slow } from '../shared/long.ts';
import { advance, now, simulated, simulation } from '../shared/simulated.ts';
import { TestCluster } from '../shared/test-cluster.ts';

describe(
  'a client whose process pauses',
  simulated(() => {
    const cluster = TestCluster.forSuite({ nodes: 1 });

    /** Like synchronous work, which outlasts the default timeout. */
    async function pause(client: Client, milliseconds = 5_500): Promise<void> {
      cluster.hostOf(client).pause();
      await advance(milliseconds);
      cluster.hostOf(client).resume();
    }

    const calls: Record<string, (client: Client) => Promise<unknown>> = {
      get: client => client.get('/key'),
      set: client => client.set('/key', 'value'),
      'set with a TTL': client => client.set('/key', 'value', { ttl: 60 }),
      'a lock with a limited wait': client => client.withLock('free', () => {}, { wait: 1 }),
    };
    for (const [name, call] of Object.entries(calls)) {
      slow.it(`${name} succeeds on the same connection, at whichever step the pause begins`, async () => {
        for (let delayMs = 0; delayMs < 8; delayMs += 1) {
          const client = cluster.client();
          client.on('disconnected', ({ reason }) => expect.fail(reason));
          await Promise.all([call(client), advance(delayMs).then(() => pause(client))]);
        }
      });
    }

    it('close confirms its releases after a pause', async () => {
      const client = cluster.client();
      await client.lease(60);
      await Promise.all([client.close(), pause(client)]);
      expect(client.unreleased).to.equal(undefined);
    });

    it('a request to a silent node still times out, later by the length of the pause', async () => {
      const client = cluster.client();
      cluster.node('n1').pause();
      const startedAt = now();
      const [error] = await Promise.all([client.get('/key').catch(error => error), pause(client, 60_000)]);
      expect(error).to.include({ code: 'TIMEOUT' });
      expect(now() - startedAt).to.be.within(64_900, 65_300);
    });

    it('a pause counts towards the TTL of a lease', async () => {
      const client = cluster.client();
      const lease = await client.lease(5);
      await pause(client);
      expect(lease.isHeld).to.equal(false);
    });

    for (const session of [false, { ttl: 10 }]) {
      it(`a write succeeds although the connection${session ? ' and the session' : ''} ended during the pause`, async () => {
        const client = cluster.client(cluster.ids, { session });
        await client.set('/key', 'before');
        for (const socket of simulation().network.socketsOf(cluster.hostOf(client).name)) socket.silence();
        await pause(client, 60_000);
        await client.set('/key', 'after');
      });
    }
  }),
);
