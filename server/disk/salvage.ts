import { basename } from 'node:path';
import { type Configuration, isConfiguration, NO_CONFIGURATION } from '../../src/raft/configuration.ts';
import { parseJson } from '../../src/wire/json.ts';
import type { DataDirectory } from './data-directory.ts';
import { DataDirectoryError } from './disk-errors.ts';
import { type FileSystem, withFile } from './file-system.ts';
import { commitFromRecord, entryFromRecord, RecordReader } from './record.ts';
import { type LogLocation, type RecoveredLog, readVote, recoverLog } from './recovery.ts';
import { listSegments } from './segmented-log.ts';

/** What is readable in a possibly corrupt data directory: the newest valid snapshot, and the log up to any fault. */
export interface SalvageResult extends RecoveredLog {
  /** The latest configuration, committed or not. */
  readonly configuration: Configuration;
  /** An upper bound for the term of every readable vote and entry. */
  readonly term: number;
  /** An upper bound for the index of every readable entry. No segment starts after `end + 1`. */
  readonly end: number;
  readonly voteFault: DataDirectoryError | undefined;
  readonly loss: LogLoss | undefined;
}

/**
 * A corrupt spot in the log. Even readable entries after it are lost, since a log cannot have gaps.
 *
 * A power cut can cause this, too. The pages of the last write reach the disk in any order. If an early page is missing
 * and a later one is present, the file looks as if an old record were corrupt. Only an operator can tell which it is.
 */
export interface LogLoss {
  readonly fault: DataDirectoryError;
  readonly location: LogLocation;
  /** The highest entry index and commit index in the intact records after the corruption; 0 if there are none. */
  readonly last: number;
  readonly commit: number;
}

/** Reads what is left of a data directory, and changes nothing. Throws a `DataDirectoryError` if no state remains. */
export function salvage(files: FileSystem, directory: DataDirectory): SalvageResult {
  const { log, loss, lostTerm = 0 } = readLog(files, directory);
  const { replay } = log;
  const { vote, voteFault } = salvageVote(files, directory, replay.lastTerm);
  const lastSegment = listSegments(files, directory.log).at(-1)?.first ?? 1;
  const latestConfiguration = replay.entries.map(({ command }) => command).findLast(isConfiguration);
  return {
    ...log,
    configuration: latestConfiguration ?? log.snapshot?.head.configuration ?? NO_CONFIGURATION,
    loss,
    voteFault,
    term: Math.max(vote, replay.lastTerm, lostTerm),
    end: Math.max(replay.last, loss?.last ?? 0, lastSegment - 1),
  };
}

function readLog(
  files: FileSystem,
  directory: DataDirectory,
): { readonly log: RecoveredLog; readonly loss?: LogLoss; readonly lostTerm?: number } {
  try {
    return { log: recoverLog(files, directory) };
  } catch (error) {
    const isCorruption = error instanceof DataDirectoryError && error.problem === 'damaged';
    const isInLog =
      isCorruption && listSegments(files, directory.log).some(({ path }) => path === error.file);
    if (!isInLog) throw error;
    const location = { path: error.file, offset: error.offset ?? 0 };
    const log = recoverLog(files, directory, { until: location });
    const { term, ...rest } = scanAfterCorruption(files, directory, location);
    return { log, loss: { fault: error, location, ...rest }, lostTerm: term };
  }
}

/** The highest index, term and commit index among the intact records after a location. */
function scanAfterCorruption(files: FileSystem, { log }: DataDirectory, { path, offset }: LogLocation) {
  const highest = { last: 0, term: 0, commit: 0 };
  for (const segment of listSegments(files, log)) {
    if (segment.path < path) continue;
    withFile(files, segment.path, 'r', fd => {
      const reader = new RecordReader(files, fd, segment.path === path ? offset : 0);
      while (reader.next()) {
        if (!reader.isValid) continue;
        const content = parseJson(reader.json);
        const { index, term } = entryFromRecord(content, reader.size) ?? { index: 0, term: 0 };
        highest.last = Math.max(highest.last, index);
        highest.term = Math.max(highest.term, term);
        highest.commit = Math.max(highest.commit, commitFromRecord(content) ?? 0);
      }
    });
  }
  return highest;
}

function salvageVote(
  files: FileSystem,
  directory: DataDirectory,
  lastTerm: number,
): { readonly vote: number; readonly voteFault: DataDirectoryError | undefined } {
  try {
    return { vote: readVote(files, directory, lastTerm).last.term, voteFault: undefined };
  } catch (error) {
    if (!(error instanceof DataDirectoryError)) throw error;
    return { vote: 0, voteFault: error };
  }
}

/**
 * Removes the segments that a new snapshot has superseded. The segment named `corruptSegment` and those after it are
 * renamed instead, so that they can still be examined. Returns their new names.
 */
export function removeObsoleteSegments(
  files: FileSystem,
  directory: DataDirectory,
  corruptSegment: string | undefined,
): string[] {
  const quarantined: string[] = [];
  for (const { path } of listSegments(files, directory.log).slice(0, -1)) {
    if (corruptSegment === undefined || basename(path) < corruptSegment) files.remove(path);
    else {
      quarantined.push(`${path}.damaged`);
      files.rename(path, `${path}.damaged`);
    }
  }
  directory.syncDirectory(directory.log);
  return quarantined;
}
