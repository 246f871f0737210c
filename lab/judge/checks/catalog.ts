import type { Check } from './check.ts';
import { COMPACTION_CHECKS } from './compaction.ts';
import { ELECTION_CHECKS } from './election.ts';
import { EXACTLY_ONCE } from './exactly-once.ts';
import { LEADER_CHANGE_CHECKS } from './leader-changes.ts';
import { MEMBERSHIP_CHECKS } from './membership.ts';
import { RANDOM_FAULTS } from './random-faults.ts';
import { REPLICATION_CHECKS } from './replication.ts';
import { SERVER_CHECKS } from './server.ts';

/** Every run begins with this check. The judge itself implements it. */
export const PING = { name: 'ping', stage: 0, title: 'the program starts, and answers ping' } as const;

/** All other checks, in the order in which a learner should make them pass. */
export const CHECKS: readonly Check[] = [
  ...SERVER_CHECKS,
  ...REPLICATION_CHECKS,
  ...ELECTION_CHECKS,
  ...LEADER_CHANGE_CHECKS,
  RANDOM_FAULTS,
  EXACTLY_ONCE,
  ...COMPACTION_CHECKS,
  ...MEMBERSHIP_CHECKS,
];

export function requiredChecks(stage: number): Check[] {
  return CHECKS.filter(check => check.stage <= stage && !check.isOptional);
}

/** Why these stages only repeat the checks of the stage before. */
export const STAGES_WITHOUT_CHECKS: Readonly<Record<number, string>> = {
  1: 'Stage 1 adds a client, and the judge is the client here, so these are the checks of stage 0.',
  3: 'Stage 3 changes the encoding between nodes, which the judge does not read, so these are the checks of stage 2.',
};
