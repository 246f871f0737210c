import { closeSync, fstatSync, openSync, readSync } from 'node:fs';

/** Far more than any template, CA bundle or settings file needs. */
const MAX_SMALL_FILE_BYTES = 16 * 1_048_576;
const READ_CHUNK_BYTES = 65_536;

/**
 * Reads a whole file, pipe or device that the user named. A wrong path must not exhaust the memory, so this throws the
 * system error EFBIG as soon as the size is known to exceed `maxBytes`.
 */
export function readSmallFile(path: string, maxBytes = MAX_SMALL_FILE_BYTES): Buffer {
  const fd = openSync(path, 'r');
  try {
    checkFileSize(path, fstatSync(fd).size, maxBytes);
    const buffer = Buffer.allocUnsafe(READ_CHUNK_BYTES);
    const chunks: Buffer[] = [];
    let size = 0;
    for (let length = readSync(fd, buffer); length > 0; length = readSync(fd, buffer)) {
      size += length;
      checkFileSize(path, size, maxBytes);
      chunks.push(Buffer.from(buffer.subarray(0, length)));
    }
    return Buffer.concat(chunks);
  } finally {
    closeSync(fd);
  }
}

export function checkFileSize(path: string, size: number, maxBytes = MAX_SMALL_FILE_BYTES): void {
  if (size <= maxBytes) return;
  const error = new Error(`${path} exceeds the size limit of ${maxBytes} bytes`);
  throw Object.assign(error, { code: 'EFBIG', syscall: 'read', path });
}
