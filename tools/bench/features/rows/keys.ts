import assert from 'node:assert/strict';
import { type Fixture, times } from '../fixture.ts';
import type { Row, Work } from '../row.ts';
import type { Store } from '../store.ts';

const countLines = (text: string) => text.split('\n').length - 1;

/** Policies of other prefixes than `/app/`. */
async function addOtherPolicies(fixture: Fixture, store: Store, count: number): Promise<void> {
  const prefixes = times(count, index => `/${fixture.text(6)}${index}/`);
  await store.lines(prefixes.map(prefix => ({ op: 'set-policy', prefix, sensitive: ['**/password'] })));
}

function setWork(store: Store, key: string, value: string): Work {
  return async () => assert.match((await store.run(['set', key, '-'], { input: value })).stdout, /is set/);
}

/** Each key is a secret by its name, so that the review before the write has most to do. */
async function txnWork(fixture: Fixture, store: Store, count: number): Promise<Work> {
  await store.client.setPolicy('/app/', { sensitive: ['**/password'] });
  const then = fixture
    .entries('/app/', count)
    .map(([key, value]) => ({ op: 'set', key: `${key}/password`, value }));
  const input = JSON.stringify({ then });
  return async () => assert.equal(countLines((await store.run(['txn'], { input })).stdout), count);
}

/** Lists `/app/`, while `interfere` runs after the first key. */
function listWork(store: Store, size: number, interfere?: () => Promise<unknown>): Work {
  return async () => {
    let count = 0;
    for await (const _ of store.client.list('/app/', { values: true }))
      if (++count === 1) await interfere?.();
    assert.equal(count, size);
  };
}

export const KEY_ROWS: readonly Row[] = [
  {
    feature: 'get',
    via: 'cli',
    dimension: 'value size',
    grows: 'input',
    usualSize: 100_000,
    async setUp(fixture, size) {
      const store = await fixture.start();
      await store.client.set('/app/file', fixture.text(size));
      return async () => assert.equal((await store.run(['get', '/app/file', '--raw'])).stdout.length, size);
    },
  },
  {
    feature: 'get of a directory',
    via: 'cli',
    dimension: 'keys',
    grows: 'unrelated',
    usualSize: 5_000,
    async setUp(fixture, size) {
      const store = await fixture.start();
      await store.fill(fixture.entries('/app/', size));
      return async () =>
        assert.match((await store.run(['get', '/app'], { status: 1 })).stderr, /there are keys below/);
    },
  },
  {
    feature: 'set',
    via: 'cli',
    dimension: 'value size',
    grows: 'input',
    usualSize: 90_000,
    async setUp(fixture, size) {
      const members = fixture.entries('', size / 45, 25);
      return setWork(await fixture.start(), '/app/file', JSON.stringify(Object.fromEntries(members)));
    },
  },
  {
    feature: 'set',
    via: 'cli',
    dimension: 'depth',
    grows: 'input',
    usualSize: 20,
    async setUp(fixture, size) {
      return setWork(await fixture.start(), times(size, () => `/${fixture.text(4)}`).join(''), 'off');
    },
  },
  {
    feature: 'set',
    via: 'cli',
    dimension: 'keys',
    grows: 'unrelated',
    usualSize: 5_000,
    async setUp(fixture, size) {
      const store = await fixture.start();
      await store.fill(fixture.entries('/app/', size));
      return setWork(store, '/app/debug', 'off');
    },
  },
  {
    feature: 'set',
    via: 'cli',
    dimension: 'policies',
    grows: 'unrelated',
    usualSize: 90,
    async setUp(fixture, size) {
      const store = await fixture.start();
      await addOtherPolicies(fixture, store, size);
      return setWork(store, '/app/password', `${fixture.text(20)}\n`);
    },
  },
  {
    feature: 'txn',
    via: 'cli',
    dimension: 'keys',
    grows: 'input',
    usualSize: 12,
    async setUp(fixture, size) {
      return txnWork(fixture, await fixture.start(), size);
    },
  },
  {
    feature: 'txn',
    via: 'cli',
    dimension: 'policies',
    grows: 'unrelated',
    usualSize: 90,
    async setUp(fixture, size) {
      const store = await fixture.start();
      await addOtherPolicies(fixture, store, size);
      return txnWork(fixture, store, 120);
    },
  },
  {
    feature: 'list --values',
    via: 'cli',
    dimension: 'keys',
    grows: 'input',
    usualSize: 3_000,
    async setUp(fixture, size) {
      const store = await fixture.start();
      await store.fill(fixture.entries('/app/', size));
      return async () =>
        assert.equal(countLines((await store.run(['list', '/app/', '--values'])).stdout), size);
    },
  },
  {
    feature: 'list --depth',
    via: 'cli',
    dimension: 'keys',
    grows: 'unrelated',
    usualSize: 5_000,
    async setUp(fixture, size) {
      const store = await fixture.start();
      await store.fill(times(100, index => fixture.entries(`/app/${index}/`, size / 100)).flat());
      return async () =>
        assert.equal(countLines((await store.run(['list', '/app/', '--depth', '1'])).stdout), 100);
    },
  },
  {
    feature: 'remove --prefix',
    via: 'cli',
    dimension: 'keys',
    grows: 'input',
    usualSize: 2_000,
    async setUp(fixture, size) {
      const store = await fixture.start();
      const entries = fixture.entries('/app/', size);
      return {
        prepare: () => store.fill(entries),
        async work() {
          const { stdout } = await store.run(['remove', '/app', '--prefix', '--json']);
          assert.equal(JSON.parse(stdout).removed, size);
        },
      };
    },
  },
  {
    feature: 'watch --from',
    via: 'cli',
    dimension: 'history',
    grows: 'input',
    usualSize: 900,
    async setUp(fixture, size) {
      const store = await fixture.start();
      await store.lines(
        [...fixture.entries('/app/', size - 1), ['/app/last-key', '']].map(([key, value]) => ({
          op: 'set',
          key,
          value,
        })),
      );
      return async () => {
        const watch = store.spawn(['watch', '/app/', '--from', '1']);
        assert.equal(countLines((await watch.waitFor('last-key')).stdout), size);
        await watch.stop();
      };
    },
  },
  {
    feature: 'watch -- COMMAND',
    via: 'cli',
    dimension: 'keys',
    grows: 'input',
    usualSize: 2_000,
    async setUp(fixture, size) {
      const store = await fixture.start();
      await store.fill(fixture.entries('/app/', size));
      const watch = store.spawn(['watch', '/app/', '--', 'wc', '-l']);
      await watch.waitFor(`${size}\n`);
      return async run => {
        await store.client.set('/app/changed', String(run));
        await watch.waitFor(`${size + 1}\n`);
      };
    },
  },
  {
    feature: 'list',
    via: 'library',
    dimension: 'keys',
    grows: 'input',
    usualSize: 3_000,
    async setUp(fixture, size) {
      const store = await fixture.start();
      await store.fill(fixture.entries('/app/', size));
      return listWork(store, size);
    },
  },
  {
    feature: 'list during a write',
    via: 'library',
    dimension: 'keys',
    grows: 'input',
    usualSize: 5_000,
    async setUp(fixture, size) {
      const store = await fixture.start();
      await store.fill(fixture.entries('/app/', size));
      // The new key sorts last, so a listing of the present would count it.
      return {
        prepare: () => store.client.remove('/app/~'),
        work: listWork(store, size, () => store.client.set('/app/~', '')),
      };
    },
  },
  {
    feature: 'list during writes to its keys',
    via: 'library',
    dimension: 'keys',
    grows: 'input',
    usualSize: 3_000,
    async setUp(fixture, size) {
      const store = await fixture.start();
      const entries = fixture.entries('/app/', size);
      await store.fill(entries);
      return listWork(store, size, () => store.fill(entries.slice(0, size / 10)));
    },
  },
  {
    feature: 'list during a write',
    via: 'library',
    dimension: 'history',
    grows: 'unrelated',
    usualSize: 900,
    async setUp(fixture, size) {
      const store = await fixture.start();
      await store.fill(fixture.entries('/app/', 5_000));
      await store.lines(fixture.entries('/other/', size).map(([key, value]) => ({ op: 'set', key, value })));
      return listWork(store, 5_000, () => store.client.set('/other/key', ''));
    },
  },
];
