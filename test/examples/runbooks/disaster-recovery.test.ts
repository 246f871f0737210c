import { readdirSync, renameSync } from 'node:fs';
import { expect } from 'chai';
import { eventually } from '../../shared/cluster.ts';
import { long } from '../../shared/long.ts';
import { failureOf } from '../../shared/scripted-server.ts';
import { advance, simulated } from '../../shared/simulated.ts';
import { Deployment, withoutNodes } from './deployment.ts';
import type { Machine } from './machine.ts';
import { DATA, NODES, Runbook } from './runbook.ts';

const GUIDE = 'backup-and-restore';

long.describe(
  'the disaster recovery guide',
  simulated(() => {
    const site = new Deployment();
    let n1: Machine;
    let n2: Machine;
    let n3: Machine;

    beforeEach(() => {
      [n1, n2, n3] = site.founders;
    });

    const joinFlag = (member: Machine) =>
      new Runbook(GUIDE, 'Rejoining').quote('--join', { MEMBER: member.address });

    async function restartEmpty(...machines: Machine[]): Promise<void> {
      for (const machine of machines) await machine.wipe();
      for (const machine of machines) await machine.start();
    }

    /** Runs `raftline status` until it has this finding. */
    async function waitForFinding(machine: Machine, command: string, finding: RegExp): Promise<void> {
      let output = '';
      await eventually(
        () => `${finding} in ${output}`,
        async () => {
          const { out, err } = await machine.attempt(command);
          output = out + err;
          return finding.test(output);
        },
        10_000,
      );
    }

    /** Steps 1 to 6. `startOthers` is step 5. */
    function recoverQuorum(
      survivor: Machine,
      voters: number[],
      startOthers: () => Promise<void>,
    ): Promise<void> {
      return Runbook.follow([GUIDE, 'Quorum loss'], async steps => {
        await survivor.stop();
        expect(await survivor.run(steps.next())).to.include('Nothing was changed');
        expect(await survivor.run(steps.next())).to.include('is the only member');
        await survivor.start();
        await startOthers();
        await site.expectCluster(voters);
        expect(await survivor.run(steps.next())).to.include('All is well');
      });
    }

    describe('for a cluster of founders', () => {
      beforeEach(() => site.setUp());

      it('after quorum loss, empty nodes that start after recover join with their usual flags', async () => {
        for (const machine of [n2, n3]) await machine.wipe();
        await recoverQuorum(n1, [1, 2, 3], async () => {
          await n2.start();
          await site.waitForVoters(1, 2);
          await n3.start();
        });
        await site.restartRolling(() => {});
      });

      it('a recovered cluster can be recovered again, from a node that rejoined', async () => {
        await site.stop(1, 2, 3);
        await recoverQuorum(n1, [1, 2, 3], () => restartEmpty(n2, n3));
        await site.stop(1, 2, 3);
        await recoverQuorum(n3, [1, 2, 3], () => restartEmpty(n1, n2));
      });

      it('a node that is not in --nodes can be the survivor, which the others reach with --join', async () => {
        const n4 = site.machine(4);
        await n4.start(withoutNodes(n4.serveCommand, joinFlag(n1)));
        await site.waitForVoters(1, 2, 3, 4);
        for (const machine of site.founders) await machine.wipe();
        await recoverQuorum(n4, [2, 3, 4], async () => {
          for (const machine of [n2, n3])
            await machine.start(withoutNodes(machine.serveCommand, joinFlag(n4)));
        });
      });

      it('a node that has lost its disk rejoins when it is removed', () =>
        Runbook.follow([GUIDE, 'Lost disks', 'a majority'], async steps => {
          await restartEmpty(n3);
          await waitForFinding(n1, steps.next(), /n3 has lost its data/);
          await n3.run(steps.next({ ID: 'n3', MEMBER: n1.address }));
          await site.expectCluster([1, 2, 3]);
        }));

      it('a majority that has lost its disks waits for the last copy, and rejoins when that is recovered', () =>
        Runbook.follow([GUIDE, 'Lost disks', 'a minority'], async steps => {
          const status = steps.next();
          await n1.stop();
          await restartEmpty(n2, n3);
          await advance(2_000);
          await waitForFinding(n2, status, /n2 has no data, and waits for n1/);
          await n1.start();
          await waitForFinding(
            n1,
            status,
            /n2, n3 have lost their data.*raftline recover --data DIR --survivor/,
          );
          await recoverQuorum(n1, [1, 2, 3], async () => {});
        }));

      it('nodes that have all lost their disks start over only when they are forced to', () =>
        Runbook.follow([GUIDE, 'Lost disks', 'none'], async steps => {
          for (const machine of site.founders) {
            await restartEmpty(machine);
            await advance(1_000);
          }
          await waitForFinding(n3, steps.next(), /lost the data of an earlier one/);
          await n3.run(steps.next({ '…': NODES }));
          await site.waitForVoters(1, 2, 3);
          expect(await n1.run('raftline list /')).to.equal('');
        }));

      /** Corrupts the last write of a node, and expects it not to start. */
      async function corrupt(machine: Machine, steps: Runbook): Promise<void> {
        await machine.run('raftline set /app/db mysql');
        await site.waitForVoters(1, 2, 3);
        await machine.stop();
        const segment = `${DATA}/log/${readdirSync(machine.path(`${DATA}/log`)).at(-1)}`;
        machine.write(segment, machine.read(segment).replace('mysql', 'MYSQL'));
        expect((await failureOf(machine.start())).message).to.include(segment);
        expect((await machine.attempt(steps.next())).out).to.include('/app/db');
      }

      it('a node with a corrupt log rejoins with an empty data directory', () =>
        Runbook.follow([GUIDE, 'Disk corruption', 'have a leader'], async steps => {
          await corrupt(n3, steps);
          await n3.run(steps.next({ ID: 'n3', MEMBER: n1.address }));
          await restartEmpty(n3);
          await site.expectCluster([1, 2, 3], 'mysql');
        }));

      it('the last node continues from the intact part of a corrupt log', () =>
        Runbook.follow([GUIDE, 'Disk corruption', 'do not exist'], async steps => {
          await corrupt(n3, steps);
          await site.stop(1, 2);
          const dryRun = steps.next();
          expect(await n3.run(dryRun)).to.include('Its log is intact up to entry');
          await n3.run(`${dryRun} ${steps.quote('--yes')}`);
          await n3.start();
          await site.expectCluster([3]);
        }));
    });

    describe('for a sole founder that has bootstrapped a second cluster', () => {
      let originalData: string;

      beforeEach(async () => {
        await site.install();
        n1.serveCommand = withoutNodes(n1.serveCommand, `--nodes n1=${n1.address}`);
        for (const machine of [n2, n3])
          machine.serveCommand = withoutNodes(machine.serveCommand, joinFlag(n1));
        await site.startFounders();
        await site.waitForVoters(1, 2, 3);
        await site.stop(1, 2, 3);
        originalData = await n1.wipe();
        await n1.start();
        await n1.run('raftline set /app/db mysql');
        for (const machine of [n2, n3]) await machine.start();
      });

      const follow = (
        row: string,
        voters: number[],
        value: string,
        resolve: (steps: Runbook) => Promise<void>,
      ) =>
        Runbook.follow([GUIDE, 'Split brain', row], async steps => {
          await waitForFinding(n1, steps.next(), /n1 has stopped serving/);
          await resolve(steps);
          await site.expectCluster(voters, value);
          await n1.run(steps.next());
        });

      it('the founder returns to the original cluster with its original disk', () =>
        follow('the original cluster, and', [1, 2, 3], 'pg', async () => {
          await n1.wipe();
          renameSync(n1.path(originalData), n1.path(DATA));
          await n1.start();
        }));

      it('the founder rejoins the original cluster, and its other writes stay readable', () =>
        follow('the original cluster, but', [1, 2, 3], 'pg', async steps => {
          await n2.run(steps.next({ MEMBER: n2.address }));
          const secondData = await n1.wipe();
          await n1.start(withoutNodes(n1.serveCommand, steps.quote('--join MEMBER', { MEMBER: n2.address })));
          expect(await n1.run(steps.next({ DIR: secondData }))).to.include('mysql');
        }));

      it('the founder continues with the second cluster', () =>
        follow('the second cluster', [1], 'mysql', async steps => {
          await site.stop(1, 2, 3);
          await n1.run(steps.next());
          await n1.start();
        }));
    });
  }),
);
