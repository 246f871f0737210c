/* Finds the values in a JSON text without parsing them. A value is identified by the position at which it starts. */

const MAX_COUNTED_STRING_CHARACTERS = 8;
const SPACE = /[ \t\n\r]*/y;
const LITERAL = /[^ \t\n\r,\]}]*/y;

/** The index or name of a member, and the position of its value. */
type Member = readonly [name: number | string, start: number];

/** The constructor and each method throw a `SyntaxError` if what they read is not JSON. */
export class JsonText {
  /** The position of the outermost value. */
  readonly root: number;
  readonly #text: string;
  /** At the position of each string, list and object: its end. A typed array lies outside the heap. */
  readonly #ends: Int32Array;

  constructor(text: string) {
    this.#text = text;
    this.#ends = findEnds(text);
    this.root = this.#skip(SPACE, 0);
    if (this.#skip(SPACE, this.endOf(this.root)) !== text.length) throw new SyntaxError();
  }

  isList(start: number): boolean {
    return this.#text[start] === '[';
  }

  /** Whether a value is a list or an object, and has more than this many characters. */
  isLongContainer(start: number, maxCharacters: number): boolean {
    return (this.isList(start) || this.#text[start] === '{') && this.endOf(start) - start > maxCharacters;
  }

  /** The characters of a value, of which a long string counts only its first few. */
  structureCharactersOf(start: number): number {
    let characters = 0;
    for (let at = start, end = this.endOf(start); at < end; ) {
      const next = this.#text[at] === '"' ? this.endOf(at) : at + 1;
      characters += Math.min(next - at, MAX_COUNTED_STRING_CHARACTERS);
      at = next;
    }
    return characters;
  }

  *membersOf(start: number): Generator<Member, void> {
    const isList = this.isList(start);
    const last = this.endOf(start) - 1;
    this.#expect(isList ? ']' : '}', last);
    let at = this.#skip(SPACE, start + 1);
    for (let index = 0; at !== last; index += 1) {
      if (index > 0) at = this.#expect(',', at);
      let name: Member[0] = index;
      if (!isList) {
        if (this.#text[at] !== '"') throw new SyntaxError();
        name = this.parse(at) as string;
        at = this.#expect(':', this.#skip(SPACE, this.endOf(at)));
      }
      yield [name, at];
      at = this.#skip(SPACE, this.endOf(at));
    }
  }

  parse(start: number): unknown {
    return JSON.parse(this.#text.slice(start, this.endOf(start)));
  }

  endOf(start: number): number {
    return this.#ends[start] || this.#skip(LITERAL, start);
  }

  /** Returns the position of what follows a character. */
  #expect(character: string, at: number): number {
    if (this.#text[at] !== character) throw new SyntaxError();
    return this.#skip(SPACE, at + 1);
  }

  #skip(pattern: RegExp, from: number): number {
    pattern.lastIndex = from;
    pattern.test(this.#text);
    return pattern.lastIndex;
  }
}

/** Pairs the quotes and brackets of a text. Throws a `SyntaxError` if one is left over. */
function findEnds(text: string): Int32Array {
  const ends = new Int32Array(text.length);
  // Until a list or object is closed, its slot holds the position of the one around it.
  let open = -1;
  for (let at = 0; at < text.length; at += 1) {
    const character = text[at];
    if (character === '"') {
      const start = at;
      for (at += 1; text[at] !== '"'; at += text[at] === '\\' ? 2 : 1)
        if (at >= text.length) throw new SyntaxError();
      ends[start] = at + 1;
    } else if (character === '[' || character === '{') {
      ends[at] = open;
      open = at;
    } else if (character === ']' || character === '}') {
      if (open === -1) throw new SyntaxError();
      const outer = ends[open] as number;
      ends[open] = at + 1;
      open = outer;
    }
  }
  if (open !== -1) throw new SyntaxError();
  return ends;
}
