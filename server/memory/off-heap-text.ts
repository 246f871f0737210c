import { isAscii, transcode } from 'node:buffer';

/** Node.js keeps a string of this many characters outside the heap, unless it is decoded from UTF-8. */
const MIN_EXTERNAL_STRING_LENGTH = 1_048_576;
const NEWLINE = 0x0a;

/**
 * Like `bytes.toString('utf8', start, end)`, but a very long string stays outside V8's heap. The text of a record can take
 * 20 MB, and however full a node is, it has to receive that record and read it at each restart.
 */
export function decodeUtf8(bytes: Buffer, start = 0, end = bytes.length): string {
  if (end - start < MIN_EXTERNAL_STRING_LENGTH) return bytes.toString('utf8', start, end);
  if (isAscii(bytes.subarray(start, end))) return bytes.toString('latin1', start, end);
  try {
    return transcode(bytes.subarray(start, end), 'utf8', 'utf16le').toString('utf16le');
  } catch {
    return bytes.toString('utf8', start, end); // It replaces invalid bytes, which `transcode` rejects.
  }
}

/** Appending the newline to the text would copy it on the heap. */
export function bytesOfLine(line: string): Buffer {
  const size = Buffer.byteLength(line);
  const bytes = Buffer.allocUnsafe(size + 1);
  bytes.write(line);
  bytes[size] = NEWLINE;
  return bytes;
}
