/* The table `slow`. docs/design/performance.md describes the method. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { PROGRAM } from '../../lab/cluster/node-process.ts';
import type { Etcd } from './etcd.ts';
import type { Figure, FigureLine } from './figures.ts';
import { LoadGenerators } from './generators.ts';
import { spread } from './measure.ts';
import type { Operation, Task } from './requests.ts';
import {
  buildSlowFsync,
  FSYNC_MS,
  ROUND_TRIP_MS,
  type SlowCluster,
  slowEtcd,
  slowRaftline,
  startSlowCluster,
} from './slow-clusters.ts';

const ROUNDS = 3;
const MANY_CALLERS = 64;
const LOAD = { size: 100, depth: 1, warmUp: 200, duration: 1_500 };
const STALL_MS = 5_000;
/** How long requests are still sent after a stall, to see the cluster recover. */
const RECOVERY_MS = 2_000;
const STALL_REQUEST_INTERVAL_MS = 50;
const OPERATIONS = ['set', 'get'] as const;
const OPERATION_NAMES = { set: 'write', get: 'read' };

/** The result of one round for one line of the table. */
interface Sample {
  readonly name: string;
  readonly unit: string;
  readonly value: number;
}

export function slowFigure(etcd: Etcd | undefined): Figure {
  return {
    name: 'slow',
    title: 'Distant nodes with slow disks',
    about:
      `Three nodes with a round trip of ${ROUND_TRIP_MS} ms between them, and an fsync of ${FSYNC_MS} ms. The median latency of one ` +
      `caller, and the throughput of ${MANY_CALLERS}. Then the leader's disk stalls for ${STALL_MS / 1_000} s: "pause" is the ` +
      'longest interval in which no request to a follower succeeds.',
    estimateMs: isQuick => (isQuick ? 65_000 : 170_000),
    async measure(prefix, isQuick) {
      const directory = mkdtempSync(`${prefix}-`);
      let slowFsync: string;
      try {
        slowFsync = buildSlowFsync(directory);
      } catch (error) {
        console.error(`bench: skipping this table: ${(error as Error).message}`);
        return [];
      }
      await using theirs = etcd && (await startSlowCluster(slowEtcd(etcd), slowFsync, directory));
      await using ours = await startSlowCluster(slowRaftline(PROGRAM), slowFsync, directory);
      return summarize(await measureClusters(theirs ? [theirs, ours] : [ours], isQuick ? 1 : ROUNDS));
    },
  };
}

async function measureClusters(clusters: readonly SlowCluster[], rounds: number): Promise<Sample[]> {
  await using generators = new LoadGenerators();
  const samples: Sample[] = [];
  for (const cluster of clusters) {
    const task = await taskFor(cluster, 'set', 'leader', MANY_CALLERS);
    // The generator in Go would write the keys one after the other.
    await generators.prepare(task.clientKind === 'etcd-go' ? { ...task, clientKind: 'etcd3' } : task);
  }
  const loads = OPERATIONS.flatMap(op =>
    (['leader', 'follower'] as const).flatMap(role =>
      [1, MANY_CALLERS].map(callers => ({ op, role, callers })),
    ),
  );
  for (let round = 0; round < rounds; round += 1) {
    for (const { op, role, callers } of loads) {
      for (const cluster of clusters) {
        const { p50, opsPerSecond } = await generators.run(await taskFor(cluster, op, role, callers));
        const name = `${role} ${OPERATION_NAMES[op]} × ${callers}, ${cluster.server.name}`;
        samples.push(
          callers === 1 ? { name, unit: 'ms', value: p50 } : { name, unit: '/s', value: opsPerSecond },
        );
      }
    }
  }
  for (let round = 0; round < rounds; round += 1)
    for (const cluster of clusters) samples.push(...(await measureStall(cluster)));
  return samples;
}

async function taskFor(
  { server, roles }: SlowCluster,
  op: Operation,
  role: 'leader' | 'follower',
  callers: number,
): Promise<Task> {
  return {
    ...LOAD,
    address: (await roles())[role].clientAddress,
    clientKind: server.clientKind,
    op,
    callers,
  };
}

async function measureStall({ server, roles }: SlowCluster): Promise<Sample[]> {
  const { leader, follower } = await roles();
  writeFileSync(leader.stallFile, '');
  const pauses = OPERATIONS.map(async op => ({
    name: `stall: ${OPERATION_NAMES[op]} pause, ${server.name}`,
    unit: 'ms',
    value: await longestPauseMs(() => server.send(follower, op), STALL_MS + RECOVERY_MS),
  }));
  await sleep(STALL_MS);
  rmSync(leader.stallFile);
  return Promise.all(pauses);
}

/** Requests start at a fixed rate, so that neither a lost request nor a client's backoff counts as a pause. */
async function longestPauseMs(send: () => Promise<unknown>, durationMs: number): Promise<number> {
  let lastSuccessAt = performance.now();
  let longestMs = 0;
  const endPause = (): void => {
    longestMs = Math.max(longestMs, performance.now() - lastSuccessAt);
    lastSuccessAt = performance.now();
  };
  const timer = setInterval(() => send().then(endPause, () => {}), STALL_REQUEST_INTERVAL_MS);
  await sleep(durationMs);
  clearInterval(timer);
  endPause();
  return longestMs;
}

function summarize(samples: readonly Sample[]): FigureLine[] {
  const units = new Map(samples.map(({ name, unit }) => [name, unit]));
  return [...units].map(([name, unit]) => {
    const values = samples.filter(sample => sample.name === name).map(({ value }) => value);
    return { name, unit, digits: 0, value: spread(values) };
  });
}
