import type { Decision } from '../cluster/view-changes.ts';

/** A line of the source: the first one that has `code`, from the declaration of `method` on. */
export type RuleLocation = readonly [file: string, method: string, code: string];

const ELECTION = 'stages/6-election/election.ts';
const SNAPSHOTS = 'stages/7-compaction/snapshots.ts';
const MEMBERSHIP = 'stages/8-membership/membership.ts';

/** The source line behind each decision. Used for real nodes, which report events without a stack trace. */
export const DEFAULT_RULE_LOCATIONS: Readonly<Record<Decision, RuleLocation>> = {
  'pre-vote': [ELECTION, 'requestPreVotes', "role = 'pre-candidate'"],
  campaign: [ELECTION, '#campaign', 'setTermAndVote('],
  vote: [ELECTION, '#onRequestVote', 'setTermAndVote('],
  'become-leader': [ELECTION, '#becomeLeader', "role = 'leader'"],
  'step-down': [ELECTION, '#becomeFollower', "role = 'follower'"],
  truncate: ['stages/4-log-replication/replication.ts', '#onAppendEntries', 'state.truncate('],
  'take-snapshot': [SNAPSHOTS, 'compact', 'state.compact('],
  'install-snapshot': [SNAPSHOTS, 'restore', 'state.restore('],
  'enter-joint': [MEMBERSHIP, '#enterJointIfCaughtUp', 'jointConfiguration('],
  'leave-joint': [MEMBERSHIP, 'advance', 'finalConfiguration('],
};

/** The number of the line, from 1. A student's copy of the file may not have it. */
export function findLine(lines: readonly string[], [, method, code]: RuleLocation): number | undefined {
  const start = lines.findIndex(line => line.startsWith(`  ${method}(`));
  const index = lines.findIndex((line, position) => position > start && line.includes(code));
  return start === -1 || index === -1 ? undefined : index + 1;
}
