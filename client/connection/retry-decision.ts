/*
 * Whether a call is sent again after an error reply. A retry is safe in four cases: the request was never sent; a node
 * rejected it with `definite` and `retry`; it is a read; or it is a write in a session, which the cluster deduplicates.
 * Any other write may have been applied. It is not retried, because only the caller knows whether applying it twice is
 * harmful.
 */
import { type ClientError, isConnectionLimit, isQuotaExceeded } from '../errors.ts';
import { backoffMs } from './backoff.ts';
import type { Call } from './call.ts';

const FAILOVER_CODES = new Set(['NOT_LEADER', 'NO_LEADER', 'NO_QUORUM', 'NOT_INITIALISED', 'SHUTTING_DOWN']);

/** A retry needs no backoff after these: it goes to the new leader, or waits at the node until there is one. */
const LEADER_CHANGE_CODES: ReadonlySet<string> = new Set(['NOT_LEADER', 'LEADER_LOST']);

/** Errors that last until an operator acts: `init` is missing, or an address is wrong. */
const NEEDS_OPERATOR_CODES: ReadonlySet<string> = new Set(['NOT_INITIALISED', 'NODE_UNREACHABLE']);

export type RetryDecision = { readonly is: 'fail' } | { readonly is: 'retry'; readonly delayMs: number };

export interface Circumstances {
  readonly now: number;
  readonly random: () => number;
  /** Whether the client reports this error instead of waiting for an operator. */
  readonly failsFast: boolean;
}

export function decideRetry(call: Call, error: ClientError, circumstances: Circumstances): RetryDecision {
  const { now, random, failsFast } = circumstances;
  const hasNewSession = canMoveToNewSession(call, error);
  // Retry at once after the first leader change or session renewal, and back off after later ones.
  const retriesAtOnce = call.attempts === 1 && (hasNewSession || LEADER_CHANGE_CODES.has(error.code));
  // A node that rate-limits this user says how long to wait.
  const { wait: retryAfterMs = 0 } = error.failure as { readonly wait?: number };
  const delayMs = retriesAtOnce ? 0 : Math.max(retryAfterMs, backoffMs(call.attempts, random));
  const deservesOtherNode = isStaleLogin(error) && !call.hasMetStaleLogin;
  const mayRetry =
    hasNewSession || deservesOtherNode || (error.retry && (error.definite || call.isRepeatable));
  // Do not retry an internal request if a quota is exhausted: the caller's requests can proceed without it.
  const shouldGiveUp = !mayRetry || (call.isInternal && isQuotaExceeded(error)) || failsFast;
  return shouldGiveUp || now + delayMs >= call.deadline ? { is: 'fail' } : { is: 'retry', delayMs };
}

/** Whether a write of an expired session can be resent in a new one: every attempt so far got a reply. */
export function canMoveToNewSession(call: Call, { code }: ClientError): boolean {
  return code === 'SESSION_EXPIRED' && call.sessionStamp !== undefined && call.unansweredBy === undefined;
}

/** Whether the node has found plain text under a policy that is new to this client. Such a write is not logged. */
export function needsEncryption(call: Call, { failure, definite }: ClientError): boolean {
  if (failure.rule !== 'encrypt') return false;
  return definite && call.unansweredBy === undefined && call.encryption !== 'rechecked';
}

/** Whether the client should leave the node that has sent this error. */
export function needsFailover(error: ClientError): boolean {
  return (
    FAILOVER_CODES.has(error.code) ||
    error.failure.leader === null ||
    isConnectionLimit(error) ||
    isStaleLogin(error)
  );
}

/** Whether a request was refused as unauthenticated right after its node had accepted the login. */
export function isStaleLogin({ failure }: ClientError): boolean {
  return failure.loginAccepted === true;
}

/** Whether only an operator can fix this error, so that retrying is pointless. */
export function needsOperator({ code }: ClientError, hasOtherAddresses: boolean): boolean {
  const mayAnotherNodeServe = code === 'NOT_INITIALISED' && hasOtherAddresses;
  return NEEDS_OPERATOR_CODES.has(code) && !mayAnotherNodeServe;
}
