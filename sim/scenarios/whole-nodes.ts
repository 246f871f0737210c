/*
 * Scenarios for whole nodes and the client library. Each plays one phase of the second or third run of a seed, with its
 * checks, in a situation that few seeds choose.
 */
import { checkMove } from '../applications/availability/move.ts';
import { MAX_UNLUCKY_CONNECTIONS, Outage } from '../applications/availability/outage.ts';
import { checkPausingFollower, PAUSE_RANGES } from '../applications/availability/pausing-follower.ts';
import { Cluster } from '../applications/cluster.ts';
import type { Machine } from '../applications/machine.ts';
import { LONG_TURN_MS } from '../applications/recovery/contest.ts';
import { checkRecovery } from '../applications/recovery/recovery.ts';
import type { Run } from '../applications/run.ts';
import { checkTimeliness } from '../applications/timeliness/timeliness.ts';

type Play = (run: Run) => Promise<void>;

/** Plays on three nodes that have a leader. */
function onCluster(play: (run: Run, cluster: Cluster) => Promise<unknown>): Play {
  return async run => {
    const cluster = new Cluster(run);
    await cluster.start();
    {
      await using founder = run.connect(cluster.addresses);
      await founder.set('/started', '');
    }
    await play(run, cluster);
    await cluster.stop();
  };
}

export const WHOLE_NODE_SCENARIOS: Readonly<Record<string, Play>> = {
  'nodes and clients reconnect by name while no name server answers': onCluster(async (run, cluster) => {
    {
      await using administrator = run.connect(cluster.addresses);
      await cluster.useHostNames(administrator);
    }
    await new Outage(run, cluster, {
      fault: 'node kill',
      lookups: 'no name server',
      survivor: 'reconnects',
    }).play();
  }),

  'a node that was down finds a leader that has moved meanwhile': onCluster(async (run, cluster) => {
    await using administrator = run.connect(cluster.addresses);
    await cluster.grow(administrator);
    await checkMove(run, cluster, administrator);
  }),

  'a client is served although its balancer keeps choosing a frozen node': onCluster((run, cluster) =>
    new Outage(run, cluster, {
      fault: 'node pause',
      survivor: 'is left alone',
      unluckyConnections: MAX_UNLUCKY_CONNECTIONS,
    }).play(),
  ),

  ...Object.fromEntries(
    PAUSE_RANGES.map(range => [
      `writes and locks outlast a follower that keeps pausing for ${range.join(' to ')} ms`,
      onCluster((run, cluster) => checkPausingFollower(run, cluster, range)),
    ]),
  ),

  'a leader whose large packets are lost is replaced': onCluster((_run, cluster) => {
    const leader = cluster.members.find(({ isLeader }) => isLeader) as Machine;
    const peers = cluster.members.filter(other => other !== leader).map(({ options }) => options.id);
    return leader.suffer('dropped packets', () => cluster.checkLargeWrite(), peers);
  }),

  'an etcd watch ends at a node that hears the leader, but has a full disk': onCluster((run, cluster) =>
    checkTimeliness(run, cluster, { trouble: 'full disk', hasEtcdWatch: true }),
  ),

  'a leader whose password comes late campaigns until it has it': run =>
    checkRecovery(run, {
      fault: 'late password',
      way: 'lead',
      turnMs: LONG_TURN_MS,
      ttlSeconds: 10,
      durationInTtls: 2.2,
    }),

  'a lock that was lost in an outage passes on before its lease expires': run =>
    checkRecovery(run, {
      fault: 'no quorum',
      way: 'withLock',
      turnMs: LONG_TURN_MS,
      ttlSeconds: 20,
      durationInTtls: 1.1,
    }),

  'a waiter whose only node has a full disk leaves the queue': run =>
    checkRecovery(run, { fault: 'stranded waiter', way: 'withLock', ttlSeconds: 10 }),

  'a registration keeps its lease through an outage that outlasts the TTL': run =>
    checkRecovery(run, { fault: 'no quorum', ttlSeconds: 10, durationInTtls: 2.2 }),
};
