/**
 * Every error code, with two guarantees to the client. `definite`: the request had no effect, and never will. `retry`:
 * the error is temporary, and the same request may succeed later. The `grpc` status is chosen so that a
 * client that sees only the status can tell whether to retry.
 */
export const ERRORS = {
  BAD_JSON: { definite: true, retry: false, grpc: 'INVALID_ARGUMENT' },
  BAD_ENCODING: { definite: true, retry: false, grpc: 'INVALID_ARGUMENT' },
  BAD_REQUEST: { definite: true, retry: false, grpc: 'INVALID_ARGUMENT' },
  UNKNOWN_OP: { definite: true, retry: false, grpc: 'UNIMPLEMENTED' },
  LINE_TOO_LONG: { definite: true, retry: false, grpc: 'RESOURCE_EXHAUSTED' },
  TOO_LARGE: { definite: true, retry: false, grpc: 'INVALID_ARGUMENT' },
  WRONG_STAGE: { definite: true, retry: false, grpc: 'UNIMPLEMENTED' },

  CONFLICT: { definite: true, retry: false, grpc: 'ABORTED' },
  COMPACTED: { definite: true, retry: false, grpc: 'OUT_OF_RANGE' },
  FUTURE_REV: { definite: true, retry: false, grpc: 'OUT_OF_RANGE' },
  KEY_NOT_FOUND: { definite: true, retry: false, grpc: 'NOT_FOUND' },
  LEASE_EXISTS: { definite: true, retry: false, grpc: 'ALREADY_EXISTS' },
  LEASE_NOT_FOUND: { definite: true, retry: false, grpc: 'NOT_FOUND' },
  SESSION_EXPIRED: { definite: true, retry: false, grpc: 'FAILED_PRECONDITION' },

  NOT_LEADER: { definite: true, retry: true, grpc: 'UNAVAILABLE' },
  NO_LEADER: { definite: true, retry: true, grpc: 'UNAVAILABLE' },
  NO_QUORUM: { definite: true, retry: true, grpc: 'UNAVAILABLE' },
  NOT_INITIALISED: { definite: true, retry: true, grpc: 'FAILED_PRECONDITION' },
  ALREADY_INITIALISED: { definite: true, retry: false, grpc: 'ALREADY_EXISTS' },
  CHANGE_IN_PROGRESS: { definite: true, retry: true, grpc: 'ABORTED' },
  UNKNOWN_NODE: { definite: true, retry: false, grpc: 'NOT_FOUND' },
  NODE_UNREACHABLE: { definite: true, retry: true, grpc: 'UNAVAILABLE' },
  CLUSTER_MISMATCH: { definite: true, retry: false, grpc: 'FAILED_PRECONDITION' },

  BUSY: { definite: true, retry: true, grpc: 'RESOURCE_EXHAUSTED' },
  NO_SPACE: { definite: true, retry: true, grpc: 'RESOURCE_EXHAUSTED' },
  SLOW_CONSUMER: { definite: true, retry: true, grpc: 'RESOURCE_EXHAUSTED' },
  SHUTTING_DOWN: { definite: true, retry: true, grpc: 'UNAVAILABLE' },

  TIMEOUT: { definite: false, retry: true, grpc: 'DEADLINE_EXCEEDED' },
  LEADER_LOST: { definite: false, retry: true, grpc: 'UNKNOWN' },
  INTERNAL: { definite: false, retry: false, grpc: 'INTERNAL' },

  TLS_REQUIRED: { definite: true, retry: false, grpc: 'UNAUTHENTICATED' },
  UNAUTHENTICATED: { definite: true, retry: false, grpc: 'UNAUTHENTICATED' },
  DENIED: { definite: true, retry: false, grpc: 'PERMISSION_DENIED' },
  LIMIT_REACHED: { definite: true, retry: false, grpc: 'RESOURCE_EXHAUSTED' },
} as const;

export type ErrorCode = keyof typeof ERRORS;

/** Errors that prove that a write was not applied, not even by an earlier attempt that got no reply. */
export const CONCLUSIVE_CODES: ReadonlySet<string> = new Set([
  'CONFLICT',
  'KEY_NOT_FOUND',
  'LEASE_NOT_FOUND',
  'BAD_REQUEST',
  'TOO_LARGE',
]);

/** The `error` field of a reply. */
export interface Failure {
  readonly code: ErrorCode;
  readonly message: string;
  readonly definite: boolean;
  readonly retry: boolean;
  readonly [detail: string]: unknown;
}

/** Creates a failure. `details` adds fields, and may override `definite` and `retry`. */
export function failure(code: ErrorCode, message: string, details?: Record<string, unknown>): Failure {
  const { definite, retry } = ERRORS[code];
  return { code, message, definite, retry, ...details };
}

/** The hint for a write whose outcome is unknown. */
export const UNKNOWN_OUTCOME = 'it may or may not have been applied: check before you retry';

export function timeoutMessage(op: string, timeoutMs: number, isOutcomeUnknown: boolean): string {
  return `${op} timed out after ${timeoutMs} ms; ${isOutcomeUnknown ? UNKNOWN_OUTCOME : 'try again'}`;
}

/** A failure thrown as an exception. */
export class RaftlineError extends Error {
  readonly failure: Failure;

  constructor(failed: Failure) {
    super(failed.message);
    this.name = 'RaftlineError';
    this.failure = failed;
  }

  get code(): ErrorCode {
    return this.failure.code;
  }

  /** True if the request has not taken effect, and never will. */
  get definite(): boolean {
    return this.failure.definite;
  }

  /** True when the same request may succeed later. */
  get retry(): boolean {
    return this.failure.retry;
  }
}

/** Throws a `RaftlineError`, which the server turns into an error reply. */
export function rejectRequest(code: ErrorCode, message: string, details?: Record<string, unknown>): never {
  throw new RaftlineError(failure(code, message, details));
}
