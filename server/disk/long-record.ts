import { LONG_STRING_LENGTH } from '../../src/wire/json.ts';

/**
 * Records with long strings are passed as buffers from the leader's log to the followers' disks. As JavaScript strings,
 * they would be rescanned at every step and copied by the garbage collector.
 */

const QUOTE = 0x22;
const BACKSLASH = 0x5c;
const COLON = 0x3a;

/**
 * Parses ASCII JSON that a node wrote and whose checksum is valid. Long strings without escapes are copied directly,
 * and only the rest goes through `JSON.parse`.
 */
export function parseLong(json: Buffer): unknown {
  if (json.includes(BACKSLASH)) return JSON.parse(json.toString('latin1'));
  const longStrings: string[] = [];
  let skeleton = '';
  let consumed = 0;
  for (let openQuote = json.indexOf(QUOTE); openQuote !== -1;) {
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
