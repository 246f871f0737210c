import { LONG_STRING_LENGTH, stringifyLong } from '../wire/json.ts';

/**
 * Records with long strings are passed as buffers from the leader's log to the followers' disks. As JavaScript strings,
 * they would be rescanned at every step and copied by the garbage collector.
 */

const QUOTE = 0x22;
const BACKSLASH = 0x5c;
const COLON = 0x3a;
const NEWLINE = 0x0a;
/** The maximum UTF-8 bytes per UTF-16 code unit. */
const MAX_BYTES_PER_CODE_UNIT = 3;
/** The largest scratch buffer that is kept for reuse. Larger records are rare. */
const MAX_SCRATCH_BYTES = 2_097_152;

let scratch = Buffer.alloc(0);

/** Encodes a value as JSON and a newline, after `prefixBytes` bytes that the caller fills in. */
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
 * Parses ASCII JSON that a node wrote and whose checksum is valid. Long strings without escapes are copied directly,
 * and only the rest goes through `JSON.parse`.
 */
export function parseLong(json: Buffer): unknown {
  if (json.includes(BACKSLASH)) return JSON.parse(json.toString('latin1'));
  const longStrings: string[] = [];
  let skeleton = '';
  let consumed = 0;
  for (let openQuote = json.indexOf(QUOTE); openQuote !== -1; ) {
    const closeQuote = json.indexOf(QUOTE, openQuote + 1);
    if (closeQuote === -1) break; // invalid JSON, which the parser will report
    if (closeQuote - openQuote > LONG_STRING_LENGTH && json[closeQuote + 1] !== COLON) {
      // Substitute a placeholder that starts with NUL. No real string does, since this JSON has no escapes.
      skeleton += `${json.toString('latin1', consumed, openQuote)}"\\u0000${longStrings.length}"`;
      longStrings.push(json.toString('latin1', openQuote + 1, closeQuote));
      consumed = closeQuote + 1;
    }
    openQuote = json.indexOf(QUOTE, closeQuote + 1);
  }
  return restoreLongStrings(JSON.parse(skeleton + json.toString('latin1', consumed)), longStrings);
}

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
