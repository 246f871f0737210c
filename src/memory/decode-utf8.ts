import { isAscii, transcode } from 'node:buffer';
import { makeRoom } from '../document/heap-room.ts';
import { TWO_BYTE_DECODING_RATIO } from './sizes.ts';

/** Shorter text is decoded without a look at the heap. */
const MAX_UNCHECKED_BYTES = 32_768;
/** Node.js keeps a string of this many characters outside the heap, unless it is decoded from UTF-8. */
const MIN_EXTERNAL_STRING_LENGTH = 1_048_576;

/** Like `bytes.toString('utf8', start, end)`, but a very long string stays outside V8's heap. */
export function decodeUtf8(bytes: Buffer, start = 0, end = bytes.length): string {
  // The garbage of a few long lines in a row could fill a short heap.
  if (end - start > MAX_UNCHECKED_BYTES)
    makeRoom(TWO_BYTE_DECODING_RATIO * Math.min(end - start, MIN_EXTERNAL_STRING_LENGTH));
  if (end - start < MIN_EXTERNAL_STRING_LENGTH) return bytes.toString('utf8', start, end);
  if (isAscii(bytes.subarray(start, end))) return bytes.toString('latin1', start, end);
  try {
    return transcode(bytes.subarray(start, end), 'utf8', 'utf16le').toString('utf16le');
  } catch {
    return bytes.toString('utf8', start, end); // It replaces invalid bytes, which `transcode` rejects.
  }
}
