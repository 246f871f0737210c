import type { ErrorCode } from './errors.ts';
import type { LeaseId, RoleLimits } from './fields.ts';
import type { Comparison } from './key-ops.ts';
import type { Success } from './reply.ts';

/** The parameters of each rejection reason, from which its message is rendered. */
export interface RejectionFacts {
  comparisonFailed: {
    key: string;
    field: 'mod' | 'create' | 'version' | 'lease';
    actual: LeaseId;
    is: Comparison;
    expected: LeaseId;
  };
  valueMismatch: { key: string; is: Comparison };
  keyExists: { key: string; mod: number };
  keyAbsent: { key: string };
  nothingToKeep: { key: string; keep: 'value' | 'lease' | 'both' };
  notAnInteger: { key: string };
  integerOverflow: { key: string };
  removedKeysTooLarge: { limit: number };
  rangeTooLarge: { limit: number };
  resultsTooLarge: { index: number; limit: number };
  tooManyKeysInRanges: { limit: number };
  tooManyKeysToSort: { by: string; limit: number };
  tooManyKeysScanned: { limit: number };
  tooMuchValueWork: { limit: number };
  schemaViolation: { key: string; prefix: string; rule: string; reason: string };
  leaseExists: { lease: LeaseId };
  leaseNotFound: { lease: LeaseId };
  futureRevision: { rev: number; latest: number };
  accessChanged: { seen: number };
  unknownAccount: { kind: 'user' | 'role'; name: string };
  unknownPolicy: { prefix: string };
  noRecipients: { prefix: string };
  noAdministrator: Record<string, never>;
  quotaExceeded: { user: string; role: string; resource: keyof RoleLimits; limit: number };
  clusterFull: { resource: 'leases' | 'sessions' | 'users' | 'roles' | 'policies'; limit: number };
  resultEvicted: { session: number; seq: number; rev: number };
}

export type RejectionReason = keyof RejectionFacts;

/**
 * An error of the state machine, without a message. From `FEATURE_LEVEL.errorCodes` on, client sessions retain and hash
 * this form. Its field names, field order, reasons and facts are therefore replicated state; its message is not.
 */
export interface Rejection<R extends RejectionReason = RejectionReason> {
  readonly ok: false;
  readonly code: ErrorCode;
  readonly reason: R;
  /** The parameters of the message template for `reason`. */
  readonly facts: Readonly<RejectionFacts[R]>;
  /** The fields that the reply's `error` has besides its code and message. */
  readonly details: Readonly<Record<string, unknown>>;
}

/** What the state machine returns for a command. */
export type ApplyResult<Reply extends Success = Success> = Reply | Rejection;

/** For each rejection reason, a function that formats its message. */
export type RejectionMessages<R extends RejectionReason = RejectionReason> = {
  [Name in R]: (facts: Readonly<RejectionFacts[Name]>) => string;
};

export function rejection<R extends RejectionReason>(
  code: ErrorCode,
  reason: R,
  facts: RejectionFacts[R],
  details: Rejection['details'] = {},
): Rejection<R> {
  return { ok: false, code, reason, facts, details };
}
