import { copyFileSync, readdirSync, readFileSync, truncateSync, writeFileSync } from 'node:fs';
import { expect } from 'chai';
import { startFromBackup } from '../../../shared/features.ts';
import { slow } from '../../../shared/long.ts';
import { simulated } from '../../../shared/simulated.ts';
import { TestCluster } from '../../../shared/test-cluster.ts';

describe(
  'a backup over an existing backup',
  simulated(() => {
    const [cluster, other] = [TestCluster.forEachTest(), TestCluster.forEachTest()];
    const backUp = (from: TestCluster, name: string) => from.run('backup', cluster.path(name));
    const read = (name: string) => readFileSync(cluster.path(name));
    const backups = () => readdirSync(cluster.path('.')).filter(name => name.startsWith('all'));

    beforeEach(async () => {
      for (const each of [cluster, other]) {
        await each.start('n1');
        await each.initialise('n1');
      }
      await cluster.set('n1', '/a', '1');
    });

    for (const extension of ['.ndjson', '.ndjson.gz', ''])
      slow.it(`keeps all${extension} of another cluster, and writes one file beside it`, async () => {
        const name = `all${extension}`;
        await backUp(cluster, name);
        const original = read(name);
        const besideName = `all.${(await other.client().status()).origin}${extension}`;
        for (const _ of ['first', 'again']) {
          const { status, err } = await backUp(other, name);
          expect(status).to.equal(1);
          expect(err).to.include('another cluster').and.include(besideName);
        }
        expect(read(name)).to.deep.equal(original);
        expect(backups()).to.have.members([name, besideName]);
        expect((await other.run('backup', '--check', cluster.path(besideName))).out).to.include('0 keys');
      });

    slow.it('keeps a truncated backup of another cluster, unless its header is unreadable', async () => {
      await backUp(cluster, 'all');
      truncateSync(cluster.path('all'), read('all').indexOf('\n') + 10);
      expect(await backUp(other, 'all')).to.include({ status: 1 });
      truncateSync(cluster.path('all'), 30);
      expect(await backUp(other, 'all')).to.include({ status: 0, err: '' });
    });

    slow.it('keeps a backup of another cluster that PowerShell has written as UTF-16', async () => {
      await backUp(cluster, 'all');
      writeFileSync(
        cluster.path('all'),
        `\ufeff${read('all').toString().replaceAll('\n', '\r\n')}`,
        'utf16le',
      );
      expect(await backUp(other, 'all')).to.include({ status: 1 });
    });

    slow.it(
      'replaces the backups of the same cluster and of its lineage, but not of a successor',
      async () => {
        for (const _ of ['first', 'again']) expect(await backUp(cluster, 'all')).to.include({ status: 0 });
        copyFileSync(cluster.path('all'), cluster.path('first'));
        for (const restore of ['the first restore', 'the second restore']) {
          await startFromBackup(other, cluster.path('first'));
          expect(await backUp(other, 'all'), restore).to.include({ status: 0, err: '' });
        }
        expect(await backUp(cluster, 'all'), 'the predecessor').to.include({ status: 1 });
      },
    );
  }),
);
