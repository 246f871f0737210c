import assert from 'node:assert/strict';
import { join } from 'node:path';
import { type Fixture, times } from '../fixture.ts';
import type { Row, Work } from '../row.ts';
import type { Store } from '../store.ts';

const DATA_DIRECTORY = 'data';

async function countOf(items: AsyncIterable<unknown>): Promise<number> {
  let count = 0;
  for await (const _ of items) count += 1;
  return count;
}

/** Writes `/app/key` in this many revisions. */
async function startWithHistory(fixture: Fixture, revisions: number): Promise<Store> {
  const store = await fixture.start({ data: join(fixture.directory, DATA_DIRECTORY) });
  await store.lines(times(revisions, () => ({ op: 'set', key: '/app/key', value: fixture.text(20) })));
  return store;
}

/** Compares and plans between two prefixes that differ in each key, and between one of them and its past. */
async function plansWork(fixture: Fixture, keys: number, otherPolicies: number): Promise<Work> {
  const store = await fixture.start();
  const { client } = store;
  await store.lines(
    times(otherPolicies, index => ({ op: 'set-policy', prefix: `/${index}/`, pinned: ['db/*'] })),
  );
  const paths = fixture.entries('', keys).map(([path]) => path);
  const fill = (prefix: string) => store.fill(paths.map(path => [prefix + path, fixture.text(20)]));
  await fill('/production/');
  const { rev } = await client.status();
  await fill('/production/');
  await fill('/staging/');
  return async () => {
    const diffs = [
      await client.diff('/staging/', '/production/'),
      await client.planPromote('/staging/', '/production/'),
      await client.planRollback('/production/', rev),
      await client.planUpdate('/production/', new Map(paths.map(path => [path, 'new']))),
    ];
    for (const { differences } of diffs) assert.equal(differences.length, keys);
  };
}

export const CHANGE_ROWS: readonly Row[] = [
  {
    feature: 'diff and plans',
    via: 'library',
    dimension: 'keys',
    grows: 'input',
    usualSize: 200,
    setUp: (fixture, size) => plansWork(fixture, size, 0),
  },
  {
    feature: 'diff and plans',
    via: 'library',
    dimension: 'policies',
    grows: 'unrelated',
    usualSize: 90,
    setUp: (fixture, size) => plansWork(fixture, 500, size),
  },
  {
    feature: 'history and changes',
    via: 'library',
    dimension: 'history',
    grows: 'input',
    usualSize: 900,
    async setUp(fixture, size) {
      const { client } = await startWithHistory(fixture, size);
      return async () => {
        assert.equal((await client.history('/app/key')).events.length, size);
        assert.equal(await countOf(client.changes('/app/')), size);
      };
    },
  },
  {
    feature: 'listAt and getMany',
    via: 'library',
    dimension: 'keys',
    grows: 'input',
    usualSize: 1_000,
    async setUp(fixture, size) {
      const store = await fixture.start();
      const entries = fixture.entries('/app/', size);
      await store.fill(entries);
      const { rev } = await store.client.status();
      await store.fill(entries);
      const keys = entries.map(([key]) => key);
      return async () => {
        assert.equal(await countOf(store.client.listAt('/app/', rev)), size);
        assert.equal((await store.client.getMany(keys)).at(-1)?.value, entries.at(-1)?.[1]);
      };
    },
  },
  {
    feature: 'setPolicy and validate',
    via: 'library',
    dimension: 'keys',
    grows: 'input',
    usualSize: 300,
    async setUp(fixture, size) {
      const store = await fixture.start();
      await store.fill(fixture.entries('/app/', size));
      return async run => {
        const schema = { additionalProperties: { type: 'integer', maximum: run } };
        await store.client.setPolicy('/app/', { schema });
        assert.equal((await store.client.validate('/app/')).length, size);
      };
    },
  },
  {
    feature: 'changes',
    via: 'cli',
    dimension: 'history',
    grows: 'input',
    usualSize: 900,
    async setUp(fixture, size) {
      const store = await startWithHistory(fixture, size);
      return async () =>
        assert.equal((await store.run(['changes', '/app/'])).stdout.match(/\/app\/key/g)?.length, size);
    },
  },
  {
    feature: 'log',
    via: 'cli',
    dimension: 'history',
    grows: 'input',
    usualSize: 900,
    async setUp(fixture, size) {
      const store = await startWithHistory(fixture, size);
      await store.cluster.stop();
      return async () =>
        assert.match(
          (await fixture.run(['log', '--data', join(DATA_DIRECTORY, 'n1'), '--from', '1'])).stdout,
          /\/app\/key/,
        );
    },
  },
];
