/* A node with many clients restarts gracefully. Some of them can move, some are idle, and some know only this node. */
import type { Client } from '../../../client/client.ts';
import { THRESHOLDS } from '../../../src/tuning/thresholds.ts';
import { startBalancer } from '../../system/balancer.ts';
import { APPLICATION_LOGIN } from '../access.ts';
import type { Cluster } from '../cluster.ts';
import type { Machine } from '../machine.ts';
import type { Run } from '../run.ts';
import { Probe } from './probe.ts';

const DOWNTIME_MS = 300;
/** Covers the downtime, and the back-off of a client that has been refused meanwhile. */
const MAX_GAP_MS = 2_500;
const BURST_WINDOW_MS = 200;
/** What the gradual release can add, within that window, to the clients that leave together at the end. */
const MAX_PACED_CLIENTS = 15;

export async function checkGracefulRestart(run: Run, cluster: Cluster): Promise<void> {
  const { rng, simulation } = run;
  const members = rng.shuffled(cluster.members);
  const [machine] = members as [Machine];
  const addresses = members.map(({ address }) => address);
  const crowd = simulation.createHost('crowd');
  const connect = (): Client =>
    crowd.adopt(() => run.connect(addresses, { ...APPLICATION_LOGIN, shuffle: false }));
  const movedAt: number[] = [];
  const addWatcher = async (): Promise<void> => {
    const client = connect();
    await client.cached('/started/').ready;
    client.on('connected', ({ address }) => {
      if (address !== machine.address) movedAt.push(run.now);
    });
  };
  let connections = 0;
  const roundRobin = () => (members[connections++ % members.length] as Machine).options.listen;
  const balancer = startBalancer(simulation.createHost('balancer'), roundRobin);

  // A closing node waits up to 3 s for a client that does not respond. So end the connections that earlier faults
  // have silenced, as TCP keep-alive does in time.
  for (const socket of simulation.network.socketsOf(machine.options.id)) if (socket.isSilent) socket.reset();
  // The order of the connections is that of their release.
  for (let count = rng.pick([0, 30]); count > 0; count -= 1) await connect().get('/started');
  for (let count = rng.pick([0, 20]); count > 0; count -= 1) await addWatcher();
  const probes = [
    new Probe(run, 'all-addresses', addresses),
    new Probe(run, 'one-address', [machine.address]),
    new Probe(run, 'balanced', [balancer]),
  ];
  const locks = await Promise.all(probes.map(({ client, name }) => client.lock(name)));
  for (let count = rng.pick([0, 60]); count > 0; count -= 1) await addWatcher();

  for (const probe of probes) probe.startMeasuring();
  await machine.suffer('node restart', () => run.sleep(DOWNTIME_MS), []);
  await run.sleep(MAX_GAP_MS);
  for (const { longestGapMs, error, description } of probes)
    run.check('a stopping node serves until it closes', longestGapMs <= MAX_GAP_MS && !error, description);
  for (const { name, isHeld } of locks) run.check('a graceful restart costs no lock', isHeld, name);
  const burst = largestBurstOf(movedAt);
  const isGradual = burst <= THRESHOLDS.clientsReleasedAtOnce + MAX_PACED_CLIENTS;
  run.check('a stopping node releases its clients gradually', isGradual, `${burst} moved together`);
  for (const process of [crowd, ...probes]) process.kill();
}

function largestBurstOf(times: readonly number[]): number {
  const countFrom = (from: number) =>
    times.filter(time => time >= from && time < from + BURST_WINDOW_MS).length;
  return Math.max(0, ...times.map(countFrom));
}
