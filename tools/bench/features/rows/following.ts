/* Whatever follows keys, during a burst in which each change has its own revision. */
import assert from 'node:assert/strict';
import { basename, join } from 'node:path';
import { input, rowsOf, unrelated } from '../dimensions.ts';
import { type Fixture, times } from '../fixture.ts';
import type { Row } from '../row.ts';
import type { Store } from '../store.ts';

const BURST_CHANGES = 200;

function writeEach(store: Store, keys: readonly string[], value: string): Promise<unknown> {
  return store.lines(keys.map(key => ({ op: 'set', key, value })));
}

function keysIn(prefix: string, count: number): string[] {
  return times(count, index => `${prefix}k${index}`);
}

function cachedRows(feature: string, hasFile: boolean): Row[] {
  const dimensions = { changes: input(BURST_CHANGES), unchangedKeys: unrelated(2_000) };
  return rowsOf('library', feature, dimensions, async (fixture, { changes, unchangedKeys }) => {
    const store = await fixture.start();
    await store.fill(fixture.entries('/app/unchanged/', unchangedKeys));
    const cache = store.client.cached(
      '/app/',
      hasFile ? { cacheFile: join(fixture.directory, 'cache') } : {},
    );
    await cache.ready;
    const keys = keysIn('/app/', changes);
    return async run => {
      await writeEach(store, keys, String(run));
      await store.client.sync();
      assert.equal(cache.get(`/app/k${changes - 1}`), String(run));
    };
  });
}

/** `sourceOf` returns the prefix or the template, which must give a line `NAME: VALUE` for each key. */
function renderingRows(feature: string, sourceOf: (fixture: Fixture, keys: string[]) => string): Row[] {
  return rowsOf('cli', feature, { changedKeys: input(BURST_CHANGES) }, async (fixture, { changedKeys }) => {
    const store = await fixture.start();
    const keys = keysIn('/app/', changedKeys);
    await writeEach(store, keys, 'first');
    const then = `grep -q 'k${changedKeys - 1}: new' out.yaml && echo complete || echo partial`;
    const flags = ['--out', 'out.yaml', '--watch', '--quiet', '--then', then];
    const command = store.spawn(['render', sourceOf(fixture, keys), ...flags]);
    await command.waitFor('partial');
    return {
      prepare: () => Promise.all([writeEach(store, keys.slice(-1), 'old'), command.waitFor('partial')]),
      work: run => Promise.all([writeEach(store, keys, `new${run}`), command.waitFor('complete')]),
    };
  });
}

export const FOLLOWING_ROWS: readonly Row[] = [
  ...cachedRows('updates of cached', false),
  ...cachedRows('updates of a cache file', true),

  ...rowsOf('library', 'start of a cache file', { keys: input(1_000) }, async (fixture, { keys }) => {
    const store = await fixture.start();
    await store.fill(fixture.entries('/app/', keys));
    return async run => {
      const cache = store.client.cached('/app/', { cacheFile: join(fixture.directory, `cache${run}`) });
      await cache.ready;
      cache.close();
      assert.equal(cache.size, keys);
    };
  }),

  ...rowsOf(
    'library',
    'updates of settings',
    { changes: input(BURST_CHANGES), layers: input(2), otherSettings: unrelated(200) },
    async (fixture, { changes, layers, otherSettings }) => {
      const store = await fixture.start();
      const prefixes = times(layers, index => `/layer${index}/`);
      const names = keysIn('', otherSettings + 1);
      for (const prefix of prefixes) await store.fill(names.map(name => [prefix + name, '-1']));
      const settings = store.client.settings(prefixes, Object.fromEntries(names.map(name => [name, 0])));
      await settings.$ready;
      const key = `${prefixes.at(-1)}k0`;
      const writes = times(changes, index => ({ op: 'set', key, value: String(index + 1) }));
      return async () => {
        await store.lines(writes);
        await store.client.sync();
        assert.equal(settings.k0, changes);
      };
    },
  ),

  ...rowsOf(
    'library',
    'updates of an imported object setting',
    { members: input(10), otherKeys: unrelated(500) },
    async (fixture, { members, otherKeys }) => {
      const store = await fixture.start();
      const limits = Object.fromEntries(keysIn('', members).map(name => [name, 0]));
      await store.run(['import', fixture.file('app.json', JSON.stringify({ limits })), '--prefix', '/app/']);
      await store.fill(fixture.entries('/app/other/', otherKeys));
      const settings = store.client.settings('/app/', { limits: {} as Record<string, number> });
      await settings.$ready;
      const writes = times(50, index => ({ op: 'set', key: '/app/limits/k0', value: String(index + 1) }));
      return async () => {
        await store.lines(writes);
        await store.client.sync();
        assert.equal(settings.limits.k0, writes.length);
      };
    },
  ),

  ...rowsOf(
    'library',
    'watch',
    { changes: input(100), watchers: input(5), otherWatchers: unrelated(200) },
    async (fixture, { changes, watchers, otherWatchers }) => {
      const store = await fixture.start();
      const open = async (prefix: string) => {
        const updates = store.client.watch(prefix, { initial: true });
        await updates.next();
        return updates;
      };
      for (const prefix of keysIn('/other/', otherWatchers)) void (await open(prefix)).next().catch(() => {});
      const watches = await Promise.all(times(watchers, () => open('/app/')));
      const keys = keysIn('/app/', changes);
      const readAll = async (updates: AsyncIterator<unknown>) => {
        for (const _ of keys) assert(!(await updates.next()).done);
      };
      return run => Promise.all([writeEach(store, keys, String(run)), ...watches.map(readAll)]);
    },
  ),

  ...rowsOf('cli', 'watch', { changes: input(BURST_CHANGES) }, async (fixture, { changes }) => {
    const store = await fixture.start();
    const { rev } = await store.client.set('/app/first', '');
    const command = store.spawn(['watch', '/app/', '--from', String(rev)]);
    await command.waitFor('/app/first');
    const keys = [...keysIn('/app/', changes), '/app/last'];
    return run => Promise.all([writeEach(store, keys, String(run)), command.waitFor('/app/last')]);
  }),

  ...renderingRows('render --watch', () => '/app/'),
  ...renderingRows('render --watch of single keys', (fixture, keys) =>
    fixture.file('app.liquid', keys.map(key => `${basename(key)}: {{ "${key}" | key }}\n`).join('')),
  ),

  ...rowsOf('cli', 'env --watch', { overriddenKeys: input(100) }, async (fixture, { overriddenKeys }) => {
    const store = await fixture.start();
    const keys = [...keysIn('/base/', overriddenKeys), '/base/run'];
    await writeEach(store, [...keys, ...keysIn('/top/', overriddenKeys)], 'first');
    // The meter's signal for a garbage collection is forwarded to the child.
    const script = 'trap "" USR2; echo "has $RUN"; exec sleep 120';
    const command = store.spawn(['env', '/base/', '/top/', '--watch', '--', 'sh', '-c', script]);
    await command.waitFor('has first');
    return run => Promise.all([writeEach(store, keys, String(run)), command.waitFor(`has ${run}`)]);
  }),
];
