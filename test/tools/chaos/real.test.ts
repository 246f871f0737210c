import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import { STAGES } from '../../../server/stages/stages.ts';
import { auditTrace, withWorld, writeWithId } from '../../../tools/chaos/durability.ts';
import { NodeConnection } from '../../../tools/chaos/node-connection.ts';
import { formatReport } from '../../../tools/chaos/report.ts';
import {
  type RunOptions,
  type RunResult,
  runCorruptLines,
  runCrashPoints,
  runDurability,
  runSuccessors,
} from '../../../tools/chaos/run.ts';
import { canTrace, Strace } from '../../../tools/chaos/strace.ts';
import { Verdicts } from '../../../tools/chaos/verdicts.ts';
import { Workload } from '../../../tools/chaos/workload.ts';
import { World } from '../../../tools/chaos/world.ts';
import { eventually } from '../../shared/cluster.ts';
import { full, long, RUNS_FULL_TESTS } from '../../shared/long.ts';
import { skip } from '../../shared/skip.ts';

const stage = STAGES.at(-1)?.number ?? 0;

long.describe('chaos on real processes', function () {
  this.timeout(180_000);
  let directory: string;

  beforeEach(() => {
    directory = mkdtempSync(join(tmpdir(), 'raftline-chaos-'));
  });

  /** Options for a run with a random seed, which a failure prints. */
  const options = (nodes: number): RunOptions => {
    const seed =
      process.env.SEED === undefined ? Math.floor(Math.random() * 2 ** 32) : Number(process.env.SEED);
    return { seed, nodes, stage, directory, print: () => {} };
  };

  function expectNoViolation(result: RunResult): void {
    if (!result.verdicts.allPassed) throw new Error(`\n${formatReport(result)}\n(SEED=${result.seed})`);
  }

  it('a short run of faults finds no violation', async () => {
    const program = join(import.meta.dirname, '../../../tools/chaos/main.ts');
    const json = join(directory, 'report.json');
    const { seed } = options(3);
    // Run chaos in a child process, since it may need its own mount namespace.
    const args = ['--minutes', '0.2', '--nodes', '3', '--seed', String(seed), '--json', json];
    const child = spawn(process.execPath, [program, ...args], { stdio: ['ignore', 'pipe', 'pipe'] });
    let output = '';
    child.stdout.on('data', text => {
      output += text;
    });
    child.stderr.on('data', text => {
      output += text;
    });
    const [status] = await once(child, 'close');
    expect(status, output).to.equal(0);
    expect(output).to.contain('nothing was violated');
    const { isSound, faults, recoveries } = JSON.parse(readFileSync(json, 'utf8'));
    expect(isSound).to.equal(true);
    // The number of episodes depends on the speed of the machine.
    expect(Object.keys(faults).length).to.be.greaterThan(0);
    expect(recoveries.length).to.be.greaterThan(0);
    rmSync(directory, { recursive: true });
  });

  it('a cluster serves valid requests between mutated lines, and loses nothing', async () => {
    expectNoViolation(await runCorruptLines(options(3), RUNS_FULL_TESTS ? 6_000 : 500));
  });

  full.it('replacing all nodes under client load violates no invariant', async () => {
    expectNoViolation(await runSuccessors(options(3), 2));
  });

  it('no reply is sent before the fsync that it depends on', async () => {
    const result = await runDurability(options(3));
    expectNoViolation(result);
    if (result.notes.length > 0) process.stderr.write(`skipped in part: ${result.notes.join('; ')}\n`);
  });

  it('a node loses nothing in crashes at random points', async () => {
    expectNoViolation(await runCrashPoints(options(1), 1));
  });

  full.it(
    'the checks detect acknowledged writes that are lost in a power loss because the disk ignores fsync',
    async () => {
      const verdicts = new Verdicts();
      const world = await World.start({ stage, nodes: 1, directory, verdicts });
      const workload = await Workload.start(world, 1);
      await world.disks.setFaults('n1', { lying: true });
      const lyingSince = workload.history.now();
      await eventually(
        'many writes are acknowledged without an fsync',
        () =>
          workload.history.insertions.filter(
            ({ outcome, invoked }) => outcome === 'done' && invoked > lyingSince,
          ).length >= 200,
      );
      await world.cutPower('n1', 1);
      await world.restartNodes(['n1']);
      await workload.checkRecovery('a loss of power');
      await workload.stop();
      await workload.verify();
      await world.stop(true);
      rmSync(directory, { recursive: true });
      const failed = verdicts.all.filter(({ failures }) => failures.length > 0).map(({ name }) => name);
      expect(failed).to.include('every acknowledged write is present');
    },
  );

  full.it('the system call audit detects replies that are sent before their fsync', async function () {
    if (!(await canTrace())) {
      skip(this, 'strace cannot trace processes here');
    }
    const verdicts = new Verdicts();
    const setting = { stage, directory, verdicts, print: () => {}, note: () => {} };
    await withWorld(setting, 'lying', 3, async (world, leader) => {
      const follower = world.ids.find(id => id !== leader) ?? '';
      await world.disks.setFaults(follower, { lying: true });
      const trace = await Strace.attach(world.node(follower).pid ?? 0, join(directory, 'strace'));
      const connection = new NodeConnection(world.node(leader).address);
      for (let count = 0; count < 10; count += 1) await writeWithId(connection, `m${count}`);
      connection.close();
      auditTrace(follower, await trace.detach(), verdicts);
    });
    rmSync(directory, { recursive: true });
    const check = verdicts.all.find(
      ({ name }) => name === 'an append response is sent after the fsync of its entries',
    );
    expect(check?.failures).to.not.deep.equal([]);
  });
});
