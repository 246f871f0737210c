import { expect } from 'chai';
import { formatLocalTime } from '../../../cli/program/times.ts';
import { long } from '../../shared/long.ts';
import { advance, date, simulated } from '../../shared/simulated.ts';
import { Deployment } from './deployment.ts';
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

    it('a restored cluster has the keys and the users of the backup', async () => {
      await backUpThenChange();
      const restore = new Runbook(GUIDE, 'Restore a cluster').next({ '…': NODES });
      for (const machine of site.founders) await machine.wipe();
      for (const [index, machine] of site.founders.entries())
        expect(await machine.run(restore.replace('--id n1', `--id n${index + 1}`))).to.match(
          /revision 1\d{12} /,
        );
      for (const machine of site.founders) await machine.start();
      await site.expectCluster([1, 2, 3]);
      expect(await n1.run('raftline users')).to.match(/^me\t/);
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
