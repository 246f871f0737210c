import { isUtf8 } from 'node:buffer';
import { lineAt } from '../text/json-fault.ts';
import { rejectRequest } from '../wire/errors.ts';

/** The encodings that start with a byte-order mark. Editors and PowerShell on Windows write them. */
const BYTE_ORDER_MARKS: readonly (readonly [encoding: string, ...mark: readonly number[]])[] = [
  ['utf-8', 0xef, 0xbb, 0xbf],
  ['utf-16le', 0xff, 0xfe],
  ['utf-16be', 0xfe, 0xff],
];

/** How many leading bytes are inspected to detect UTF-16 without a byte-order mark. */
const SAMPLE_BYTES = 512;
/** Longer than any command with the largest value, however it is escaped. */
const DEFAULT_MAX_LINE_CHARS = 16 * 1_048_576;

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

/**
 * Decodes a stream like `decodeTextFile`, and yields the text in chunks as it arrives. A chunk never ends within a
 * character. `name` identifies the input in error messages.
 */
export async function* decodeText(input: AsyncIterable<Uint8Array>, name: string): AsyncGenerator<string> {
  let encoding: string | undefined;
  /** Bytes that are not decoded yet: the byte-order mark or a character has not arrived completely. */
  let undecoded: Uint8Array = new Uint8Array();
  let line = 1;
  for await (const chunk of input) {
    undecoded = undecoded.length === 0 ? chunk : Buffer.concat([undecoded, chunk]);
    if (encoding === undefined) {
      if (isIncompleteBom(undecoded)) continue;
      ({ encoding, content: undecoded } = detectEncoding(undecoded, name));
    }
    const end = undecoded.length - incompleteCharacterBytes(undecoded, encoding);
    const text = decodeChunk(undecoded.subarray(0, end), encoding, name, line);
    undecoded = undecoded.subarray(end);
    if (text === '') continue;
    line += lineAt(text, text.length) - 1;
    yield text;
  }
  if (undecoded.length === 0) return;
  if (encoding === undefined) ({ encoding, content: undecoded } = detectEncoding(undecoded, name));
  yield decodeChunk(undecoded, encoding, name, line);
}

/**
 * Streams the decoded lines of an input, without their LF or CRLF. Throws for a line longer than `maxLength`, which
 * bounds memory use.
 */
export async function* textLines(
  input: AsyncIterable<Uint8Array>,
  name: string,
  maxLength = DEFAULT_MAX_LINE_CHARS,
): AsyncGenerator<string> {
  let rest = '';
  let lineNumber = 1;
  for await (const text of decodeText(input, name)) {
    const lines = text.split('\n');
    lines[0] = rest + lines[0];
    rest = lines.pop() ?? '';
    for (const line of lines) {
      if (line.length > maxLength) break;
      yield stripCarriageReturn(line);
      lineNumber += 1;
    }
    if (rest.length > maxLength || lines.some(line => line.length > maxLength))
      rejectRequest('BAD_REQUEST', `${name}, line ${lineNumber}, is longer than ${maxLength} characters`);
  }
  if (rest !== '') yield stripCarriageReturn(rest);
}

function stripCarriageReturn(line: string): string {
  return line.endsWith('\r') ? line.slice(0, -1) : line;
}

function detectEncoding(bytes: Uint8Array, name: string): EncodedText {
  const [encoding, ...bom] = findBom(bytes) ?? ['utf-8'];
  const content = bytes.subarray(bom.length);
  if (bom.length === 2 && content[0] === 0 && content[1] === 0) rejectEncoding(name, 'UTF-32');
  if (bom.length === 0 && isUtf16WithoutBom(bytes)) rejectEncoding(name, 'UTF-16 without a byte-order mark');
  return { encoding, content };
}

/** Decodes a chunk of whole characters. The line number is used in error messages. */
function decodeChunk(bytes: Uint8Array, encoding: string, name: string, line: number): string {
  try {
    return new TextDecoder(encoding, { fatal: true, ignoreBOM: true }).decode(bytes);
  } catch {
    if (encoding !== 'utf-8') rejectEncoding(name, 'invalid UTF-16');
    return rejectInvalidUtf8(bytes, name, line);
  }
}

/** Whether more bytes are needed to identify the byte-order mark. The UTF-32LE mark starts with the UTF-16LE mark. */
function isIncompleteBom(bytes: Uint8Array): boolean {
  const isBomPrefix = BYTE_ORDER_MARKS.some(
    ([, ...bom]) => bytes.length < bom.length && bytes.every((byte, index) => byte === bom[index]),
  );
  return isBomPrefix || (bytes.length < 4 && findBom(bytes)?.length === 3);
}

/** How many bytes at the end belong to a character that is not complete. */
function incompleteCharacterBytes(bytes: Uint8Array, encoding: string): number {
  if (encoding !== 'utf-8') {
    const oddByte = bytes.length % 2;
    const highByte = bytes[bytes.length - oddByte - (encoding === 'utf-16le' ? 1 : 2)] ?? 0;
    return oddByte + (highByte >= 0xd8 && highByte <= 0xdb ? 2 : 0);
  }
  for (let fromEnd = 1; fromEnd <= Math.min(3, bytes.length); fromEnd += 1) {
    const byte = bytes[bytes.length - fromEnd] ?? 0;
    if (byte < 0x80) return 0;
    if (byte < 0xc0) continue; // not the first byte of its character
    const length = byte < 0xe0 ? 2 : byte < 0xf0 ? 3 : 4;
    return length > fromEnd ? fromEnd : 0;
  }
  return 0;
}

function findBom(bytes: Uint8Array): (typeof BYTE_ORDER_MARKS)[number] | undefined {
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
