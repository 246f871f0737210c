/*
 * Whether a call whose attempt has no result is sent again. A retry is safe in four cases: the request was never sent; a
 * node rejected it with `definite` and `retry`; it is a read; or it is a write in a session, which the cluster
 * deduplicates. Any other write may have been applied. It is not retried, because only the caller knows whether applying
 * it twice is harmful.
 */
import { type ClientError, isConnectionLimit, isQuotaExceeded } from '../errors.ts';
import { backoffMs } from './backoff.ts';
import type { Call } from './call.ts';

const FAILOVER_CODES = new Set(['NOT_LEADER', 'NO_LEADER', 'NO_QUORUM', 'NOT_INITIALISED', 'SHUTTING_DOWN']);

/** A retry needs no backoff after these: it goes to the new leader, or waits at the node until there is one. */
const LEADER_CHANGE_CODES: ReadonlySet<string> = new Set(['NOT_LEADER', 'LEADER_LOST']);

/** Errors that last until an operator acts: `init` is missing, or an address is wrong. */
const NEEDS_OPERATOR_CODES: ReadonlySet<string> = new Set(['NOT_INITIALISED', 'NODE_UNREACHABLE']);

/** Why an attempt of a call has no result. */
export type Cause =
  | ErrorCause
  /** The connection ended before the reply. */
  | { readonly kind: 'link-lost' }
  /** The node has sent nothing for too long. It may still reply. */
  | { readonly kind: 'silence' }
  /** The addresses now lead to another cluster. The call may not have been sent yet. */
  | { readonly kind: 'cluster-replaced' };

interface ErrorCause {
  readonly kind: 'error';
  readonly error: ClientError;
  /** Whether the client reports this error instead of waiting for an operator. */
  readonly failsFast: boolean;
}

/** When a call is sent again, and what it needs first. */
export interface Retry {
  readonly delayMs: number;
  readonly needs?: 'new-session' | 'encryption';
}

export interface Circumstances {
  readonly now: number;
  readonly random: () => number;
  /** Whether the client can encrypt values. */
  readonly canEncrypt: boolean;
}

const AT_ONCE: Retry = { delayMs: 0 };

/** Returns undefined if the call is not sent again. An attempt without a reply must have been noted in the call. */
export function decideRetry(call: Call, cause: Cause, circumstances: Circumstances): Retry | undefined {
  switch (cause.kind) {
    case 'error':
      return decideAfterError(call, cause, circumstances);
    case 'link-lost':
      return call.isRepeatable ? AT_ONCE : undefined;
    case 'silence':
      return call.isRepeatable && circumstances.now < call.deadline ? AT_ONCE : undefined;
    case 'cluster-replaced':
      // A `grant` depends on the old cluster only through its session.
      if (call.op === 'grant' && !call.hasCallerSession) return { delayMs: 0, needs: 'new-session' };
      return call.isClusterBound || call.mayBeApplied ? undefined : AT_ONCE;
  }
}

function decideAfterError(
  call: Call,
  { error, failsFast }: ErrorCause,
  { now, random, canEncrypt }: Circumstances,
): Retry | undefined {
  if (canEncrypt && needsEncryption(call, error)) return { delayMs: 0, needs: 'encryption' };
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
  if (shouldGiveUp || now + delayMs >= call.deadline) return undefined;
  return hasNewSession ? { delayMs, needs: 'new-session' } : { delayMs };
}

/** Whether a write of an expired session can be resent in a new one: every attempt so far got a reply. */
function canMoveToNewSession(call: Call, { code }: ClientError): boolean {
  return code === 'SESSION_EXPIRED' && call.sessionStamp !== undefined && !call.mayBeApplied;
}

/** Whether the node has found plain text under a policy that is new to this client. Such a write is not logged. */
function needsEncryption(call: Call, { failure, definite }: ClientError): boolean {
  return failure.rule === 'encrypt' && definite && !call.mayBeApplied && call.encryption !== 'rechecked';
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
