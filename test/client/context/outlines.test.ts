import { readFileSync } from 'node:fs';
import { expect } from 'chai';
import type { Client } from '../../../client/client.ts';
import { eventually } from '../../shared/cluster.ts';
import { slow } from '../../shared/long.ts';
import { advance, simulated } from '../../shared/simulated.ts';
import { TestCluster } from '../../shared/test-cluster.ts';

const OUTLINE = '/app/.raftline-outline';

describe(
  'the outlines of a prefix',
  simulated(() => {
    const cluster = TestCluster.forEachTest({ nodes: 1 });
    let client: Client;
    beforeEach(async () => {
      client = cluster.client();
      await client.set(OUTLINE, '{"port":"number"}');
      await client.set('/app/port', '80');
    });

    const keysOf = (items: readonly { readonly key: string }[]) => items.map(({ key }) => key);

    async function collect<Item>(items: AsyncIterable<Item>): Promise<Item[]> {
      const all: Item[] = [];
      for await (const item of items) all.push(item);
      return all;
    }

    it('are left out of its lists, also of past ones and in a namespace', async () => {
      expect({
        keys: await collect(client.list('/app/', { limit: 1 })),
        entries: keysOf(await collect(client.list('/', { values: true }))),
        past: keysOf(await collect(client.listAt('/app/', 2))),
        namespace: await collect(client.namespace('/app/').list()),
      }).to.deep.equal({
        keys: ['/app/port'],
        entries: ['/app/port'],
        past: ['/app/port'],
        namespace: ['port'],
      });
    });

    it('are in a list of the whole store or of their own key, and in a range', async () => {
      expect({
        store: await collect(client.list()),
        own: await collect(client.list(OUTLINE)),
        range: keysOf((await client.range('/app/', { to: '/app0' })).entries),
      }).to.deep.equal({ store: [OUTLINE, '/app/port'], own: [OUTLINE], range: [OUTLINE, '/app/port'] });
    });

    async function firstUpdate(...args: Parameters<Client['watch']>) {
      for await (const update of client.watch(...args))
        return { rev: update.rev, keys: keysOf(update.type === 'reset' ? update.entries : update.events) };
      return undefined;
    }

    it('are left out of its watch, where a revision with nothing else is only progress', async () => {
      expect({
        initial: await firstUpdate('/app/', { initial: true }),
        events: await firstUpdate('/app/', { from: 1 }),
        progress: await firstUpdate('/app/', { from: 1, progress: true }),
      }).to.deep.equal({
        initial: { rev: 2, keys: ['/app/port'] },
        events: { rev: 2, keys: ['/app/port'] },
        progress: { rev: 1, keys: [] },
      });
    });

    it('are in a watch of the whole store or of their own key', async () => {
      for (const target of ['', { key: OUTLINE }])
        expect(await firstUpdate(target, { from: 1 })).to.deep.equal({ rev: 1, keys: [OUTLINE] });
    });

    it('are printed by list only for the whole store', async () => {
      const list = async (...args: string[]) => (await cluster.run('list', ...args)).out;
      expect({
        keys: await list('/app/'),
        values: await list('/app/', '--values'),
        json: JSON.parse(await list('/app/', '--json')).keys,
        store: await list(),
      }).to.deep.equal({
        keys: '/app/port\n',
        values: '/app/port\t80\n',
        json: ['/app/port'],
        store: `${OUTLINE}\n/app/port\n`,
      });
    });

    it('are not printed by watch', async () => {
      const watcher = cluster.launch('watch', '/app/', '--from', '1');
      await advance(500);
      await watcher.terminate();
      expect(watcher.output).to.equal('2\tset\t/app/port\t80\n');
    });

    it('are exported, moved and removed with it', async () => {
      for (const flags of [[], ['--rev', '2']])
        expect((await cluster.run('export', '/app/', ...flags)).out).to.include(OUTLINE);
      await cluster.run('move', '/app/', '/shop/');
      expect(await collect(client.list())).to.deep.equal(['/shop/.raftline-outline', '/shop/port']);
      await cluster.run('remove', '/shop/', '--prefix');
      expect(await collect(client.list())).to.deep.equal([]);
    });

    it('count among the keys that a removal of "/" must be confirmed for', async () => {
      await client.remove('/app/port');
      expect((await cluster.run('remove', '/', '--prefix')).err).to.include('1 key begins with /');
      expect(await collect(client.list())).to.deep.equal([OUTLINE]);
    });

    it('are not among the entries or changes of a cache, which reads them by their own key', async () => {
      const cache = client.cached('/app/');
      const changes: string[][] = [];
      cache.onChange(changed => changes.push(keysOf(changed)));
      await cache.ready;
      await client.set(OUTLINE, '{"port":"string"}');
      await client.sync();
      expect({
        keys: keysOf(cache.entries()),
        size: cache.size,
        changes,
        outline: cache.get(OUTLINE),
      }).to.deep.equal({
        keys: ['/app/port'],
        size: 1,
        changes: [['/app/port']],
        outline: '{"port":"string"}',
      });
      await client.remove({ prefix: '/app/' });
      await client.sync();
      expect(cache.size).to.equal(0);
    });

    it('are in a cache of the whole store', async () => {
      const cache = client.cached('');
      await cache.ready;
      expect(keysOf(cache.entries())).to.deep.equal([OUTLINE, '/app/port']);
    });

    slow.it('make the command of watch run, but are not in its input', async () => {
      const log = cluster.write('log', '');
      const watcher = cluster.launch('watch', '/app/', '--', 'sh', '-c', `cat >> ${log}`);
      const inputKeys = () => readFileSync(log, 'utf8').match(/(?<="key":")[^"]+/g) ?? [];
      await advance(500);
      await client.set(OUTLINE, '{"port":"string"}');
      await eventually('the command has run twice', () => inputKeys().length >= 2);
      expect(inputKeys()).to.deep.equal(['/app/port', '/app/port']);
      await watcher.terminate();
    });
  }),
);
