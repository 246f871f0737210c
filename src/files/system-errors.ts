/** An explanation and a hint for each errno, phrased to follow a path. Shared by the CLI, the client and the nodes. */
const SYSTEM_ERROR_MESSAGES: Readonly<Record<string, readonly [reason: string, hint: string]>> = {
  ENOENT: ['does not exist', 'check the name'],
  EEXIST: ['already exists', 'choose another path'],
  ENOTDIR: ['has a parent that is not a directory', 'check the name'],
  EISDIR: ['is a directory', 'name a file'],
  ELOOP: ['has too many levels of symbolic links', 'check them for a loop'],
  ENAMETOOLONG: ['has a name that is too long', 'shorten it'],
  ENOTEMPTY: ['is not empty', 'choose an empty directory'],
  EACCES: ['denies permission to this user', 'check its owner and its mode'],
  EPERM: ['denies permission to this user', 'check its owner and its mode'],
  EROFS: ['is on a read-only file system', 'choose a writable path'],
  ENOSPC: ['cannot be written, because the disk is full', 'free some space, and run this again'],
  EDQUOT: ['cannot be written, because the disk quota is exceeded', 'free some space, and run this again'],
  EIO: ['cannot be read or written', 'check the disk'],
  EPIPE: ['was closed by its reader', 'check the reading process'],
  ENXIO: ['cannot be written like a file', 'choose another path'],
  EMFILE: ['cannot be opened, because too many files are open', 'raise the limit (ulimit -n)'],
};

/** Like `NodeJS.ErrnoException`, which is avoided because programs without the Node.js types import this file. */
export interface SystemError extends Error {
  code?: string | undefined;
  path?: string | undefined;
}

/** Whether an error comes from a system call, as opposed to a bug. */
export function isSystemError(error: unknown): error is SystemError {
  return error instanceof Error && 'syscall' in error && 'code' in error;
}

/** Whether a file could not be opened because the process or the system has too many open files. */
export function isOutOfDescriptors(error: unknown): boolean {
  const code = (error as NodeJS.ErrnoException | undefined)?.code;
  return code === 'EMFILE' || code === 'ENFILE';
}

/** What failed, why, and what to do. `path` is used if the error names no path. */
export function describeSystemError(error: SystemError, path: string): string {
  const [reason, hint] = SYSTEM_ERROR_MESSAGES[error.code ?? ''] ?? [];
  return reason === undefined ? error.message : `${error.path ?? path} ${reason} (${error.code}): ${hint}`;
}
