import { mkdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { StartFailure } from '../../lab/cluster/node-process.ts';
import { Audit, checkAcknowledgements, type Times } from './audit.ts';
import { soleNode } from './crash-points.ts';
import type { TraceEvent } from './disk-orders.ts';
import { readTrace } from './node-files.ts';
import { canTrace, Strace } from './strace.ts';
import type { Verdicts } from './verdicts.ts';
import { type Answer, Wire } from './wire.ts';
import { World } from './world.ts';

/** Milliseconds by which every sync is delayed. */
const SLOW = 200;
/** Milliseconds by which two timers may differ. */
const BLUR = 2;

export interface DurabilityOptions {
  readonly stage: number;
  readonly folder: string;
  readonly verdicts: Verdicts;
  readonly say: (line: string) => void;
  /** Receives what this machine cannot test. */
  readonly note: (words: string) => void;
}

/** Checks that no answer leaves before the fsync that it depends on: with slow syncs, failing syncs, and strace. */
export async function auditDurability(options: DurabilityOptions): Promise<void> {
  for (const nodes of [1, 3]) {
    await slowSyncs(options, nodes);
    await failingSyncs(options, nodes);
  }
  await failingFromTheBeginning(options);
  if (canTrace()) await tracedCalls(options, 3);
  else
    options.note(
      'strace does not work here, so the order of writes, syncs and answers was only recorded inside the nodes',
    );
}

export async function withWorld(
  { stage, folder, verdicts }: DurabilityOptions,
  name: string,
  nodes: number,
  body: (world: World, leader: string) => Promise<void>,
): Promise<void> {
  const own = join(folder, name);
  mkdirSync(own, { recursive: true });
  const world = await World.start({ stage, nodes, folder: own, verdicts, isTraced: true });
  try {
    const leader = await world.cluster.leader(30_000);
    if (leader === undefined) throw new Error('no leader was elected');
    // The first leader gives the cluster its origin.
    await untilAtRest(world, own);
    await body(world, leader.id);
  } finally {
    await world.stop(true);
  }
}

/**
 * Waits until every node has the origin of the cluster, and has noted its level, which is the format of `node.json`. After that, a
 * node writes only what a client requests.
 */
async function untilAtRest(world: World, folder: string): Promise<void> {
  const notedLevel = (id: string): number =>
    JSON.parse(readFileSync(join(folder, id, 'node.json'), 'utf8').slice(9)).format;
  const wires = world.ids.map(id => new Wire(world.node(id).address));
  const isAtRest = await world.until(async () => {
    const answers = await Promise.all(wires.map(wire => wire.ask({ op: 'status', id: 'at rest' })));
    return answers.every(
      (answer, at) =>
        typeof answer !== 'string' &&
        answer.origin !== undefined &&
        answer.level === notedLevel(world.ids[at] ?? ''),
    );
  }, 30_000);
  for (const wire of wires) wire.close();
  if (!isAtRest) throw new Error('the cluster did not come to rest');
}

const isOk = (answer: Answer) => typeof answer !== 'string' && answer.ok;

/** Sets a key. The mark is the id of the request and the value, so the audit can find both. */
export function change(wire: Wire, mark: string): Promise<Answer> {
  return wire.ask({ op: 'set', id: mark, key: `/audit/${mark}`, value: mark });
}

/** Every sync takes 200 ms longer. So every acknowledgement must take that long, too. */
async function slowSyncs(options: DurabilityOptions, nodes: number): Promise<void> {
  options.say(`${nodes} nodes: every fsync takes ${SLOW} ms longer`);
  const { verdicts } = options;
  await withWorld(options, `slow-${nodes}`, nodes, async (world, leader) => {
    await Promise.all(world.ids.map(id => world.disks.order(id, { delay: SLOW })));
    const wires = world.ids.map(id => new Wire(world.node(id).address));
    let count = 0;
    for (let round = 0; round < 4; round += 1) {
      await Promise.all(
        wires.map(async (wire, at) => {
          count += 1;
          const began = performance.now();
          const answer = await change(wire, `${world.ids[at]}-${count}`);
          const took = performance.now() - began;
          verdicts.check(
            'changes are acknowledged in spite of slow syncs',
            isOk(answer),
            JSON.stringify(answer),
          );
          const words = `${took.toFixed(1)} ms at ${world.ids[at]}, where ${leader} leads`;
          verdicts.check(`no answer before a sync that takes ${SLOW} ms`, took >= SLOW - BLUR, words);
        }),
      );
    }
    for (const wire of wires) wire.close();
    const audits = world.ids.map(id => audited(id, readTrace(world.disks.traceOf(id)), verdicts));
    verdicts.check(
      'the audit has seen every acknowledgement',
      checkAcknowledgements(audits, verdicts, BLUR) >= count,
      '',
    );
  });
}

/** Every sync fails. So no change may be acknowledged, and every node must stop with an error. */
async function failingSyncs(options: DurabilityOptions, nodes: number): Promise<void> {
  options.say(`${nodes} nodes: every fsync fails`);
  const { verdicts } = options;
  await withWorld(options, `failing-${nodes}`, nodes, async world => {
    const wires = world.ids.map(id => new Wire(world.node(id).address));
    for (const id of world.ids) world.mayEnd(id);
    await Promise.all(world.ids.map(id => world.disks.order(id, { failing: true })));
    const answers = await Promise.all(wires.map((wire, at) => change(wire, `failing-${at}`)));
    for (const answer of answers) {
      verdicts.check('nothing is acknowledged when every fsync fails', !isOk(answer), JSON.stringify(answer));
    }
    for (const wire of wires) wire.close();
    for (const id of world.ids) await world.hasStopped(id);
  });
}

/** A node whose first fsync fails must not start to listen. */
async function failingFromTheBeginning({ stage, folder, verdicts, say }: DurabilityOptions): Promise<void> {
  say('1 node: fsync fails from the start');
  const node = await soleNode(stage, join(folder, 'never'), { orders: { failing: true } });
  const outcome = await node.start().then(
    () => 'it listens',
    (error: StartFailure) => error.message,
  );
  verdicts.check('a node whose fsync fails stops, and says why', /status 1 .*EIO/s.test(outcome), outcome);
  await node.stop();
}

/** Checks the order of the system calls that strace records, during changes and an election. */
async function tracedCalls(options: DurabilityOptions, nodes: number): Promise<void> {
  options.say(`${nodes} nodes under strace`);
  const { verdicts, folder } = options;
  await withWorld(options, `traced-${nodes}`, nodes, async (world, leader) => {
    const traces = await Promise.all(
      world.ids.map(id => Strace.attach(world.node(id).pid ?? 0, join(folder, `${id}.strace`))),
    );
    let count = 0;
    let acknowledged = 0;
    const load = async (ids: readonly string[], rounds: number) => {
      const wires = ids.map(id => new Wire(world.node(id).address));
      for (let round = 0; round < rounds; round += 1) {
        const burst = wires.flatMap(wire =>
          [1, 2, 3].map(() => {
            count += 1;
            return change(wire, `traced-${count}`);
          }),
        );
        acknowledged += (await Promise.all(burst)).filter(isOk).length;
      }
      for (const wire of wires) wire.close();
    };
    await load(world.ids, 15);
    await world.node(leader).kill();
    const rest = world.ids.filter(id => id !== leader);
    await world.untilAnotherLeads(leader, 15_000);
    await load(rest, 15);
    const events = await Promise.all(traces.map(trace => trace.detach()));
    const audits = world.ids.map((id, at) => audited(id, events[at] ?? [], verdicts));
    const seen = checkAcknowledgements(audits, verdicts, 0);
    const words = `${seen} of ${acknowledged} that the clients had`;
    verdicts.check(
      'the audit has seen every acknowledgement',
      seen >= acknowledged && acknowledged > 50,
      words,
    );
    const votes = verdicts.all.find(({ name }) => name === 'a vote leaves after its fsync')?.times ?? 0;
    verdicts.check('the audit has seen a vote', votes > 0, 'none was cast');
  });
}

export function audited(id: string, events: readonly TraceEvent[], verdicts: Verdicts): Times {
  const audit = new Audit(id, verdicts);
  for (const event of events) audit.take(event);
  return audit.times;
}
