/*
 * Keeps long JSON out of V8's heap. A control character takes six characters as JSON, and a single character above U+00FF
 * makes each of them take two bytes. The text of a 1.5 MB write can therefore take 18 MB, and twice that while it is built.
 */
import { forEachJsonPiece, maxJsonBytesOf } from '../wire/json.ts';

/** Text is converted to bytes once this many characters have been collected. */
const CHUNK_LENGTH = 32_768;
const NEWLINE = 0x0a;

/** Whether a value may be too long to be built as one JSON text. */
export function isBulky(value: unknown): boolean {
  return maxJsonBytesOf(value) > 6 * CHUNK_LENGTH;
}

export interface EncodedJson {
  readonly bytes: Buffer;
  /** The length of the JSON as a string, without its prefix and suffix. */
  readonly characters: number;
}

/** Appending the newline to the text would copy it on the heap. */
export function bytesOfLine(line: string): Buffer {
  const size = Buffer.byteLength(line);
  const bytes = Buffer.allocUnsafe(size + 1);
  bytes.write(line);
  bytes[size] = NEWLINE;
  return bytes;
}

/** The bytes of `prefix`, the value as JSON, and a newline. */
export function encodeJsonLine(value: unknown, prefix = ''): Buffer {
  return encodeJson(value, prefix, '\n').bytes;
}

export function encodeJson(value: unknown, prefix = '', suffix = ''): EncodedJson {
  const chunks: Buffer[] = [];
  let text = prefix;
  let characters = 0;
  forEachJsonPiece(value, piece => {
    characters += piece.length;
    text += piece;
    if (text.length < CHUNK_LENGTH) return;
    chunks.push(Buffer.from(text));
    text = '';
  });
  const lastChunk = Buffer.from(text + suffix);
  return { bytes: chunks.length === 0 ? lastChunk : Buffer.concat([...chunks, lastChunk]), characters };
}
