import type { ErrorCode, Failure } from '../../wire/errors.ts';
import { GRPC_STATUS } from '../../wire/grpc-status.ts';

type CodeName = keyof typeof GRPC_STATUS;

/** An error with a status code of gRPC, and the text that etcd has for it. Clients compare both. */
export class EtcdError extends Error {
  readonly code: number;
  /** Why the node has refused a request, with all details. Undefined if the error has another source. */
  readonly failure: Failure | undefined;

  constructor(code: CodeName, message: string, failure?: Failure) {
    super(message);
    this.name = 'EtcdError';
    this.code = GRPC_STATUS[code];
    this.failure = failure;
  }
}

/** The error for a request that no state of the store could make valid. */
export function invalidArgument(message: string): EtcdError {
  return new EtcdError('INVALID_ARGUMENT', message);
}

/** The error for a key or a value that is not text. In etcd, both can have any bytes. */
export class NotUtf8Error extends EtcdError {
  constructor(what: string) {
    super('INVALID_ARGUMENT', `the ${what} is not UTF-8, and raftline keeps only text`);
  }
}

/** The error for a method that raftline does not have. `remedy`: the command to use in its place. */
export function unimplemented(what: string, hint: string): EtcdError {
  return new EtcdError('UNIMPLEMENTED', `raftline has no ${what}: ${hint}`);
}

/** The error while a cluster elects a leader. Clients try again. */
export function noLeader(): EtcdError {
  return new EtcdError('UNAVAILABLE', 'etcdserver: no leader');
}

/** The error for a token that is not valid, or whose login has ended. */
export function invalidToken(): EtcdError {
  return new EtcdError('UNAUTHENTICATED', 'etcdserver: invalid auth token');
}

/**
 * The error for a request with an `Origin`: a web page has made a browser send it. On this machine the browser is let in like
 * any program, so a page could read and change everything. Browsers send the header with each request that changes something.
 */
export function crossOriginError(): EtcdError {
  return new EtcdError(
    'PERMISSION_DENIED',
    'raftline answers no web pages here: send the request without an Origin',
  );
}

/**
 * The status code for each error, and the text that etcd has for the same. Clients know these texts, and decide by them
 * whether to try again or to log in. Without a text, the message of raftline is sent.
 */
const ETCD_ERRORS: Readonly<Record<ErrorCode, readonly [code: CodeName, text?: string]>> = {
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

/** Turns the failure of a request into the error that etcd would have sent. */
export function errorFromFailure(failure: Failure): EtcdError {
  const [name, text = failure.message] = ETCD_ERRORS[failure.code];
  return new EtcdError(name, text, failure);
}

/** The error for a call that has thrown anything. Only a fault in this node throws something else than an `EtcdError`. */
export function errorFromThrown(thrown: unknown): EtcdError {
  if (thrown instanceof EtcdError) return thrown;
  return new EtcdError(
    'INTERNAL',
    `a fault in this node: ${thrown instanceof Error ? thrown.message : thrown}`,
  );
}
