import { expect } from 'chai';
import type { Client } from '../../../client/client.ts';
import { advance, simulated } from '../../shared/simulated.ts';
import { TestCluster } from '../../shared/test-cluster.ts';

describe(
  'a lease that ends before its key is written',
  simulated(() => {
    const cluster = TestCluster.forSuite({ nodes: 1 });

    /** Starts a call, and pauses its process from the moment at which it asks for a lease until `pause` resolves. */
    async function withPauseAfterGrant<T>(
      start: (client: Client) => Promise<T>,
      pause: () => Promise<unknown>,
    ): Promise<T> {
      const client = cluster.client();
      const host = cluster.hostOf(client);
      await client.set('/session', '');
      const result = start(client);
      host.clock.soon(() => host.pause());
      await pause();
      host.resume();
      return result;
    }

    it('register() starts again with one new lease', async () => {
      const instance = { id: 'a', address: '10.0.0.1:80' };
      const registration = await withPauseAfterGrant(
        client => client.register('web', instance, { ttl: 1 }),
        () => advance(4_000),
      );
      expect(registration.isThere).to.equal(true);
      await advance(100);
      const observer = cluster.client();
      expect(await observer.get(registration.key)).to.include({ version: 1 });
      await registration.withdraw();
      expect(await observer.get(registration.key)).to.include({ value: null });
    });

    it('lock() joins the queue again if the node reports the end before the client notices it', async () => {
      const observer = cluster.client();
      const { id } = await observer.lease(10);
      const revokeNextLease = async (): Promise<void> => {
        await advance(50);
        await observer.request('revoke', { lease: id + 1 });
      };
      const lock = await withPauseAfterGrant(client => client.lock('report'), revokeNextLease);
      expect(lock.isHeld).to.equal(true);
    });
  }),
);
