/*
 * A read-only view of a JSON text. It looks like the result of `JSON.parse`, but parses a member only when that is read,
 * and does not keep it. So its memory grows with the widest list or object, and not with their number.
 */

/** A value of up to this many characters is parsed as a whole. That is cheap enough to repeat at every read. */
const MAX_PIECE_CHARACTERS = 256;

const SPACE = /[ \t\n\r]*/y;
const LITERAL = /[^ \t\n\r,\]}]*/y;

/** The index or name of a member, and the position of its value. */
type Member = readonly [name: number | string, start: number];

/** Undefined if the text is not JSON. Two reads of the same member may return different objects. */
export function viewOfJson(text: string): unknown {
  try {
    const json = new JsonText(text);
    return json.valueAt(json.check());
  } catch (error) {
    if (error instanceof SyntaxError) return undefined;
    throw error;
  }
}

class JsonText {
  readonly #text: string;
  /** At the position of each string, list and object: its end. A typed array lies outside the heap. */
  readonly #ends: Int32Array;
  /** The values that would take long to read again, by position. They have so much text that they are few. */
  readonly #kept = new Map<number, unknown>();

  constructor(text: string) {
    this.#text = text;
    this.#ends = findEnds(text);
  }

  /** Returns the position of the outermost value. Throws a `SyntaxError` unless the whole text is valid. */
  check(): number {
    const root = this.#skip(SPACE, 0);
    if (this.#skip(SPACE, this.#endOf(root)) !== this.#text.length) throw new SyntaxError();
    const pending = [root];
    for (let start = pending.pop(); start !== undefined; start = pending.pop()) {
      if (!this.#needsView(start)) this.#parse(start);
      else for (const [, member] of this.#membersOf(start)) pending.push(member);
    }
    return root;
  }

  valueAt(start: number): unknown {
    if (this.#kept.has(start)) return this.#kept.get(start);
    // The characters that reading this value looks at. A view skips the values of its members.
    let ownCharacters = this.#endOf(start) - start;
    let value: unknown;
    if (this.#needsView(start)) {
      const starts = this.#indexOf(start);
      for (const member of Object.values(starts)) ownCharacters -= this.#endOf(member) - member;
      value = new Proxy(starts, this.#handler);
    } else value = this.#parse(start);
    if (ownCharacters > MAX_PIECE_CHARACTERS) this.#kept.set(start, value);
    return value;
  }

  /** The target of a view has the right names in the right order. Only its values are positions. */
  readonly #handler: ProxyHandler<object> = {
    get: (starts, name) => {
      const isMember = Object.prototype.propertyIsEnumerable.call(starts, name);
      return isMember ? this.valueAt(Reflect.get(starts, name)) : Reflect.get(starts, name);
    },
  };

  #indexOf(start: number): number[] | Record<string, number> {
    const members = this.#membersOf(start);
    if (this.#text[start] === '[') return Array.from(members, ([, at]) => at);
    // `Object.fromEntries` would allocate an array of thousands of elements for names such as "1000" and "2500".
    return JSON.parse(`{${Array.from(members, ([name, at]) => `${JSON.stringify(name)}:${at}`)}}`);
  }

  *#membersOf(start: number): Generator<Member, void> {
    const isList = this.#text[start] === '[';
    const last = this.#endOf(start) - 1;
    this.#expect(isList ? ']' : '}', last);
    let at = this.#skip(SPACE, start + 1);
    for (let index = 0; at !== last; index += 1) {
      if (index > 0) at = this.#expect(',', at);
      let name: Member[0] = index;
      if (!isList) {
        if (this.#text[at] !== '"') throw new SyntaxError();
        name = this.#parse(at) as string;
        at = this.#expect(':', this.#skip(SPACE, this.#endOf(at)));
      }
      yield [name, at];
      at = this.#skip(SPACE, this.#endOf(at));
    }
  }

  #needsView(start: number): boolean {
    const isContainer = this.#text[start] === '[' || this.#text[start] === '{';
    return isContainer && this.#endOf(start) - start > MAX_PIECE_CHARACTERS;
  }

  #parse(start: number): unknown {
    return JSON.parse(this.#text.slice(start, this.#endOf(start)));
  }

  #endOf(start: number): number {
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
