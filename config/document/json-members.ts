import { isObject, parseJson } from '../../src/wire/json.ts';
import { trimName } from './shape.ts';

/** Member keys grow with the nesting depth. If their total length exceeds this, the value is treated as one part. */
export const MAX_MEMBER_KEY_CHARS = 16 * 1_048_576;

/** A leaf of a JSON object or list. */
export interface JsonMember {
  /** The key that the member would have if everything were stored as keys. An item of a list is named by its index. */
  readonly key: string;
  /** The position of its JSON text. */
  readonly start: number;
  readonly end: number;
}

export function isJsonObject(text: string): boolean {
  return /^\s*\{/.test(text) && isObject(parseJson(text));
}

export function isJsonList(text: string): boolean {
  return /^\s*\[/.test(text) && Array.isArray(parseJson(text));
}

/**
 * Yields the leaves of a valid JSON object or list, in text order. Unlike `JSON.parse`, it also finds members with
 * duplicate names. A list for which `isWhole` is true counts as one leaf. Building a key is costly, so `isWanted` can
 * skip a leaf by its offset.
 */
export function* jsonMembersOf(
  key: string,
  text: string,
  {
    isWhole,
    isWanted = () => true,
  }: { isWhole?(key: string): boolean; isWanted?(start: number): boolean } = {},
): Generator<JsonMember> {
  /** The names and indexes that lead to the current position. A stack of full keys would take ten times the memory. */
  const path: (string | number)[] = [];
  const currentKey = () => (path.length === 0 ? key : `${key}/${path.join('/')}`);
  let at = search(text, /\S/g, 0);
  for (;;) {
    if (text[at] === '{' || (text[at] === '[' && !isWhole?.(currentKey()))) {
      path.push(text[at] === '[' ? -1 : '');
      at += 1;
    } else {
      const start = at;
      at = endOfValue(text, start);
      if (isWanted(start)) yield { key: currentKey(), start, end: at };
    }
    at = search(text, /[^\s,]/g, at);
    while (text[at] === '}' || text[at] === ']') {
      path.pop();
      at = search(text, /[^\s,]/g, at + 1);
    }
    const previous = path.pop();
    if (previous === undefined) return;
    if (typeof previous === 'number') path.push(previous + 1);
    else {
      const nameEnd = endOfString(text, at);
      path.push(trimName(JSON.parse(text.slice(at, nameEnd))));
      at = search(text, /[^\s:]/g, nameEnd);
    }
  }
}

function search(text: string, character: RegExp, from: number): number {
  character.lastIndex = from;
  return character.exec(text)?.index ?? -1;
}

function endOfString(text: string, start: number): number {
  let at = start + 1;
  while (text[at] !== '"') at += text[at] === '\\' ? 2 : 1;
  return at + 1;
}

function endOfValue(text: string, start: number): number {
  if (text[start] === '"') return endOfString(text, start);
  if (text[start] !== '[') return search(text, /[\s,}\]]/g, start);
  let at = start + 1;
  for (let depth = 1; depth > 0;) {
    if (text[at] === '[') depth += 1;
    else if (text[at] === ']') depth -= 1;
    at = text[at] === '"' ? endOfString(text, at) : at + 1;
  }
  return at;
}
