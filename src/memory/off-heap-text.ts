/*
 * Keeps long JSON out of V8's heap. A control character takes six characters as JSON, and a single character above U+00FF
 * makes each of them take two bytes. The text of a 1.5 MB write can therefore take 18 MB, and twice that while it is built.
 */
import { isAscii, transcode } from 'node:buffer';
import { makeRoom } from '../document/heap-room.ts';
import { forEachJsonPiece, maxJsonBytesOf } from '../wire/json.ts';
import { TWO_BYTE_DECODING_RATIO } from './sizes.ts';

/** Text is converted to bytes once this many characters have been collected. */
const CHUNK_LENGTH = 32_768;
/** Node.js keeps a string of this many characters outside the heap, unless it is decoded from UTF-8. */
const MIN_EXTERNAL_STRING_LENGTH = 1_048_576;

/** Whether a value may be too long to be built as one JSON text. */
export function isBulky(value: unknown): boolean {
  return maxJsonBytesOf(value) > 6 * CHUNK_LENGTH;
}

/** The bytes of `prefix`, the value as JSON, and a newline. */
export function encodeJsonLine(value: unknown, prefix = ''): Buffer {
  const chunks: Buffer[] = [];
  let text = prefix;
  forEachJsonPiece(value, piece => {
    text += piece;
    if (text.length < CHUNK_LENGTH) return;
    chunks.push(Buffer.from(text));
    text = '';
  });
  const lastChunk = Buffer.from(`${text}\n`);
  return chunks.length === 0 ? lastChunk : Buffer.concat([...chunks, lastChunk]);
}

/** Like `bytes.toString('utf8', start, end)`. */
export function decodeUtf8(bytes: Buffer, start = 0, end = bytes.length): string {
  // The garbage of a few long lines in a row could fill a short heap.
  if (end - start > CHUNK_LENGTH)
    makeRoom(TWO_BYTE_DECODING_RATIO * Math.min(end - start, MIN_EXTERNAL_STRING_LENGTH));
  if (end - start < MIN_EXTERNAL_STRING_LENGTH) return bytes.toString('utf8', start, end);
  if (isAscii(bytes.subarray(start, end))) return bytes.toString('latin1', start, end);
  try {
    return transcode(bytes.subarray(start, end), 'utf8', 'utf16le').toString('utf16le');
  } catch {
    return bytes.toString('utf8', start, end); // It replaces invalid bytes, which `transcode` rejects.
  }
}
