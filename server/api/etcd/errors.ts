import type { ErrorCode, Failure } from '../../../src/wire/errors.ts';
import type { Identity } from '../../ports/requests.ts';
import { CallError, callErrorOf, type StatusName } from '../calls/call-error.ts';

/** A gRPC status code and message. Clients match on both, so the message is etcd's own wherever etcd has one. */
export class EtcdError extends CallError {
  /** The underlying failure, if the node rejected a request. */
  readonly failure: Failure | undefined;

  constructor(code: StatusName, message: string, failure?: Failure) {
    super(code, message);
    this.name = 'EtcdError';
    this.failure = failure;
  }
}

/** The error for a request that is invalid regardless of the store's state. */
export function invalidArgument(message: string): EtcdError {
  return new EtcdError('INVALID_ARGUMENT', message);
}

/** `hint` tells the user what to do instead. */
export function unimplemented(feature: string, hint: string): EtcdError {
  return new EtcdError('UNIMPLEMENTED', `raftline does not support ${feature}: ${hint}`);
}

/** A unary method that always fails with UNIMPLEMENTED. */
export function unimplementedMethod(method: string, hint: string): () => Promise<never> {
  return async () => {
    throw unimplemented(method, hint);
  };
}

export function cancelledError(): EtcdError {
  return new EtcdError('CANCELLED', 'etcdserver: request canceled');
}

export function invalidToken(failure?: Failure): EtcdError {
  return new EtcdError('UNAUTHENTICATED', 'etcdserver: invalid auth token', failure);
}

/** Converts an UNAUTHENTICATED failure. Clients log in again when they recognise etcd's messages. */
export function loginError(failure: Failure, { login, user }: Identity): EtcdError {
  if (login !== undefined) return invalidToken(failure);
  if (user === undefined) return new EtcdError('INVALID_ARGUMENT', 'etcdserver: user name is empty', failure);
  return errorFromFailure(failure);
}

/**
 * Rejects a request with an `Origin` header, which browsers add to every state-changing request. A local browser is
 * trusted like any local client, so any web page could otherwise read and write all keys.
 */
export function crossOriginError(): EtcdError {
  return new EtcdError(
    'PERMISSION_DENIED',
    'browser requests are not allowed on this port: send the request without an Origin header',
  );
}

/**
 * The gRPC status and etcd message for each error code. Clients match these messages to decide whether to retry or
 * log in again. Where etcd has no equivalent, raftline's message is sent.
 */
const ETCD_ERRORS: Readonly<Record<ErrorCode, readonly [code: StatusName, text?: string]>> = {
  BAD_JSON: ['INVALID_ARGUMENT'],
  BAD_ENCODING: ['INVALID_ARGUMENT'],
  BAD_REQUEST: ['INVALID_ARGUMENT'],
  UNKNOWN_OP: ['UNIMPLEMENTED'],
  LINE_TOO_LONG: ['INVALID_ARGUMENT', 'etcdserver: request is too large'],
  TOO_LARGE: ['INVALID_ARGUMENT', 'etcdserver: request is too large'],
  WRONG_STAGE: ['UNIMPLEMENTED'],
  CONFLICT: ['ABORTED'],
  COMPACTED: ['OUT_OF_RANGE', 'etcdserver: mvcc: required revision has been compacted'],
  FUTURE_REV: ['OUT_OF_RANGE', 'etcdserver: mvcc: required revision is a future revision'],
  KEY_NOT_FOUND: ['INVALID_ARGUMENT', 'etcdserver: key not found'],
  LEASE_EXISTS: ['FAILED_PRECONDITION', 'etcdserver: lease already exists'],
  LEASE_NOT_FOUND: ['NOT_FOUND', 'etcdserver: requested lease not found'],
  SESSION_EXPIRED: ['FAILED_PRECONDITION'],
  NOT_LEADER: ['UNAVAILABLE', 'etcdserver: no leader'],
  NO_LEADER: ['UNAVAILABLE', 'etcdserver: no leader'],
  NO_QUORUM: ['UNAVAILABLE', 'etcdserver: no leader'],
  NOT_INITIALISED: ['UNAVAILABLE'],
  ALREADY_INITIALISED: ['FAILED_PRECONDITION'],
  CHANGE_IN_PROGRESS: ['UNAVAILABLE', 'etcdserver: unhealthy cluster'],
  UNKNOWN_NODE: ['NOT_FOUND', 'etcdserver: member not found'],
  NODE_UNREACHABLE: ['UNAVAILABLE'],
  CLUSTER_MISMATCH: ['FAILED_PRECONDITION', 'etcdserver: cluster ID mismatch'],
  BUSY: ['RESOURCE_EXHAUSTED', 'etcdserver: too many requests'],
  NO_SPACE: ['RESOURCE_EXHAUSTED', 'etcdserver: mvcc: database space exceeded'],
  SLOW_CONSUMER: ['RESOURCE_EXHAUSTED'],
  SHUTTING_DOWN: ['UNAVAILABLE', 'etcdserver: server stopped'],
  TIMEOUT: ['UNAVAILABLE', 'etcdserver: request timed out'],
  LEADER_LOST: ['UNAVAILABLE', 'etcdserver: request timed out, possibly due to previous leader failure'],
  INTERNAL: ['INTERNAL'],
  TLS_REQUIRED: ['UNAVAILABLE'],
  UNAUTHENTICATED: ['UNAUTHENTICATED'],
  DENIED: ['PERMISSION_DENIED', 'etcdserver: permission denied'],
  LIMIT_REACHED: ['RESOURCE_EXHAUSTED'],
};

/** etcd's error for a condition that the adapter detects itself. */
export function etcdErrorOf(code: ErrorCode): EtcdError {
  const [name, text = code] = ETCD_ERRORS[code];
  return new EtcdError(name, text);
}

/** The code with which the node rejected a request; undefined for any other error. */
export function failureCodeOf(error: unknown): ErrorCode | undefined {
  return error instanceof EtcdError ? error.failure?.code : undefined;
}

/** Converts a raftline failure to the equivalent etcd error. */
export function errorFromFailure(failure: Failure): EtcdError {
  // etcd has no error for a feature level that is too low. If an operator has pinned the level with `hold-level`,
  // retrying cannot help, so the status is not UNAVAILABLE.
  if (failure.code === 'CHANGE_IN_PROGRESS' && failure.level !== undefined)
    return new EtcdError(failure.retry ? 'UNAVAILABLE' : 'FAILED_PRECONDITION', failure.message, failure);
  const [name, text = failure.message] = ETCD_ERRORS[failure.code];
  return new EtcdError(name, text, failure);
}

/** Anything other than an `EtcdError` is a bug in this node. */
export function errorFromThrown(thrown: unknown): EtcdError {
  if (thrown instanceof EtcdError) return thrown;
  return new EtcdError('INTERNAL', callErrorOf(thrown).message);
}
