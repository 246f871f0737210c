import { expect } from 'chai';
import { long, slow } from '../../../shared/long.ts';
import { simulated } from '../../../shared/simulated.ts';
import { TestCluster } from '../../../shared/test-cluster.ts';
import { Repository } from './repository.ts';

describe(
  'an emergency change that was set back to the inherited value',
  simulated(() => {
    const cluster = TestCluster.forEachTest({ nodes: 1 });
    const repo = new Repository(cluster);

    async function set(key: string, ...values: string[]): Promise<void> {
      for (const value of values) {
        const { status, err } = await cluster.run('set', key, value, '--yes');
        expect(status, err).to.equal(0);
      }
    }

    beforeEach(async () => {
      repo.write({ 'common.yaml': 'size: 10\ntag: "1.10"\nhosts: [a]\ndb:\n  port: 5432\n' });
      await repo.apply();
    });

    slow.it('does not stop the next run, which removes its key', async () => {
      await set('/prod/size', '81');
      await repo.expectNoWrite(1, '/prod/size was set in the store');
      await set('/prod/size', '10');
      expect(await repo.apply('/prod/')).to.include('- size: 10');
      expect(await cluster.client().get('/prod/size')).to.include({ value: null });
    });

    long.it('may be of any type, and come from any of the bases', async () => {
      await set('/canary/tag', '2', '1.10');
      await set('/canary/hosts', '["b"]', '["a"]');
      await set('/canary/db/port', '1', '5432');
      await set('/canary/db/host', 'other', 'pg');
      await repo.apply();
    });

    long.it('does not stop a run that changes that value, in the base or in the layer', async () => {
      await set('/prod/size', '81', '10');
      await set('/prod/db/port', '1', '5432');
      repo.replace('common.yaml', 'size: 10', 'size: 20');
      repo.replace('prod.yaml', 'host: pg', 'host: pg\n  port: 6432');
      await repo.apply();
    });

    long.it('does not hide another change', async () => {
      await set('/prod/size', '10');
      await set('/prod/db/port', '1');
      const err = await repo.expectNoWrite(1, '/prod/db/port was set in the store');
      expect(err).not.to.include('/prod/size');
    });

    long.it('stops a run until the file has dropped its own override', async () => {
      repo.replace('prod.yaml', 'db:', 'size: 81\ndb:');
      await repo.apply();
      await set('/prod/size', '10');
      await repo.expectNoWrite(1, '/prod/size was set in the store');
      repo.replace('prod.yaml', 'size: 81\n', '');
      await repo.apply();
    });

    long.it('stops a run if a layer in between has another value', async () => {
      repo.replace('prod.yaml', 'db:', 'size: 81\ndb:');
      await repo.apply();
      await set('/canary/size', '10');
      await repo.expectNoWrite(1, '/canary/size was set in the store');
    });

    long.it('stops a run if it is a JSON object with another member that differs', async () => {
      await cluster.client().set('/canary/db', '{"port":5432,"host":"other"}');
      await repo.expectNoWrite(1, 'was set in the store');
    });
  }),
);
