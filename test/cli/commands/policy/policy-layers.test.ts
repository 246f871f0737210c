import { writeFileSync } from 'node:fs';
import { expect } from 'chai';
import type { ClientError } from '../../../../client/client.ts';
import { backUpAndRestore } from '../../../shared/features.ts';
import { long } from '../../../shared/long.ts';
import { failureOf } from '../../../shared/scripted-server.ts';
import { simulated } from '../../../shared/simulated.ts';
import { TestCluster } from '../../../shared/test-cluster.ts';

const SCHEMA = { required: ['name'], properties: { pageSize: { type: 'integer', maximum: 500 } } };

describe(
  'partial and large schemas',
  simulated(() => {
    const cluster = TestCluster.forEachTest({ nodes: 1 });

    it('--partial lets a layer omit required keys, until --complete', async () => {
      const file = cluster.path('schema.json');
      writeFileSync(file, JSON.stringify(SCHEMA));
      expect((await cluster.run('policy', 'set', '/canary/', '--partial')).err).to.include('has no effect');
      await cluster.run('policy', 'set', '/canary/', '--schema', file);
      expect((await cluster.run('policy', 'list')).out).to.equal('/canary/\t\t\tpartial\n');
      expect(await cluster.run('set', '/canary/pageSize', '50')).to.include({ status: 0 });
      expect((await cluster.run('set', '/canary/pageSize', '501')).err).to.include('must be <= 500');
      expect(await cluster.run('promote', '/canary/', '/canary2/')).to.include({ status: 0 });
      expect(await cluster.client().validate('/canary/')).to.deep.equal([]);

      expect((await cluster.run('policy', 'set', '/canary/', '--complete')).err).to.include('/canary/name');
      expect((await cluster.client().policies())[0]).to.have.all.keys('prefix', 'schema');
    });

    long.it('a restored layer is still partial, and takes an import of a few keys', async () => {
      await cluster.client().setPolicy('/canary/', { schema: SCHEMA, partial: true });
      const admin = await backUpAndRestore(cluster);
      expect((await admin.policies())[0]).to.include({ partial: true });
      const file = cluster.path('canary.yaml');
      writeFileSync(file, 'pageSize: 50\n');
      expect(await cluster.run('import', file, '--prefix', '/canary/')).to.include({ status: 0 });
    });

    long.it('the descriptions of a schema are kept, and do not count toward its size', async () => {
      const admin = cluster.client();
      const textOf = (length: number) => 'x'.repeat(length);
      const schema = { properties: { pageSize: { type: 'integer', description: textOf(700_000) } } };
      const file = cluster.write('schema.json', JSON.stringify(schema, null, 2));
      for (const prefix of ['/a/', '/b/'])
        expect(await cluster.run('policy', 'set', prefix, '--schema', file)).to.include({ status: 0 });
      expect((await cluster.run('set', '/b/pageSize', 'x')).err).to.include('must be integer');
      expect((await admin.policies())[1]?.schema).to.equal(JSON.stringify(schema));
      for (const [schema, message] of [
        [{ properties: { description: { const: textOf(270_000) } } }, 'even without its descriptions'],
        [{ description: textOf(800_000) }, 'remove some of its descriptions'],
      ] as const)
        expect((await failureOf<ClientError>(admin.setPolicy('/c/', { schema }))).message).to.include(
          message,
        );
    });
  }),
);
