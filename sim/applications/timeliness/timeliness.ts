/*
 * Some nodes fall behind, while applications that send nothing follow a key at them. Each application must get every
 * change from another node, or know that it is not current. An application at a healthy node must stay there.
 */
import { timeLimitMs } from '../../checks/time-limit.ts';
import type { Cluster } from '../cluster.ts';
import type { Machine } from '../machine.ts';
import type { Run } from '../run.ts';
import { Audience } from './audience.ts';
import { Publisher } from './publisher.ts';
import { type Scene, TROUBLES, type Trouble } from './troubles.ts';

const CHECK_INTERVAL_MS = 100;
/** The changes go on for longer than the bound, so that a view which has moved to another broken node is caught. */
const PUBLISHING_MS = 7_000;
const CHANGE_INTERVALS_MS = [500, 2_000, 6_000];
const HANDOVER_DELAYS_MS = [0, 0, 2_000];
/** A node's proofs and a client's checks are periodic, so the fault must meet them in every phase. */
const MAX_WARM_UP_MS = 2_000;
/** Covers the back-off with which a node retries its disk, the rest of a snapshot, and an election. */
const CATCH_UP_TIMEOUT_MS = 10_000;
const WRITE_TIMEOUT_MS = 60_000;

/** What a scenario decides in place of the seed. */
export interface TimelinessScript {
  readonly trouble: keyof typeof TROUBLES;
  readonly hasEtcdWatch?: boolean;
}

/** Returns how long each observer that could reach a healthy node took to see each change. */
export async function checkTimeliness(
  run: Run,
  cluster: Cluster,
  script?: TimelinessScript,
): Promise<number[]> {
  // Consecutive seeds take the troubles in turn, so that a few cover them all, and a seed keeps its own as the code changes.
  const names = Object.keys(TROUBLES) as TimelinessScript['trouble'][];
  const name = script?.trouble ?? (names[run.seed % names.length] as TimelinessScript['trouble']);
  const trouble: Trouble = TROUBLES[name];
  const connect = (machines: readonly Machine[]) =>
    run.connect(
      machines.map(({ address }) => address),
      { timeout: timeLimitMs(WRITE_TIMEOUT_MS) },
    );
  const hasLearner = trouble.needsLearner || run.rng.chance(0.15);
  const minority = hasLearner ? [] : chooseMinority(run, cluster.members);
  const healthy = cluster.members.filter(machine => !minority.includes(machine));
  await using administrator = connect(healthy);
  const learner = hasLearner ? await cluster.addLearner(administrator) : undefined;
  const victims = learner === undefined ? minority : [learner];
  // A node that has just started or joined would send the followers elsewhere.
  for (const victim of victims) {
    await using client = connect([victim]);
    await client.get('/started');
  }
  const scene = { run, cluster, administrator, victims, healthy, hasEtcdWatch: script?.hasEtcdWatch };
  const delaysMs = await play(scene, name, trouble);
  if (learner !== undefined && run.violation === undefined)
    await cluster.removeLearner(administrator, learner);
  return delaysMs;
}

/** Often with the leader. */
function chooseMinority({ rng }: Run, members: readonly Machine[]): Machine[] {
  const shuffled = rng.shuffled(members);
  if (rng.chance(0.4)) shuffled.sort((a, b) => Number(b.isLeader) - Number(a.isLeader));
  return rng.shuffled(shuffled.slice(0, members.length >> 1));
}

async function play(scene: Scene, name: string, trouble: Trouble): Promise<number[]> {
  const { run, administrator, victims } = scene;
  const publisher = new Publisher(run, administrator);
  const audience = new Audience(scene, trouble, publisher);
  await audience.gather();
  await run.sleep(run.rng.below(MAX_WARM_UP_MS));

  const names = victims.map(({ options: { id }, isLeader }) => (isLeader ? `the leader ${id}` : id));
  run.count(`lag: ${name}`, names.join(' and '));
  const { promise: end, resolve: repair } = Promise.withResolvers<void>();
  const repaired = trouble.inflict(scene, end).then(
    () => audience.allowMoves(),
    error => run.fail(name, error),
  );
  let isPublishing = true;
  void publish(run, trouble, publisher, audience)
    .catch(error => run.fail('the publisher', error))
    .then(() => {
      isPublishing = false;
    });
  while (run.violation === undefined && (isPublishing || audience.isWaiting)) {
    await run.sleep(CHECK_INTERVAL_MS);
    audience.check();
  }
  const { delaysMs } = audience;

  repair();
  await repaired;
  await run.expectWithin(CATCH_UP_TIMEOUT_MS, 'a view catches up with its repaired node', () => {
    audience.check();
    return audience.laggards;
  });
  audience.kill();
  return delaysMs;
}

async function publish(
  run: Run,
  { needsBacklog }: Trouble,
  publisher: Publisher,
  audience: Audience,
): Promise<void> {
  const { rng } = run;
  if (needsBacklog) await publisher.createBacklog();
  const [intervalMs, end] = [rng.pick(CHANGE_INTERVALS_MS), run.now + PUBLISHING_MS];
  const keepChanging = async (): Promise<void> => {
    while (run.now < end && run.violation === undefined)
      await Promise.all([publisher.publish(), run.sleep(Math.min(intervalMs, Math.ceil(end - run.now)))]);
  };
  await Promise.all([
    keepChanging(),
    run.sleep(rng.pick(HANDOVER_DELAYS_MS)).then(() => publisher.handOver()),
    rng.chance(0.3) && run.sleep(rng.below(PUBLISHING_MS)).then(() => audience.addLatecomer()),
  ]);
}
