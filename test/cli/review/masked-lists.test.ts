import { expect } from 'chai';
import { isSensitive } from '../../../config/document/sensitive.ts';
import { slow } from '../../shared/long.ts';
import { simulated } from '../../shared/simulated.ts';
import { TestCluster } from '../../shared/test-cluster.ts';

describe(
  'a list with a sensitive member',
  simulated(() => {
    const cluster = TestCluster.forEachTest({ nodes: 1 });
    const policy = { sensitive: ['*password'] };

    it('is masked at any depth, unlike a list without one', () => {
      const isMasked = (value: string) => isSensitive([{ prefix: '/p/', ...policy }], '/p/db', value);
      for (const value of ['[{"password":"x"}]', '{"users":[[1,{"password":"x"}]]}'])
        expect(isMasked(value), value).to.equal(true);
      for (const value of ['[{"name":"x"}]', '["password"]', '[password]', '[]'])
        expect(isMasked(value), value).to.equal(false);
    });

    slow.it('is masked in a dry run, a diff and an exported document', async () => {
      await cluster.client().setPolicy('/p/', policy);
      await cluster.client().set('/p/users', '[{"name":"ann","password":"hunter2"}]');
      const file = cluster.write('app.yaml', 'users: [{name: ann, admin: true}]');
      for (const args of [
        ['import', file, '--prefix=/p/', '--dry-run'],
        ['diff', '/p/', '/q/'],
        ['export', '/p/', '--format=yaml'],
      ]) {
        const { out } = await cluster.run(...args);
        expect(out, args[0]).to.include('(sensitive').and.not.include('hunter2');
      }
    });
  }),
);
