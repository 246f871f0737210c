import type { Entry } from './history.ts';

/**
 * The hash of a key with its entry. `owner`: the id of the user who wrote it last, or 0. `isQuick`: whether a long value has
 * the hash of `FEATURE_LEVEL.fastHash`.
 */
export function hashOf(
  key: string,
  { value, create, mod, version, lease = 0 }: Entry,
  owner = 0,
  isQuick = false,
): Hash {
  let high = 0x9e3779b9;
  let low = 0x85ebca6b;
  const isText = typeof lease === 'string';
  for (const number of [key.length, create, mod, version, isText ? 0 : lease]) {
    high = mixed(high ^ number);
    low = mixed(low ^ number ^ Math.floor(number / 2 ** 32));
  }
  if (isText) {
    const text = hashOfText(lease);
    high = mixed(high ^ text.high);
    low = mixed(low ^ text.low);
  }
  // Without an owner, the hash must be the one that earlier versions compute.
  if (owner > 0) {
    high = mixed(high ^ owner);
    low = mixed(low ^ owner);
  }
  const before = hashAfter(high, low, key);
  if (isQuick && isLong(value)) return hashOfBoth(before, quickHashOf(value));
  const { high: last, low: lowest } = hashAfter(before.high, before.low, value);
  return { high: mixed(last), low: mixed(lowest) };
}

/** A hash in two halves of 32 bits. */
export interface Hash {
  readonly high: number;
  readonly low: number;
}

/**
 * A checksum of a set, such as the keys with their entries: the exclusive or of a 64-bit hash of each item. So a change
 * updates it at once, whatever the size of the set. It finds replicas that differ by a fault. It is not a defence against
 * someone who looks for collisions.
 */
export class Digest {
  #high = 0;
  #low = 0;

  constructor(from?: Digest) {
    if (from === undefined) return;
    this.#high = from.#high;
    this.#low = from.#low;
  }

  /** Adds an item by its hash, or removes it if it was added before. */
  toggle({ high, low }: Hash): void {
    this.#high ^= high;
    this.#low ^= low;
  }

  /** Adds all items of another digest. */
  add(other: Digest): void {
    this.toggle({ high: other.#high, low: other.#low });
  }

  /** 16 hex digits. */
  toString(): string {
    return [this.#high, this.#low].map(half => (half >>> 0).toString(16).padStart(8, '0')).join('');
  }
}

/** The hash of a few numbers, none of them below 0. */
export function hashOfNumbers(...numbers: readonly number[]): Hash {
  let high = 0x9e3779b9 ^ numbers.length;
  let low = 0x85ebca6b;
  for (const number of numbers) {
    high = mixed(high ^ number);
    low = mixed(low ^ number ^ Math.floor(number / 2 ** 32));
  }
  return { high, low };
}

/** The hash of a text. `isQuick`: whether a long text has the hash of `FEATURE_LEVEL.fastHash`. */
export function hashOfText(text: string, isQuick = false): Hash {
  if (isQuick && isLong(text)) return quickHashOf(text);
  const { high, low } = hashAfter(0x9e3779b9 ^ text.length, 0x85ebca6b, text);
  return { high: mixed(high), low: mixed(low) };
}

/** Texts of at least this many characters are long. */
const LONG = 1_024;

export function isLong(text: string): boolean {
  return text.length >= LONG;
}

/** Continues a hash with a text. Both halves take one pass, since reading the text takes most of the time. */
function hashAfter(high: number, low: number, text: string): Hash {
  for (let at = 0; at < text.length; at += 1) {
    const unit = text.charCodeAt(at);
    high = Math.imul(high ^ unit, 0x01000193);
    low = Math.imul(low + unit, 0xcc9e2d51);
  }
  return { high, low };
}

/** Characters of a long text that are encoded at a time. */
const PIECE = 8_192;
const encoder = new TextEncoder();
/** Room for the UTF-8 of a piece, and for the zeros after it. */
const bytes = new Uint8Array(PIECE * 3 + 8);
const words = new DataView(bytes.buffer);

/** The last long text, and its hash. The fingerprint of a change needs it again after the store has hashed the value. */
let latest: { readonly text: string; readonly hash: Hash } = { text: '', hash: { high: 0, low: 0 } };

/**
 * The hash of the UTF-8 bytes of a long text, eight at a time. The processor computes the four lanes side by side, since none
 * waits for another.
 */
function quickHashOf(text: string): Hash {
  if (latest.text === text) return latest.hash;
  let [a, b, c, d] = [0x9e3779b9 ^ text.length, 0x85ebca6b, 0xc2b2ae35, 0x27d4eb2f];
  for (let start = 0, end = 0; start < text.length; start = end) {
    end = start + PIECE;
    if (isHighSurrogate(text.charCodeAt(end - 1))) end -= 1; // so that both halves of a character are in one piece
    const { written } = encoder.encodeInto(text.slice(start, end), bytes);
    bytes.fill(0, written, written + 8);
    for (let at = 0; at < written; at += 8) {
      const first = words.getInt32(at, true);
      const second = words.getInt32(at + 4, true);
      a = Math.imul(a ^ first, 0x9e3779b1);
      b = Math.imul(b + first, 0x85ebca77);
      c = Math.imul(c ^ second, 0xc2b2ae3d);
      d = Math.imul(d + second, 0x27d4eb2f);
      a ^= a >>> 15;
      c ^= c >>> 15;
    }
  }
  latest = { text, hash: { high: mixed(a ^ mixed(c)), low: mixed(b ^ mixed(d)) } };
  return latest.hash;
}

function isHighSurrogate(unit: number): boolean {
  return unit >= 0xd800 && unit < 0xdc00;
}

/** The hash of two hashes, in their order. */
export function hashOfBoth(first: Hash, second: Hash): Hash {
  return {
    high: mixed(Math.imul(first.high, 31) ^ second.high),
    low: mixed(Math.imul(first.low, 31) ^ second.low),
  };
}

/** The last step of MurmurHash3: every bit of the input affects every bit of the result. */
function mixed(bits: number): number {
  let h = Math.imul(bits ^ (bits >>> 16), 0x85ebca6b);
  h = Math.imul(h ^ (h >>> 13), 0xc2b2ae35);
  return h ^ (h >>> 16);
}

/**
 * A hash of a JSON value that does not depend on the order of the fields. It distinguishes a repeated request from another
 * request with the same number. The fields in `except` are ignored. `isQuick`: whether long texts have the hash of
 * `FEATURE_LEVEL.fastHash`.
 */
export function fingerprintOf(value: unknown, except?: ReadonlySet<string>, isQuick = false): Hash {
  if (typeof value === 'string') return hashOfBoth(STRING, hashOfText(value, isQuick));
  if (typeof value === 'object' && value !== null) {
    return Array.isArray(value)
      ? ofList(value, isQuick)
      : ofFields(value as Readonly<Record<string, unknown>>, except, isQuick);
  }
  return hashOfText(String(value));
}

const STRING = hashOfText('a string');
const FIELD = hashOfText('a field');

function ofList(items: readonly unknown[], isQuick: boolean): Hash {
  return items.reduce(
    (hash: Hash, item) => hashOfBoth(hash, fingerprintOf(item, undefined, isQuick)),
    hashOfNumbers(items.length),
  );
}

/** A sum, so the order does not matter. Undefined fields are ignored, since JSON omits them. */
function ofFields(
  fields: Readonly<Record<string, unknown>>,
  except: ReadonlySet<string> | undefined,
  isQuick: boolean,
): Hash {
  let { high, low } = FIELD;
  for (const name in fields) {
    const value = fields[name];
    if (value === undefined || except?.has(name)) continue;
    const field = hashOfBoth(hashOfName(name), fingerprintOf(value, undefined, isQuick));
    high = (high + field.high) | 0;
    low = (low + field.low) | 0;
  }
  return { high, low };
}

/** A cache of the hashes of field names. It stays small, since requests have few different names. */
const names = new Map<string, Hash>();

function hashOfName(name: string): Hash {
  let hash = names.get(name);
  if (hash === undefined) {
    hash = hashOfText(name);
    names.set(name, hash);
  }
  return hash;
}
