import type { EventKind } from '../../sim/core/scene.ts';

/**
 * The line of code that causes each kind of event, found by a part of its text. This is for the nodes of a lab, which report what
 * they did, but not where in the code.
 */
export const DEFAULT_RULE_LOCATIONS: Readonly<
  Partial<Record<EventKind, readonly [file: string, words: string]>>
> = {
  leader: ['stages/6-election/election.ts', "this.#state.role = 'leader'"],
  stands: ['stages/6-election/election.ts', 'if (!pre) state.cast(state.term + 1, state.id)'],
  vote: ['stages/6-election/election.ts', 'const granted = isFree && isUpToDate'],
  log: ['stages/4-log-replication/replication.ts', 'state.truncate('],
  snapshot: ['stages/7-compaction/snapshots.ts', 'this.#state.compact(snapshot)'],
  members: ['stages/8-membership/membership.ts', 'this.#adopt(jointConfiguration('],
};
