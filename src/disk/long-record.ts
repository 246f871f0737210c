import { LONG_STRING_LENGTH, stringifyLong } from '../wire/text.ts';

/**
 * Records with long texts stay bytes on their way from the leader's log to the disks of the followers. With text, each step
 * would read every character again, and the garbage collector would copy what one step leaves for the next.
 */

const QUOTE = 0x22;
const BACKSLASH = 0x5c;
const COLON = 0x3a;
const NEWLINE = 0x0a;
/** UTF-8 has at most this many bytes for a unit of UTF-16. */
const MAX_BYTES_PER_CODE_UNIT = 3;
/** Bytes that stay allocated for encoding. Larger records are rare. */
const MAX_SCRATCH_BYTES = 2_097_152;

let scratch = Buffer.alloc(0);

/** The JSON text of a value and a newline, after `prefix` bytes that the caller fills. */
export function encodeLong(content: unknown, prefixBytes: number): Buffer {
  const json = stringifyLong(content) ?? '';
  const maxBytes = prefixBytes + json.length * MAX_BYTES_PER_CODE_UNIT + 1;
  const buffer = scratch.length < maxBytes ? Buffer.allocUnsafeSlow(maxBytes) : scratch;
  if (maxBytes <= MAX_SCRATCH_BYTES) scratch = buffer;
  const end = prefixBytes + buffer.write(json, prefixBytes, 'utf8');
  buffer[end] = NEWLINE;
  return Buffer.from(buffer.subarray(0, end + 1));
}

/**
 * The value of a JSON text in ASCII that a node has written, and whose checksum is right. Long texts without escapes are
 * copied as they are, and only the rest is parsed.
 */
export function parseLong(json: Buffer): unknown {
  if (json.includes(BACKSLASH)) return JSON.parse(json.toString('latin1'));
  const longStrings: string[] = [];
  let skeleton = '';
  let consumed = 0;
  for (let openQuote = json.indexOf(QUOTE); openQuote !== -1; ) {
    const closeQuote = json.indexOf(QUOTE, openQuote + 1);
    if (closeQuote === -1) break; // no JSON, as the parser will say
    if (closeQuote - openQuote > LONG_STRING_LENGTH && json[closeQuote + 1] !== COLON) {
      // No other text of this JSON can begin with NUL, which would need an escape.
      skeleton += `${json.toString('latin1', consumed, openQuote)}"\\u0000${longStrings.length}"`;
      longStrings.push(json.toString('latin1', openQuote + 1, closeQuote));
      consumed = closeQuote + 1;
    }
    openQuote = json.indexOf(QUOTE, closeQuote + 1);
  }
  return restoreLongStrings(JSON.parse(skeleton + json.toString('latin1', consumed)), longStrings);
}

/** Puts the long texts back in their places. */
function restoreLongStrings(value: unknown, longStrings: readonly string[]): unknown {
  if (typeof value === 'string') return value[0] === '\0' ? longStrings[Number(value.slice(1))] : value;
  if (typeof value !== 'object' || value === null) return value;
  const fields = value as Record<string, unknown>;
  for (const name in fields) {
    const content = fields[name];
    if (typeof content === 'string' ? content[0] === '\0' : typeof content === 'object')
      fields[name] = restoreLongStrings(content, longStrings);
  }
  return value;
}
