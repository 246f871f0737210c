/** The location and cause of a JSON syntax error. The cause never quotes the input, which may contain a password. */
export interface JsonFault {
  /** The index of the first character that is wrong. */
  readonly at: number;
  readonly reason: string;
}

/** The token expected next. `first …` follows an opening bracket, where a closing bracket is valid too. */
type Expected = 'value' | 'first value' | 'name' | 'first name' | 'colon' | 'comma';

/** Opening quotes of other languages and of word processors. */
const QUOTE_LOOKALIKES = /["'`´‘’‚‛“”„‟‹›«»′″「」＂＇]/;
/** Invisible characters: non-JSON white space, direction marks, and the like. */
const INVISIBLE = /[\u034f\p{Cc}\p{Cf}\p{Z}\u115f\u1160\u3164\uffa0]/u;
const NUMBER = /-?(?:0|[1-9]\d*)(?:\.\d+)?(?:[eE][+-]?\d+)?/y;
const LITERAL = /true|false|null/y;
const ESCAPE = /\\(?:["\\/bfnrt]|u[\da-fA-F]{4})/y;

/**
 * Finds out why `JSON.parse` rejected a string, in linear time; undefined if it is valid. V8's own message often
 * lacks a position, and differs between versions of Node.js.
 */
export function findJsonFault(text: string): JsonFault | undefined {
  // For each open bracket, whether it starts an object. A typed array lies outside the heap, which millions could fill.
  const isObjectAt = new Uint8Array(text.length + 1);
  let depth = 0;
  let expected: Expected = 'value';
  let lastCommaIndex = 0;
  for (let position = 0; ;) {
    while (isSpace(text.charCodeAt(position))) position += 1;
    const unit = text[position];
    const isClosing = unit === '}' || unit === ']';
    const closing = isObjectAt[depth] ? '}' : ']';
    if (unit === undefined) return faultAtEnd(text, depth > 0 ? closing : undefined, expected);
    if (isClosing && depth > 0 && expected !== 'colon') {
      if (expected === 'name' || (expected === 'value' && closing === ']'))
        return { at: lastCommaIndex, reason: 'trailing comma; remove it' };
      if (expected === 'value') return { at: position, reason: 'the value before it is missing' };
      if (unit !== closing) return { at: position, reason: 'this bracket does not match the opening one' };
      depth -= 1;
      expected = 'comma';
      position += 1;
    } else if (expected === 'comma') {
      if (unit !== ',' || depth === 0)
        return { at: position, reason: describeMissingComma(text, position, depth === 0) };
      expected = closing === '}' ? 'name' : 'value';
      lastCommaIndex = position;
      position += 1;
    } else if (expected === 'colon') {
      if (unit !== ':')
        return {
          at: position,
          reason: describeUnexpectedCharacter(text, position) ?? 'a colon is missing after the name',
        };
      expected = 'value';
      position += 1;
    } else if (unit === '"') {
      const end = endOfString(text, position);
      if (typeof end !== 'number') return end;
      expected = expected.endsWith('name') ? 'colon' : 'comma';
      position = end;
    } else if (expected.endsWith('name')) {
      const reason = describeUnexpectedCharacter(text, position) ?? 'a name in "double quotes" belongs here';
      return { at: position, reason };
    } else if (unit === '{' || unit === '[') {
      depth += 1;
      isObjectAt[depth] = Number(unit === '{');
      expected = unit === '{' ? 'first name' : 'first value';
      position += 1;
    } else {
      const length = matchLengthAt(NUMBER, text, position) || matchLengthAt(LITERAL, text, position);
      // In `007`, report an invalid number rather than a missing comma after the first 0.
      if (length === 0 || /[\w.+-]/.test(text[position + length] ?? ''))
        return {
          at: position,
          reason: describeUnexpectedCharacter(text, position) ?? describeBadValue(unit),
        };
      expected = 'comma';
      position += length;
    }
  }
}

/** Formats a position as `character 7`, or as `line 2, character 7` if the text has several lines. */
export function describePosition(text: string, position: number): string {
  const start = text.lastIndexOf('\n', position - 1) + 1;
  let character = 1;
  for (const _ of text.slice(start, position)) character += 1;
  const isMultiline = text.trimEnd().includes('\n');
  return isMultiline ? `line ${lineAt(text, position)}, character ${character}` : `character ${character}`;
}

export function lineAt(text: string, index: number): number {
  let line = 1;
  for (
    let position = text.indexOf('\n');
    position !== -1 && position < index;
    position = text.indexOf('\n', position + 1)
  )
    line += 1;
  return line;
}

/** The suffix for an "is not JSON" message, such as ` at character 7: …`. Call it only if `JSON.parse` failed. */
export function describeJsonFault(text: string): string {
  const fault = findJsonFault(text);
  return fault === undefined
    ? ': it is too long or too deep'
    : ` at ${describePosition(text, fault.at)}: ${fault.reason}`;
}

function isSpace(unit: number): boolean {
  return unit === 0x20 || unit === 0x0a || unit === 0x0d || unit === 0x09;
}

function matchLengthAt(pattern: RegExp, text: string, position: number): number {
  pattern.lastIndex = position;
  return pattern.exec(text)?.[0].length ?? 0;
}

/** `closing`: the bracket that would close the innermost list or object, if one is open. */
function faultAtEnd(text: string, closing: string | undefined, expected: Expected): JsonFault | undefined {
  if (closing === undefined && expected === 'comma') return undefined;
  const missing = closing === undefined ? 'a value' : `the closing ${closing}`;
  return { at: text.length, reason: `the text ends here, and ${missing} is missing` };
}

/** The index just past a string literal, or the syntax error within it. */
function endOfString(text: string, start: number): number | JsonFault {
  const needsEscape = /["\\\u0000-\u001f]/g;
  needsEscape.lastIndex = start + 1;
  for (let found = needsEscape.exec(text); found !== null; found = needsEscape.exec(text)) {
    const position = found.index;
    if (found[0] === '"') return position + 1;
    if (found[0] !== '\\') return { at: position, reason: describeControlCharacter(found[0]) };
    const length = matchLengthAt(ESCAPE, text, position);
    if (length === 0) return { at: position, reason: 'a backslash in a string must be escaped: \\\\' };
    needsEscape.lastIndex = position + length;
  }
  return { at: start, reason: 'the string that starts here has no closing quote' };
}

function describeControlCharacter(character: string): string {
  if (/[\n\r\t]/.test(character)) return 'a line break or a tab in a string must be written as \\n or \\t';
  const code = formatCodePoint(character);
  const advice = `remove it, or write it as \\u${code.slice('U+'.length)}`;
  return `a control character (${code}) is here, such as an arrow key or a backspace sends; ${advice}`;
}

/** Describes the first invisible character other than a space, tab or line break, with its line. */
export function findInvisibleCharacter(text: string): string | undefined {
  const found = /(?! )[\p{Z}\p{Cf}]/u.exec(text);
  return found === null
    ? undefined
    : `line ${lineAt(text, found.index)} has an invisible character (${formatCodePoint(found[0])})`;
}

function formatCodePoint(character: string): string {
  return `U+${character.codePointAt(0)?.toString(16).toUpperCase().padStart(4, '0')}`;
}

/** Describes a comment, a look-alike quote or an invisible character; undefined for anything else. */
function describeUnexpectedCharacter(text: string, position: number): string | undefined {
  const character = String.fromCodePoint(text.codePointAt(position) ?? 0);
  const code = formatCodePoint(character);
  if (character === '\ufeff') return `an invisible byte-order mark (${code}) is here; remove it`;
  if (INVISIBLE.test(character)) return `an invisible character (${code}) is here; remove it`;
  if (character === '/' || character === '#') return 'JSON has no comments; remove it';
  if (character === '"' || !QUOTE_LOOKALIKES.test(character)) return undefined;
  return `this quote is ${character} (${code}), but JSON accepts only "`;
}

function describeMissingComma(text: string, position: number, isComplete: boolean): string {
  const reason = isComplete ? 'the value is complete, but more text follows' : 'a comma is missing before it';
  return describeUnexpectedCharacter(text, position) ?? reason;
}

function describeBadValue(unit: string): string {
  if (unit === ',' || unit === ':') return 'the value before it is missing';
  if (/[-+.\d]/.test(unit)) return 'this is not a valid JSON number';
  return 'a string needs "double quotes"; other values are numbers, true, false, null, lists and objects';
}
