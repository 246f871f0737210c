/* Finds new files in which other users can read decrypted values. Their mode follows the umask, like that of any file. */
import { constants, fstatSync, type Stats, statSync } from 'node:fs';
import type { Finding } from '../../src/config/findings.ts';

/** Call it once the file has been created. `name` is what the warning calls it. */
export function findReadableFile(path: string, decryptedKeys: readonly string[], name = path): Finding[] {
  const stats = decryptedKeys.length === 0 ? undefined : statOf(() => statSync(path));
  return stats !== undefined && isReadable(stats)
    ? [{ code: 'readable-file', keys: decryptedKeys, file: name }]
    : [];
}

/** Call it before anything is printed. It returns the same check for the empty file, if any, that `>` has opened. */
export function standardOutputCheck(): (decryptedKeys: readonly string[]) => Finding[] {
  const stats = statOf(() => fstatSync(process.stdout.fd));
  const isExposed = stats !== undefined && isReadable(stats) && stats.size === 0;
  return keys => (isExposed && keys.length > 0 ? [{ code: 'readable-file', keys, file: undefined }] : []);
}

/** A warning must not fail its command. The file may never have been written, and standard output may be closed. */
function statOf(stat: () => Stats): Stats | undefined {
  try {
    return stat();
  } catch {
    return undefined;
  }
}

/** Windows has no modes. */
function isReadable(stats: Stats): boolean {
  return process.platform !== 'win32' && stats.isFile() && (stats.mode & constants.S_IROTH) !== 0;
}
