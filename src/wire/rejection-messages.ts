import { type Failure, failure } from './errors.ts';
import type { RoleLimits } from './fields.ts';
import type { Comparison } from './key-ops.ts';
import type { Rejection, RejectionMessages, RejectionReason } from './rejection.ts';
import { failed, type Outcome, type Success } from './reply.ts';
import { excerpt, truncateText } from './text.ts';

const FIELD_NAMES = { mod: 'mod revision', create: 'create revision', version: 'version', lease: 'lease' };

const EXPECTED_PREFIXES: Readonly<Record<Comparison, string>> = {
  '=': '',
  '!=': 'anything but ',
  '<': 'less than ',
  '>': 'greater than ',
};

const VALUE_MISMATCHES: Readonly<Record<Comparison, string>> = {
  '=': 'differs from',
  '!=': 'equals',
  '<': 'is not less than',
  '>': 'is not greater than',
};

const FREE_KEYS_HINT = 'remove some keys, discard any kept versions (raftline policy purge)';

const QUOTA_DESCRIPTIONS: Readonly<Record<keyof RoleLimits, readonly [unit: string, hint: string]>> = {
  keys: ['keys', FREE_KEYS_HINT],
  bytes: ['bytes of keys and values', FREE_KEYS_HINT],
  leases: ['leases', 'revoke some leases'],
  sessions: ['sessions', 'wait for some to expire, write without a session'],
  watches: ['watches per node', 'cancel some watches'],
  rate: ['requests per second per node', 'retry later'],
};

const CLUSTER_FULL_HINTS = {
  leases: 'revoke some, or wait for some to expire',
  sessions: 'retry when some have expired, open sessions with a shorter ttl, or write without a session',
  users: 'remove unused users',
  roles: 'remove unused roles',
  policies: 'remove unused policies',
};

/** The messages for the rejections of the state machine. They are not replicated state, and may be reworded freely. */
export const REJECTION_MESSAGES: RejectionMessages = {
  comparisonFailed: ({ key, field, actual, is: comparison, expected }) =>
    `condition failed: ${truncateText(key)} has ${FIELD_NAMES[field]} ${actual}, expected ${EXPECTED_PREFIXES[comparison]}${expected}`,
  valueMismatch: ({ key, is: comparison }) =>
    `condition failed: the value of ${truncateText(key)} ${VALUE_MISMATCHES[comparison]} the given value`,
  keyExists: ({ key, mod }) => `condition failed: ${truncateText(key)} already exists (mod revision ${mod})`,
  keyAbsent: ({ key }) => `condition failed: ${truncateText(key)} does not exist`,
  nothingToKeep: ({ key, keep }) =>
    `cannot keep the ${keep === 'both' ? 'value and lease' : keep} of ${truncateText(key)}: the key does not exist; set it without "keep"`,
  notAnInteger: ({ key }) => `cannot add to ${truncateText(key)}: its value is not an integer`,
  integerOverflow: ({ key }) => `cannot add to ${truncateText(key)}: the sum would be outside ±(2^53-1)`,
  removedKeysTooLarge: ({ limit }) =>
    `nothing was removed: the previous values exceed the ${limit} bytes available in the reply; remove fewer keys at a time, or omit "prev"`,
  rangeTooLarge: ({ limit }) =>
    `transaction rejected: a range exceeds the ${limit} bytes left for results; narrow the range, or set a limit`,
  resultsTooLarge: ({ index, limit }) =>
    `transaction rejected: its results exceed ${limit} bytes at operation ${index}; read less in one transaction`,
  tooManyKeysInRanges: ({ limit }) =>
    `transaction rejected: its ranges cover more than ${limit} keys in total; split it, or narrow the ranges`,
  tooManyKeysToSort: ({ by, limit }) => `cannot sort more than ${limit} keys by ${by}; narrow the range`,
  tooManyKeysScanned: ({ limit }) =>
    `transaction rejected: its ranges scan more than ${limit} keys in total; split it, or narrow the ranges`,
  tooMuchValueWork: () =>
    'transaction rejected: it sorts, compares or keeps too many large values; split it into smaller transactions',
  leaseExists: ({ lease }) => `lease ${lease} already exists; choose another id, or omit it`,
  leaseNotFound: ({ lease }) =>
    `lease ${lease} not found: it has expired, was revoked, or was never granted; grant a new lease`,
  futureRevision: ({ rev, latest }) =>
    `cannot compact up to revision ${rev}: the latest revision is ${latest}`,
  accessChanged: ({ seen }) =>
    `users or roles have changed since revision ${seen}; read them again and retry`,
  unknownAccount: ({ kind, name }) => `${kind} ${name} does not exist; raftline ${kind}s lists all ${kind}s`,
  schemaViolation: ({ key, prefix, rule, reason }) =>
    `${excerpt(key, 200)} ${reason} (rule "${rule}" in the schema of ${excerpt(prefix)}); nothing was written`,
  unknownPolicy: ({ prefix }) =>
    `there is no policy for the prefix ${JSON.stringify(truncateText(prefix))}; raftline policy list lists all policies`,
  noRecipients: ({ prefix }) =>
    `the policy of ${excerpt(prefix)} would have "encrypt" without "recipients"; give it an age public key (--recipient age1…), or remove both settings`,
  noAdministrator: () =>
    'access control requires a user with all permissions and a password; create one with raftline user set NAME --all, or disable access control with raftline access off',
  quotaExceeded: ({ user, role, resource, limit }) => {
    const [unit, hint] = QUOTA_DESCRIPTIONS[resource];
    const command = `raftline role set ${role} --max-${resource} …`;
    return `quota exceeded: role ${role} limits ${user} to ${limit} ${unit}; ${hint}, or ask an administrator to raise the limit (${command})`;
  },
  clusterFull: ({ resource, limit }) =>
    `the cluster has reached its limit of ${limit} ${resource}; ${CLUSTER_FULL_HINTS[resource]}`,
  resultEvicted: ({ session, seq, rev }) =>
    `write ${seq} of session ${session} was applied at revision ${rev} and was not repeated, but its result was too large to retain; read the keys again`,
};

/** The `error` of the reply for a rejection. */
export function failureOf<R extends RejectionReason>(rejection: Rejection<R>): Failure {
  const { code, reason, facts, details } = rejection;
  return failure(code, REJECTION_MESSAGES[reason](facts), details);
}

/** The reply for a result of the state machine. */
export function renderOutcome<Reply extends Success>(result: Outcome<Reply> | Rejection): Outcome<Reply> {
  return result.ok || 'error' in result ? result : failed(failureOf(result));
}
