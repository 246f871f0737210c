import { mkdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { StartFailure } from '../../lab/cluster/node-process.ts';
import { until } from '../../lab/cluster/poll.ts';
import { Audit, type AuditTimes, checkAcknowledgements } from './audit.ts';
import { createSingleNode } from './crash-points.ts';
import type { TraceEvent } from './disk-faults.ts';
import { isOk, NodeConnection, type RequestOutcome } from './node-connection.ts';
import { readTrace } from './node-files.ts';
import { canTrace, Strace } from './strace.ts';
import type { Verdicts } from './verdicts.ts';
import { World } from './world.ts';

const SYNC_DELAY_MS = 200;
/** The allowed skew between two timers, in milliseconds. */
const CLOCK_SKEW_MS = 2;

export interface DurabilityOptions {
  readonly stage: number;
  readonly directory: string;
  readonly verdicts: Verdicts;
  readonly print: (line: string) => void;
  /** Receives a note for each check that this machine cannot run. */
  readonly note: (message: string) => void;
}

/** Checks that no reply is sent before the fsync that it depends on: with slow syncs, failing syncs, and strace. */
export async function auditDurability(options: DurabilityOptions): Promise<void> {
  for (const nodes of [1, 3]) {
    await checkSlowSyncs(options, nodes);
    await checkFailingSyncs(options, nodes);
  }
  await checkFailingSyncAtStart(options);
  if (await canTrace()) await checkTracedSyscalls(options, 3);
  else
    options.note(
      'strace does not work here, so the order of writes, syncs and replies was only recorded inside the nodes',
    );
}

export async function withWorld(
  { stage, directory, verdicts }: DurabilityOptions,
  name: string,
  nodes: number,
  body: (world: World, leader: string) => Promise<void>,
): Promise<void> {
  const runDir = join(directory, name);
  mkdirSync(runDir, { recursive: true });
  const world = await World.start({ stage, nodes, directory: runDir, verdicts, isTraced: true });
  try {
    const leader = await world.cluster.leader();
    // The first leader appends the cluster's origin id, which must not disturb the measurement.
    await waitUntilIdle(world, runDir);
    await body(world, leader.id);
  } finally {
    await world.stop(true);
  }
}

/**
 * Waits until every node has the cluster's origin, and has recorded its feature level in `node.json`. After that, a node
 * writes only what a client requests.
 */
async function waitUntilIdle(world: World, directory: string): Promise<void> {
  const isIdle = async (id: string) => {
    const status = await world.request(id, { op: 'status' });
    const { format } = JSON.parse(readFileSync(join(directory, id, 'node.json'), 'utf8').slice(9));
    return status?.origin !== undefined && status.level === format;
  };
  for (const id of world.ids) await until(`${id} is idle`, () => isIdle(id));
}

const connectTo = (world: World, ids = world.ids) =>
  ids.map(id => new NodeConnection(world.node(id).address));

/** Sets a key. The write id is both the request id and the value, so the audit can find both. */
export function writeWithId(connection: NodeConnection, writeId: string): Promise<RequestOutcome> {
  return connection.request({ op: 'set', id: writeId, key: `/audit/${writeId}`, value: writeId });
}

/** Delays every sync by 200 ms, and checks that every acknowledgement takes at least as long. */
async function checkSlowSyncs(options: DurabilityOptions, nodes: number): Promise<void> {
  options.print(`${nodes} nodes: every fsync takes ${SYNC_DELAY_MS} ms longer`);
  const { verdicts } = options;
  await withWorld(options, `slow-${nodes}`, nodes, async (world, leader) => {
    await Promise.all(world.ids.map(id => world.disks.setFaults(id, { delay: SYNC_DELAY_MS })));
    const connections = connectTo(world);
    let count = 0;
    for (let round = 0; round < 4; round += 1) {
      await Promise.all(
        connections.map(async (connection, index) => {
          count += 1;
          const startedAt = performance.now();
          const reply = await writeWithId(connection, `${world.ids[index]}-${count}`);
          const elapsedMs = performance.now() - startedAt;
          verdicts.check('writes are acknowledged despite slow syncs', isOk(reply), JSON.stringify(reply));
          const message = `${elapsedMs.toFixed(1)} ms at ${world.ids[index]}, where ${leader} leads`;
          verdicts.check(
            `no reply before a sync that takes ${SYNC_DELAY_MS} ms`,
            elapsedMs >= SYNC_DELAY_MS - CLOCK_SKEW_MS,
            message,
          );
        }),
      );
    }
    for (const connection of connections) connection.close();
    const audits = world.ids.map(id => auditTrace(id, readTrace(world.disks.traceOf(id)), verdicts));
    verdicts.check(
      'the audit has seen every acknowledgement',
      checkAcknowledgements(audits, verdicts, CLOCK_SKEW_MS) >= count,
      '',
    );
  });
}

/** Fails every sync, and checks that no write is acknowledged and that every node stops with an error. */
async function checkFailingSyncs(options: DurabilityOptions, nodes: number): Promise<void> {
  options.print(`${nodes} nodes: every fsync fails`);
  const { verdicts } = options;
  await withWorld(options, `failing-${nodes}`, nodes, async world => {
    const connections = connectTo(world);
    for (const id of world.ids) world.allowExit(id);
    await Promise.all(world.ids.map(id => world.disks.setFaults(id, { failing: true })));
    const replies = await Promise.all(
      connections.map((connection, index) => writeWithId(connection, `failing-${index}`)),
    );
    for (const reply of replies) {
      verdicts.check('nothing is acknowledged when every fsync fails', !isOk(reply), JSON.stringify(reply));
    }
    for (const connection of connections) connection.close();
    for (const id of world.ids) await world.checkStopsWithError(id);
  });
}

/** A node whose first fsync fails must not start to listen. */
async function checkFailingSyncAtStart(options: DurabilityOptions): Promise<void> {
  const { stage, directory, verdicts, print } = options;
  print('1 node: fsync fails from the start');
  const node = await createSingleNode(stage, join(directory, 'never'), { orders: { failing: true } });
  const outcome = await node.start().then(
    () => 'it listens',
    (error: StartFailure) => error.message,
  );
  verdicts.check('a node whose fsync fails stops, and says why', /status 1 .*EIO/s.test(outcome), outcome);
  await node.stop();
}

/** Checks the order of the system calls that strace records, during writes and an election. */
async function checkTracedSyscalls(options: DurabilityOptions, nodes: number): Promise<void> {
  options.print(`${nodes} nodes under strace`);
  const { verdicts, directory } = options;
  await withWorld(options, `traced-${nodes}`, nodes, async (world, leader) => {
    const traces = await Promise.all(
      world.ids.map(id => Strace.attach(world.node(id).pid ?? 0, join(directory, `${id}.strace`))),
    );
    let count = 0;
    let acknowledged = 0;
    const load = async (ids: readonly string[], rounds: number) => {
      const connections = connectTo(world, ids);
      for (let round = 0; round < rounds; round += 1) {
        const burst = connections.flatMap(connection =>
          [1, 2, 3].map(() => {
            count += 1;
            return writeWithId(connection, `traced-${count}`);
          }),
        );
        acknowledged += (await Promise.all(burst)).filter(isOk).length;
      }
      for (const connection of connections) connection.close();
    };
    await load(world.ids, 15);
    await world.node(leader).kill();
    const survivors = world.ids.filter(id => id !== leader);
    await world.waitForOtherLeader(leader, 15_000);
    await load(survivors, 15);
    const events = await Promise.all(traces.map(trace => trace.detach()));
    const audits = world.ids.map((id, index) => auditTrace(id, events[index] ?? [], verdicts));
    const auditedCount = checkAcknowledgements(audits, verdicts, 0);
    const message = `${auditedCount} of ${acknowledged} that the clients had`;
    verdicts.check(
      'the audit has seen every acknowledgement',
      auditedCount >= acknowledged && acknowledged > 50,
      message,
    );
    const votes = verdicts.all.find(({ name }) => name === 'a vote is sent after its fsync')?.times ?? 0;
    verdicts.check('the audit has seen a vote', votes > 0, 'none was cast');
  });
}

export function auditTrace(id: string, events: readonly TraceEvent[], verdicts: Verdicts): AuditTimes {
  const audit = new Audit(id, verdicts);
  for (const event of events) audit.handleEvent(event);
  return audit.times;
}
