import assert from 'node:assert/strict';
import { join } from 'node:path';
import { NodeProcess } from '../../../../lab/cluster/node-process.ts';
import { freeAddresses } from '../../../shared/free-ports.ts';
import { LineClient } from '../../../shared/line-client.ts';
import type { Command } from '../command.ts';
import { type Fixture, times } from '../fixture.ts';
import type { Row, Work } from '../row.ts';
import type { Store } from '../store.ts';

const BACKUP_FILE = 'backup.ndjson';
const VERSIONS_PER_KEY = 10;

async function startWithKeys(fixture: Fixture, count: number, valueLength?: number): Promise<Store> {
  const store = await fixture.start();
  await store.fill(fixture.entries('/app/', count, valueLength));
  return store;
}

async function backUpVersions(fixture: Fixture, count: number): Promise<void> {
  const store = await fixture.start();
  await store.client.setPolicy('/app/', { keepVersions: VERSIONS_PER_KEY });
  const entries = fixture.entries('/app/', count / VERSIONS_PER_KEY);
  await store.fill(times(VERSIONS_PER_KEY, () => entries).flat());
  await backUpAndStop(store);
}

async function backUpAndStop(store: Store): Promise<void> {
  await store.run(['backup', BACKUP_FILE]);
  await store.client.close();
  await store.cluster.stop();
}

function restore(fixture: Fixture, run: number, address = '127.0.0.1:1'): Promise<unknown> {
  return fixture.run(['restore', BACKUP_FILE, '--data', `restored-${run}`, '--nodes', `n1=${address}`]);
}

/** Starts a mirror of `/app/`, and waits until it has copied all keys. */
async function startMirror(source: Store, target: Store, keys: number): Promise<Command> {
  const mirror = source.spawn(['mirror', '/app/', '--to', target.address, '--json']);
  const { stdout } = await mirror.waitFor('"compared"');
  assert(stdout.includes(`"keys":${keys},`), stdout);
  return mirror;
}

/** Changes keys at the source, one in each revision, and waits until a running mirror has copied them. */
async function mirrorChangesWork(fixture: Fixture, keys: number, changes: number): Promise<Work> {
  const [source, target] = await Promise.all([startWithKeys(fixture, keys), fixture.start()]);
  await startMirror(source, target, keys);
  const requests = fixture.entries('/app/new/', changes).map(([key, value]) => ({ op: 'set', key, value }));
  const { rev } = await target.client.status();
  const copies = target.client.watch('/app/last', { from: rev + 1 })[Symbol.asyncIterator]();
  return async () => {
    await source.lines([...requests, { op: 'set', key: '/app/last', value: '' }]);
    assert.equal((await copies.next()).value?.type, 'events');
  };
}

export const BACKUP_ROWS: readonly Row[] = [
  {
    feature: 'backup',
    via: 'cli',
    dimension: 'keys',
    grows: 'input',
    usualSize: 4_000,
    async setUp(fixture, size) {
      const store = await startWithKeys(fixture, size);
      return () => store.run(['backup', `${BACKUP_FILE}.gz`]);
    },
  },
  {
    feature: 'backup --check',
    via: 'cli',
    dimension: 'keys',
    grows: 'input',
    usualSize: 4_000,
    async setUp(fixture, size) {
      await backUpAndStop(await startWithKeys(fixture, size));
      return async () =>
        assert.match(
          (await fixture.run(['backup', '--check', BACKUP_FILE])).stdout,
          new RegExp(`${size.toLocaleString('en').replace(',', ',?')} keys`),
        );
    },
  },
  {
    feature: 'backup --check of a JSON dump',
    via: 'cli',
    dimension: 'bytes',
    grows: 'input',
    usualSize: 4_000_000,
    async setUp(fixture, size) {
      const dump = fixture.file(
        'dump.json',
        JSON.stringify({ text: fixture.text(1_000).repeat(size / 1_000) }),
      );
      return async () =>
        assert.match((await fixture.run(['backup', '--check', dump], { status: 2 })).stderr, /dump\.json/);
    },
  },
  {
    feature: 'restore',
    via: 'cli',
    dimension: 'value size',
    grows: 'input',
    usualSize: 50_000,
    async setUp(fixture, size) {
      await backUpAndStop(await startWithKeys(fixture, 10, size));
      return run => restore(fixture, run);
    },
  },
  {
    feature: 'restore',
    via: 'cli',
    dimension: 'kept versions',
    grows: 'input',
    usualSize: 3_000,
    async setUp(fixture, size) {
      await backUpVersions(fixture, size);
      return run => restore(fixture, run);
    },
  },
  {
    feature: 'first start after restore',
    via: 'cli',
    dimension: 'kept versions',
    grows: 'input',
    usualSize: 3_000,
    async setUp(fixture, size) {
      await backUpVersions(fixture, size);
      const [address = ''] = await freeAddresses(1);
      return {
        prepare: run => restore(fixture, run, address),
        async work(run) {
          const flags = ['--data', join(fixture.directory, `restored-${run}`)];
          const node = new NodeProcess({ id: 'n1', address }, { flags, nodeFlags: fixture.nodeFlags });
          await node.start();
          assert((await LineClient.request(address, { op: 'set', key: '/first', value: '' })).ok);
          await node.stop();
        },
      };
    },
  },
  {
    feature: 'mirror, first copy',
    via: 'cli',
    dimension: 'keys',
    grows: 'input',
    usualSize: 2_000,
    async setUp(fixture, size) {
      const [source, target] = await Promise.all([startWithKeys(fixture, size), fixture.start()]);
      return {
        prepare: () => target.lines([{ op: 'remove', prefix: '/' }]),
        work: async () => (await startMirror(source, target, size)).stop(),
      };
    },
  },
  {
    feature: 'mirror',
    via: 'cli',
    dimension: 'changes',
    grows: 'input',
    usualSize: 200,
    async setUp(fixture, size) {
      return mirrorChangesWork(fixture, 100, size);
    },
  },
  {
    feature: 'mirror',
    via: 'cli',
    dimension: 'keys',
    grows: 'unrelated',
    usualSize: 2_000,
    async setUp(fixture, size) {
      return mirrorChangesWork(fixture, size, 200);
    },
  },
  {
    feature: 'mirror --compare',
    via: 'cli',
    dimension: 'keys',
    grows: 'input',
    usualSize: 2_000,
    async setUp(fixture, size) {
      const [source, target] = await Promise.all([fixture.start(), fixture.start()]);
      const entries = fixture.entries('/app/', size);
      await Promise.all([source.fill(entries), target.fill(entries)]);
      return async () => {
        const { stdout } = await source.run([
          'mirror',
          '/app/',
          '--to',
          target.address,
          '--compare',
          '--json',
        ]);
        assert.equal(JSON.parse(stdout).keys, size);
      };
    },
  },
  {
    feature: 'status',
    via: 'cli',
    dimension: 'keys',
    grows: 'unrelated',
    usualSize: 4_000,
    async setUp(fixture, size) {
      const store = await startWithKeys(fixture, size);
      return async () => assert.match((await store.run(['status'])).stdout, /leader/);
    },
  },
];
