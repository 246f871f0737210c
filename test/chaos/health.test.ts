import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import { DIST, makeVariant, type Patch } from '../../sim/variants.ts';
import { STAGES } from '../../stages/stages.ts';
import { long } from '../shared/long.ts';
import { lastingFaults } from './faults/lasting.ts';
import { checkFaultIsReported, checkStallsEnd, HEALTH_CHECKS } from './health.ts';
import { Service } from './service.ts';
import { Verdicts } from './verdicts.ts';
import { World } from './world.ts';

/** A node that never notices a stall. */
const SILENT: Patch = {
  file: 'src/replica/health.js',
  find: 'const STALL_TIMEOUT_MS = 5_000;',
  replace: 'const STALL_TIMEOUT_MS = Infinity;',
};

long.describe('health checks on real processes, with fsync stalled on both followers', function () {
  this.timeout(180_000);
  const variant = join(DIST, 'silent', `${process.pid}`);
  let folder: string;

  beforeEach(() => {
    folder = mkdtempSync(join(tmpdir(), 'raftline-health-'));
  });
  afterEach(() => {
    for (const path of [folder, variant]) rmSync(path, { recursive: true, force: true });
  });

  /** Stalls the disks under a steady load, runs the checks, repairs the disks, and calls `afterRepair`. */
  async function stallFollowers(
    program?: string,
    afterRepair?: (world: World) => Promise<void>,
  ): Promise<Verdicts> {
    const verdicts = new Verdicts();
    const stage = STAGES.at(-1)?.number ?? 0;
    const flags = ['--http', '127.0.0.1:0', '--election-timeout', '1000'];
    const world = await World.start({
      stage,
      nodes: 3,
      folder,
      verdicts,
      flags,
      ...(program && { program }),
    });
    const service = new Service(() => world.cluster.addresses);
    try {
      expect(await service.back(60_000)).to.not.equal(undefined);
      await world.look();
      const { begin, cause } = lastingFaults['stalled-sync'];
      const repair = await begin(world, { on: world.ids, sparesLeader: true });
      await checkFaultIsReported(world, cause, () => service.msSinceLastWrite);
      await repair?.();
      await afterRepair?.(world);
    } finally {
      service.close();
      await world.stop(true);
    }
    return verdicts;
  }

  it('status, the log, the metrics and /readyz report the stall, and its end', async () => {
    const verdicts = await stallFollowers(undefined, async world => {
      await checkStallsEnd(world, 'the stall');
      const isSolved = (line: string) => /solved: the disk of \S+ is stalled/.test(line);
      const isLogged = await world.until(() => world.ids.some(id => world.logOf(id).some(isSolved)), 60_000);
      expect(isLogged).to.equal(true);
    });
    expect(verdicts.all.flatMap(({ failures }) => failures)).to.deep.equal([]);
    expect(verdicts.all.map(({ name }) => name)).to.include.members(Object.values(HEALTH_CHECKS));
  });

  it('the checks catch nodes that stay silent', async () => {
    const tree = makeVariant(variant, ['bin', 'src', 'stages', 'client', 'cli', 'lab'], [SILENT]);
    const verdicts = await stallFollowers(join(tree, 'bin/raftline.js'));
    const failed = verdicts.all.filter(({ failures }) => failures.length > 0).map(({ name }) => name);
    // If a busy machine costs the leader its term, the metrics and the probes rightly show that there is no leader.
    expect(failed).to.include.members([HEALTH_CHECKS.status, HEALTH_CHECKS.log]);
    const status = verdicts.all.find(({ name }) => name === HEALTH_CHECKS.status)?.failures.join() ?? '';
    if (status.includes('All is well'))
      expect(failed).to.include.members([HEALTH_CHECKS.alert, HEALTH_CHECKS.readiness]);
  });
});
