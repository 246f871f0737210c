import type { ErrorCode } from '../../src/wire/errors.ts';

/** See `EXIT_STATUS_HELP` for what each status means. */
const EXIT_STATUS_BY_CODE: Readonly<Record<ErrorCode, 1 | 2 | 3 | 4>> = {
  BAD_JSON: 2,
  BAD_ENCODING: 2,
  BAD_REQUEST: 2,
  UNKNOWN_OP: 2,
  LINE_TOO_LONG: 2,
  TOO_LARGE: 2,
  WRONG_STAGE: 2,

  CONFLICT: 1,
  COMPACTED: 1,
  FUTURE_REV: 1,
  KEY_NOT_FOUND: 1,
  LEASE_EXISTS: 1,
  LEASE_NOT_FOUND: 1,
  SESSION_EXPIRED: 1,

  NOT_LEADER: 3,
  NO_LEADER: 3,
  NO_QUORUM: 3,
  NOT_INITIALISED: 3,
  ALREADY_INITIALISED: 1,
  CHANGE_IN_PROGRESS: 1,
  UNKNOWN_NODE: 2,
  NODE_UNREACHABLE: 3,
  CLUSTER_MISMATCH: 2,

  BUSY: 3,
  NO_SPACE: 3,
  SLOW_CONSUMER: 3,
  SHUTTING_DOWN: 3,

  TIMEOUT: 3,
  LEADER_LOST: 3,
  INTERNAL: 3,

  TLS_REQUIRED: 2,
  UNAUTHENTICATED: 4,
  DENIED: 4,
  LIMIT_REACHED: 4,
};

/** An unknown code, from a newer node, counts as "cluster unavailable". */
export function exitStatus(code: string): number {
  return Object.hasOwn(EXIT_STATUS_BY_CODE, code) ? EXIT_STATUS_BY_CODE[code as ErrorCode] : 3;
}

/** Shared by `--help` and the man page. */
export const EXIT_STATUS_HELP: readonly (readonly [status: string, about: string])[] = [
  ['0', 'success'],
  ['1', 'key not found, condition failed, or status found the cluster unavailable'],
  ['2', 'invalid command line, request or file'],
  ['3', 'cluster unavailable, lock lost, or output not writable'],
  ['4', 'access denied'],
  ['75', 'the lock is held by another client'],
  ['other', 'the exit status of the child COMMAND'],
];
