import { expect } from 'chai';
import type { ClientError } from '../../client/client.ts';
import { eventually } from '../shared/cluster.ts';
import { long, slow } from '../shared/long.ts';
import { failureOf } from '../shared/scripted-server.ts';
import { simulated } from '../shared/simulated.ts';
import { TestCluster } from '../shared/test-cluster.ts';
import { collectProcessWarnings } from '../shared/warnings.ts';

describe(
  'a client that starts before its cluster',
  simulated(() => {
    const cluster = TestCluster.forSuite();

    const warnings = collectProcessWarnings(/^RaftlineWarning: /);

    long.it(
      'without a timeout, caches, watches, services, registrations, candidates and once() wait for the cluster, with a warning',
      async () => {
        await cluster.client().set('/early/level', 'debug');
        for (const node of cluster.nodes) node.kill();
        const client = cluster.client();
        const cache = client.cached('/early/');
        const loaded = cache.ready;
        const services = client.services('early');
        const update = client.watch('/early/w').next();
        const registration = client.register('early', { id: 'one', address: '10.0.0.1:80' });
        const leadership = client.elect('early', 'me');
        const work = client.once('early', '2027', () => {});
        const rejected = await failureOf<ClientError>(client.get('/early/level'));
        expect(rejected, 'a single request still has its time').to.include({ code: 'NODE_UNREACHABLE' });
        for (const subject of [
          'the watch of "/early/"',
          'the watch of "/early/w"',
          'the watch of "/services/early/"',
          'the registration of "early/one"',
          'a candidate in the election "early"',
          'the work "once/early/2027"',
        ]) {
          const message = `RaftlineWarning: ${subject} waits for the store: no node is reachable: `;
          await eventually(`${subject} says that it waits`, () =>
            warnings.some(warning => warning.startsWith(message)),
          );
        }
        expect(cache.isCurrent).to.equal(false);

        await Promise.all(cluster.nodes.map(node => node.start()));
        await loaded;
        expect(cache.get('/early/level')).to.equal('debug');
        expect(cache.isCurrent).to.equal(true);
        expect((await registration).isThere).to.equal(true);
        expect((await leadership).isHeld).to.equal(true);
        expect(await work).to.equal(true);
        await eventually('the instance is found', () => services.list().length === 1);
        const writer = cluster.client();
        let hasUpdate = false;
        void update.then(() => {
          hasUpdate = true;
        });
        await eventually('the watch has started', async () => {
          await writer.set('/early/w', '1');
          return hasUpdate;
        });
      },
    );

    slow.it('a call that waits for the cluster ends when it is aborted or the client is closed', async () => {
      for (const node of cluster.nodes) node.kill();
      const client = cluster.client();
      const stop = new AbortController();
      const interrupted = client.watch('/a', { signal: stop.signal }).next();
      const candidate = client.elect('a', 'me', { signal: stop.signal });
      const work = client.once('a', '2027', () => {}, { signal: stop.signal });
      const nextUpdate = client.watch('/a').next();
      const cache = client.cached('/a');
      const registration = client.register('a', { id: 'a', address: 'a' });
      stop.abort();
      for (const call of [interrupted, candidate, work])
        expect(await failureOf<ClientError>(call)).to.include({ name: 'AbortError' });
      const failures = Promise.all([
        failureOf<ClientError>(cache.ready),
        failureOf<ClientError>(registration),
      ]);
      await client.close();
      expect(await nextUpdate).to.deep.equal({ value: undefined, done: true });
      for (const failure of await failures) expect(failure).to.include({ code: 'SHUTTING_DOWN' });
    });

    long.it(
      'with a client timeout, waiting calls reject, but settings, lead(), once() and unawaited caches keep retrying',
      async () => {
        await cluster.client().set('/late/size', '7');
        for (const node of cluster.nodes) node.kill();
        const client = cluster.client(undefined, { timeout: 200 }).namespace('/late/');
        const cache = client.cached('');
        const settings = client.settings('/', { size: 1 });
        const work = [client.lead('a', 'me', async () => true), client.once('a', '2027', () => {})];
        const calls = [
          client.cached('/a').ready,
          client.services('a').ready,
          client.watch('/a').next(),
          client.watchCluster().next(),
          client.register('a', { id: 'a', address: 'a' }),
          client.elect('a', 'me'),
        ];
        for (const failure of await Promise.all(calls.map(call => failureOf<ClientError>(call))))
          expect(failure).to.include({ code: 'NODE_UNREACHABLE' });

        await Promise.all(cluster.nodes.map(node => node.start()));
        expect(await Promise.all(work)).to.deep.equal([true, true]);
        await eventually('both are loaded', () => cache.get('size') === '7' && settings.size === 7);
      },
    );

    long.it(
      'a standby with an explicit timeout campaigns again after an outage that outlasts its lease',
      async () => {
        const holder = await cluster.client().elect('standby', 'first', { ttl: 600 });
        const client = cluster.client(undefined, { timeout: 3_000 });
        let isWaiting = false;
        const options = { ttl: 1, onWait: () => (isWaiting = true) };
        const standby = client.elect('standby', 'second', options);
        await eventually('the standby waits', () => isWaiting);
        for (const node of cluster.nodes) node.kill();
        const hasWarned = eventually('the standby says that it waits', () =>
          warnings.some(warning => warning.includes('a candidate in the election "standby" waits')),
        );
        await Promise.race([hasWarned, standby]);
        await Promise.all(cluster.nodes.map(node => node.start()));
        await cluster.leader();
        await holder.resign();
        expect((await standby).isHeld).to.equal(true);
      },
    );

    long.it('with failFast, no call waits for the cluster', async () => {
      for (const node of cluster.nodes) node.kill();
      const client = cluster.client(undefined, { failFast: true });
      const calls = [
        client.cached('/a').ready,
        client.watch('/a').next(),
        client.elect('a', 'me'),
        client.once('a', '2027', () => {}),
      ];
      for (const failure of await Promise.all(calls.map(call => failureOf<ClientError>(call))))
        expect(failure).to.include({ code: 'NODE_UNREACHABLE' });
    });

    it('a cache without a reachable node keeps its entries, and is marked as stale', async () => {
      const client = cluster.client();
      await client.set('/kept/a', '1');
      const cache = client.cached('/kept/');
      await cache.ready;
      for (const node of cluster.nodes) node.kill();
      await eventually('the cache is stale', () => !cache.isCurrent);
      expect(cache.get('/kept/a')).to.equal('1');
      await Promise.all(cluster.nodes.map(node => node.start()));
      await eventually('the cache is current again', () => cache.isCurrent);
    });
  }),
);
