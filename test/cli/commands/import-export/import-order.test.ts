import { expect } from 'chai';
import { parse as parseYaml } from 'yaml';
import { unorderedKeysOf } from '../../../shared/documents.ts';
import { long } from '../../../shared/long.ts';
import { simulated } from '../../../shared/simulated.ts';
import { TestCluster } from '../../../shared/test-cluster.ts';

const RULES =
  'title: shop\nchains:\n  "[/admin/**]": authc\n  "404": skip\n  "[/**]": anon\nauth:\n  user: x\n';

describe(
  'the order of an import',
  simulated(() => {
    const cluster = TestCluster.forEachTest({ nodes: 1 });

    async function run(...args: string[]): Promise<string> {
      const { status, out, err } = await cluster.run(...args);
      expect(status, err).to.equal(0);
      return out;
    }
    const importText = (text: string, prefix: string, ...flags: string[]) =>
      run('import', cluster.write('rules.yaml', text), '--prefix', prefix, ...flags);
    /** Stores a file as releases up to 0.14.0 did with --exact. */
    async function importUnordered(text: string, prefix: string): Promise<void> {
      for (const [path, value] of unorderedKeysOf(parseYaml(text)))
        await cluster.client().set(prefix + path, value);
    }
    /** All names of the export, in its order. */
    async function namesIn(prefix: string): Promise<string> {
      const text = await run('export', prefix, '--format', 'json');
      return [...text.matchAll(/"([^"]+)":/g)].map(([, name]) => name).join(' ');
    }
    const ORDER = 'title chains [/admin/**] 404 [/**] auth user';

    beforeEach(() => importText(RULES, '/p/'));

    it('is that of the export, and importing the file again writes nothing', async () => {
      expect(await namesIn('/p/')).to.equal(ORDER);
      for (const flags of [[], ['--prune']])
        expect(await importText(RULES, '/p/', ...flags)).to.match(/^0 keys imported/);
    });

    long.it('takes in the names of a later import', async () => {
      await importText('chains: {"[/api/**]": token, "[/**]": anon}\nnew: {z: 1, a: 2}', '/p/');
      await importText('user: y', '/p/auth/');
      expect(await namesIn('/p/')).to.equal('title chains [/admin/**] 404 [/api/**] [/**] auth user new z a');
    });

    long.it('follows an edit, also of a masked member', async () => {
      await run('policy', 'set', '/p/', '--sensitive', 'title');
      const text =
        'chains: {"404": skip, "[/admin/**]": authc}\ntitle: (sensitive, not shown)\nauth: {user: x}';
      cluster.env.VISUAL = `cp ${cluster.write('edited.yaml', text)}`;
      await run('edit', '/p/', '--format', 'yaml');
      expect(await namesIn('/p/')).to.equal('chains 404 [/admin/**] title auth user');
    });

    long.it('is promoted, and survives a promotion from a source without an order', async () => {
      await run('promote', '/p/', '/q/');
      await importUnordered(RULES.replace('anon', 'deny'), '/sorted/');
      for (const flags of [[], ['--prune']]) {
        await run('promote', '/sorted/', '/q/', ...flags);
        await run('promote', '/sorted/title', '/q/title');
        expect(await namesIn('/q/')).to.equal(ORDER);
      }
    });

    long.it('is rolled back with the values', async () => {
      await importUnordered(RULES, '/q/');
      const [sorted, { rev }] = [await namesIn('/q/'), await cluster.client().ping()];
      await run('promote', '/p/', '/q/');
      expect(await namesIn('/q/')).to.equal(ORDER);
      await run('rollback', '/q/', '--rev', String(rev));
      expect(await namesIn('/q/')).to.equal(sorted);
    });

    long.it('survives a move of the prefix, and a renamed member keeps its place', async () => {
      await run('move', '/p/', '/q/');
      await run('move', '/q/title', '/q/name');
      await run('move', '/q/chains/', '/q/rules/');
      expect(await namesIn('/q/')).to.equal('name rules [/admin/**] 404 [/**] auth user');
      await run('move', '/q/rules', '/q/chains');
      expect(await namesIn('/q/')).to.equal('name chains [/admin/**] 404 [/**] auth user');
    });
  }),
);
