import { expect } from 'chai';
import { type Client, type ClientOptions, connect } from '../../../client/client.ts';
import { currentPlatform } from '../../../client/connection/platform.ts';
import { sleep } from '../../../src/ports/clock.ts';
import { eventually } from '../../shared/cluster.ts';
import { LoadBalancer } from '../../shared/load-balancer.ts';
import { long } from '../../shared/long.ts';
import { advance, simulated } from '../../shared/simulated.ts';
import { TestCluster } from '../../shared/test-cluster.ts';
import { closeAfterEach } from '../closing.ts';

/** Puts a load balancer before the cluster in each test, and declares the rules that do not depend on short timeouts. */
function declareRules(cluster: TestCluster, scheme: string, defaults: ClientOptions) {
  const closeLater = closeAfterEach();
  let balancer: LoadBalancer;

  beforeEach(async () => {
    balancer = closeLater(await LoadBalancer.listen(...cluster.addresses));
  });

  const newClient = (options: ClientOptions = {}): Client =>
    closeLater(connect(`${scheme}${balancer.address}`, { ...defaults, ...options }));
  const directClient = (): Client =>
    closeLater(
      connect(
        cluster.addresses.map(address => scheme + address),
        defaults,
      ),
    );

  it('the client replaces a dropped connection, and a pending write is applied once', async () => {
    const client = newClient();
    await client.set('/forgotten/count', '0');
    const { version } = await client.get('/forgotten/count');
    balancer.blackholeConnections();
    await client.set('/forgotten/count', '1');
    const after = await client.get('/forgotten/count');
    expect(after).to.include({ value: '1', version: version + 1 });
    expect(balancer.accepted).to.be.at.least(2);
  });

  long.it(
    'a sessionless write uses a new connection if the current one has been idle for over 5 s',
    async () => {
      const client = newClient({ session: false });
      await client.set('/forgotten/alone', '0');
      balancer.blackholeConnections();
      await sleep(currentPlatform().clock, 5_100); // too long to reuse the idle connection
      const { version } = await directClient().get('/forgotten/alone');
      await client.set('/forgotten/alone', '1');
      expect(await client.get('/forgotten/alone')).to.include({ value: '1', version: version + 1 });
    },
  );

  long.it('watches, caches and service lists miss no change when their connection is dropped', async () => {
    const writer = directClient();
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
  });

  return { newClient, balancer: () => balancer };
}

long.describe('gRPC connections that a load balancer has silently dropped', () => {
  declareRules(TestCluster.forSuite({ nodes: 1, transport: 'grpc' }), 'grpc://', { timeout: 60_000 });
});

describe(
  'connections that a load balancer has silently dropped',
  simulated(() => {
    const { newClient, balancer } = declareRules(TestCluster.forSuite(), '', {});

    long.it('a dropped connection causes no error, even for a request with a short timeout', async () => {
      const client = newClient();
      for (const timeout of [5_000, 2_000]) {
        await client.get('/forgotten/any');
        balancer().blackholeConnections();
        await client.get('/forgotten/any', { timeout });
      }
    });

    long.it('leases and locks with a short ttl survive a dropped connection', async () => {
      const client = newClient();
      const lease = await client.lease(2);
      const lock = await client.lock('forgotten', { ttl: 3 });
      balancer().blackholeConnections();
      const { accepted } = balancer();
      await eventually('the client has reconnected', () => balancer().accepted > accepted);
      await advance(4_000); // longer than the lease and lock TTLs
      expect([lease.lost.aborted, lock.lost.aborted]).to.deep.equal([false, false]);
      await client.set('/forgotten/guarded', 'yes', { if: lock.guard });
      await lock.release();
    });
  }),
);
