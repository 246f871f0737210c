/* The table `pausing-follower`: the longest time without a write, while the leader needs a follower that keeps pausing. */
import { mkdtempSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import {
  AWAKE_MS,
  LOCK_TTL_SECONDS,
  PAUSE_RANGES,
  type PauseRange,
  WRITE_INTERVAL_MS,
} from '../../sim/applications/availability/pausing-follower.ts';
import { GapMeter } from '../../sim/checks/availability.ts';
import { Rng } from '../../sim/core/rng.ts';
import type { Figure, FigureLine } from './figures.ts';
import type { FleetNode, FleetSubject } from './fleet-subjects.ts';
import { LoadGenerators } from './generators.ts';
import { spread } from './measure.ts';
import { columnNameOf, loadConnect, runStep, withOwnClients } from './own-clients.ts';

export const PAUSING_FOLLOWER_TABLE = 'pausing-follower';

const DURATION_MS = 30_000;
/** For the time estimate: starting and stopping a cluster. */
const OVERHEAD_MS = 4_000;
const WRITER_KEY = '/writer';

interface Sample {
  readonly longestGapMs: number;
  readonly isLockLost: boolean;
}

/** Stops a client that holds a lock and keeps writing. */
type StopWriter = () => Promise<Sample>;

async function startEtcdWriter(generators: LoadGenerators, address: string): Promise<StopWriter> {
  const task = { protocol: 'etcd', addresses: [address], ttl: LOCK_TTL_SECONDS } as const;
  await runStep(generators, { ...task, step: 'startWriter', rate: 1_000 / WRITE_INTERVAL_MS });
  return async () => {
    const { longestGapMs = 0, isLockLost = false } = await runStep(generators, {
      ...task,
      step: 'stopWriter',
    });
    return { longestGapMs, isLockLost };
  };
}

async function startLibraryWriter({ library }: FleetSubject, address: string): Promise<StopWriter> {
  const client = (await loadConnect(library))([address]);
  const lock = await client.lock('writer', { ttl: LOCK_TTL_SECONDS });
  const meter = new GapMeter(() => performance.now());
  let isStopped = false;
  const keepWriting = async (): Promise<void> => {
    for (; !isStopped; await sleep(WRITE_INTERVAL_MS))
      await client.set(WRITER_KEY, '').then(
        () => meter.recordSuccess(),
        () => {}, // a failure shows as a gap
      );
  };
  const writing = keepWriting();
  return async () => {
    const sample = { longestGapMs: meter.longestMs, isLockLost: !lock.isHeld };
    isStopped = true;
    await Promise.allSettled([writing, client.close()]);
    return sample;
  };
}

async function keepPausing({ pid }: FleetNode, [minMs, maxMs]: PauseRange, rng: Rng): Promise<void> {
  for (const end = performance.now() + DURATION_MS; performance.now() < end; await sleep(AWAKE_MS)) {
    process.kill(pid, 'SIGSTOP');
    await sleep(rng.between(minMs, maxMs));
    process.kill(pid, 'SIGCONT');
  }
}

/** Each product gets the same pauses in a round. */
async function measureRound(
  subject: FleetSubject,
  range: PauseRange,
  round: number,
  directory: string,
): Promise<Sample> {
  await using cluster = await subject.start(mkdtempSync(`${directory}-`));
  await using generators = new LoadGenerators();
  const [leader, follower, victim] = (await cluster.nodes()) as [FleetNode, FleetNode, FleetNode];
  const stopWriter = await (subject.protocol === 'etcd'
    ? startEtcdWriter(generators, leader.address)
    : startLibraryWriter(subject, leader.address));
  process.kill(victim.pid, 'SIGKILL');
  await keepPausing(follower, range, new Rng(round));
  return await stopWriter();
}

function linesOf(subject: FleetSubject, range: PauseRange, samples: readonly Sample[]): FigureLine[] {
  const pauses = `pauses of ${range.map(ms => ms / 1_000).join(' to ')} s`;
  const column = columnNameOf(subject);
  const gaps = spread(samples.map(({ longestGapMs }) => longestGapMs / 1_000));
  const lostLocks = spread([samples.filter(({ isLockLost }) => isLockLost).length]);
  return [
    { name: `${pauses}: longest gap, ${column}`, value: gaps, unit: 's', digits: 1 },
    { name: `${pauses}: locks lost, ${column}`, value: lostLocks, unit: `of ${samples.length}`, digits: 0 },
  ];
}

export function pausingFollowerFigure(allSubjects: readonly FleetSubject[], rounds: number): Figure {
  const subjects = withOwnClients(allSubjects);
  return {
    name: PAUSING_FOLLOWER_TABLE,
    title: 'A follower that pauses',
    about:
      `One of three nodes is killed. For ${DURATION_MS / 1_000} s the other follower is suspended again and again, and runs for ` +
      `${AWAKE_MS} ms in between. A client of the product's own library, connected to the leader, holds a lock of ` +
      `${LOCK_TTL_SECONDS} s and writes every ${WRITE_INTERVAL_MS} ms. Rounds: ${rounds}, each with a new cluster.`,
    estimateMs: () => rounds * PAUSE_RANGES.length * subjects.length * (DURATION_MS + OVERHEAD_MS),
    async measure(directory) {
      const lines: FigureLine[] = [];
      for (const range of PAUSE_RANGES) {
        const columns = subjects.map(subject => ({ subject, samples: [] as Sample[] }));
        for (let round = 1; round <= rounds; round += 1)
          for (const { subject, samples } of columns)
            samples.push(await measureRound(subject, range, round, directory));
        lines.push(...columns.flatMap(({ subject, samples }) => linesOf(subject, range, samples)));
      }
      return lines;
    },
  };
}
