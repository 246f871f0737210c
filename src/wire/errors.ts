/**
 * Every error code, with two promises to the client. `definite`: the request had no effect, and never will have one.
 * `retry`: the error is temporary, and the same request may succeed later.
 */
export const ERRORS = {
  BAD_JSON: { definite: true, retry: false },
  BAD_ENCODING: { definite: true, retry: false },
  BAD_REQUEST: { definite: true, retry: false },
  UNKNOWN_OP: { definite: true, retry: false },
  LINE_TOO_LONG: { definite: true, retry: false },
  TOO_LARGE: { definite: true, retry: false },
  WRONG_STAGE: { definite: true, retry: false },

  CONFLICT: { definite: true, retry: false },
  COMPACTED: { definite: true, retry: false },
  FUTURE_REV: { definite: true, retry: false },
  KEY_NOT_FOUND: { definite: true, retry: false },
  LEASE_EXISTS: { definite: true, retry: false },
  LEASE_NOT_FOUND: { definite: true, retry: false },
  SESSION_EXPIRED: { definite: true, retry: false },

  NOT_LEADER: { definite: true, retry: true },
  NO_LEADER: { definite: true, retry: true },
  NO_QUORUM: { definite: true, retry: true },
  NOT_INITIALISED: { definite: true, retry: true },
  ALREADY_INITIALISED: { definite: true, retry: false },
  CHANGE_IN_PROGRESS: { definite: true, retry: true },
  UNKNOWN_NODE: { definite: true, retry: false },
  NODE_UNREACHABLE: { definite: true, retry: true },
  CLUSTER_MISMATCH: { definite: true, retry: false },

  BUSY: { definite: true, retry: true },
  NO_SPACE: { definite: true, retry: true },
  SLOW_CONSUMER: { definite: true, retry: true },
  SHUTTING_DOWN: { definite: true, retry: true },

  TIMEOUT: { definite: false, retry: true },
  LEADER_LOST: { definite: false, retry: true },
  INTERNAL: { definite: false, retry: false },

  TLS_REQUIRED: { definite: true, retry: false },
  UNAUTHENTICATED: { definite: true, retry: false },
  DENIED: { definite: true, retry: false },
  LIMIT_REACHED: { definite: true, retry: false },
} as const;

export type ErrorCode = keyof typeof ERRORS;

/** The field `error` of a reply: the code with its promises, a message for people, and details. */
export interface Failure {
  readonly code: ErrorCode;
  readonly message: string;
  readonly definite: boolean;
  readonly retry: boolean;
  readonly [detail: string]: unknown;
}

/** Makes a failure. `details` adds fields, and replaces `definite` when the outcome is unknown. */
export function failure(code: ErrorCode, message: string, details?: Record<string, unknown>): Failure {
  return { code, message, ...ERRORS[code], ...details };
}

/** What to do when nobody knows whether a change was applied. */
export const UNKNOWN_OUTCOME = 'it may or may not have happened: read before you repeat it';

/** The message of a timeout. `isOutcomeUnknown`: the request is a change, and may have been applied. */
export function timeoutMessage(op: string, timeoutMs: number, isOutcomeUnknown: boolean): string {
  return `${op} was not done within ${timeoutMs} ms; ${isOutcomeUnknown ? UNKNOWN_OUTCOME : 'try again'}`;
}

/** A failure that is thrown, and answered to the client. */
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

  /** True when the request had no effect, and never will have one. */
  get definite(): boolean {
    return this.failure.definite;
  }

  /** True when the same request may succeed later. */
  get retry(): boolean {
    return this.failure.retry;
  }
}

/** Refuses a request: throws a `RaftlineError`, which the server answers. */
export function rejectRequest(code: ErrorCode, message: string, details?: Record<string, unknown>): never {
  throw new RaftlineError(failure(code, message, details));
}

/**
 * What each error of the operating system means for a file, and what to do. The text follows the path of the file. The
 * command line, the client library and the nodes all use these words.
 */
const SYSTEM_ERROR_MESSAGES: Readonly<Record<string, readonly [why: string, remedy: string]>> = {
  ENOENT: ['is not there', 'check the name'],
  EEXIST: ['exists already', 'name another place'],
  ENOTDIR: ['is below a file, not below a directory', 'check the name'],
  EISDIR: ['is a directory', 'name a file'],
  ELOOP: ['leads in a circle of symbolic links', 'check where they lead'],
  ENAMETOOLONG: ['has a name that is too long', 'shorten it'],
  ENOTEMPTY: ['is not empty', 'name a directory that is'],
  EACCES: ['denies permission to this user', 'check its owner and its mode'],
  EPERM: ['denies permission to this user', 'check its owner and its mode'],
  EROFS: ['is on a file system that is read-only', 'name a place that can be written'],
  ENOSPC: ['finds the disk full', 'free some space, and run this again'],
  EDQUOT: ["finds this user's share of the disk full", 'free some space, and run this again'],
  EIO: ['cannot be read or written', 'check the disk'],
  EPIPE: ['is read by nobody any more', 'check who reads it'],
  ENXIO: ['cannot be written like a file', 'name another place'],
  EMFILE: ['finds too many files open', 'raise the limit (ulimit -n)'],
};

/** An error of the operating system. Programs without the types of Node.js use this file, too. */
export interface SystemError extends Error {
  code?: string | undefined;
  path?: string | undefined;
}

/** Whether an error comes from the operating system, and not from a fault in this program. */
export function isSystemError(error: unknown): error is SystemError {
  return error instanceof Error && 'syscall' in error && 'code' in error;
}

/** What failed, why, and what to do. `path` is used if the error names no path. */
export function describeSystemError(
  { code = '', message, path: errorPath }: SystemError,
  path: string,
): string {
  const explanation = SYSTEM_ERROR_MESSAGES[code];
  return explanation === undefined
    ? message
    : `${errorPath ?? path} ${explanation[0]} (${code}): ${explanation[1]}`;
}
