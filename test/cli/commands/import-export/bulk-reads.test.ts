import { expect } from 'chai';
import { contextOfClient } from '../../../../client/config/target.ts';
import { Importer } from '../../../../client/tooling/import/import.ts';
import { SourceSummary } from '../../../../client/tooling/import/source-summary.ts';
import { MAX_COMPARED_CHARS, readBatch } from '../../../../client/tooling/read/stored-members.ts';
import { parsePlainJson } from '../../../../config/document/tree.ts';
import { simulated } from '../../../shared/simulated.ts';
import { TestCluster } from '../../../shared/test-cluster.ts';

describe(
  'the reads of a bulk import',
  simulated(() => {
    const cluster = TestCluster.forEachTest({ nodes: 1 });

    async function countPasses(value: string): Promise<number> {
      const summary = new SourceSummary();
      summary.add('/p/a', value);
      summary.add('/p/large', ' '.repeat(MAX_COMPARED_CHARS));
      let passes = 0;
      async function* keys() {
        passes += 1;
        yield* [];
      }
      const request = {
        prefix: undefined,
        keys,
        summary,
        maskedKeys: [],
        prune: undefined,
        isReviewed: false,
      };
      await new Importer(cluster.client(), {}).plan({
        ...request,
        parseJson: parsePlainJson,
        onProgress() {},
      });
      return passes;
    }

    it('go over the source before writing only if it may have a token that is refused', async () => {
      expect({ plain: await countPasses('text'), token: await countPasses('encrypted:x') }).to.deep.equal({
        plain: 0,
        token: 1,
      });
    });

    it('search for secrets only if a policy near the keys encrypts', () => {
      const summary = new SourceSummary();
      for (const key of ['/p/a/x', '/p/b/x']) summary.add(key, 'text');
      const prefixes = ['/', '/p/', '/p/b/', '/q/'];
      for (const settings of [{ encrypt: ['x'] }, { forbidden: ['x'] }])
        expect(prefixes.filter(prefix => summary.mayBeRefused([{ prefix, ...settings }]))).to.deep.equal([
          '/',
          '/p/',
          '/p/b/',
        ]);
    });

    it('take one request for a sorted batch, and skip the other keys between its own', async () => {
      const client = cluster.client();
      for (const name of ['a', 'b', 'c', 'd', 'e']) await client.set(`/${name}`, name);
      const context = contextOfClient(client);
      async function read(...keys: string[]): Promise<object> {
        const ops: string[] = [];
        const request: typeof context.request = (op, ...rest) => {
          ops.push(op);
          return context.request(op, ...rest);
        };
        const entries = await readBatch({ request } as typeof context, keys);
        return { values: entries.map(({ value }) => value).join(''), ops };
      }
      expect(await read('/a', '/b', '/bb', '/c')).to.deep.equal({ values: 'abc', ops: ['range'] });
      expect(await read('/a', '/e')).to.deep.equal({ values: 'ae', ops: ['range', 'get'] });
      expect(await read('/e', '/a')).to.deep.equal({ values: 'ea', ops: ['get', 'get'] });
    });
  }),
);
