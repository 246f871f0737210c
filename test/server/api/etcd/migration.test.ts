import { writeFileSync } from 'node:fs';
import { expect } from 'chai';
import { long } from '../../../shared/long.ts';
import { runInProcess } from '../../../shared/program.ts';
import { simulated } from '../../../shared/simulated.ts';
import { TestCluster } from '../../../shared/test-cluster.ts';
import { WatchStream } from './watch-stream.ts';

const SOURCE_REV = 1_200;

describe(
  'replacing an etcd cluster',
  simulated(() => {
    const cluster = TestCluster.forEachTest();

    /** Resolves with the standard error. */
    async function run(...args: string[]): Promise<string> {
      const { status, err } = await runInProcess(args);
      expect(status, err).to.equal(0);
      return err;
    }

    it('an import warns if the cluster is below the revision of etcd', async () => {
      const exported = cluster.path('etcd.json');
      const kvs = [{ key: btoa('/a'), value: btoa('1') }];
      writeFileSync(exported, JSON.stringify({ header: { revision: String(SOURCE_REV) }, kvs, count: 1 }));
      await cluster.start('n1');
      await cluster.initialise('n1');
      const warning = await run('import', exported, '--address', cluster.address('n1'));
      expect(warning).to.include('etcd was at revision 1200, and this cluster is at 0');
      expect(warning).to.include('"Replacing an etcd cluster"');
      expect(await cluster.request('n1', { op: 'get', key: '/a' })).to.include({ value: '1' });
      expect(await run('import', exported, '--quiet', '--address', cluster.address('n1'))).to.equal('');
    });

    long.it(
      'a cluster restored from an empty backup continues above etcd, and cancels its watches as compacted',
      async () => {
        const [backup, exported] = [cluster.path('empty.ndjson'), cluster.path('etcd.json')];
        await cluster.start('n1');
        await cluster.initialise('n1');
        await run('backup', backup, '--address', cluster.address('n1'));
        await cluster.stop('n1');
        cluster.node('n1').wipe();
        await run(
          'restore',
          backup,
          '--data',
          cluster.node('n1').directory,
          '--nodes',
          `n1=${cluster.address('n1')}`,
        );
        await cluster.start('n1', { etcd: { host: '127.0.0.1', port: 0 } });
        await cluster.leader('n1');
        const kvs = [{ key: btoa('/a'), mod_revision: SOURCE_REV, value: btoa('1') }];
        writeFileSync(exported, JSON.stringify({ header: { revision: SOURCE_REV }, kvs, count: 1 }));
        expect(await run('import', exported, '--address', cluster.address('n1'))).not.to.include(
          'miss events',
        );
        const { create } = await cluster.request('n1', { op: 'get', key: '/a' });
        expect(create).to.be.above(SOURCE_REV);

        const stream = new WatchStream(cluster.etcdAddress('n1'));
        stream.create({ key: '/a', startRevision: SOURCE_REV + 1 });
        expect(await stream.next()).to.include({ created: true });
        expect(await stream.next()).to.include({ canceled: true, compactRevision: create });
      },
    );
  }),
);
