/* The leader needs a follower that pauses again and again, as under swapping or a CPU quota. */
import { type Client, ClientError, type Lock } from '../../../client/client.ts';
import { sleep } from '../../../src/ports/clock.ts';
import { ALLOWANCES } from '../../checks/allowances.ts';
import { AVAILABILITY, GapMeter, MAX_GAP_MS } from '../../checks/availability.ts';
import { timeLimitMs } from '../../checks/time-limit.ts';
import type { SimHost } from '../../system/host.ts';
import { APPLICATION_LOGIN } from '../access.ts';
import type { Cluster } from '../cluster.ts';
import type { Machine } from '../machine.ts';
import type { Run } from '../run.ts';

export type PauseRange = readonly [minMs: number, maxMs: number];

/** Each outlasts another timeout: the leader's first check of its quorum, its second, and a request's wait for a leader. */
export const PAUSE_RANGES: readonly PauseRange[] = [
  [600, 900],
  [1_100, 1_500],
  [2_100, 2_500],
];
export const AWAKE_MS = 100;
export const LOCK_TTL_SECONDS = 10;
/** Long enough to lose a lock whose first renewal succeeds. */
const DURATION_MS = 15_000;
export const WRITE_INTERVAL_MS = 50;
/** The next phase of a run expects a healthy cluster. */
const CATCH_UP_MS = 2_000;

/** An application with the default options, which holds a lock and keeps writing. */
interface Writer {
  readonly host: SimHost;
  readonly lock: Lock;
  readonly meter: GapMeter;
}

/** Kills as many voters as the cluster can spare, lets one of the other followers pause, and then repairs them all. */
export async function checkPausingFollower(
  run: Run,
  cluster: Cluster,
  [minPauseMs, maxPauseMs]: PauseRange = run.rng.pick(PAUSE_RANGES),
): Promise<void> {
  const { rng } = run;
  await run.expectWithin(MAX_GAP_MS, AVAILABILITY, () =>
    cluster.members.some(({ isLeader }) => isLeader) ? [] : ['no node leads'],
  );
  const members = rng.shuffled(cluster.members).sort((a, b) => Number(b.isLeader) - Number(a.isLeader));
  const [leader, follower, ...others] = members as [Machine, Machine, ...Machine[]];
  const writers = [
    await startWriter(run, 'at-leader', [leader, ...others, follower]),
    await startWriter(run, 'at-follower', [follower, ...others, leader]),
  ];

  const keepPausing = async (): Promise<void> => {
    for (const end = run.now + DURATION_MS; run.now < end; await run.sleep(AWAKE_MS))
      await follower.suffer('node pause', () => run.sleep(rng.between(minPauseMs, maxPauseMs)), []);
  };
  const pausing = keepPausing();
  const victims = others.slice(0, members.length >> 1);
  const repairs = victims.map(victim => victim.suffer('node kill', () => pausing, []));
  await pausing;

  const { pauses, marginMs } = ALLOWANCES.pausingFollower;
  const maxGapMs = timeLimitMs(pauses * maxPauseMs + marginMs);
  for (const { host, lock, meter } of writers) {
    const details = `${host.name} waited ${meter.longestMs} ms, with pauses of up to ${maxPauseMs} ms`;
    run.check('writes go on with a follower that pauses', meter.longestMs <= maxGapMs, details);
    run.check('a follower that pauses costs no lock', lock.isHeld, details);
    host.kill();
  }
  await Promise.all(repairs);
  await run.sleep(CATCH_UP_MS);
}

/** The client tries the machines in this order. */
async function startWriter(run: Run, name: string, machines: readonly Machine[]): Promise<Writer> {
  const host = run.simulation.createHost(name, { onThrow: error => run.fail(name, error) });
  const addresses = machines.map(({ address }) => address);
  const client = host.adopt(() => run.connect(addresses, { ...APPLICATION_LOGIN, shuffle: false }));
  client.on('connected', ({ address }) => run.trace(`${name} uses ${address}`));
  const lock = await client.lock(name, { ttl: LOCK_TTL_SECONDS });
  const writer = { host, lock, meter: new GapMeter(() => run.now) };
  keepWriting(run, client, writer).catch(error => run.fail(name, error));
  return writer;
}

/** Ends with the process. */
async function keepWriting(
  run: Run,
  client: Client,
  { host: { name, clock }, meter }: Writer,
): Promise<void> {
  for (;;) {
    try {
      await client.set(`/probes/${name}`, '');
      meter.recordSuccess();
    } catch (error) {
      if (!(error instanceof ClientError)) throw error;
      run.trace(`${name} fails with ${error.code}: ${error.message}`);
    }
    await sleep(clock, WRITE_INTERVAL_MS);
  }
}
