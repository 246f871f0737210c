import type { RaftStage } from '../../../server/replica/replica.ts';
import { RAFT_STAGES } from '../../../server/stages/raft-stages.ts';

interface WebStage {
  readonly number: number;
  readonly title: string;
  /** Undefined at stage 2, which has no core. */
  readonly make?: (leader: string) => RaftStage['makeCore'];
}

export const WEB_STAGES: readonly WebStage[] = [{ number: 2, title: 'naive replication' }, ...RAFT_STAGES];

export function webStage(number: number): WebStage {
  // The stages without a log differ only in their transport and their number of nodes.
  const stage = WEB_STAGES.find(candidate => candidate.number === (number < 4 ? 2 : number));
  if (stage === undefined) throw new Error(`stage ${number} does not run in a browser`);
  return stage;
}
