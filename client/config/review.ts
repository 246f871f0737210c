/* Plans a change, and judges its findings by the table of verdicts. `commit` takes only the writes that come from here. */

import {
  type ChangeKind,
  describeFindings,
  type Finding,
  kindOfChange,
  type Verdict,
  verdictOf,
} from '../../config/engine/findings.ts';
import { type Goal, type Plan, plan, type Target, type Write } from '../../config/engine/plan.ts';
import { failure } from '../../src/wire/errors.ts';
import { ClientError } from '../errors.ts';

declare const REVIEWED: unique symbol;

/** Each write has the mark, since imports and `apply` split and join their plans. */
export type ReviewedWrite = Write & { readonly [REVIEWED]: true };

export interface ReviewedPlan extends Plan {
  readonly writes: readonly ReviewedWrite[];
}

/** The message has the first of the `reasons`. */
export class Refusal extends ClientError {
  readonly reasons: readonly string[];

  constructor(reasons: readonly string[], key: string | undefined) {
    super(failure('BAD_REQUEST', `${reasons[0]}; nothing was written`, { key }), { op: 'txn' });
    this.reasons = reasons;
  }
}

const MAX_NAMED_SLIPS = 5;

/** How a user confirms each kind of change that has the verdict `confirm`. */
const CONFIRMATIONS: { readonly [Kind in ChangeKind]?: string } = {
  set: 'add --yes',
  'edit-key': 'use raftline set --yes',
  policy: 'add --yes',
  'edit-policy': 'use raftline policy set with --yes, or with none for an empty list',
};

/** Throws a `Refusal` if a rule forbids the change. */
export function review(target: Target, goal: Goal, isConfirmed = false): ReviewedPlan {
  const planned = plan(target, goal);
  const findings = judge(kindOfChange(goal), planned.findings, isConfirmed);
  return { ...planned, writes: planned.writes as ReviewedWrite[], findings };
}

/** The second half of `review`, also for what a policy or the history shows. Returns the warnings and the notes. */
export function judge(kind: ChangeKind, findings: readonly Finding[], isConfirmed = false): Finding[] {
  const having = (...verdicts: Verdict[]) =>
    findings.filter(({ code, keys }) => keys.length > 0 && verdicts.includes(verdictOf(code, kind)));
  const [refused, unconfirmed] = [having('refuse'), isConfirmed ? [] : having('confirm')];
  const reasons = describeFindings(refused, 'cli');
  // --yes overrides all of these, so they are named together.
  const slips = describeFindings(unconfirmed, 'cli').slice(0, MAX_NAMED_SLIPS).join('. Also, ');
  if (slips !== '') reasons.push(`${slips}; if you mean it, ${CONFIRMATIONS[kind]}`);
  if (reasons.length > 0) throw new Refusal(reasons, (refused[0] ?? unconfirmed[0])?.keys[0]);
  return having('warn', 'note');
}

/** The one exception: the records and locks of `apply`, and the plain keys that an import prunes. */
export function exemptFromReview(write: Write): ReviewedWrite {
  return write as ReviewedWrite;
}
