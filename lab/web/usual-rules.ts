import type { EventKind } from './sandbox/scene.ts';

/**
 * The source line behind each kind of event, identified by a snippet. Used for real nodes, which report events without a stack
 * trace.
 */
export const DEFAULT_RULE_LOCATIONS: Readonly<
  Partial<Record<EventKind, readonly [file: string, snippet: string]>>
> = {
  leader: ['stages/6-election/election.ts', "this.#state.role = 'leader'"],
  stands: ['stages/6-election/election.ts', 'state.setTermAndVote(state.term + 1, state.id)'],
  vote: ['stages/6-election/election.ts', 'const granted = canVote'],
  log: ['stages/4-log-replication/replication.ts', 'state.truncate('],
  snapshot: ['stages/7-compaction/snapshots.ts', 'this.#state.compact(snapshot)'],
  members: ['stages/8-membership/membership.ts', 'this.#appendConfiguration(jointConfiguration('],
};
