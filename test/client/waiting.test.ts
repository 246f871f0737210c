import { expect } from 'chai';
import type { ClientError } from '../../client/client.ts';
import { eventually, timeoutFactor } from '../shared/cluster.ts';
import { long } from '../shared/long.ts';
import { ProcessCluster, SINGLE_NODE_IF_QUICK } from '../shared/process-cluster.ts';
import { failureOf } from '../shared/scripted-server.ts';
import { collectProcessWarnings } from '../shared/warnings.ts';

/** A request timeout in milliseconds that is short enough for a test to wait out. */
const shortTimeout = () => Math.ceil(200 * timeoutFactor());

describe('a client that starts before its cluster', function () {
  this.timeout(90_000).slow(20_000);
  const fixture = ProcessCluster.forSuite(SINGLE_NODE_IF_QUICK);

  const warnings = collectProcessWarnings(/^RaftlineWarning: /);

  long.it(
    'without a timeout, caches, watches, services, registrations, candidates and once() wait for the cluster, with a warning',
    async () => {
      await fixture.client().set('/early/level', 'debug');
      await Promise.all(fixture.cluster.nodes.map(node => node.kill()));
      const client = fixture.client();
      const cache = client.cached('/early/');
      const loaded = cache.ready;
      const services = client.services('early');
      const update = client.watch('/early/w').next();
      const registration = client.register('early', { id: 'one', address: '10.0.0.1:80' });
      const leadership = client.elect('early', 'me');
      const work = client.once('early', 'run', () => {});
      const rejected = await failureOf<ClientError>(client.get('/early/level'));
      expect(rejected, 'a single request still has its time').to.include({ code: 'NODE_UNREACHABLE' });
      for (const subject of [
        'the watch of "/early/"',
        'the watch of "/early/w"',
        'the watch of "/services/early/"',
        'the registration of "early/one"',
        'a candidate in the election "early"',
        'the work "once/early/run"',
      ]) {
        const message = `RaftlineWarning: ${subject} waits for the store: no node is reachable: `;
        await eventually(`${subject} says that it waits`, () =>
          warnings.some(warning => warning.startsWith(message)),
        );
      }
      expect(cache.isCurrent).to.equal(false);

      await Promise.all(fixture.cluster.nodes.map(node => node.start()));
      await loaded;
      expect(cache.get('/early/level')).to.equal('debug');
      expect(cache.isCurrent).to.equal(true);
      expect((await registration).isThere).to.equal(true);
      expect((await leadership).isHeld).to.equal(true);
      expect(await work).to.equal(true);
      await eventually('the instance is found', () => services.list().length === 1);
      const writer = fixture.client();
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

  it('a call that waits for the cluster ends when it is aborted or the client is closed', async () => {
    await Promise.all(fixture.cluster.nodes.map(node => node.kill()));
    const client = fixture.client();
    const stop = new AbortController();
    const interrupted = client.watch('/a', { signal: stop.signal }).next();
    const candidate = client.elect('a', 'me', { signal: stop.signal });
    const work = client.once('a', 'run', () => {}, { signal: stop.signal });
    const nextUpdate = client.watch('/a').next();
    const cache = client.cached('/a');
    const registration = client.register('a', { id: 'a', address: 'a' });
    stop.abort();
    for (const call of [interrupted, candidate, work])
      expect(await failureOf<ClientError>(call)).to.include({ name: 'AbortError' });
    const failures = Promise.all([failureOf<ClientError>(cache.ready), failureOf<ClientError>(registration)]);
    await client.close();
    expect(await nextUpdate).to.deep.equal({ value: undefined, done: true });
    for (const failure of await failures) expect(failure).to.include({ code: 'SHUTTING_DOWN' });
  });

  long.it(
    'with a client timeout, waiting calls reject, but settings, lead(), once() and unawaited caches keep retrying',
    async () => {
      await fixture.client().set('/late/size', '7');
      await Promise.all(fixture.cluster.nodes.map(node => node.kill()));
      const client = fixture.client(undefined, { timeout: shortTimeout() }).namespace('/late/');
      const cache = client.cached('');
      const settings = client.settings('/', { size: 1 });
      const work = [client.lead('a', 'me', async () => true), client.once('a', 'run', () => {})];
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

      await Promise.all(fixture.cluster.nodes.map(node => node.start()));
      expect(await Promise.all(work)).to.deep.equal([true, true]);
      await eventually('both are loaded', () => cache.get('size') === '7' && settings.size === 7);
    },
  );

  long.it(
    'a standby with an explicit timeout campaigns again after an outage that outlasts its lease',
    async () => {
      const holder = await fixture.client().elect('standby', 'first', { ttl: 600 });
      // The standby must join the queue within this timeout, which the outage then outlasts.
      const client = fixture.client(undefined, { timeout: 3_000 });
      let isWaiting = false;
      const options = { ttl: 1, onWait: () => (isWaiting = true) };
      const standby = client.elect('standby', 'second', options);
      await eventually('the standby waits', () => isWaiting);
      await Promise.all(fixture.cluster.nodes.map(node => node.kill()));
      const hasWarned = eventually('the standby says that it waits', () =>
        warnings.some(warning => warning.includes('a candidate in the election "standby" waits')),
      );
      await Promise.race([hasWarned, standby]);
      await Promise.all(fixture.cluster.nodes.map(node => node.start()));
      await fixture.leader();
      await holder.resign();
      expect((await standby).isHeld).to.equal(true);
    },
  );

  long.it('with failFast, no call waits for the cluster', async () => {
    await Promise.all(fixture.cluster.nodes.map(node => node.kill()));
    const client = fixture.client(undefined, { failFast: true });
    const calls = [
      client.cached('/a').ready,
      client.watch('/a').next(),
      client.elect('a', 'me'),
      client.once('a', 'run', () => {}),
    ];
    for (const failure of await Promise.all(calls.map(call => failureOf<ClientError>(call))))
      expect(failure).to.include({ code: 'NODE_UNREACHABLE' });
  });

  long.it('a cache without a reachable node keeps its entries, and is marked as stale', async () => {
    const client = fixture.client();
    await client.set('/kept/a', '1');
    const cache = client.cached('/kept/');
    await cache.ready;
    await Promise.all(fixture.cluster.nodes.map(node => node.kill()));
    await eventually('the cache is stale', () => !cache.isCurrent);
    expect(cache.get('/kept/a')).to.equal('1');
    await Promise.all(fixture.cluster.nodes.map(node => node.start()));
    await eventually('the cache is current again', () => cache.isCurrent);
  });
});
