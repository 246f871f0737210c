import { expect } from 'chai';
import { slow } from '../../shared/long.ts';
import { simulated } from '../../shared/simulated.ts';
import { TestCluster } from '../../shared/test-cluster.ts';

const LAYERS = ['/common/', '/production/', '/canary/'];
const optional = (prefix: string) => `optional:${prefix}`;

/** The `image` that each layer imports exactly, and what a canary's `image/tag` of 1.10 then means. */
const CASES = [
  { images: [{ tag: '1.9' }, { name: 'shop' }], tag: '1.10' },
  { images: [{ tag: '1.9' }, { name: 'shop' }, { name: 'new' }], tag: '1.10' },
  { images: [{ name: 'shop' }, { tag: '1.9' }, { name: 'new' }], tag: '1.10' },
  { images: [{ tag: '1.9' }, { tag: 2 }, { name: 'new' }], tag: 1.1 },
];

describe(
  'an override that is written with set',
  simulated(() => {
    const cluster = TestCluster.forEachTest({ nodes: 1 });

    async function readTags(layers: string[]) {
      const rendered = await cluster.run('render', ...layers.map(optional), '--format', 'json');
      const tags = { warnings: rendered.err, render: JSON.parse(rendered.out).image.tag };
      for (const [name, defaults] of Object.entries({ map: {}, any: null, declared: { tag: null } })) {
        const settings = cluster
          .client()
          .settings(layers.map(optional), { image: defaults as { tag?: unknown } | null });
        await settings.$ready;
        Object.assign(tags, { [name]: settings.image?.tag });
        settings.$close();
      }
      return tags;
    }

    for (const [index, { images, tag }] of CASES.entries())
      slow.orLong(index !== 0)(
        `has the nearest type in ${JSON.stringify(images)}, also once promoted`,
        async () => {
          for (const [layer, image] of images.entries()) {
            const file = cluster.write('values.json', JSON.stringify({ image }));
            await cluster.run('import', file, '--prefix', LAYERS[layer] as string);
          }
          await cluster.run('set', '/canary/image/tag', '1.10');
          const expected = { warnings: '', render: tag, map: tag, any: tag, declared: tag };
          expect(await readTags(LAYERS)).to.deep.equal(expected);
          expect(await cluster.run('promote', '/canary/', '/production/', '--yes')).to.include({
            status: 0,
            err: '',
          });
          expect(await readTags(LAYERS.slice(0, 2))).to.deep.equal(expected);
        },
      );
  }),
);
