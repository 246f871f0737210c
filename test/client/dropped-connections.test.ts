import { expect } from 'chai';
import { type Client, type ClientOptions, connect } from '../../client/client.ts';
import { TRANSPORTS } from '../../src/node/options.ts';
import { eventually, timeoutFactor } from '../shared/cluster.ts';
import { LoadBalancer } from '../shared/load-balancer.ts';
import { long } from '../shared/long.ts';
import { TestCluster } from '../shared/test-cluster.ts';

/** Milliseconds that a request may take: longer than anything here needs on a busy machine. */
const TIMEOUT = 30_000;

for (const transport of TRANSPORTS)
  (transport === 'grpc' ? long.describe : describe)(
    `connections that a load balancer over ${transport} has silently dropped`,
    function () {
      this.timeout(60_000).slow(10_000);
      const real = TestCluster.forSuite({ transport });
      const open: { close(): Promise<void> }[] = [];
      let balancer: LoadBalancer;

      beforeEach(async () => {
        balancer = await LoadBalancer.listen(...real.cluster.nodes.map(({ address }) => address));
      });

      afterEach(async () => {
        for (const client of open.splice(0)) await client.close();
        await balancer.close();
      });

      const client = (options: ClientOptions = {}): Client => {
        const one = connect(`${transport === 'grpc' ? 'grpc://' : ''}${balancer.address}`, {
          timeout: TIMEOUT,
          ...options,
        });
        open.push(one);
        return one;
      };

      long.it('the client replaces a dropped connection, and a pending write is applied once', async () => {
        const user = client();
        await user.set('/forgotten/count', '0');
        const { version } = await user.get('/forgotten/count');
        balancer.blackholeConnections();
        await user.set('/forgotten/count', '1');
        const after = await user.get('/forgotten/count');
        expect(after).to.include({ value: '1', version: version + 1 });
        expect(balancer.accepted).to.be.at.least(2);
      });

      long.it('a dropped connection causes no error, even for a request with a short timeout', async () => {
        const user = client();
        for (const timeout of [5_000, 2_000].map(quiet => Math.ceil(quiet * timeoutFactor()))) {
          await user.get('/forgotten/any');
          balancer.blackholeConnections();
          await user.get('/forgotten/any', { timeout });
        }
      });

      long.it('a write without a session is not sent over a connection that was idle for long', async () => {
        const user = client({ session: false });
        await user.set('/forgotten/alone', '0');
        balancer.blackholeConnections();
        await new Promise(resolve => setTimeout(resolve, 5_100)); // idle for longer than the client trusts it
        const { version } = await real.client().get('/forgotten/alone');
        await user.set('/forgotten/alone', '1');
        expect(await user.get('/forgotten/alone')).to.include({ value: '1', version: version + 1 });
      });

      long.it(
        'watches, caches and service lists miss no change when their connection is dropped',
        async () => {
          const writer = real.client();
          const user = client();
          const cache = user.cached('/forgotten/cached/');
          const services = user.services('forgotten');
          const seen: string[] = [];
          const watching = (async () => {
            for await (const update of user.watch('/forgotten/watched/'))
              if (update.type === 'events')
                for (const event of update.events) if (event.type === 'set') seen.push(event.value);
          })();
          await Promise.all([cache.ready, services.ready]);
          await eventually('the watch has begun', async () => {
            await writer.set('/forgotten/watched/key', 'first');
            return seen.length > 0;
          });
          balancer.blackholeConnections();
          await writer.set('/forgotten/watched/key', 'last');
          await writer.set('/forgotten/cached/key', 'new');
          await writer.register('forgotten', { id: 'one', address: '127.0.0.1:80' });
          await eventually('all of them have heard', () => {
            const isCached = cache.get('/forgotten/cached/key') === 'new';
            return seen.at(-1) === 'last' && isCached && services.list().length === 1;
          });
          await user.close();
          await watching;
        },
      );

      long.it('leases and locks with a short ttl survive a dropped connection', async () => {
        const user = client();
        const times = timeoutFactor();
        const lease = await user.lease(Math.ceil(2 * times));
        const lock = await user.lock('forgotten', { ttl: Math.ceil(3 * times) });
        balancer.blackholeConnections();
        const { accepted } = balancer;
        await eventually('there is another connection', () => balancer.accepted > accepted);
        await new Promise(resolve => setTimeout(resolve, 4_000 * times)); // longer than both last without a renewal
        expect([lease.lost.aborted, lock.lost.aborted]).to.deep.equal([false, false]);
        await user.set('/forgotten/guarded', 'yes', { if: lock.guard });
        await lock.release();
      });
    },
  );
