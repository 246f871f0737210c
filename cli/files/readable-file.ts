/* Finds new files in which other users can read decrypted values. Their mode follows the umask, like that of any file. */
import { constants, fstatSync, type Stats, statSync } from 'node:fs';
import type { ReadFinding } from '../../src/config/read-findings.ts';

/** Call it once the file has been created. `name` is what the warning calls it. */
export function findReadableFile(path: string, decryptedKeys: readonly string[], name = path): ReadFinding[] {
  const stats = decryptedKeys.length === 0 ? undefined : statSync(path, { throwIfNoEntry: false });
  return stats !== undefined && isReadable(stats)
    ? [{ code: 'readable-file', keys: decryptedKeys, file: name }]
    : [];
}

/** Call it before anything is printed. It returns the same check for the empty file, if any, that `>` has opened. */
export function standardOutputCheck(): (decryptedKeys: readonly string[]) => ReadFinding[] {
  const stats = statOfStandardOutput();
  const isExposed = stats !== undefined && isReadable(stats) && stats.size === 0;
  return keys => (isExposed && keys.length > 0 ? [{ code: 'readable-file', keys, file: undefined }] : []);
}

function statOfStandardOutput(): Stats | undefined {
  try {
    return fstatSync(process.stdout.fd);
  } catch {
    return undefined; // Standard output is closed, or is not a file descriptor.
  }
}

/** Windows has no modes. */
function isReadable(stats: Stats): boolean {
  return process.platform !== 'win32' && stats.isFile() && (stats.mode & constants.S_IROTH) !== 0;
}
