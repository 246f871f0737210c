/* Finds out whether everybody can read a file that would get a secret. */
import { constants, fstatSync, type Stats } from 'node:fs';
import type { Finding } from '../../config/engine/findings.ts';

/** Call it before anything is printed. It returns the check for the empty file, if any, that `>` has opened. */
export function standardOutputCheck(): (decryptedKeys: readonly string[]) => Finding[] {
  const stats = statStandardOutput();
  const isExposed = isPublicFile(stats) && stats?.size === 0;
  return keys => (isExposed && keys.length > 0 ? [{ code: 'readable-file', keys }] : []);
}

/** A warning must not fail its command, and standard output may be closed. */
function statStandardOutput(): Stats | undefined {
  try {
    return fstatSync(process.stdout.fd);
  } catch {
    return undefined;
  }
}

/** Whether it is a file that everybody can read. Windows has no modes. */
export function isPublicFile(stats: Stats | undefined): boolean {
  return process.platform !== 'win32' && stats?.isFile() === true && (stats.mode & constants.S_IROTH) !== 0;
}
