import { isObject, parseJson } from '../wire/json.ts';
import { trimName } from './shape.ts';

/** A member of a JSON object that is not itself an object. A list is one member, as it is one key in a document. */
export interface JsonMember {
  /** The key that the member would have if the object were stored as keys. */
  readonly key: string;
  /** The position of its JSON text. */
  readonly start: number;
  readonly end: number;
}

export function isJsonObject(text: string): boolean {
  return /^\s*\{/.test(text) && isObject(parseJson(text));
}

/**
 * The members of the JSON object in a key, in the order of the text, which must be valid. Unlike `JSON.parse`, this
 * also finds a member whose name is repeated later.
 */
export function* jsonMembersOf(key: string, text: string): Generator<JsonMember> {
  const parents: string[] = [];
  let current = key;
  for (let at = text.indexOf('{'); at !== -1; ) {
    const char = text[at];
    if (char === '{') parents.push(current);
    else if (char === '}') parents.pop();
    if (char !== '"') {
      at = search(text, /["}]/g, at + 1);
      continue;
    }
    const nameEnd = endOfString(text, at);
    current = `${parents.at(-1)}/${trimName(JSON.parse(text.slice(at, nameEnd)))}`;
    at = search(text, /[^\s:]/g, nameEnd);
    if (text[at] === '{') continue;
    const end = endOfValue(text, at);
    yield { key: current, start: at, end };
    at = search(text, /["}]/g, end);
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
  if (text[start] !== '[') return search(text, /[\s,}]/g, start);
  let at = start + 1;
  for (let depth = 1; depth > 0; ) {
    if (text[at] === '[') depth += 1;
    else if (text[at] === ']') depth -= 1;
    at = text[at] === '"' ? endOfString(text, at) : at + 1;
  }
  return at;
}
