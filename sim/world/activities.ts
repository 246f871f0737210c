/*
 * Most bugs need two things at once, such as a policy change during the very validation that uses the policy. Such a
 * moment lasts about a millisecond, so requests and faults at random times rarely hit it. The monitor tells them when.
 */

import type { Replica } from '../../server/replica/replica.ts';
import type { Entry } from '../../src/raft/log.ts';
import type { State } from '../../src/raft/state.ts';
import type { SimNode } from './sim-node.ts';

/** Whether a node is in each activity. */
const IS_BUSY_WITH = {
  /** A search for plain text, or a validation against a schema, that takes several Ready cycles. */
  validation: ({ internals }) => internals.scheduler.hasBacklog('validation'),
  'long command': ({ internals }) => internals.applier.isInLongCommand,
  'long read': ({ internals }) => internals.scheduler.hasBacklog('longReads'),
  /** A snapshot or a backup. */
  'store copy': ({ store }) => store.pins.size > 0,
  'snapshot transfer': ({ core }) => isSendingSnapshot(core.state),
  'snapshot load': ({ internals }) => internals.loader.isLoading,
  'catch-up of voters': ({ core }) => core.membership.laggingVoters !== undefined,
  'joint configuration': ({ core: { state } }) =>
    state.role === 'leader' && state.configuration.old !== undefined,
  'leadership transfer': ({ core }) => core.state.transfer !== undefined,
  campaign: ({ core }) => core.state.role === 'candidate',
  /** The state of a new leader is outdated until it has applied its no-op. */
  'start of a term': ({ core: { state } }) =>
    state.role === 'leader' && state.lastApplied < state.termStartIndex,
} satisfies Record<string, (replica: Replica) => boolean>;

export type Activity = keyof typeof IS_BUSY_WITH;
export const ALL_ACTIVITIES = Object.keys(IS_BUSY_WITH) as Activity[];
const TESTS = Object.values(IS_BUSY_WITH);

/** Called between two callbacks of the node. A listener must act in an event of its own. */
export interface ActivityListener {
  onStarted?(activity: Activity, node: SimNode): void;
  onEnded?(activity: Activity, node: SimNode): void;
  /** A leader has appended an entry, which is not committed yet. */
  onProposed?(entry: Entry, leader: SimNode): void;
}

/** Reports when a node starts and ends an activity. */
export class ActivityMonitor {
  readonly listeners: ActivityListener[] = [];
  /** For each process, a bit for each activity, and the end of its log. */
  readonly #seen = new WeakMap<Replica, { activities: number; lastIndex: number }>();

  afterCallback(node: SimNode): void {
    const { replica } = node;
    if (replica === undefined || this.listeners.length === 0) return;
    const { role, log } = replica.core.state;
    const seen = this.#seen.get(replica);
    if (seen === undefined) {
      this.#seen.set(replica, { activities: 0, lastIndex: log.last.index });
      return;
    }
    for (let bit = 0; bit < TESTS.length; bit += 1) {
      const wasBusy = (seen.activities & (1 << bit)) !== 0;
      if (TESTS[bit]?.(replica) === wasBusy) continue;
      seen.activities ^= 1 << bit;
      for (const listener of this.listeners)
        listener[wasBusy ? 'onEnded' : 'onStarted']?.(ALL_ACTIVITIES[bit] as Activity, node);
    }
    if (role === 'leader' && log.last.index > seen.lastIndex)
      for (const entry of node.entries(seen.lastIndex + 1, log.last.index))
        for (const listener of this.listeners) listener.onProposed?.(entry, node);
    seen.lastIndex = log.last.index;
  }
}

function isSendingSnapshot({ progress }: State): boolean {
  for (const { mode } of progress.values()) if (mode === 'snapshot') return true;
  return false;
}
