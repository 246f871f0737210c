import { expect } from 'chai';
import { slow } from '../../../shared/long.ts';
import { simulated } from '../../../shared/simulated.ts';
import { TestCluster } from '../../../shared/test-cluster.ts';

describe(
  'a switch that is set to a word such as False or off',
  simulated(() => {
    const cluster = TestCluster.forEachTest({ nodes: 1 });
    const render = (format: string) => cluster.run('render', '/base/', '/prod/', '--format', format);
    const rendered = async () => JSON.parse((await render('json')).out);
    const keysIn = ({ err }: { err: string }) => [...err.matchAll(/"(\/.*?)"/g)].map(([, key]) => key);

    async function importExactly(prefix: string, text: string): Promise<void> {
      const file = cluster.write('app.yaml', text);
      expect(await cluster.run('import', file, '--prefix', prefix)).to.include({ status: 0 });
    }

    const write = (values: Record<string, string>) =>
      cluster.client().transaction(tx => {
        for (const [key, value] of Object.entries(values)) tx.set(key, value);
      });

    it('is a boolean in JSON and YAML where an outline has one', async () => {
      await importExactly('/base/', 'a: true\nb: {c: false}\nd: True');
      await write({ '/base/a': 'no', '/prod/b/c': 'ON', '/prod/d': 'off' });
      expect(await rendered()).to.deep.equal({ a: false, b: { c: true }, d: false });
      expect(await render('yaml')).to.deep.equal({
        status: 0,
        out: 'a: false\nb:\n  c: true\nd: false\n',
        err: '',
      });
    });

    it('is a boolean without any type if it is True or False, which other readers keep', async () => {
      const file = cluster.write('app.env', 'A=False\nB=TRUE\nC=off');
      await cluster.run('import', file, '--prefix', '/base/');
      await write({ '/base/D': 'x', '/prod/D': 'True\n' });
      expect(await rendered()).to.deep.equal({ A: false, B: true, C: 'off', D: true });
      expect(await render('yaml')).to.deep.equal({
        status: 0,
        out: 'A: false\nB: true\nC: "off"\nD: true\n',
        err: '',
      });
      expect((await render('properties')).out).to.include('A=False');
      expect((await cluster.run('export', '/base/', '--format', 'json')).out).to.include('"A": "False"');
      const settings = cluster.client().settings('/', { base: {} });
      await settings.$ready;
      expect(settings.base).to.include({ A: 'False' });
    });

    slow.it('stays the text False where an outline, a schema or a pattern says so', async () => {
      await importExactly('/base/', 'quoted: "False"');
      await cluster.client().setPolicy('/base/', {
        schema: { properties: { name: { type: 'string' } } },
        sensitive: ['pin', 'db/*'],
      });
      await write({
        '/prod/quoted': 'True',
        '/prod/name': 'False',
        '/prod/pin': 'False',
        '/prod/db/ssl': 'False',
      });
      expect(await rendered()).to.deep.equal({
        quoted: 'True',
        name: 'False',
        pin: 'False',
        db: { ssl: false },
      });
    });

    it('is a boolean over one without a type only if it is true or false', async () => {
      await write({ '/base/a': 'true', '/base/b': 'true', '/base/c': 'x', '/base/d': '{"e":false}' });
      await write({ '/prod/a': 'fAlse', '/prod/b': 'off', '/prod/c': 'fAlse', '/prod/d/e': 'tRUE' });
      expect(await rendered()).to.deep.equal({ a: false, b: 'off', c: 'fAlse', d: { e: true } });
    });

    slow.it(
      'keeps its text in env, properties and an export, which warns of it in JSON and YAML',
      async () => {
        await importExactly('/base/', 'a: true\nb: true');
        await write({ '/base/a': 'no', '/prod/b': 'False' });
        for (const format of ['json', 'yaml']) {
          const exported = await cluster.run('export', '/base/', '--format', format);
          expect(exported.out).to.include('no');
          expect(keysIn(exported)).to.deep.equal(['/base/a']);
        }
        expect(await render('properties')).to.deep.equal({ status: 0, out: 'a=no\nb=False\n', err: '' });
        expect(await cluster.run('env', '/base/', '/prod/')).to.deep.equal({
          status: 0,
          out: 'A=no\nB=False\n',
          err: '',
        });
      },
    );

    slow.it('stays text where an import has text, and so does another word', async () => {
      await write({ '/base/country': 'no', '/prod/bare': 'off' });
      await importExactly(
        '/base/',
        'auto: true\nquoted: true\nbare: true\nmode: "on"\ncountry: no\nflag: True',
      );
      await importExactly('/prod/', 'quoted: "off"\nbare: off');
      await write({
        '/prod/auto': 'auto',
        '/prod/mode': 'off',
        '/prod/country': 'on',
        '/prod/flag': 'False',
      });
      await write({ '/prod/new': 'off' });
      expect(await rendered()).to.deep.equal({
        auto: 'auto',
        quoted: 'off',
        bare: 'off',
        mode: 'off',
        country: 'on',
        flag: false,
        new: 'off',
      });
    });

    slow.it('is a boolean if a schema expects one, and not if that allows a string', async () => {
      await importExactly('/base/', 'ssl: true');
      const properties = { ssl: { type: ['boolean', 'string'] }, debug: { type: 'boolean' } };
      await cluster.client().setPolicy('/base/', { schema: { properties } });
      await write({ '/prod/ssl': 'off', '/prod/debug': 'off' });
      expect(await rendered()).to.deep.equal({ ssl: 'off', debug: false });
    });
  }),
);
