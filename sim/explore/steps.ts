import type { Message } from '../../src/raft/messages.ts';
import type { CoreCluster } from '../core/core-cluster.ts';
import type { ModelSnapshot } from '../core/model-disk.ts';
import { shorterBatchesOf } from '../core/scenario.ts';
import { IDS } from './equality.ts';

/** What can happen to one node in one step of a history. */
export type Step = LocalEvent | Delivery;

export interface LocalEvent {
  readonly node: string;
  readonly description: string;
  /** The same event as a line of a scenario. */
  readonly command: string;
  /** The bound that it counts against. */
  readonly uses?: 'writes' | 'snapshots' | 'changes';
  run(cluster: CoreCluster): void;
}

/** The arrival of one message, or of the chunks of a snapshot, which arrive or are lost together. */
export interface Delivery {
  readonly node: string;
  readonly from: string;
  readonly messages: readonly Message[];
  readonly snapshot?: ModelSnapshot | undefined;
}

export function runStep(cluster: CoreCluster, step: Step): void {
  if ('run' in step) {
    step.run(cluster);
    return;
  }
  if (step.snapshot !== undefined) cluster.snapshots.set(step.snapshot.index, step.snapshot);
  for (const message of step.messages) cluster.step(step.from, step.node, message);
}

/** The events that are possible at a node now. */
export function eventsAt(current: CoreCluster, node: string): LocalEvent[] {
  const { state, membership } = current.core(node);
  const events: LocalEvent[] = [];
  const add = (description: string, command: string, run: LocalEvent['run'], uses?: LocalEvent['uses']) =>
    events.push({ node, description, command, run, ...(uses && { uses }) });

  if (current.canTimeOut(node)) add('times out', `time-out ${node}`, cluster => cluster.timeOut(node));
  add('restarts', `reboot ${node}`, cluster => cluster.reboot(node));
  if (state.lastApplied > state.snapshot.index)
    add('compacts its log', `compact ${node}`, cluster => cluster.compact(node), 'snapshots');
  if (state.role !== 'leader') return events;

  // A reconnect makes the leader repeat what was lost.
  for (const peer of state.progress.keys())
    add(`reconnects to ${peer}`, `reconnect ${node} ${peer}`, cluster => cluster.linkUp(node, peer));
  if (state.transfer === undefined)
    add('takes a write', `propose ${node} x`, cluster => cluster.propose(node, 'x'), 'writes');
  if (membership === undefined || membership.changeBlocker !== undefined) return events;

  for (const voters of IDS.flatMap((_, index) => subsetsOf(IDS, index + 1))) {
    if (String(voters) === String(state.configuration.voters)) continue;
    const change = (cluster: CoreCluster) => cluster.changeMembership(node, voters, voters, true);
    add(`changes the voters to ${voters}`, `force ${node} ${voters.join(' ')}`, change, 'changes');
  }
  return events;
}

/** Takes what a node has sent off its links. Entries can have any size, so a batch may end after any of them. */
export function takeDeliveries(cluster: CoreCluster, from: string): Delivery[] {
  return IDS.flatMap(node => {
    const sent = cluster.drop(from, node);
    const chunks = sent.filter(message => message.type === 'install');
    const others = sent
      .filter(({ type }) => type !== 'install')
      .flatMap(message => [message, ...shorterBatchesOf(message)])
      .map(message => ({ node, from, messages: [message] }));
    if (chunks[0] === undefined) return others;
    return [
      ...others,
      { node, from, messages: chunks, snapshot: cluster.snapshots.get(chunks[0].lastIndex) },
    ];
  });
}

export function subsetsOf<Item>(items: readonly Item[], size: number): Item[][] {
  if (size === 0) return [[]];
  return items.flatMap((first, at) => subsetsOf(items.slice(at + 1), size - 1).map(rest => [first, ...rest]));
}
