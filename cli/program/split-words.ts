import { escapeInvisible } from '../../src/wire/text.ts';
import { UsageError } from './command-spec.ts';

const QUOTED = /^(?:'[^']*'|"(?:[^"\\]|\\.)*")/;

/**
 * Splits a line of the prompt into words. `'…'` is literal text, and `"…"` is a JSON string. As in a shell, parts
 * without a space between them are one word, and a word that begins with `#` begins a comment. No other character is
 * special, not even a backslash or a dollar sign.
 */
export function splitWords(text: string): string[] {
  const line = withoutComment(text);
  const words: string[] = [];
  let word: string | undefined;
  for (let offset = 0; offset < line.length;) {
    const rest = line.slice(offset);
    const space = /^\s+/.exec(rest);
    if (space) {
      if (word !== undefined) words.push(word);
      word = undefined;
      offset += space[0].length;
      continue;
    }
    const [segment, length] = readSegment(rest);
    word = (word ?? '') + segment;
    offset += length;
  }
  if (word !== undefined) words.push(word);
  return words;
}

/** A line without its comment. A `#` inside a word or inside quotes does not begin a comment. */
export function withoutComment(line: string): string {
  let isWordStart = true;
  for (let offset = 0; offset < line.length;) {
    if (line[offset] === '#' && isWordStart) return line.slice(0, offset);
    const [quoted] = QUOTED.exec(line.slice(offset)) ?? [];
    isWordStart = quoted === undefined && /\s/.test(line[offset] ?? '');
    offset += quoted?.length ?? 1;
  }
  return line;
}

/** The first quoted or unquoted part of a line, and its length in the line. */
function readSegment(rest: string): [text: string, length: number] {
  const quote = rest[0];
  if (quote !== '"' && quote !== "'") {
    const [unquoted = ''] = /^[^\s'"]+/.exec(rest) ?? [];
    return [unquoted, unquoted.length];
  }
  const match = QUOTED.exec(rest);
  if (match === null) throw new UsageError(`unterminated quote ${quote}`);
  const [text] = match;
  if (quote === "'") return [text.slice(1, -1), text.length];
  try {
    return [JSON.parse(text) as string, text.length];
  } catch {
    throw new UsageError(`${text} is not a valid JSON string; use '…' for a literal string`);
  }
}

/** Quotes a word so that `splitWords` reads the same word. */
export function quoteWord(text: string): string {
  const isPlain = /^(?!#)[^\s'"]+$/.test(text) && escapeInvisible(text) === text;
  return isPlain ? text : escapeInvisible(JSON.stringify(text));
}
