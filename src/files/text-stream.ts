/* Decodes text as it arrives, by the rules of `text-file.ts`. */
import { lineAt } from '../text/json-fault.ts';
import { rejectRequest } from '../wire/errors.ts';
import { BYTE_ORDER_MARKS, decodeChunk, detectEncoding, findBom } from './text-file.ts';

/** Longer than any command with the largest value, however it is escaped. */
const DEFAULT_MAX_LINE_CHARS = 16 * 1_048_576;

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
