import type { Check } from './check.ts';
import { COMPACTION_CHECKS } from './compaction.ts';
import { ELECTION_CHECKS } from './election.ts';
import { MEMBERSHIP_CHECKS } from './membership.ts';
import { REPLICATION_CHECKS } from './replication.ts';
import { SERVER_CHECKS } from './server.ts';

/** All checks, in the order in which a learner should make them pass. */
export const CHECKS: readonly Check[] = [
  ...SERVER_CHECKS,
  ...REPLICATION_CHECKS,
  ...ELECTION_CHECKS,
  ...COMPACTION_CHECKS,
  ...MEMBERSHIP_CHECKS,
];

/** Why these stages only repeat the checks of the stage before. */
export const STAGES_WITHOUT_CHECKS: Readonly<Record<number, string>> = {
  1: 'Stage 1 adds a client, and the judge is the client here, so these are the checks of stage 0.',
  3: 'Stage 3 changes the encoding between nodes, which the judge does not read, so these are the checks of stage 2.',
};
