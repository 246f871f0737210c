/* Decodes text as it arrives, by the rules of `text-file.ts`. */
import { rejectRequest } from '../wire/errors.ts';
import { decodeTextFile, encodingOf, textDecoder } from './text-file.ts';

/** Longer than any command with the largest value, however it is escaped. */
const DEFAULT_MAX_LINE_CHARS = 16 * 1_048_576;

/**
 * Decodes a stream like `decodeTextFile`, and yields the text in chunks as it arrives. A chunk never ends within a
 * character. `name` identifies the input in error messages.
 */
export async function* decodeText(input: AsyncIterable<Uint8Array>, name: string): AsyncGenerator<string> {
  let decode: ReturnType<typeof textDecoder> | undefined;
  /** The encoding is known after two bytes. */
  let head: Uint8Array = new Uint8Array();
  for await (let chunk of input) {
    if (decode === undefined) {
      head = chunk = Buffer.concat([head, chunk]);
      if (head.length < 2) continue;
      decode = textDecoder(encodingOf(head), name);
    }
    const text = decode(chunk, { stream: true });
    if (text !== '') yield text;
  }
  const rest = decode?.() ?? decodeTextFile(head, name);
  if (rest !== '') yield rest;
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
