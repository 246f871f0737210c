import { expect } from 'chai';
import { Client, connect } from '../../client/client.ts';
import { NAMESPACE, Namespace } from '../../client/context/namespace.ts';
import { RootContext } from '../../client/root.ts';
import { long } from '../shared/long.ts';
import { collect, startScriptedServer } from '../shared/scripted-server.ts';
import { date, now, simulated } from '../shared/simulated.ts';
import { UNREACHABLE_ADDRESS } from '../shared/test-cluster.ts';
import { closeAfterEach } from './closing.ts';
import { flush, outcomeOf } from './outcome.ts';
import { ScriptedContext } from './scripted-context.ts';

long.describe(
  'the methods of a client',
  simulated(() => {
    let context: ScriptedContext;
    beforeEach(() => {
      context = new ScriptedContext();
    });

    const closeLater = closeAfterEach();
    const scriptedClient = () => new Client([], { [NAMESPACE]: { root: context, context } } as never);

    it('each method rejects an unknown option before it sends anything', async () => {
      const client = scriptedClient();
      const options = { tiemout: 1 } as never;
      const calls = [
        () => client.create('/k', 'v', options),
        () => client.transaction(() => {}, options),
        () => client.watch('/', options),
        () => client.changes('/', options),
        () => client.lock('a', options),
        () => client.withLock('a', () => {}, options),
        () => client.elect('a', 'v', options),
        () => client.lead('a', 'v', async () => {}, options),
        () => client.register('a', { id: 'a', address: 'a' }, options),
        () => connect(UNREACHABLE_ADDRESS, options),
        () => closeLater(connect(UNREACHABLE_ADDRESS)).ping(options),
      ];
      const outcomes = calls.map(call => outcomeOf((async () => call())()));
      await flush();
      expect(outcomes.map(({ error }) => error?.failure.field)).to.deep.equal(calls.map(() => 'tiemout'));
      expect(() => client.watch('/', { if: {} } as never)).to.throw('has no option');
      client.watch('/', { tiemout: undefined } as never);
    });

    it('the timeout and the signal of a call are its options, and the rest are its fields', async () => {
      const client = scriptedClient();
      const options = { timeout: 9, signal: new AbortController().signal };
      const calls: [string, () => unknown, object][] = [
        ['range', () => client.range('/a', { to: '/b', ...options }), { key: '/a', to: '/b' }],
        ['list', () => client.list('/a', { limit: 2, ...options }).next(), { prefix: '/a', limit: 2 }],
        ['txn', () => client.txn({ then: [] }, { message: 'why', ...options }), { then: [], message: 'why' }],
        ['purge', () => client.purge('/a', options), { key: '/a' }],
        ['purge', () => client.purge({ prefix: '/a' }, options), { prefix: '/a' }],
        ['remove', () => client.remove({ prefix: '/a' }, options), { prefix: '/a' }],
        ['changes', () => client.changes('/a', options).next(), { prefix: '/a', limit: 10_000 }],
        ['changes', () => client.changes({ key: '/a' }, options).next(), { key: '/a', limit: 10_000 }],
      ];
      for (const [op, call, fields] of calls) {
        call();
        const request = await context.take(op);
        expect([request.fields, request.options]).to.deep.equal([fields, options]);
      }
    });

    it('list() and leases() follow all pages, and create() passes on errors other than CONFLICT', async () => {
      const client = scriptedClient();
      const [keys, leases] = [collect(client.list()), collect(client.leases())];
      await context.answer('list', { keys: ['a'], next: 'a' });
      await context.answer('leases', { leases: [1], next: 2 });
      await context.answer('list', { keys: ['b'], next: null }, { after: 'a' });
      await context.answer('leases', { leases: [2], next: null }, { from: 2 });
      const created = outcomeOf(client.create('/k', 'v'));
      await context.refuse('set', 'DENIED');
      expect([await keys, await leases, created.error?.code]).to.deep.equal([['a', 'b'], [1, 2], 'DENIED']);
    });

    it('a watch hides only the closing of its own client', async () => {
      const client = scriptedClient();
      const first = outcomeOf(client.watch({ key: '/k' }).next());
      await flush();
      await context.stream.end('SHUTTING_DOWN', { retry: false });
      const second = outcomeOf(client.watch('/').next());
      await context.close();
      await context.stream.end('DENIED');
      expect([first.error?.code, second.error?.code]).to.deep.equal(['SHUTTING_DOWN', 'DENIED']);
    });

    it('requestLine() returns the line as the node sent it, except in a namespace', async () => {
      const node = closeLater(
        await startScriptedServer(({ id, key }, socket) =>
          socket.write(`{"id":${id}, "ok":true,"key":"${key}"}\n`),
        ),
      );
      const client = closeLater(connect(node.address));
      expect(await client.requestLine('get', { key: '/k' })).to.equal('{"id":1, "ok":true,"key":"/k"}');
      expect(await client.namespace('/a').requestLine('get', { key: '/k' })).to.equal(
        '{"id":2,"ok":true,"key":"/k"}',
      );
      expect(() => client.on('typo' as never, () => {})).to.throw('unknown event');
    });

    it('clients choose their first address at random, unless shuffle is false', () => {
      const choices = (options: object) =>
        new Set(Array.from({ length: 40 }, () => connect('a:1,b:1', options).address)).size;
      expect([choices({}), choices({ shuffle: false })]).to.deep.equal([2, 1]);
    });

    it('close() ends each handle once, waits one second, and reports the latest expiry of those that are left', async () => {
      const root = new RootContext(UNREACHABLE_ADDRESS, {});
      const [start, startDate] = [now(), date()];
      let ends = 0;
      for (const until of [() => start + 9_000, () => start + 5_000, undefined])
        root.endOnClose(
          () =>
            new Promise(() => {
              ends += 1;
            }),
          until,
        );
      await Promise.all([root.close(), root.close()]);
      expect([ends, Math.round((now() - start) / 100)]).to.deep.equal([3, 10]);
      expect(Date.parse(String(root.unreleased?.failure.until))).to.be.closeTo(startDate + 9_000, 2);
    });

    it('a namespace fails over and registers handles through its parent, and leaves other operations alone', async () => {
      const namespace = new Namespace(context, '/app');
      namespace.switchNode('why');
      namespace.open('watch', { cluster: true, key: 'x' }, undefined as never);
      const hello = namespace.request('hello', { key: 'x' });
      await context.answer('hello', { key: '/app/x' }, { key: 'x' });
      expect([context.switchReasons, context.stream.fields.key, (await hello).key]).to.deep.equal([
        ['why'],
        'x',
        '/app/x',
      ]);
    });

    it('a namespace treats the cursor of `list` as a key, and that of `changes` as opaque', async () => {
      const namespace = new Namespace(context, '/app');
      const listed = namespace.request('list', { after: 'a' });
      await context.answer(
        'list',
        { keys: ['/app/b'], next: '/app/b' },
        { prefix: '/app/', after: '/app/a' },
      );
      expect(await listed).to.deep.equal({ ok: true, rev: 1, keys: ['b'], next: 'b' });
      const changes = namespace.request('changes', { prefix: '/', after: '7:1' });
      await context.answer(
        'changes',
        { changes: [{ key: '/app/b' }, { type: 'access' }], next: '9:1' },
        { after: '7:1' },
      );
      expect(await changes).to.deep.equal({
        ok: true,
        rev: 1,
        changes: [{ key: '/b' }, { type: 'access' }],
        next: '9:1',
      });
    });

    it('a namespace prefixes range conditions and both branches, and strips the results of the branch that ran', async () => {
      const namespace = new Namespace(context, '/app');
      const conditions = [
        { key: 'a', to: 'c' },
        { key: 'a', to: 'a' },
        { key: '/b', to: '/b' },
        { key: 'a' },
        { mod: 1 },
      ];
      for (const [succeeded, key] of [
        [true, '/k'],
        [false, 'k'],
      ] as const) {
        const result = namespace.request('txn', {
          if: conditions,
          then: [{ op: 'get', key: '/k' }],
          else: [{ op: 'get', key: 'k' }],
        });
        await context.answer(
          'txn',
          { succeeded, results: [{ key: '/app/k' }] },
          {
            if: [
              { key: '/app/a', to: '/app/c' },
              { key: '/app/a', to: '/app/a' },
              { key: '/app/b', to: '/app/b' },
              { key: '/app/a' },
              { mod: 1 },
            ],
            else: [{ op: 'get', key: '/app/k' }],
          },
        );
        expect((await result).results).to.deep.equal([{ key }]);
      }
    });
  }),
);
