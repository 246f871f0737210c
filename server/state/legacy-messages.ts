/**
 * FROZEN: DO NOT EDIT ANY TEXT IN THIS FILE.
 *
 * Below `FEATURE_LEVEL.errorCodes`, a client session retains the whole reply to a failed write, and the state hash covers
 * its message. A node that used other wording at those levels would diverge from releases up to 0.3.0, and stop. These
 * texts are used only for writes in a session at those levels. All other messages are in `wire/rejection-messages.ts`.
 */
import { failure } from '../../src/wire/errors.ts';
import { FEATURE_LEVEL } from '../../src/wire/feature-levels.ts';
import type { Rejection, RejectionMessages } from '../../src/wire/rejection.ts';
import { failed, type Outcome } from '../../src/wire/reply.ts';

/** The reasons that a session can retain at those levels. A new reason needs a higher level, and does not belong here. */
type LegacyReason =
  | 'comparisonFailed'
  | 'valueMismatch'
  | 'keyExists'
  | 'keyAbsent'
  | 'nothingToKeep'
  | 'notAnInteger'
  | 'integerOverflow'
  | 'removedKeysTooLarge'
  | 'rangeTooLarge'
  | 'resultsTooLarge'
  | 'tooManyKeysInRanges'
  | 'tooManyKeysToSort'
  | 'leaseExists'
  | 'leaseNotFound'
  | 'futureRevision'
  | 'accessChanged'
  | 'unknownAccount'
  | 'noAdministrator'
  | 'quotaExceeded'
  | 'resultEvicted';

const FIELD_PHRASES = {
  mod: 'is at',
  create: 'was created at',
  version: 'is at version',
  lease: 'has lease',
};
const MISMATCH_PHRASES = {
  '=': 'not ',
  '!=': 'not different from ',
  '<': 'not less than ',
  '>': 'not greater than ',
};
const QUOTA_PHRASES: Readonly<Record<string, string>> = {
  keys: 'keys: remove some',
  bytes: 'bytes of keys and values: remove some keys',
  leases: 'leases: revoke some',
  sessions: 'sessions: wait until some end, or send changes without one',
};

function truncateKey(key: string): string {
  return key.length <= 60 ? key.toWellFormed() : `${key.slice(0, 60).toWellFormed()}…`;
}

function conflictMessage(key: string, test: string): string {
  return `${truncateKey(key)} ${test}; read it again and decide anew`;
}

const LEGACY_MESSAGES: RejectionMessages<LegacyReason> = {
  comparisonFailed: ({ key, field, actual, is, expected }) =>
    conflictMessage(key, `${FIELD_PHRASES[field]} ${actual}, ${MISMATCH_PHRASES[is]}${expected}`),
  valueMismatch: ({ key, is }) =>
    conflictMessage(
      key,
      is === '=' ? 'has another value' : `has a value ${MISMATCH_PHRASES[is]}the given one`,
    ),
  keyExists: ({ key, mod }) => conflictMessage(key, `exists, at ${mod}`),
  keyAbsent: ({ key }) => conflictMessage(key, 'is absent'),
  nothingToKeep: ({ key, keep }) =>
    `${truncateKey(key)} does not exist, so there is no ${keep === 'lease' ? 'lease' : 'value'} to keep; set it without "keep"`,
  notAnInteger: ({ key }) =>
    `${truncateKey(key)} holds no integer, so nothing can be added to it; set it to one first`,
  integerOverflow: ({ key }) =>
    `${truncateKey(key)} would leave the range of integers, ±(2^53-1); add less, or set it anew`,
  removedKeysTooLarge: ({ limit }) =>
    `the removed keys take more than ${limit} bytes, so they do not fit the reply, and nothing was done; remove fewer at a time, or without "prev"`,
  rangeTooLarge: ({ limit }) =>
    `the keys of this range take more than the ${limit} bytes that are left for the results, and nothing was done; ask for less, or with a limit`,
  resultsTooLarge: ({ index, limit }) =>
    `with that of operation ${index} the results take more than ${limit} bytes, and nothing was done; ask for less in one txn`,
  tooManyKeysInRanges: ({ limit }) =>
    `the ranges of this txn have more than ${limit} keys together, and nothing was done; split it up, or name smaller ranges`,
  tooManyKeysToSort: ({ by, limit }) =>
    `a range is sorted by ${by} if it has at most ${limit} keys, and this one has more; ask for a smaller one`,
  leaseExists: ({ lease }) => `there is a lease ${lease} already; choose another number, or leave it out`,
  leaseNotFound: ({ lease }) =>
    `there is no lease ${lease}: it has ended, or was never granted; ask for another with op grant`,
  futureRevision: ({ rev, latest }) =>
    `revision ${rev} does not exist yet, the latest is ${latest}; compact up to that one`,
  accessChanged: ({ seen }) =>
    `users or roles have changed after revision ${seen}; read them again and decide anew`,
  unknownAccount: ({ kind, name }) => `there is no ${kind} ${name}; raftline ${kind}s lists them`,
  noAdministrator: () =>
    'access control needs a user with all rights and a password: otherwise nobody could manage it; create one with raftline user set NAME --all, or turn access control off with raftline access off',
  quotaExceeded: ({ user, role, resource, limit }) =>
    `role ${role} allows ${user} at most ${limit} ${QUOTA_PHRASES[resource]}, or let an administrator raise the limit (raftline role set ${role} --max-${resource} …)`,
  resultEvicted: ({ session, seq, rev }) =>
    `${seq} of session ${session} was carried out, at revision ${rev}, and its answer was too large to be remembered; it was not carried out again: read what you need`,
};

function legacyReply<R extends LegacyReason>({ code, reason, facts, details }: Rejection<R>): Outcome {
  return failed(failure(code, LEGACY_MESSAGES[reason](facts), details));
}

/** The form in which a session retains a rejection at a feature level. */
export function retainedForm(rejected: Rejection, featureLevel: number): Outcome | Rejection {
  return featureLevel >= FEATURE_LEVEL.errorCodes
    ? rejected
    : legacyReply(rejected as Rejection<LegacyReason>);
}
