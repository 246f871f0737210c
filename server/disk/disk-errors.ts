import { REJOIN_HINT } from '../../src/raft/safety-errors.ts';
import { type Failure, failure } from '../../src/wire/errors.ts';

/**
 * What is wrong with a data directory. `future`: a later version wrote it. `foreign`: it belongs to another node or
 * cluster.
 */
type DataProblem = 'damaged' | 'foreign' | 'full' | 'future' | 'in use' | 'unusable';

/** The error for a data directory that a node must not run on. Nothing in the directory was changed. */
export class DataDirectoryError extends Error {
  readonly problem: DataProblem;
  readonly file: string;
  /** The byte offset at which the corruption starts, if any. */
  readonly offset: number | undefined;
  /** The message without its hint. */
  readonly fault: string;

  constructor(problem: DataProblem, fault: string, file: string, offset?: number, hint?: string) {
    super(hint === undefined ? fault : `${fault}. ${hint}.`);
    this.name = 'DataError';
    this.fault = fault;
    this.problem = problem;
    this.file = file;
    this.offset = offset;
  }
}

/** Why a running node stops when a path in its data directory does not exist. */
export const DELETED_FILES_REASON =
  'its files were deleted or moved: see "Lost disks" in docs/guides/backup-and-restore.md';

const CORRUPTION_HINT =
  `Nothing was changed. Do not restore an older copy: it lacks what this node has acknowledged since. ${REJOIN_HINT}. If there ` +
  'are no other nodes, or if a majority is permanently lost, raftline recover shows what can be recovered here';

/** Corruption is any state that a crash cannot cause, provided that the disk keeps what was synced. */
export function corruptionError(file: string, offset: number, reason: string): DataDirectoryError {
  const fault = `${file} is corrupt at byte ${offset}: ${reason}`;
  return new DataDirectoryError('damaged', fault, file, offset, CORRUPTION_HINT);
}

export function throwCorruption(file: string, offset: number, reason: string): never {
  throw corruptionError(file, offset, reason);
}

/** The code of a system error, such as `ENOENT`. */
export function errorCodeOf(error: unknown): string | undefined {
  return error instanceof Error ? (error as NodeJS.ErrnoException).code : undefined;
}

/** Whether a write failed because the disk is full. */
export function isNoSpace(error: unknown): boolean {
  const code = errorCodeOf(error);
  return code === 'ENOSPC' || code === 'EDQUOT';
}

/** The error of a request that fails because a disk is full. `disk`: "the leader's disk", for example. */
export function diskFull(disk: string): Failure {
  return failure('NO_SPACE', `${disk} is full; free some space there, and writes resume automatically`);
}
