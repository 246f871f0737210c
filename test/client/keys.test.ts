import { expect } from 'chai';
import { type ClientError, connect } from '../../client/client.ts';
import { eventually } from '../shared/cluster.ts';
import { slow } from '../shared/long.ts';
import { collect, failureOf } from '../shared/scripted-server.ts';
import { simulated } from '../shared/simulated.ts';
import { TestCluster } from '../shared/test-cluster.ts';

describe(
  'convenience methods for keys',
  simulated(() => {
    const cluster = TestCluster.forSuite();

    it('a key can be written with a TTL, and a rejected write leaves no lease behind', async () => {
      const client = cluster.client();
      await client.set('/short/ttl', '1', { ttl: 600 });
      const { lease = 0 } = await client.get('/short/ttl');
      expect(await client.revoke(lease)).to.include({ ttl: 600, removed: 1 });
      const rejected = client.set('/short/ttl', '1', { ttl: 60, if: { exists: true } });
      expect(await failureOf<ClientError>(rejected)).to.include({ code: 'CONFLICT' });
      await eventually('the lease has expired', async () => (await collect(client.leases())).length === 0);
      const withTtlAndLease = client.set('/short/ttl', '1', { ttl: 60, lease: 1 });
      expect(await failureOf<ClientError>(withTtlAndLease)).to.include({ code: 'BAD_REQUEST' });
    });

    slow.it('only one of several concurrent creates of a key succeeds', async () => {
      const clients = Array.from({ length: 5 }, () => cluster.client());
      const created = await Promise.all(
        clients.map((client, index) => client.create('/short/new', String(index))),
      );
      expect(created.filter(Boolean)).to.have.length(1);
      const [client] = clients as [(typeof clients)[0]];
      expect((await client.get('/short/new')).value).to.equal(String(created.indexOf(true)));
      const withCondition = client.create('/short/new', '1', { if: { exists: true } } as object);
      expect(await failureOf<ClientError>(withCondition)).to.include({ code: 'BAD_REQUEST' });
    });

    it('getMany() returns entries in the order of the requested keys', async () => {
      const client = cluster.client();
      await client.set('/short/a', '1');
      const [missing, a] = await client.getMany(['/short/missing', '/short/a']);
      expect([missing.value, a.value]).to.deep.equal([null, '1']);
    });

    it('each result of a txn has the type of its operation', async () => {
      const client = cluster.client();
      await client.set('/short/t', '1');
      const reply = await client.txn({
        if: { key: '/short/t', value: '1' },
        then: [
          { op: 'set', key: '/short/t', value: '2' },
          { op: 'get', key: '/short/t' },
        ],
        else: [{ op: 'list', prefix: '/short/t' }],
      });
      if (!reply.succeeded) throw new Error(`there are other keys: ${reply.results[0].keys}`);
      const [written, read] = reply.results;
      const mod: number = written.mod;
      const value: string | null = read.value;
      expect([mod, value]).to.deep.equal([reply.rev, '2']);
    });

    it('connect() without addresses throws an error that explains how to pass them', () => {
      for (const addresses of [undefined, null])
        expect(() => connect(addresses as never)).to.throw(/^no node addresses were given: pass them/);
    });
  }),
);

describe(
  'a namespace of the client',
  simulated(() => {
    const cluster = TestCluster.forSuite();

    slow.it('a namespace stores its keys under its prefix, with or without a leading slash', async () => {
      const client = cluster.client();
      const app = client.namespace('/app/');
      await client.set('/other', '1');
      await app.set('a', '1');
      await app.set('/b/c', '2');
      expect(await collect(client.list('/app'))).to.deep.equal(['/app/a', '/app/b/c']);
      expect(await collect(app.list())).to.deep.equal(['a', 'b/c']);
      expect(await collect(app.list('/', { limit: 1 }))).to.deep.equal(['/a', '/b/c']);
      expect(await collect(app.list('', { values: true, limit: 1 }))).to.have.length(2);
      expect(await app.get('b/c')).to.include({ key: 'b/c', value: '2' });
      expect((await app.history('a')).events.map(({ key }) => key)).to.deep.equal(['a']);
      expect(JSON.parse(await app.requestLine('get', { key: 'a' }))).to.include({ key: 'a', value: '1' });
      expect((await client.namespace('/app').namespace('b').get('c')).value).to.equal('2');
      expect(await app.remove({ prefix: '' })).to.include({ removed: 2 });
      expect((await client.get('/other')).value).to.equal('1');
    });

    it('every key that a namespace lists can be read back, even if it begins with a slash', async () => {
      const client = cluster.client();
      const names = ['/odd//a', '/odd//b', '/odd/a', '/odd/b'];
      for (const name of names) await client.set(name, name);
      const oddNamespace = client.namespace('/odd');
      const listed = await collect(oddNamespace.list('', { limit: 1 }));
      expect(listed).to.have.length(names.length);
      expect(await Promise.all(listed.map(async name => (await oddNamespace.get(name)).value))).to.deep.equal(
        names,
      );
    });

    slow.it(
      'conditions, transactions, watches, caches and settings are scoped to the namespace',
      async () => {
        const client = cluster.client();
        const app = client.namespace('/full/');
        const cache = app.cached('');
        const settings = app.settings('', { size: 1 });
        await Promise.all([cache.ready, settings.$ready]);
        const updates = app.watch('/', { initial: true });
        expect((await updates.next()).value).to.deep.include({ type: 'reset', entries: [] });
        await app.transaction(async tx => {
          tx.set('size', String(Number(await tx.get('size')) + 5));
        });
        const { value } = await updates.next();
        expect(value?.type === 'events' && value.events[0]).to.include({ key: '/size', value: '5' });
        await updates.return();
        await eventually(
          'the cache and the settings have the value',
          () => cache.get('size') === '5' && settings.size === 5,
        );
        const condition = { key: 'size', value: '5' };
        const { results } = await app.txn({
          if: condition,
          then: [
            { op: 'get', key: '/size' },
            { op: 'list', values: true },
          ],
        });
        expect(results[0]).to.include({ key: '/size', value: '5' });
        expect(results[1]?.entries).to.have.length(1);
        expect((await app.set('other', '1', { if: condition })).ok).to.equal(true);
      },
    );

    it('a transaction in a namespace reads what it has written, with or without a slash before the key', async () => {
      const app = cluster.client().namespace('/spelt/');
      await app.set('a', '1');
      const read = await app.transaction(async tx => {
        const before = await tx.get('/a');
        tx.set('a', '2');
        const after = await tx.get('/a');
        tx.remove('/a');
        return [before, after, await tx.get('a')];
      });
      expect(read).to.deep.equal(['1', '2', null]);
      expect((await app.get('a')).value).to.equal(null);
    });

    slow.it('locks, elections and services in a namespace are separate from those outside it', async () => {
      const client = cluster.client();
      const app = client.namespace('/apart/');
      const outer = await client.lock('job');
      const namespacedLock = await app.lock('job', { wait: 0 });
      await app.set('job', 'done', { if: namespacedLock.guard });
      expect(await collect(client.list('/apart/locks/job/'))).to.have.length(1);
      await app.register('web', { id: 'a', address: '10.0.0.1:80' });
      expect([...(await app.serviceCounts())]).to.deep.equal([['web', 1]]);
      expect([...(await client.serviceCounts())]).to.deep.equal([]);
      await namespacedLock.release();
      await outer.release();
      await app.close();
      expect(await failureOf<ClientError>(client.get('/a'))).to.include({ code: 'SHUTTING_DOWN' });
    });
  }),
);
