/** The bytes of a text in UTF-8. */
export function utf8Bytes(text: string): number {
  return Buffer.byteLength(text);
}

/**
 * Whether a string is longer than this many bytes of UTF-8. A UTF-16 unit takes one to three bytes, so the exact count is
 * seldom needed.
 */
export function isLongerThan(text: string, maxBytes: number): boolean {
  if (text.length > maxBytes) return true;
  return text.length * 3 > maxBytes && Buffer.byteLength(text) > maxBytes;
}

/**
 * Shortens a text to `max` characters for an error message, with an ellipsis. Lone surrogates are replaced, since the
 * message has to be valid UTF-8.
 */
export function truncateText(text: string, maxLength = 60): string {
  return text.length <= maxLength ? text.toWellFormed() : `${text.slice(0, maxLength).toWellFormed()}…`;
}

/**
 * Escapes characters that a terminal does not show as they are: control characters, marks of direction, and characters
 * without width. So a key can neither begin a new line nor look like another key.
 */
export function escapeInvisible(text: string): string {
  return text.replace(INVISIBLE_CHARACTERS, escapeCharacter);
}

/**
 * Escapes only what would break a line or a field. Joiners and direction marks, which Persian, Hebrew and emoji need,
 * stay as they are.
 */
export function escapeControls(text: string): string {
  return text.replace(/[\p{Cc}\p{Cs}\p{Zl}\p{Zp}]/gu, escapeCharacter);
}

function escapeCharacter(character: string): string {
  const shortEscapes: Readonly<Record<string, string>> = { '\n': '\\n', '\r': '\\r', '\t': '\\t' };
  const units = Array.from({ length: character.length }, (_, index) => character.charCodeAt(index));
  return shortEscapes[character] ?? units.map(unit => `\\u${unit.toString(16).padStart(4, '0')}`).join('');
}

/** Control and format characters, separators of lines, and the letters that have no width or no ink. */
const INVISIBLE_CHARACTERS = /[\u034f\p{Cc}\p{Cf}\p{Cs}\p{Zl}\p{Zp}\u115f\u1160\u3164\uffa0]/gu;

/** The beginning of a user's text, in quotes and on one line, for an error message. */
export function excerpt(text: string, maxLength = 60): string {
  return escapeInvisible(JSON.stringify(truncateText(text, maxLength)));
}

/** The candidate that is most similar to a mistyped word; undefined when none is similar enough. */
export function closestMatch(word: string, candidates: Iterable<string>): string | undefined {
  let best: string | undefined;
  let minDistance = Math.max(1, Math.floor(word.length / 3)) + 1;
  if (word.length > 64) return undefined;
  for (const candidate of candidates) {
    const distance = editDistance(word.toLowerCase(), candidate.toLowerCase());
    if (distance < minDistance) {
      minDistance = distance;
      best = candidate;
    }
  }
  return best;
}

/**
 * The node that a mistyped id probably means. Undefined when several ids are equally similar, or when the id has only one
 * character: then a list of the nodes helps more than a guess.
 */
export function closestNodeId(id: string, knownIds: Iterable<string>): string | undefined {
  const matches = [...knownIds].filter(candidate => candidate.length > 1 && isOneEditApart(id, candidate));
  return matches.length === 1 ? matches[0] : undefined;
}

function isOneEditApart(word: string, other: string): boolean {
  return Math.abs(word.length - other.length) <= 1 && word.length <= 64 && editDistance(word, other) === 1;
}

/** The number of edits (insert, delete, replace, swap of neighbours) between two words: optimal string alignment. */
function editDistance(a: string, b: string): number {
  let twoRowsUp: number[] = [];
  let previousRow = Array.from({ length: b.length + 1 }, (_, column) => column);
  for (let row = 1; row <= a.length; row += 1) {
    const currentRow = [row];
    for (let column = 1; column <= b.length; column += 1) {
      const isSame = a[row - 1] === b[column - 1];
      let edits = Math.min(
        (previousRow[column] ?? 0) + 1,
        (currentRow[column - 1] ?? 0) + 1,
        (previousRow[column - 1] ?? 0) + (isSame ? 0 : 1),
      );
      if (row > 1 && column > 1 && a[row - 1] === b[column - 2] && a[row - 2] === b[column - 1]) {
        edits = Math.min(edits, (twoRowsUp[column - 2] ?? 0) + 1);
      }
      currentRow.push(edits);
    }
    twoRowsUp = previousRow;
    previousRow = currentRow;
  }
  return previousRow[b.length] ?? 0;
}

/** The bytes of a string as JSON in UTF-8. */
export function jsonStringBytes(text: string): number {
  return Buffer.byteLength(JSON.stringify(text));
}

/** Objects with a text of at least this many characters are written by `stringifyLong`. */
export const LONG_STRING_LENGTH = 2_048;

/** A string as JSON. Most strings need no escape, and a quick test for that saves time. */
export function quoteJson(text: string): string {
  const isPlain = text.length < LONG_STRING_LENGTH ? /^[ !#-[\]-~]*$/.test(text) : needsNoEscaping(text);
  return isPlain ? `"${text}"` : JSON.stringify(text);
}

/** Characters of a long text that are encoded at a time. */
const ENCODE_CHUNK_LENGTH = 8_192;
const encoder = new TextEncoder();
const units = new Uint8Array(ENCODE_CHUNK_LENGTH * 3);
const scratchWords = new Int32Array(units.buffer);

/**
 * Whether a long text has only ASCII without control characters, quotes and backslashes. It looks at four characters at a
 * time, which takes half the time of the regular expression: each subtraction sets the highest bit of a byte that is a
 * control character, a quote or a backslash.
 */
function needsNoEscaping(text: string): boolean {
  for (let start = 0; start < text.length; start += ENCODE_CHUNK_LENGTH) {
    const { written } = encoder.encodeInto(text.slice(start, start + ENCODE_CHUNK_LENGTH), units);
    units.fill(0x20, written, written + 3);
    let escapeBits = 0;
    for (let index = 0; index * 4 < written; index += 1) {
      const word = scratchWords[index] ?? 0;
      escapeBits |=
        word | (word - 0x20202020) | ((word ^ 0x22222222) - 0x01010101) | ((word ^ 0x5c5c5c5c) - 0x01010101);
    }
    if ((escapeBits & 0x80808080) !== 0) return false;
  }
  return true;
}

/**
 * Does what `JSON.stringify` does, for plain objects and lists. If they have long texts without escapes, it takes a third of
 * the time. With short texts it takes longer.
 */
export function stringifyLong(value: unknown): string | undefined {
  if (typeof value === 'string') return quoteJson(value);
  if (typeof value !== 'object' || value === null || 'toJSON' in value) return JSON.stringify(value);
  const isArray = Array.isArray(value);
  let json = '';
  // The parts are concatenated, and not joined, since `join` would copy the long texts at each level.
  for (const [name, content] of Object.entries(value)) {
    const text = stringifyLong(content);
    if (text === undefined && !isArray) continue;
    if (json !== '') json += ',';
    json += isArray ? (text ?? 'null') : `${quoteJson(name)}:${text}`;
  }
  return isArray ? `[${json}]` : `{${json}}`;
}

/** The bytes of a value as JSON in UTF-8. */
export function jsonBytesOf(value: unknown): number {
  return Buffer.byteLength(JSON.stringify(value));
}

/** An upper limit for the bytes of a value as JSON. It is rough, but quick to compute. */
export function maxJsonBytesOf(content: unknown): number {
  if (typeof content === 'string') return content.length * 6 + 2;
  if (typeof content !== 'object' || content === null) return 24;
  let sum = 2;
  for (const name in content) sum += name.length + 4 + maxJsonBytesOf(content[name as keyof typeof content]);
  return sum;
}

/**
 * Compares strings by code point, which is the order of their UTF-8 bytes. The operator `<` of JavaScript compares UTF-16
 * units instead. So it puts U+FF5E after U+1F600, which has two units that are smaller.
 */
export function byCodePoint(a: string, b: string): number {
  const length = Math.min(a.length, b.length);
  for (
    let index = length > MIN_BLOCK_LENGTH ? skipEqualBlocks(a, b, length) : 0;
    index < length;
    index += 1
  ) {
    const x = a.charCodeAt(index);
    const y = b.charCodeAt(index);
    if (x !== y) return isSurrogate(x) === isSurrogate(y) ? x - y : isSurrogate(x) ? 1 : -1;
  }
  return a.length - b.length;
}

/** Comparing fewer characters one by one is as fast as slicing them. */
const MIN_BLOCK_LENGTH = 64;

/**
 * The length of a common prefix of two strings that ends within `MIN_BLOCK_LENGTH` characters of their first difference. `===`
 * compares whole blocks in native code, about a hundred times as fast as a loop over characters.
 */
function skipEqualBlocks(a: string, b: string, length: number): number {
  let index = 0;
  for (let blockLength = 65_536; blockLength >= MIN_BLOCK_LENGTH; blockLength /= 4) {
    while (
      index + blockLength <= length &&
      a.slice(index, index + blockLength) === b.slice(index, index + blockLength)
    )
      index += blockLength;
  }
  return index;
}

/** A surrogate is half of a code point above U+FFFF, so it sorts after all other units. */
function isSurrogate(unit: number): boolean {
  return unit >= 0xd800 && unit <= 0xdfff;
}

/** The smallest string that is greater than all strings that begin with `prefix`; undefined when there is none. */
export function prefixEnd(prefix: string): string | undefined {
  const codePoints = Array.from(prefix);
  while (codePoints.length > 0) {
    const last = codePoints.pop()?.codePointAt(0) ?? 0;
    if (last === 0x10ffff) continue;
    const next = last === 0xd7ff ? 0xe000 : last + 1;
    return codePoints.join('') + String.fromCodePoint(next);
  }
  return undefined;
}

/**
 * The order of `byCodePoint` for a growing set of keys, but faster. While no key in the set has a unit from U+D800
 * on, it uses the operator `<`. That is correct even when a key is compared with a text that has such units: the two
 * orders differ only when both texts have them.
 */
export class KeyOrder {
  #canCompareNatively = true;

  readonly compare = (a: string, b: string): number => {
    if (!this.#canCompareNatively) return byCodePoint(a, b);
    return a < b ? -1 : a === b ? 0 : 1;
  };

  /** Must be called with each key before it is added to the set. */
  registerKey(key: string): void {
    if (this.#canCompareNatively && /[\ud800-\uffff]/.test(key)) this.#canCompareNatively = false;
  }
}

/**
 * The item of a table with this name. Users choose the names, and may choose `constructor`, which every object
 * inherits.
 */
export function getOwn<Item>(table: Readonly<Record<string, Item>>, name: string): Item | undefined {
  return Object.hasOwn(table, name) ? table[name] : undefined;
}

/**
 * The milliseconds since 1970 in a time as ISO 8601 has it, with its zone; undefined if it is none. Without a zone it would
 * mean another time on each machine.
 */
export function parseIsoTime(text: string): number | undefined {
  const isTime = /^\d{4}-\d\d-\d\dT\d\d:\d\d(:\d\d(\.\d{1,9})?)?(Z|[+-]\d\d:\d\d)$/.test(text);
  const time = isTime ? Date.parse(text) : Number.NaN;
  return Number.isNaN(time) ? undefined : time;
}

/** A time in milliseconds since 1970 as text: ISO 8601, in UTC. */
export function formatIsoTime(milliseconds: number): string {
  return new Date(milliseconds).toISOString();
}
