import assert from 'node:assert/strict';
import { stringify as toToml } from 'smol-toml';
import { stringify as toYaml } from 'yaml';
import { baseKeyOf, formatBase } from '../../../../config/document/base.ts';
import { times } from '../fixture.ts';
import type { PreparedWork, Row } from '../row.ts';
import { documentOf, expectLastLeaf, type Leaves, rowsOf, SCHEMA, type Scene } from './document-scene.ts';

const linesOf = (leaves: Leaves, lineOf: (path: string, value: string) => string) =>
  leaves.map(([path, value]) => `${lineOf(path, value)}\n`).join('');

const FILES = {
  yaml: leaves => toYaml(documentOf(leaves)),
  json: leaves => JSON.stringify(documentOf(leaves), null, 2),
  toml: leaves => toToml(documentOf(leaves)),
  ini: leaves => linesOf(leaves.toSorted(), (path, value) => `[${path.replace('/', ']\n')}=${value}`),
  properties: leaves => linesOf(leaves, (path, value) => `${path.replaceAll('/', '.')}=${value}`),
  env: leaves => linesOf(leaves, (path, value) => `${path.replaceAll('/', '_')}=${value}`),
  ndjson: leaves => linesOf(leaves, (key, value) => JSON.stringify({ key, value })),
  consul: leaves =>
    JSON.stringify(
      leaves.map(([key, value]) => ({ key, flags: 0, value: btoa(value) })),
      null,
      '\t',
    ),
} satisfies Record<string, (leaves: Leaves) => string>;

/** Imports a file into an empty prefix. */
function importing(scene: Scene, format: keyof typeof FILES): PreparedWork {
  const file = scene.fixture.file(`app.${format}`, FILES[format](scene.leaves));
  return {
    prepare: () => scene.clear('/app/'),
    async work() {
      const { stdout } = await scene.store.run(['import', file, '--prefix', '/app/', '--json']);
      assert(JSON.parse(stdout).imported >= scene.leaves.length);
    },
  };
}

async function exporting(scene: Scene, ...flags: string[]): Promise<() => Promise<void>> {
  await scene.put('/app/');
  return () => expectLastLeaf(scene, ['export', '/app/', ...flags]);
}

/** Encrypts every key of the document, and returns the file of its identity. */
async function encryptAll({ fixture, store }: Scene): Promise<string> {
  const { stdout } = await fixture.run(['secrets', 'keygen', 'app.key']);
  await store.client.setPolicy('/app/', { encrypt: ['*'], recipients: [stdout.trim()] });
  return 'app.key';
}

async function putSettings(scene: Scene): Promise<void> {
  for (const { prefix, leaves } of scene.layers)
    await scene.put(
      prefix,
      leaves.map(([path, value]) => [`app/${path}`, value]),
    );
}

async function settingsOf(scene: Scene, defaults: object): Promise<() => Promise<void>> {
  await putSettings(scene);
  return () => loadSettings(scene, defaults);
}

async function loadSettings(
  { store, layers, leaves }: Scene,
  defaults: object,
  namedLayers = layers,
): Promise<void> {
  const settings = store.client.settings(
    namedLayers.map(({ prefix }) => prefix),
    { app: defaults },
  );
  await settings.$ready;
  settings.$close();
  assert.equal(Object.keys(settings.$sources ?? {}).length, leaves.length);
}

export const DOCUMENT_ROWS: readonly Row[] = [
  rowsOf('cli', 'import yaml', ['keys', 'valueSize', 'depth', 'otherKeys', 'otherPolicies'], async scene =>
    importing(scene, 'yaml'),
  ),
  ...(['json', 'toml', 'ini', 'properties', 'env'] as const).map(format =>
    rowsOf('cli', `import ${format}`, ['keys'], async scene => importing(scene, format)),
  ),
  ...(['ndjson', 'consul'] as const).map(format =>
    rowsOf('cli', `import ${format}`, ['manyKeys'], async scene => importing(scene, format)),
  ),
  rowsOf('cli', 'import --prune with a schema', ['keys', 'depth'], async scene => {
    await scene.put('/app/');
    await scene.store.client.setPolicy('/app/', { schema: SCHEMA, sensitive: ['*password'] });
    const files = [scene.changedLeaves, scene.leaves].map((leaves, index) =>
      scene.fixture.file(`${index}.json`, FILES.json(leaves)),
    );
    return run => scene.store.run(['import', files[run % 2] as string, '--prefix', '/app/', '--prune']);
  }),
  rowsOf('cli', 'import with encryption', ['secrets'], async scene => {
    await encryptAll(scene);
    return importing(scene, 'json');
  }),
  rowsOf('cli', 'secrets rotate', ['secrets'], async scene => {
    const identity = await encryptAll(scene);
    await importing(scene, 'json').work(0);
    return () => scene.store.run(['secrets', 'rotate', '/app/', '--identity', identity]);
  }),
  rowsOf('cli', 'export', ['keys'], exporting),
  rowsOf('cli', 'export --format yaml', ['keys', 'valueSize', 'depth', 'otherPolicies'], scene =>
    exporting(scene, '--format', 'yaml'),
  ),
  rowsOf('cli', 'diff', ['keys', 'valueSize', 'otherPolicies'], async scene => {
    await Promise.all([scene.put('/app/'), scene.put('/next/', scene.changedLeaves)]);
    return () => expectLastLeaf(scene, ['diff', '/app/', '/next/'], 1);
  }),
  rowsOf('cli', 'edit --format yaml', ['keys', 'depth'], async scene => {
    await scene.put('/app/');
    const env = { VISUAL: 'sed -i s/:.v/\\&x/' };
    return () => scene.store.run(['edit', '/app/', '--format', 'yaml'], { env });
  }),
  rowsOf('cli', 'move', ['keys', 'depth', 'otherPolicies'], async scene => {
    await scene.put('/app/0/');
    return run => scene.store.run(['move', `/app/${run}/`, `/app/${run + 1}/`]);
  }),
  rowsOf('cli', 'promote', ['keys', 'depth', 'otherPolicies'], async scene => {
    await scene.put('/next/', scene.changedLeaves);
    return {
      prepare: () => scene.put('/app/'),
      work: () => expectLastLeaf(scene, ['promote', '/next/', '/app/', '--yes']),
    };
  }),
  rowsOf('cli', 'rollback', ['keys', 'otherRevisions'], async scene => {
    await scene.store.client.setPolicy('/app/', { keepVersions: 50 });
    await scene.put('/app/');
    const { rev } = await scene.store.client.ping();
    return {
      prepare: () => scene.put('/app/', scene.changedLeaves),
      work: () => expectLastLeaf(scene, ['rollback', '/app/', '--rev', String(rev), '--yes']),
    };
  }),
  rowsOf('cli', 'history', ['versions', 'otherRevisions'], async ({ store, scale }) => {
    await store.lines(times(scale.versions, index => ({ op: 'set', key: '/app/port', value: `v${index}` })));
    return async () => assert((await store.run(['history', '/app/port'])).stdout.includes('v0'));
  }),
  rowsOf('cli', 'policy set --schema', ['keys', 'otherPolicies'], async scene => {
    await scene.put('/app/');
    return {
      prepare: async run =>
        scene.fixture.file('schema.json', JSON.stringify({ ...SCHEMA, title: `run ${run}` })),
      work: () => scene.store.run(['policy', 'set', '/app/', '--schema', 'schema.json']),
    };
  }),
  rowsOf('library', 'settings of a map', ['keys', 'depth', 'layers', 'otherKeys'], scene =>
    settingsOf(scene, {}),
  ),
  rowsOf('library', 'settings of an object', ['keys', 'layers'], scene =>
    settingsOf(scene, documentOf(scene.changedLeaves)),
  ),
  rowsOf('library', 'settings of a chain of bases', ['layers'], async scene => {
    const { layers, store } = scene;
    await putSettings(scene);
    await store.fill(
      layers.map(({ prefix }, index) => [baseKeyOf(prefix), formatBase(prefix, layers[index - 1]?.prefix)]),
    );
    return () => loadSettings(scene, {}, layers.slice(-1));
  }),
  rowsOf('library', 'settings of a map without outlines', ['layers'], async scene => {
    for (const { prefix, leaves } of scene.layers)
      await scene.store.fill(
        leaves.map(([path, value]) => [`${prefix}app/${path.replaceAll('/', '-')}`, value]),
      );
    return () => loadSettings(scene, {});
  }),
  rowsOf('library', 'settings with a missing layer', ['layers'], async scene => {
    for (const { prefix, leaves } of scene.layers.slice(1)) await scene.put(prefix, leaves);
    const prefixes = scene.layers.map(({ prefix }) => prefix);
    process.removeAllListeners('warning');
    return async () => {
      const settings = scene.store.client.settings(prefixes, { wide: {} });
      await assert.rejects(settings.$ready, { code: 'KEY_NOT_FOUND' });
      settings.$close();
    };
  }),
  rowsOf('library', 'list with hidden outlines', ['keys', 'depth'], async scene => {
    await scene.put('/app/');
    return async () => {
      let count = 0;
      for await (const _ of scene.store.client.list('/app/', { values: true })) count += 1;
      assert.equal(count, scene.leaves.length);
    };
  }),
].flat();
