import type { Client } from '../../../client/client.ts';
import type { Cluster } from '../cluster.ts';
import type { Machine, NodeFault } from '../machine.ts';
import type { Run } from '../run.ts';

/** A slow link needs eight seconds for all of these values. */
const BALLAST = { keys: ['/ballast/a', '/ballast/b', '/ballast/c', '/ballast/d'], bytes: 250_000 };
/** More than the entries that a machine keeps before its snapshot. */
const COMPACTED_WRITES = 12;
const STALL = { durationMs: 4_000, gapMs: 2_000 };
/** Each pause is too short for a client to take the node for dead. */
const STUTTER = { durationMs: 800, gapMs: 50 };
const DOWNTIMES_MS = [300, 4_000];
/** Long enough for each client to ask all nodes, and some of them twice. */
const NO_QUORUM_MS = 9_000;
const SLOW_FSYNCS_MS = [2_000, 4_000];

export interface Scene {
  readonly run: Run;
  readonly cluster: Cluster;
  /** A client of the healthy nodes. */
  readonly administrator: Client;
  readonly healthy: readonly Machine[];
  /** A minority of the voters, or a learner. They can always reach each other. */
  readonly victims: readonly Machine[];
  /** Undefined if the seed decides. */
  readonly hasEtcdWatch: boolean | undefined;
}

export interface Trouble {
  /** Begins the repair when `end` resolves, and resolves after it. */
  readonly inflict: (scene: Scene, end: Promise<void>) => Promise<unknown>;
  /** The victims stop responding, so that they cannot end a stream. */
  readonly isSilent?: boolean;
  readonly needsLearner?: boolean;
  /** The victims apply what they cannot store, and fall behind only once the leader stops sending to them. */
  readonly needsBacklog?: boolean;
  /** The victims are no worse off than the others, so nobody gains by leaving them. */
  readonly affectsAll?: boolean;
  /** An election takes so long that the nodes fall behind. */
  readonly slowsDisks?: boolean;
  /** Nothing can be loaded or committed meanwhile, so the trouble ends by itself. */
  readonly stopsService?: boolean;
}

/** The ways in which nodes fall behind. A fault of the network is only between nodes: clients still reach all of them. */
export const TROUBLES = {
  'full disk': { inflict: lasting('full disk'), needsBacklog: true },
  'hung disk': { inflict: lasting('hung disk'), needsBacklog: true },
  'stalling disk': { inflict: recurring('hung disk', STALL), needsBacklog: true },
  'slow disks': { inflict: slowDownAllDisks, affectsAll: true, slowsDisks: true },
  'no quorum': { inflict: isolateAll, affectsAll: true, stopsService: true },
  cut: { inflict: lasting('partition') },
  deaf: { inflict: lasting('deaf') },
  mute: { inflict: lasting('mute') },
  killed: { inflict: lasting('node kill') },
  frozen: { inflict: lasting('node pause'), isSilent: true },
  'lone restart': { inflict: restartCutOff },
  'slow snapshot': { inflict: sendSnapshotSlowly },
  removed: { inflict: removeLearner, needsLearner: true },
  stuttering: { inflict: stutterCutOff, needsLearner: true },
} satisfies Record<string, Trouble>;

function idsOf(machines: readonly Machine[]): string[] {
  return machines.map(({ options }) => options.id);
}

function suffer({ victims, healthy }: Scene, fault: NodeFault, wait: () => Promise<void>): Promise<unknown> {
  return Promise.all(victims.map(victim => victim.suffer(fault, wait, idsOf(healthy))));
}

function lasting(fault: NodeFault): Trouble['inflict'] {
  return (scene, end) => suffer(scene, fault, () => end);
}

function recurring(fault: NodeFault, { durationMs, gapMs }: typeof STALL): Trouble['inflict'] {
  return async (scene, end) => {
    const { run } = scene;
    let isOver = false;
    void end.then(() => {
      isOver = true;
    });
    while (!isOver) {
      await suffer(scene, fault, () => Promise.race([end, run.sleep(durationMs)]));
      await Promise.race([end, run.sleep(gapMs)]);
    }
  };
}

/** As on a machine that swaps, or in a process that mostly collects garbage. */
async function stutterCutOff(scene: Scene, end: Promise<void>): Promise<void> {
  const { network } = scene.run.simulation;
  network.partition([idsOf(scene.victims), idsOf(scene.healthy)]);
  await recurring('node pause', STUTTER)(scene, end);
  network.heal();
}

async function slowDownAllDisks({ run, healthy, victims }: Scene, end: Promise<void>): Promise<void> {
  const delayMs = run.rng.pick(SLOW_FSYNCS_MS);
  run.trace(`every fsync takes ${delayMs} ms`);
  for (const machine of [...healthy, ...victims]) machine.slowDownDisk(delayMs);
  await end;
  for (const machine of [...healthy, ...victims]) machine.slowDownDisk(0);
  await run.sleep(delayMs);
}

async function isolateAll({ run, healthy, victims }: Scene): Promise<void> {
  const { network } = run.simulation;
  network.partition(idsOf([...healthy, ...victims]).map(id => [id]));
  await run.sleep(NO_QUORUM_MS);
  network.heal();
}

/** The new processes have never heard of a leader, and their watchers return to them. */
async function restartCutOff(scene: Scene, end: Promise<void>): Promise<void> {
  const { run, victims, healthy } = scene;
  const { network } = run.simulation;
  network.partition([idsOf(victims), idsOf(healthy)]);
  await suffer(scene, 'node kill', () => run.sleep(run.rng.pick(DOWNTIMES_MS)));
  await end;
  network.heal();
}

/** The others compact their logs while the victims are away. These then hear the leader, and apply nothing for long. */
async function sendSnapshotSlowly(scene: Scene, end: Promise<void>): Promise<void> {
  const { run, administrator, healthy } = scene;
  const compact = async (): Promise<void> => {
    for (const key of BALLAST.keys) await administrator.set(key, 'x'.repeat(BALLAST.bytes));
    for (let count = 0; count < COMPACTED_WRITES; count += 1) await administrator.set('/probe', '');
    for (const { address } of healthy) {
      await using client = run.connect([address]);
      await client.request('snapshot', {});
    }
  };
  let compacted: Promise<void> | undefined;
  await suffer(scene, 'proxy outage', () => (compacted ??= compact()));
  await suffer(scene, 'slow link', () => end);
  for (const key of BALLAST.keys) await administrator.remove(key);
}

async function removeLearner({ cluster, administrator, victims }: Scene, end: Promise<void>): Promise<void> {
  const [{ options, address }] = victims as [Machine];
  await cluster.insist(administrator, 'remove-node', { node: options.id });
  await end;
  await cluster.insist(administrator, 'add-learner', { node: { id: options.id, address } });
}
