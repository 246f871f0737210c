import { expect } from 'chai';
import { slow } from '../../../shared/long.ts';
import { simulated } from '../../../shared/simulated.ts';
import { TestCluster } from '../../../shared/test-cluster.ts';

describe(
  'a switch that is set to a word such as False or off',
  simulated(() => {
    const cluster = TestCluster.forEachTest({ nodes: 1 });
    const render = (format: string) => cluster.run('render', '/base/', '/prod/', '--format', format);
    const keysIn = ({ err }: { err: string }) => [...err.matchAll(/"(\/.*?)"/g)].map(([, key]) => key);

    async function importExactly(prefix: string, text: string): Promise<void> {
      const file = cluster.write('app.yaml', text);
      expect(await cluster.run('import', file, '--prefix', prefix, '--exact')).to.include({ status: 0 });
    }

    const write = (values: Record<string, string>) =>
      cluster.client().transaction(tx => {
        for (const [key, value] of Object.entries(values)) tx.set(key, value);
      });

    it('gets a warning that says what to set, and is written as before', async () => {
      await importExactly('/base/', 'debug: true');
      await write({ '/prod/debug': 'False' });
      expect(await render('json')).to.deep.equal({
        status: 0,
        out: '{\n  "debug": "False"\n}\n',
        err: 'raftline: render: warning: the value of "/prod/debug" is written as text in place of a boolean, and a program may take any text for true; set it to true or false, in lower case\n',
      });
      await write({ '/prod/debug': 'false' });
      expect(await render('json')).to.include({ out: '{\n  "debug": false\n}\n', err: '' });
    });

    slow.it('gets it in JSON and YAML, also from export, and in no other format', async () => {
      await importExactly('/base/', 'a: true\nb: {c: false}\nd: True');
      await write({ '/base/a': 'no', '/prod/b/c': 'ON', '/prod/d': 'off' });
      for (const format of ['json', 'yaml']) {
        expect(keysIn(await render(format)), format).to.have.members(['/base/a', '/prod/b/c', '/prod/d']);
        expect(keysIn(await cluster.run('export', '/base/', '--format', format))).to.deep.equal(['/base/a']);
      }
      expect(await render('properties')).to.include({ status: 0, err: '' });
      expect(await cluster.run('env', '/base/', '/prod/')).to.include({ status: 0, err: '' });
      expect(await cluster.run('export', '/base/')).to.include({ status: 0, err: '' });
    });

    slow.it('gets none for another word, or where an import has text', async () => {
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
      expect(await render('json')).to.include({ status: 0, err: '' });
    });

    slow.it('gets it if a schema expects a boolean, and not if that allows a string', async () => {
      await importExactly('/base/', 'ssl: true');
      const properties = { ssl: { type: ['boolean', 'string'] }, debug: { type: 'boolean' } };
      await cluster.client().setPolicy('/base/', { schema: { properties } });
      await write({ '/prod/ssl': 'off', '/prod/debug': 'off' });
      expect(keysIn(await render('json'))).to.deep.equal(['/prod/debug']);
    });
  }),
);
