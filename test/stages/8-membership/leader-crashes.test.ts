import { violated } from '../../../sim/checks/violation.ts';
import { CoreCluster } from '../../../sim/core/core-cluster.ts';
import { checkRecovery } from '../../../sim/core/recovery.ts';
import { Raft } from '../../../stages/8-membership/raft.ts';
import { slow } from '../../shared/long.ts';
import { listOf, nodeIds } from '../../shared/reactions.ts';

/** No change needs this many messages. */
const MAX_STEPS = 200;

/** n1 leads, and has been asked for the change and then for a write. The new voters are learners with the whole log. */
function startChange(from: readonly string[], to: readonly string[]): CoreCluster {
  const nodes = [...new Set([...from, ...to])];
  const cluster = new CoreCluster({ nodes, members: from, make: (...args) => new Raft(...args) });
  cluster.timeOut('n1');
  cluster.deliverAll();
  cluster.changeMembership('n1', from, nodes);
  cluster.deliverAll();
  cluster.changeMembership('n1', to, to);
  cluster.propose('n1', 'a');
  return cluster;
}

/** Delivers one message of the first link that has one, so that the nodes early in `order` get ahead of the others. */
function deliverOne(cluster: CoreCluster, order: readonly string[]): boolean {
  return order.some(id => cluster.deliver(id, 'n1', 1) > 0 || cluster.deliver('n1', id, 1) > 0);
}

/** Returns false if the change takes fewer steps. */
function crashAfter(
  steps: number,
  from: readonly string[],
  to: readonly string[],
  isReversed: boolean,
  isBack: boolean,
): boolean {
  const cluster = startChange(from, to);
  const order = isReversed ? cluster.ids.toReversed() : cluster.ids;
  for (let step = 0; step < steps; step += 1) if (!deliverOne(cluster, order)) return false;
  const { committedConfiguration } = cluster.core('n1').state;
  const isDecided = String(committedConfiguration.voters) === String(to);
  cluster.crash('n1');
  for (const id of order) cluster.drop('n1', id);
  if (isBack) cluster.restart('n1');
  const leader = checkRecovery(cluster);
  const { voters } = cluster.core(leader).state.configuration;
  if (String(voters) !== String(to) && (isDecided || String(voters) !== String(from)))
    violated('membership after recovery', `the leader ${leader} has the voters ${listOf(voters)}`);
  return true;
}

slow.describe('stage 8: the leader crashes at each step of a change (§6)', () => {
  for (const [from, to, isLeaderNeeded] of [
    [nodeIds(3), nodeIds(4), false],
    [nodeIds(3), nodeIds(2), true],
    [nodeIds(3), ['n2', 'n3'], false],
    [nodeIds(3), ['n3', 'n4', 'n5'], false],
    [nodeIds(2), ['n2'], true],
  ] as const) {
    for (const isBack of isLeaderNeeded ? [true] : [true, false]) {
      const fate = isBack ? 'restarts' : 'stays down';
      it(`a change from ${listOf(from)} to ${listOf(to)} is finished or abandoned if n1 crashes and ${fate}`, () => {
        for (const isReversed of [false, true]) {
          for (let steps = 0; steps < MAX_STEPS; steps += 1) {
            try {
              if (!crashAfter(steps, from, to, isReversed, isBack)) break;
            } catch (cause) {
              throw new Error(`n1 crashed after ${steps} messages. ${(cause as Error).message}`, { cause });
            }
          }
        }
      });
    }
  }
});
