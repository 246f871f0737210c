/* The commands that turn keys into a file or an environment. */
import assert from 'node:assert/strict';
import { input, rowsOf, unrelated } from '../dimensions.ts';
import { type Fixture, times } from '../fixture.ts';
import type { Row, Work } from '../row.ts';
import type { Entries, Store } from '../store.ts';

/** Layers that override the same keys, which lie in groups of ten at this depth. */
async function fillLayers(
  fixture: Fixture,
  store: Store,
  { keys, valueSize, depth, layers }: Record<'keys' | 'valueSize' | 'depth' | 'layers', number>,
): Promise<string[]> {
  const paths = times(keys, index => `g${Math.floor(index / 10)}/${'d/'.repeat(depth - 1)}k${index}`);
  const prefixes = times(layers, index => `/layer${index}/`);
  for (const prefix of prefixes)
    await store.fill(paths.map(path => [prefix + path, fixture.text(valueSize)]));
  return prefixes;
}

function readingLayers(command: string, flags: readonly string[]): Row[] {
  const dimensions = {
    keys: input(500),
    valueSize: input(200),
    depth: input(4),
    layers: input(2),
    otherKeys: unrelated(2_000),
  };
  return rowsOf('cli', [command, ...flags].join(' '), dimensions, async (fixture, sizes) => {
    const store = await fixture.start();
    await store.fill(fixture.entries('/other/', sizes.otherKeys));
    const args = [command, ...(await fillLayers(fixture, store, sizes)), ...flags];
    return async () => assert((await store.run(args)).stdout.length > sizes.keys * sizes.valueSize);
  });
}

function renderingDocument(format: string): Row[] {
  return rowsOf(
    'cli',
    `render of an import as ${format}`,
    { values: input(2_000) },
    async (fixture, { values }) => {
      const store = await fixture.start();
      const serviceOf = (port: number) => ({ host: fixture.text(9), port, tags: ['a'], log: { isOn: true } });
      const document = Object.fromEntries(
        times(values / 4, index => [fixture.text(6) + index, serviceOf(index)]),
      );
      await store.run(['import', fixture.file('app.json', JSON.stringify(document)), '--prefix', '/app/']);
      return async () =>
        assert((await store.run(['render', '/app/', '--format', format])).stdout.includes('isOn'));
    },
  );
}

async function renderingTemplate(fixture: Fixture, entries: Entries, template: string): Promise<Work> {
  const store = await fixture.start();
  await store.fill(entries);
  const path = fixture.file('app.liquid', template);
  return async () => assert((await store.run(['render', path])).stdout.length >= 20 * entries.length);
}

export const RENDERING_ROWS: readonly Row[] = [
  ...readingLayers('render', ['--format', 'yaml']),
  ...readingLayers('env', []),
  ...['json', 'properties'].flatMap(renderingDocument),

  ...rowsOf('cli', 'render of a loop', { keys: input(1_000) }, (fixture, { keys }) => {
    const template = '{% assign all = "/app/" | keys %}{% for each in all %}{{ each.value }}\n{% endfor %}';
    return renderingTemplate(fixture, fixture.entries('/app/', keys), template);
  }),

  ...rowsOf('cli', 'render of single keys', { keys: input(200) }, (fixture, { keys }) => {
    const entries = fixture.entries('/app/', keys);
    return renderingTemplate(fixture, entries, entries.map(([key]) => `{{ "${key}" | key }}\n`).join(''));
  }),
];
