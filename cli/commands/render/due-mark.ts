/*
 * Notes with the output of `render` that its hook is due. The note is a certain fraction of a second in the time of
 * modification. It needs no second file, which a program that includes the whole directory would read, and Node.js cannot
 * set extended attributes. One new file in a million has the mark by chance, and its hook then runs once more.
 */
import { statSync, utimesSync } from 'node:fs';
import { isSystemError } from '../../../src/files/system-errors.ts';

const MARK_MICROSECONDS = 987_654;

export function hasDueMark(path: string): boolean {
  return unlessFileFails(() => {
    const { mtimeNs } = statSync(path, { bigint: true });
    return Number((mtimeNs / 1_000n) % 1_000_000n) === MARK_MICROSECONDS;
  });
}

/** Returns false if it had no effect: only the owner may set a time, and some file systems round it. */
export function setDueMark(path: string, isDue: boolean): boolean {
  if (hasDueMark(path) === isDue) return true;
  return unlessFileFails(() => {
    const { atime, mtimeMs } = statSync(path);
    // Node.js takes the seconds as a float. The half keeps its rounding out of the last digit.
    const microseconds = MARK_MICROSECONDS + (isDue ? 0 : 2) + 0.5;
    utimesSync(path, atime, Math.floor(mtimeMs / 1_000) + microseconds / 1e6);
    return hasDueMark(path) === isDue;
  });
}

function unlessFileFails(step: () => boolean): boolean {
  try {
    return step();
  } catch (error) {
    if (isSystemError(error)) return false;
    throw error;
  }
}
