/*
 * A log record can be 20 MB of text. Even a node with a full heap must receive such a record, and read it at each
 * restart, so the text must not be copied onto V8's heap. Decoding is safe: Node.js keeps a string of a million
 * characters or more outside the heap if it is decoded from valid bytes.
 */

const NEWLINE = 0x0a;

/** Encodes a line and its newline as UTF-8. Appending the newline to the string would copy the string onto the heap. */
export function bytesOfLine(line: string): Buffer {
  const size = Buffer.byteLength(line);
  const bytes = Buffer.allocUnsafe(size + 1);
  bytes.write(line);
  bytes[size] = NEWLINE;
  return bytes;
}
