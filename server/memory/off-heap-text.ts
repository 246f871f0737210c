/*
 * The text of a record can take 20 MB, and however full a node is, it has to receive that record and read it at each
 * restart. Node.js keeps a string of a million characters outside V8's heap if it is decoded from valid bytes.
 */

const NEWLINE = 0x0a;

/** Appending the newline to the text would copy it on the heap. */
export function bytesOfLine(line: string): Buffer {
  const size = Buffer.byteLength(line);
  const bytes = Buffer.allocUnsafe(size + 1);
  bytes.write(line);
  bytes[size] = NEWLINE;
  return bytes;
}
