import type { Cluster } from '../cluster.ts';
import type { Machine, NodeFault } from '../machine.ts';
import { restoreInPlace } from '../restore.ts';
import type { Run } from '../run.ts';
import { createBacklog } from '../timeliness/publisher.ts';
import type { Fleet, Harm } from './fleet.ts';
import { type Operator, QUOTAS } from './operator.ts';

/** As fractions of the TTL: shorter than a holder waits, about as long, longer, and longer than a client retries. */
const DURATIONS_IN_TTLS = [0.25, 0.75, 1.1, 2.2];
const ROTATION_GAPS_MS = [0, 300, 3_000];
/** A node reports that it is behind after 3 s, and each waiter before the stranded one takes a turn. */
const STRANDING_MARGIN_MS = 5_000;

export interface Scene {
  readonly run: Run;
  readonly cluster: Cluster;
  readonly operator: Operator;
  readonly fleet: Fleet;
  /** How long each fault lasts. Undefined if the seed decides. */
  readonly durationInTtls: number | undefined;
}

export interface Fault {
  /** Resolves when the fault has been repaired. */
  readonly inflict: (scene: Scene) => Promise<unknown>;
  readonly harms: readonly Harm[];
  /** What it may also do if a second fault overlaps it. */
  readonly harmsInCompany?: readonly Harm[];
}

/** What an operator gets wrong, and puts right a little later. */
export const MISTAKES = {
  // No mistake, unless a client has to connect between its two steps.
  'password rotation': { inflict: rotatePassword, harms: [], harmsInCompany: ['denial', 'expiry'] },
  'login during a rotation': { inflict: reconnectDuringRotation, harms: ['denial', 'expiry'] },
  'late password': { inflict: deliverPasswordLate, harms: ['denial', 'expiry'] },
  'wrong role': { inflict: setWrongRole, harms: ['denial', 'expiry'] },
  'removed user': { inflict: removeUser, harms: ['denial', 'expiry', 'orphans'] },
  quota: { inflict: setTinyQuota, harms: ['limit'] },
} satisfies Record<string, Fault>;

export const OUTAGES = {
  'no quorum': { inflict: isolateNodes, harms: [] },
  'all nodes killed': { inflict: strikeAllNodes('node kill'), harms: [] },
  'all nodes frozen': { inflict: strikeAllNodes('node pause'), harms: [] },
  'rolling restart': { inflict: restartInTurn, harms: [] },
  'applications cut off': { inflict: isolateApplications, harms: ['expiry'] },
  'stranded waiter': { inflict: fillDiskOfOnlyNode, harms: ['expiry'] },
  'restore in place': {
    inflict: restoreOlderBackup,
    harms: ['rollback', 'expiry', 'orphans'],
    harmsInCompany: ['denial'],
  },
} satisfies Record<string, Fault>;

function waitAWhile({ run, fleet, durationInTtls }: Scene): Promise<void> {
  return run.sleep(fleet.ttlMs * (durationInTtls ?? run.rng.pick(DURATIONS_IN_TTLS)));
}

/** The two steps of docs/guides/security.md. */
async function rotatePassword({ run, operator }: Scene): Promise<void> {
  operator.chooseNewPassword();
  operator.writePasswordFile();
  await run.sleep(run.rng.pick(ROTATION_GAPS_MS));
  await operator.setUser();
}

async function reconnectDuringRotation(scene: Scene): Promise<void> {
  const { operator, fleet } = scene;
  operator.chooseNewPassword();
  operator.writePasswordFile();
  fleet.resetConnections();
  await waitAWhile(scene);
  await operator.setUser();
}

async function deliverPasswordLate(scene: Scene): Promise<void> {
  const { operator } = scene;
  operator.chooseNewPassword();
  await operator.setUser();
  await waitAWhile(scene);
  operator.writePasswordFile();
}

async function setWrongRole(scene: Scene): Promise<void> {
  const { run, operator } = scene;
  const read = [run.rng.pick(['', '/elsewhere/'])];
  await operator.request('set-role', { role: 'app', read, write: ['/elsewhere/'] });
  await waitAWhile(scene);
  await operator.repairRole();
}

async function removeUser(scene: Scene): Promise<void> {
  const { operator } = scene;
  await operator.removeUser();
  await waitAWhile(scene);
  await operator.setUser();
}

/** A quota limits only what is new, so the applications have to connect again. */
async function setTinyQuota(scene: Scene): Promise<void> {
  const { run, operator, fleet } = scene;
  const quota = run.rng.pick(QUOTAS);
  run.trace(`the quota of ${quota} is 1`);
  await operator.request('set-role', { role: 'app', limits: { [quota]: 1 } });
  fleet.resetConnections();
  await waitAWhile(scene);
  await operator.repairRole();
}

function idsOf(machines: readonly Machine[]): string[] {
  return machines.map(({ options }) => options.id);
}

async function partition(scene: Scene, groups: readonly (readonly string[])[]): Promise<void> {
  const { network } = scene.run.simulation;
  network.partition(groups);
  await waitAWhile(scene);
  network.heal();
}

function isolateNodes(scene: Scene): Promise<void> {
  return partition(
    scene,
    idsOf(scene.cluster.members).map(id => [id]),
  );
}

function isolateApplications(scene: Scene): Promise<void> {
  return partition(scene, [idsOf(scene.cluster.members), scene.fleet.names]);
}

function strikeAllNodes(fault: NodeFault): Fault['inflict'] {
  return scene => {
    const end = waitAWhile(scene);
    return Promise.all(scene.cluster.members.map(machine => machine.suffer(fault, () => end, [])));
  };
}

async function restartInTurn({ run, cluster }: Scene): Promise<void> {
  for (const machine of run.rng.shuffled(cluster.members)) {
    await machine.suffer('node restart', () => run.sleep(500), []);
    await run.sleep(1_000);
  }
}

/** The node still forwards renewals, so a waiter there keeps its place, and never learns of its turn. */
function fillDiskOfOnlyNode({ run, operator, fleet }: Scene): Promise<void> {
  const wait = async (): Promise<void> => {
    await createBacklog(() => operator.request('set', { key: '/probe', value: '' }));
    await fleet.expectMovingQueues(2 * fleet.ttlMs + STRANDING_MARGIN_MS);
    run.trace('the disk has space again');
  };
  return fleet.onlyNode.suffer('full disk', wait, []);
}

/** The backup has older values, older registrations and earlier holders of the locks. */
function restoreOlderBackup({ run, cluster, fleet }: Scene): Promise<void> {
  return restoreInPlace(run, cluster.members, async () => {
    fleet.changeEverything();
    await run.sleep(run.rng.pick([500, 5_000]));
  });
}
