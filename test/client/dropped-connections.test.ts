import { expect } from 'chai';
import { type Client, type ClientOptions, connect } from '../../client/client.ts';
import { TRANSPORTS } from '../../src/node/options.ts';
import { eventually, timeoutFactor } from '../shared/cluster.ts';
import { LoadBalancer } from '../shared/load-balancer.ts';
import { long } from '../shared/long.ts';
import { ProcessCluster } from '../shared/process-cluster.ts';

/** The request timeout in milliseconds, long enough for a busy machine. */
const REQUEST_TIMEOUT_MS = 30_000;

for (const transport of TRANSPORTS)
  (transport === 'grpc' ? long.describe : describe)(
    `connections that a load balancer over ${transport} has silently dropped`,
    function () {
      this.timeout(60_000).slow(10_000);
      const fixture = ProcessCluster.forSuite({ transport });
      const open: { close(): Promise<void> }[] = [];
      let balancer: LoadBalancer;

      beforeEach(async () => {
        balancer = await LoadBalancer.listen(...fixture.cluster.nodes.map(({ address }) => address));
      });

      afterEach(async () => {
        for (const client of open.splice(0)) await client.close();
        await balancer.close();
      });

      const newClient = (options: ClientOptions = {}): Client => {
        const client = connect(`${transport === 'grpc' ? 'grpc://' : ''}${balancer.address}`, {
          timeout: REQUEST_TIMEOUT_MS,
          ...options,
        });
        open.push(client);
        return client;
      };

      long.it('the client replaces a dropped connection, and a pending write is applied once', async () => {
        const client = newClient();
        await client.set('/forgotten/count', '0');
        const { version } = await client.get('/forgotten/count');
        balancer.blackholeConnections();
        await client.set('/forgotten/count', '1');
        const after = await client.get('/forgotten/count');
        expect(after).to.include({ value: '1', version: version + 1 });
        expect(balancer.accepted).to.be.at.least(2);
      });

      long.it('a dropped connection causes no error, even for a request with a short timeout', async () => {
        const client = newClient();
        for (const timeout of [5_000, 2_000].map(timeoutMs => Math.ceil(timeoutMs * timeoutFactor()))) {
          await client.get('/forgotten/any');
          balancer.blackholeConnections();
          await client.get('/forgotten/any', { timeout });
        }
      });

      long.it(
        'a sessionless write uses a new connection if the current one has been idle for over 5 s',
        async () => {
          const client = newClient({ session: false });
          await client.set('/forgotten/alone', '0');
          balancer.blackholeConnections();
          await new Promise(resolve => setTimeout(resolve, 5_100)); // too long to reuse the idle connection
          const { version } = await fixture.client().get('/forgotten/alone');
          await client.set('/forgotten/alone', '1');
          expect(await client.get('/forgotten/alone')).to.include({ value: '1', version: version + 1 });
        },
      );

      long.it(
        'watches, caches and service lists miss no change when their connection is dropped',
        async () => {
          const writer = fixture.client();
          const client = newClient();
          const cache = client.cached('/forgotten/cached/');
          const services = client.services('forgotten');
          const observed: string[] = [];
          const watchLoop = (async () => {
            for await (const update of client.watch('/forgotten/watched/'))
              if (update.type === 'events')
                for (const event of update.events) if (event.type === 'set') observed.push(event.value);
          })();
          await Promise.all([cache.ready, services.ready]);
          await eventually('the watch has started', async () => {
            await writer.set('/forgotten/watched/key', 'first');
            return observed.length > 0;
          });
          balancer.blackholeConnections();
          await writer.set('/forgotten/watched/key', 'last');
          await writer.set('/forgotten/cached/key', 'new');
          await writer.register('forgotten', { id: 'one', address: '127.0.0.1:80' });
          await eventually('all watchers have received the write', () => {
            const isCached = cache.get('/forgotten/cached/key') === 'new';
            return observed.at(-1) === 'last' && isCached && services.list().length === 1;
          });
          await client.close();
          await watchLoop;
        },
      );

      long.it('leases and locks with a short ttl survive a dropped connection', async () => {
        const client = newClient();
        const loadFactor = timeoutFactor();
        const lease = await client.lease(Math.ceil(2 * loadFactor));
        const lock = await client.lock('forgotten', { ttl: Math.ceil(3 * loadFactor) });
        balancer.blackholeConnections();
        const { accepted } = balancer;
        await eventually('the client has reconnected', () => balancer.accepted > accepted);
        await new Promise(resolve => setTimeout(resolve, 4_000 * loadFactor)); // longer than the lease and lock TTLs
        expect([lease.lost.aborted, lock.lost.aborted]).to.deep.equal([false, false]);
        await client.set('/forgotten/guarded', 'yes', { if: lock.guard });
        await lock.release();
      });
    },
  );
