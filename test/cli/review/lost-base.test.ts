import { expect } from 'chai';
import { baseKeyOf } from '../../../config/document/base.ts';
import { logIn } from '../../shared/features.ts';
import { long, slow } from '../../shared/long.ts';
import { simulated } from '../../shared/simulated.ts';
import { TestCluster } from '../../shared/test-cluster.ts';
import { Repository } from '../commands/apply/repository.ts';

slow.describe(
  'an import into an applied layer without a base key',
  simulated(() => {
    const cluster = TestCluster.forEachTest({ nodes: 1 });
    const repository = new Repository(cluster);
    const importInto = (prefix: string, text = 'size: 5') =>
      cluster.run('import', cluster.write('values.yaml', text), `--prefix=${prefix}`);
    const remove = (prefix: string) => cluster.client().remove({ prefix });
    beforeEach(() => repository.apply());

    it('is refused until apply has restored the key', async () => {
      await remove('/prod/');
      for (const { status, err } of [
        await importInto('/prod/'),
        await importInto('/prod/db/', 'host: pg'),
        await importInto('/', 'prod: {size: 5}'),
      ]) {
        expect(err).to.include('is missing in "/prod/"').and.include('run raftline apply');
        expect(status).to.equal(2);
      }
      expect((await cluster.run('export', '/prod/')).out).to.equal('');
      expect(await importInto('/', 'other: {size: 5}')).to.include({ status: 0 });
      await repository.overwrite();
      expect(await importInto('/prod/')).to.include({ status: 0 });
    });

    it('passes if it is an export that has the key', async () => {
      const { out } = await cluster.run('export', '/prod/');
      await remove('/prod/');
      const values = out.split('\n').filter(line => !line.includes(baseKeyOf('/prod/')));
      expect(await cluster.run('import', cluster.write('values', values.join('\n')))).to.include({
        status: 2,
      });
      expect(await cluster.run('import', cluster.write('all', out))).to.include({ status: 0 });
    });

    it('passes if the last apply wrote no base, like that of 0.15.0', async () => {
      repository.replace('raftline.yaml', 'base: /prod/', 'partial: true');
      await repository.apply();
      await remove('/canary/');
      await remove('/common/');
      expect(await importInto('/canary/')).to.include({ status: 0 });
      expect(await importInto('/common/')).to.include({ status: 0 });
    });

    it('passes if the user may not read the key', async () => {
      await logIn(cluster, { read: ['/.raftline-apply/'], write: ['/prod/db/'] });
      expect(await importInto('/prod/db/', 'host: other')).to.include({ status: 0 });
    });

    long.it('is refused before the first batch of bulk data', async () => {
      await remove('/prod/');
      const keys = [...Array.from({ length: 20 }, (_, index) => `/bulk/${index}`), '/prod/text'];
      const lines = keys.map(key => JSON.stringify({ key, value: 'x'.repeat(900_000) }));
      expect(await cluster.run('import', cluster.write('all', lines.join('\n')))).to.include({ status: 2 });
      expect((await cluster.run('list', '/bulk/')).out).to.equal('');
    });
  }),
);
