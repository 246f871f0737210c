import { errorCodeOf } from '../../server/disk/disk-errors.ts';
import type { FileSystem } from '../../server/disk/file-system.ts';

function permissionError(call: string, reason: string): NodeJS.ErrnoException {
  return Object.assign(new Error(`EPERM: Windows refuses to ${call}: ${reason}`), {
    code: 'EPERM',
    syscall: call,
  });
}

/**
 * Wraps the file system calls of one process to reject what Windows rejects, so that tests on any system find
 * non-portable code.
 *
 * - A sync needs a descriptor that is open for writing (FlushFileBuffers). Directories are the exception here, since only
 *   Windows opens them like that: see `DIRECTORY_OPEN_FLAGS`.
 * - A rename replaces neither an open file nor a directory, and does not move a directory with an open file (MoveFileEx).
 * - A removed file keeps its name until it is closed. So no file may be removed while it is open.
 */
export function withWindowsRules(files: FileSystem): FileSystem {
  const open = new Map<number, { path: string; readonly isReadOnly: boolean }>();
  const isOpen = (path: string) => [...open.values()].some(file => file.path === path);
  const isDirectory = (path: string) => {
    try {
      files.list(path);
      return true;
    } catch (error) {
      if (errorCodeOf(error) === 'ENOENT' || errorCodeOf(error) === 'ENOTDIR') return false;
      throw error;
    }
  };
  const checkSync = (fd: number) => {
    const file = open.get(fd);
    if (file?.isReadOnly && !isDirectory(file.path))
      throw permissionError('sync', `${file.path} is open for reading`);
  };
  const checkRename = (from: string, to: string) => {
    if (isOpen(to)) throw permissionError('rename', `${to} is open`);
    if (isDirectory(to)) throw permissionError('rename', `${to} is a directory`);
    const openChild = [...open.values()].find(({ path }) => path.startsWith(`${from}/`));
    if (openChild !== undefined) throw permissionError('rename', `${openChild.path} is open`);
  };
  const trackRename = (from: string, to: string) => {
    for (const file of open.values()) if (file.path === from) file.path = to;
  };
  return {
    open: (path, flags, mode) => {
      const fd = files.open(path, flags, mode);
      open.set(fd, { path, isReadOnly: flags === 'r' });
      return fd;
    },
    close: fd => {
      files.close(fd);
      open.delete(fd);
    },
    read: (fd, buffer, offset, length, position) => files.read(fd, buffer, offset, length, position),
    write: (fd, buffer, offset, length, position) => files.write(fd, buffer, offset, length, position),
    truncate: (fd, length) => files.truncate(fd, length),
    fdatasync: (fd, done) => {
      checkSync(fd);
      files.fdatasync(fd, done);
    },
    fsync: (fd, done) => {
      checkSync(fd);
      files.fsync(fd, done);
    },
    fsyncNow: fd => {
      checkSync(fd);
      files.fsyncNow(fd);
    },
    rename: (from, to) => {
      checkRename(from, to);
      files.rename(from, to);
      trackRename(from, to);
    },
    tryRename: (from, to) => {
      checkRename(from, to);
      const isRenamed = files.tryRename(from, to);
      if (isRenamed) trackRename(from, to);
      return isRenamed;
    },
    remove: path => {
      if (isOpen(path)) throw permissionError('remove', `${path} is open`);
      return files.remove(path);
    },
    list: path => files.list(path),
    makeDirectory: path => files.makeDirectory(path),
  };
}
