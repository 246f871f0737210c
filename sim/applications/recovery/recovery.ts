/*
 * Applications live through an outage, an operator's mistake, or both. After the repair, a twin of each one starts with
 * the same options and credentials. The old application must then work like its twin, or have been told that it must
 * act. So the check needs no list of symptoms.
 */
import { ALLOWANCES } from '../../checks/allowances.ts';
import { RECOVERY, TURNS } from '../../checks/recovery.ts';
import { enableAccessControl } from '../access.ts';
import { Cluster } from '../cluster.ts';
import type { Run } from '../run.ts';
import { checkEviction } from './eviction.ts';
import { type Fault, MISTAKES, OUTAGES, type Scene } from './faults.ts';
import { Fleet, type FleetScript } from './fleet.ts';
import { Operator } from './operator.ts';
import { KEY } from './readers.ts';

const RECOVERY_TIMEOUT_MS = 15_000;
const START_TIMEOUT_MS = 20_000;
/** Renewals and the client's checks are periodic, so a fault must meet them in every phase. */
const MAX_WARM_UP_MS = 4_000;
const MAX_OFFSET_MS = 8_000;
/** Long enough for an earlier registration to put its key back. */
const WITHDRAWAL_MS = 1_500;
/** The share of the seeds that end with the removal of a leader's key. */
const EVICTION_SHARE = 0.25;

const FAULTS = { ...MISTAKES, ...OUTAGES };

/** What a scenario decides in place of the seed. Nothing but its one fault disturbs the applications. */
export interface RecoveryScript extends FleetScript {
  readonly fault: keyof typeof FAULTS;
  readonly durationInTtls?: number;
}

export async function checkRecovery(run: Run, script?: RecoveryScript): Promise<void> {
  const cluster = new Cluster(run);
  await cluster.start();
  {
    await using founder = run.connect(cluster.addresses, { timeout: START_TIMEOUT_MS });
    await founder.set(KEY, 'the first value');
    await enableAccessControl(founder);
  }
  run.hasAccessControl = true;
  {
    await using operator = new Operator(run, cluster);
    const fleet = new Fleet(run, cluster, operator, script);
    await play({ run, cluster, operator, fleet, durationInTtls: script?.durationInTtls }, script?.fault);
    fleet.kill();
    if (run.violation === undefined && run.rng.chance(EVICTION_SHARE))
      await checkEviction(run, cluster, operator);
  }
  await cluster.stop();
}

async function play(scene: Scene, onlyFault: RecoveryScript['fault'] | undefined): Promise<void> {
  const { run, operator, fleet } = scene;
  await run.expectWithin(START_TIMEOUT_MS, 'an application starts', () => fleet.starting);
  await run.sleep(run.rng.below(MAX_WARM_UP_MS));

  const faults: [string, Fault][] = onlyFault ? [[onlyFault, FAULTS[onlyFault]]] : chooseFaults(run);
  const harms = faults.flatMap(([, { harms, harmsInCompany = [] }]) =>
    faults.length > 1 ? [...harms, ...harmsInCompany] : harms,
  );
  fleet.excuse(harms);
  const inflict = async ([name, fault]: [string, Fault]): Promise<void> => {
    await run.sleep(run.rng.below(MAX_OFFSET_MS));
    run.count(name, 'the fleet');
    await fault.inflict(scene);
    run.trace(`repaired: ${name}`);
  };
  const change = onlyFault
    ? undefined
    : run.sleep(run.rng.below(MAX_OFFSET_MS)).then(() => fleet.changeEverything());
  await Promise.all([change, ...faults.map(inflict)]);
  // As docs/guides/backup-and-restore.md says, since the backup may have a mistake, or lack its repair.
  if (harms.includes('rollback') && faults.length > 1)
    await Promise.all([operator.setUser(), operator.repairRole()]);

  const repairedAt = run.now;
  await fleet.publish();
  // A node that still catches up may accept a login that has ended. That fails a twin's first call, as it may.
  if (harms.includes('denial') && faults.length > 1) await waitForAllNodes(scene);
  fleet.startTwins();
  const differences = (): string[] => [...fleet.compareWithTwins(), ...fleet.registry.differences];
  await run.expectWithin(RECOVERY_TIMEOUT_MS, RECOVERY, differences, repairedAt);
  // A lock is never taken early, so a lease that nobody can revoke has to expire.
  const turnTimeoutMs = harms.includes('orphans')
    ? fleet.ttlMs + ALLOWANCES.orphanedLock.marginMs
    : RECOVERY_TIMEOUT_MS;
  await run.expectWithin(turnTimeoutMs, TURNS, () => fleet.withoutTurn, repairedAt);
  if (run.violation !== undefined) return;

  await fleet.registry.withdrawAll();
  await run.sleep(WITHDRAWAL_MS);
  await run.expectWithin(0, 'a withdrawn instance stays withdrawn', () => fleet.registry.differences);
}

/** A linearizable read returns once its node has applied the repair. */
async function waitForAllNodes({ run, cluster }: Scene): Promise<void> {
  for (const address of cluster.addresses) {
    await using client = run.connect([address], { timeout: RECOVERY_TIMEOUT_MS });
    await client.get(KEY);
  }
}

/** Consecutive seeds take the faults in turn, and half of the seeds add one of the other kind. */
function chooseFaults({ seed, rng }: Run): [string, Fault][] {
  const [mistakes, outages] = [Object.entries<Fault>(MISTAKES), Object.entries<Fault>(OUTAGES)];
  const all = [...mistakes, ...outages];
  const first = all[seed % all.length] as [string, Fault];
  return rng.chance(0.5) ? [first] : [first, rng.pick(mistakes.includes(first) ? outages : mistakes)];
}
