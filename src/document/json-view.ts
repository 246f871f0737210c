/*
 * A read-only view of a JSON text. It looks like the result of `JSON.parse`, but parses a member only when that is read,
 * and does not keep it. So its memory grows with the widest list or object, and not with their number.
 */

import { JsonText } from './json-text.ts';
import { ensureRoomForMembers } from './load-guard.ts';

/** A value of up to this many characters is parsed as a whole. That is cheap enough to repeat at every read. */
const MAX_PIECE_CHARACTERS = 256;

/** Undefined if the text is not JSON. Two reads of the same member may return different objects. */
export function viewOfJson(text: string): unknown {
  try {
    const json = new JsonText(text);
    checkSyntax(json);
    return new JsonView(json).valueAt(json.root);
  } catch (error) {
    if (error instanceof SyntaxError) return undefined;
    throw error;
  }
}

function checkSyntax(json: JsonText): void {
  const pending = [json.root];
  for (let start = pending.pop(); start !== undefined; start = pending.pop()) {
    if (!json.isLongContainer(start, MAX_PIECE_CHARACTERS)) json.parse(start);
    else for (const [, member] of json.membersOf(start)) pending.push(member);
  }
}

class JsonView {
  readonly #json: JsonText;
  /** The values that would take long to read again, by position. They have so much text that they are few. */
  readonly #kept = new Map<number, unknown>();

  constructor(json: JsonText) {
    this.#json = json;
  }

  valueAt(start: number): unknown {
    if (this.#kept.has(start)) return this.#kept.get(start);
    // The characters that reading this value looks at. A view skips the values of its members.
    let ownCharacters = this.#json.endOf(start) - start;
    let value: unknown;
    if (this.#json.isLongContainer(start, MAX_PIECE_CHARACTERS)) {
      const starts = this.#indexOf(start);
      for (const member of Object.values(starts)) ownCharacters -= this.#json.endOf(member) - member;
      value = new Proxy(starts, this.#handler);
    } else value = this.#json.parse(start);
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
    const members = this.#json.membersOf(start);
    if (this.#json.isList(start)) return Array.from(members, ([, at]) => at);
    let count = 0;
    for (const _ of this.#json.membersOf(start)) count += 1;
    ensureRoomForMembers(count);
    // `Object.fromEntries` would allocate an array of thousands of elements for names such as "1000" and "2500".
    return JSON.parse(`{${Array.from(members, ([name, at]) => `${JSON.stringify(name)}:${at}`)}}`);
  }
}
