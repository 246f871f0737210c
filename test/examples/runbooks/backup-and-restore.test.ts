import { writeFileSync } from 'node:fs';
import { expect } from 'chai';
import { formatLocalTime } from '../../../cli/program/times.ts';
import { connect } from '../../../client/client.ts';
import { eventually } from '../../shared/cluster.ts';
import { long } from '../../shared/long.ts';
import { advance, date, simulated } from '../../shared/simulated.ts';
import { ADMIN, Deployment } from './deployment.ts';
import type { Machine } from './machine.ts';
import { NODES, Runbook } from './runbook.ts';
import { ScheduledBackups } from './scheduled-backups.ts';

const GUIDE = 'backup-and-restore';

long.describe(
  'the backup guide',
  simulated(() => {
    const site = new Deployment();
    let n1: Machine;

    beforeEach(async () => {
      n1 = site.machine(1);
      await site.setUp();
    });

    /** Takes a backup, and then changes `/app/db`. */
    async function backUpThenChange(): Promise<void> {
      await Runbook.follow([GUIDE, 'Take a backup'], async steps => {
        await n1.run(steps.next());
        expect(await n1.run(steps.next())).to.include('1 key');
      });
      await n1.run('raftline set /app/db mysql');
    }

    function restoreCluster(file: string): Promise<void> {
      return Runbook.follow([GUIDE, 'Restore a cluster'], async steps => {
        const restore = steps.next({ '…': NODES, 'all.ndjson.gz': file });
        for (const [index, machine] of site.founders.entries())
          expect(await machine.run(restore.replace('--id n1', `--id n${index + 1}`))).to.match(
            /revision \d{13,} /,
          );
        for (const machine of site.founders) await machine.start();
        await site.expectCluster([1, 2, 3]);
        await n1.run(steps.next());
      });
    }

    it('a restored cluster has the keys and the users of the backup', async () => {
      await backUpThenChange();
      for (const machine of site.founders) await machine.wipe();
      await restoreCluster('all.ndjson.gz');
      expect(await n1.run('raftline users')).to.match(/^me\t/);
    });

    it('a running application never sees a retired password if the backup is updated first', async () => {
      writeFileSync('raftline.yaml', 'layers:\n  /shop/: { file: shop.yaml }\n');
      writeFileSync('shop.yaml', 'password: retired\n');
      await n1.run('raftline apply; raftline backup all.ndjson.gz');
      writeFileSync('shop.yaml', 'password: current\n');
      await n1.run('raftline apply');

      const addresses = site.founders.map(({ address }) => address);
      const login = { user: ADMIN.RAFTLINE_USER, password: ADMIN.RAFTLINE_PASSWORD };
      await using client = site
        .machine(9)
        .createHost()
        .adopt(() => connect(addresses, login));
      const cache = client.cached('/shop/');
      await cache.ready;
      const seen = new Set([cache.get('/shop/password')]);
      cache.onChange(() => seen.add(cache.get('/shop/password')));
      for (const machine of site.founders) await machine.wipe();

      await Runbook.follow([GUIDE, 'Update a backup'], async steps => {
        const spare = site.machine(4);
        spare.env.RAFTLINE_TLS_CA = 'ca.crt';
        for (let step = 0; step < 2; step++) await spare.run(steps.next());
        await spare.start(steps.next());
        spare.env.RAFTLINE_TLS_CA = 'ca.crt';
        for (let step = 0; step < 4; step++) await spare.run(steps.next());
        await spare.stop();
      });
      await restoreCluster('updated.ndjson.gz');
      await n1.run('raftline set /shop/restored yes');
      await eventually('the application follows the new cluster', () => cache.get('/shop/restored'), 20_000);
      expect([...seen]).to.deep.equal(['current']);
    });

    it('the cron job takes a backup with its own user', async () => {
      const cron = new ScheduledBackups(n1);
      await cron.install(new Runbook(GUIDE, 'Scheduled backups'));
      expect(await n1.run(`raftline export /app/ --from ${await cron.run()}`)).to.include('pg');
    });

    it('individual keys can be restored from a backup', async () => {
      await backUpThenChange();
      await Runbook.follow([GUIDE, 'Restore individual keys'], async steps => {
        expect(await n1.run(steps.next())).to.include('pg');
        await n1.run(steps.next());
      });
      await site.expectCluster([1, 2, 3]);
    });

    /** Changes one key and creates another. Returns an earlier time, for the time on the page. */
    async function makeMistake(): Promise<Record<string, string>> {
      await advance(1_500);
      const then = { '2026-12-22 18:00': formatLocalTime(date()) };
      await advance(1_500);
      await n1.run('raftline set /app/db mysql; raftline set /app/later x');
      return then;
    }

    it('a rollback returns a prefix to an earlier time', () =>
      Runbook.follow([GUIDE, 'Point-in-time recovery'], async steps => {
        const then = await makeMistake();
        expect(await n1.run(steps.next())).to.include('mysql');
        await n1.run(steps.next(then));
        expect(await n1.run('raftline list /app/ --values')).to.equal('/app/db\tpg\n');
      }));

    it('an import of earlier keys restores their values, and keeps later keys', () =>
      Runbook.follow([GUIDE, 'More than 1 MB of changes'], async steps => {
        await n1.run(steps.next(await makeMistake()));
        expect(await n1.run('raftline list /app/ --values')).to.equal('/app/db\tpg\n/app/later\tx\n');
      }));
  }),
);
