import { expect } from 'chai';
import { long, slow } from '../../../shared/long.ts';
import { simulated } from '../../../shared/simulated.ts';
import { Importing } from './importing.ts';

const COMMENTED = 'cache:\n  # ttl: 5\nworkers: 4\n';

describe(
  'a YAML name without a value',
  simulated(() => {
    const p = new Importing();

    it('is null, and is exported without a value again', async () => {
      const text = 'cache:\nnone: null\ndb:\n  user:\n  note: "a: \\nb"\n';
      await p.import('a.yaml', text);
      expect(await p.rendered()).to.deep.equal({
        cache: null,
        none: null,
        db: { user: null, note: 'a: \nb' },
      });
      expect(await p.output('export', '/p/', '--format=yaml')).to.equal(text);
    });

    for (const [form, texts] of Object.entries({
      keys: { 'cache/ttl': '60' },
      JSON: { cache: '{"ttl":60}' },
    }))
      for (const command of ['import', 'promote'])
        slow.it(
          `leaves a section that is stored as ${form} alone in ${command}, unlike null or --prune`,
          async () => {
            async function resultOf(text: string, ...flags: string[]): Promise<unknown> {
              await p.store(texts);
              if (command === 'import') await p.import('a.yaml', text, ...flags);
              else {
                await p.import('a.yaml', text, '--prefix', '/canary/');
                await p.output('promote', '/canary/', '/p/', ...flags);
              }
              return p.rendered();
            }
            expect(await resultOf(COMMENTED)).to.deep.equal({ cache: { ttl: 60 }, workers: 4 });
            expect(await resultOf(COMMENTED, '--prune')).to.deep.equal({ cache: null, workers: 4 });
            expect(await resultOf('cache: null')).to.deep.equal({ cache: null, workers: 4 });
          },
        );

    for (const texts of [{ 'a/cache/ttl': '60' }, { 'a/cache': '{"ttl":60}' }, { a: '{"cache":{"ttl":60}}' }])
      slow.it(
        `leaves the section of an earlier layer in ${Object.keys(texts)} to readers, unlike null`,
        async () => {
          await p.store(texts);
          await p.import('a.yaml', 'a:\n  cache:\n', '--prefix', '/site/');
          const settings = p.client.settings(['/p/', '/site/'], { a: { cache: { ttl: 1 } } });
          await settings.$ready;
          settings.$close();
          expect({ ...settings }).to.deep.equal({ a: { cache: { ttl: 60 } } });
          expect(await p.rendered('/p/', '/site/')).to.deep.equal({ a: { cache: { ttl: 60 } } });
          expect(await p.output('env', '/p/', '/site/')).to.include('60');
          await p.import('a.yaml', 'a:\n  cache: null\n', '--prefix', '/site/');
          expect(await p.rendered('/p/', '/site/')).to.deep.equal({ a: { cache: null } });
        },
      );

    slow.it('replaces any other value, but not a stored empty string', async () => {
      await p.import('a.yaml', 'banner:\nmotto:\n', '--prefix', '/canary/');
      await p.store({ banner: '', motto: 'sale' });
      expect(await p.rendered('/p/', '/canary/')).to.include({ motto: null });
      await p.output('promote', '/canary/', '/p/');
      expect(await p.rendered()).to.deep.equal({ banner: '', motto: null });
      await p.import('a.yaml', 'banner:\nmotto:\n', '--prune');
      expect(await p.rendered()).to.deep.equal({ banner: '', motto: null });
    });

    slow.it(
      'is an empty string for a setting that is a string, and overrides no section of the defaults',
      async () => {
        await p.import('a.yaml', 'banner:\ncache:\nmotto: null\n');
        const settings = p.client.settings(
          '/p/',
          { banner: 'a', cache: { ttl: 1 }, motto: 'b' },
          { onInvalid() {} },
        );
        await settings.$ready;
        expect({ ...settings }).to.deep.equal({ banner: '', cache: { ttl: 1 }, motto: 'b' });
        expect(settings.$problems).to.deep.equal([]);
      },
    );

    slow.it(
      'is an empty string if the schema allows no null, or with --empty-strings, but not over a section',
      async () => {
        const properties = { banner: { type: 'string' }, motto: { type: ['string', 'null'] } };
        await p.client.setPolicy('/p/', { schema: { properties } });
        await p.store({ 'cache/ttl': '60' });
        await p.import('a.yaml', 'banner:\nmotto:\ncache:\n');
        expect(await p.rendered()).to.deep.equal({ banner: '', motto: null, cache: { ttl: 60 } });
        await p.import('a.yaml', 'banner:\nmotto:\ncache:\n', '--empty-strings');
        expect(await p.rendered()).to.deep.equal({ banner: '', motto: '', cache: { ttl: 60 } });
      },
    );

    long.it('has covered no lower layer, so a promotion of members into it needs no warning', async () => {
      await p.store({ 'cache/ttl': '60' });
      for (const [text, warns] of [
        ['cache:', false],
        ['cache: null', true],
      ] as const) {
        await p.import('a.yaml', text, '--prefix', '/q/', '--prune');
        const { err } = await p.cluster.run('promote', '/p/', '/q/');
        expect(err.includes('an object replaces'), text).to.equal(warns);
      }
    });

    long.it('is no difference between a canary and the section that its promotion leaves alone', async () => {
      await p.import('a.yaml', 'cache:\n  ttl: 60\nworkers: 1\n');
      await p.import('a.yaml', COMMENTED, '--prefix', '/canary/');
      expect(await p.cluster.run('promote', '/canary/', '/p/')).to.include({ status: 0, err: '' });
    });

    long.it('stays one through an edit as JSON, a promotion and a move', async () => {
      await p.import('a.yaml', COMMENTED);
      await p.edit('{"cache": null, "workers": 5}', 'json');
      await p.output('promote', '/p/', '/q/');
      await p.output('move', '/q/', '/r/');
      expect(await p.output('export', '/r/', '--format=yaml')).to.equal('cache:\nworkers: 5\n');
    });
  }),
);
