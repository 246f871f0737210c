import { isUtf8 } from 'node:buffer';
import { rejectRequest } from '../wire/errors.ts';

/** The encodings that start with a byte-order mark. Editors and PowerShell on Windows write them. */
export const BYTE_ORDER_MARKS: readonly (readonly [encoding: string, ...mark: readonly number[]])[] = [
  ['utf-8', 0xef, 0xbb, 0xbf],
  ['utf-16le', 0xff, 0xfe],
  ['utf-16be', 0xfe, 0xff],
];

/** How many leading bytes are inspected to detect UTF-16 without a byte-order mark. */
const SAMPLE_BYTES = 512;

/** The encoding of a text, and its bytes without the byte-order mark. */
interface EncodedText {
  readonly encoding: string;
  readonly content: Uint8Array;
}

/**
 * Decodes a text file as UTF-8, or in the encoding that its byte-order mark names. Line endings are preserved. Throws
 * BAD_REQUEST with the file name and line for invalid bytes, instead of substituting U+FFFD.
 */
export function decodeTextFile(bytes: Uint8Array, name: string): string {
  const { encoding, content } = detectEncoding(bytes, name);
  return decodeChunk(content, encoding, name, 1);
}

export function detectEncoding(bytes: Uint8Array, name: string): EncodedText {
  const [encoding, ...bom] = findBom(bytes) ?? ['utf-8'];
  const content = bytes.subarray(bom.length);
  if (bom.length === 2 && content[0] === 0 && content[1] === 0) rejectEncoding(name, 'UTF-32');
  if (bom.length === 0 && isUtf16WithoutBom(bytes)) rejectEncoding(name, 'UTF-16 without a byte-order mark');
  return { encoding, content };
}

/** Decodes a chunk of whole characters. The line number is used in error messages. */
export function decodeChunk(bytes: Uint8Array, encoding: string, name: string, line: number): string {
  try {
    return new TextDecoder(encoding, { fatal: true, ignoreBOM: true }).decode(bytes);
  } catch {
    if (encoding !== 'utf-8') rejectEncoding(name, 'invalid UTF-16');
    return rejectInvalidUtf8(bytes, name, line);
  }
}

export function findBom(bytes: Uint8Array): (typeof BYTE_ORDER_MARKS)[number] | undefined {
  return BYTE_ORDER_MARKS.find(([, ...bom]) => bom.every((byte, index) => bytes[index] === byte));
}

/** Detects Latin text in UTF-16 by its NUL in every second byte. It would otherwise pass as valid UTF-8. */
function isUtf16WithoutBom(bytes: Uint8Array): boolean {
  const sample = bytes.subarray(0, SAMPLE_BYTES);
  if (sample.length < 4 || bytes.length % 2 !== 0) return false;
  const isZeroAt = (parity: number) => sample.every((byte, index) => (byte === 0) === (index % 2 === parity));
  return isZeroAt(0) || isZeroAt(1);
}

function rejectEncoding(name: string, encoding: string): never {
  rejectRequest('BAD_REQUEST', `${name} is ${encoding}; save it as UTF-8`);
}

/** Names the line of the first invalid byte. `firstLine` is the line on which these bytes start. */
function rejectInvalidUtf8(bytes: Uint8Array, name: string, firstLine: number): never {
  let line = firstLine;
  for (let from = 0; from < bytes.length; line += 1) {
    const end = bytes.indexOf(0x0a, from);
    const to = end === -1 ? bytes.length : end + 1;
    if (!isUtf8(bytes.subarray(from, to))) break;
    from = to;
  }
  rejectRequest('BAD_REQUEST', `${name}, line ${line}, has bytes that are not UTF-8; save the file as UTF-8`);
}
