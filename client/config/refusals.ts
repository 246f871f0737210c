import { describeFindings, type Finding, isRefusal } from '../../config/engine/findings.ts';
import { localError } from '../errors.ts';

/** Throws if a rule forbids the plan. */
export function rejectRefusals(findings: readonly Finding[]): void {
  const refusals = findings.filter(isRefusal);
  const [problem] = describeFindings(refusals, 'cli');
  if (problem === undefined) return;
  throw localError(
    'BAD_REQUEST',
    `${problem}; nothing was written`,
    { op: 'txn' },
    { key: refusals[0]?.keys[0] },
  );
}
