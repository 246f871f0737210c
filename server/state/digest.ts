import type { Entry } from '../../src/kv/keyspace.ts';

/** Hashes a key with its entry. `owner` is the id of the user who last wrote it, or 0. */
export function hashOf(key: string, entry: Entry, owner = 0, useFastHash = false): Hash {
  const { value, create, mod, version, lease = 0 } = entry;
  let high = 0x9e3779b9;
  let low = 0x85ebca6b;
  const isStringLease = typeof lease === 'string';
  for (const number of [key.length, create, mod, version, isStringLease ? 0 : lease]) {
    high = mixBits(high ^ number);
    low = mixBits(low ^ number ^ Math.floor(number / 2 ** 32));
  }
  if (isStringLease) {
    const leaseHash = hashOfText(lease);
    high = mixBits(high ^ leaseHash.high);
    low = mixBits(low ^ leaseHash.low);
  }
  // Without an owner, the hash must match that of older versions.
  if (owner > 0) {
    high = mixBits(high ^ owner);
    low = mixBits(low ^ owner);
  }
  const keyHash = extendHash(high, low, key);
  if (useFastHash && isFastHashLength(value)) return combineHashes(keyHash, fastHashOf(value));
  const { high: valueHigh, low: valueLow } = extendHash(keyHash.high, keyHash.low, value);
  return { high: mixBits(valueHigh), low: mixBits(valueLow) };
}

/** A 64-bit hash in two halves. */
export interface Hash {
  readonly high: number;
  readonly low: number;
}

/**
 * A checksum of a set: the XOR of a 64-bit hash of each item, so adding or removing an item takes constant time. It
 * detects replicas that have diverged by accident, and does not resist deliberate collisions.
 */
export class Digest {
  #high = 0;
  #low = 0;

  constructor(source?: Digest) {
    if (source === undefined) return;
    this.#high = source.#high;
    this.#low = source.#low;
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

/** Hashes non-negative integers. */
export function hashOfNumbers(...numbers: readonly number[]): Hash {
  let high = 0x9e3779b9 ^ numbers.length;
  let low = 0x85ebca6b;
  for (const number of numbers) {
    high = mixBits(high ^ number);
    low = mixBits(low ^ number ^ Math.floor(number / 2 ** 32));
  }
  return { high, low };
}

/** With `useFastHash` (from `FEATURE_LEVEL.fastHash` on), long strings are hashed with a faster algorithm. */
export function hashOfText(text: string, useFastHash = false): Hash {
  if (useFastHash && isFastHashLength(text)) return fastHashOf(text);
  const { high, low } = extendHash(0x9e3779b9 ^ text.length, 0x85ebca6b, text);
  return { high: mixBits(high), low: mixBits(low) };
}

const FAST_HASH_MIN_LENGTH = 1_024;

export function isFastHashLength(text: string): boolean {
  return text.length >= FAST_HASH_MIN_LENGTH;
}

/** Computes both halves in one pass, since reading the string dominates the cost. */
function extendHash(high: number, low: number, text: string): Hash {
  for (let index = 0; index < text.length; index += 1) {
    const unit = text.charCodeAt(index);
    high = Math.imul(high ^ unit, 0x01000193);
    low = Math.imul(low + unit, 0xcc9e2d51);
  }
  return { high, low };
}

const ENCODE_CHUNK_LENGTH = 8_192;
const encoder = new TextEncoder();
/** Holds one chunk as UTF-8, plus zero padding. */
const scratch = new Uint8Array(ENCODE_CHUNK_LENGTH * 3 + 8);
const scratchView = new DataView(scratch.buffer);

/** A one-entry cache: a write's fingerprint hashes the value that the store has just hashed. */
let lastFastHash: { readonly text: string; readonly hash: Hash } = { text: '', hash: { high: 0, low: 0 } };

/** Hashes UTF-8 eight bytes at a time, in four independent lanes that the CPU can run in parallel. */
function fastHashOf(text: string): Hash {
  if (lastFastHash.text === text) return lastFastHash.hash;
  let [a, b, c, d] = [0x9e3779b9 ^ text.length, 0x85ebca6b, 0xc2b2ae35, 0x27d4eb2f];
  for (let start = 0, end = 0; start < text.length; start = end) {
    end = start + ENCODE_CHUNK_LENGTH;
    if (isHighSurrogate(text.charCodeAt(end - 1))) end -= 1; // do not split a surrogate pair
    const { written } = encoder.encodeInto(text.slice(start, end), scratch);
    scratch.fill(0, written, written + 8);
    for (let index = 0; index < written; index += 8) {
      const first = scratchView.getInt32(index, true);
      const second = scratchView.getInt32(index + 4, true);
      a = Math.imul(a ^ first, 0x9e3779b1);
      b = Math.imul(b + first, 0x85ebca77);
      c = Math.imul(c ^ second, 0xc2b2ae3d);
      d = Math.imul(d + second, 0x27d4eb2f);
      a ^= a >>> 15;
      c ^= c >>> 15;
    }
  }
  lastFastHash = { text, hash: { high: mixBits(a ^ mixBits(c)), low: mixBits(b ^ mixBits(d)) } };
  return lastFastHash.hash;
}

function isHighSurrogate(unit: number): boolean {
  return unit >= 0xd800 && unit < 0xdc00;
}

/** The result depends on the order of the arguments. */
export function combineHashes(first: Hash, second: Hash): Hash {
  return {
    high: mixBits(Math.imul(first.high, 31) ^ second.high),
    low: mixBits(Math.imul(first.low, 31) ^ second.low),
  };
}

/** The finaliser of MurmurHash3: every input bit affects every output bit. */
function mixBits(bits: number): number {
  let h = Math.imul(bits ^ (bits >>> 16), 0x85ebca6b);
  h = Math.imul(h ^ (h >>> 13), 0xc2b2ae35);
  return h ^ (h >>> 16);
}

/** Hashes a JSON value regardless of field order. Distinguishes a retry from a different write with the same `seq`. */
export function fingerprintOf(
  value: unknown,
  ignoredFields?: ReadonlySet<string>,
  useFastHash = false,
): Hash {
  if (typeof value === 'string') return combineHashes(STRING_TAG, hashOfText(value, useFastHash));
  if (typeof value === 'object' && value !== null) {
    return Array.isArray(value)
      ? fingerprintOfArray(value, useFastHash)
      : fingerprintOfObject(value as Readonly<Record<string, unknown>>, ignoredFields, useFastHash);
  }
  return hashOfText(String(value));
}

const STRING_TAG = hashOfText('a string');
const FIELD_TAG = hashOfText('a field');

function fingerprintOfArray(items: readonly unknown[], useFastHash: boolean): Hash {
  return items.reduce(
    (hash: Hash, item) => combineHashes(hash, fingerprintOf(item, undefined, useFastHash)),
    hashOfNumbers(items.length),
  );
}

/** Sums the field hashes, so that field order is irrelevant. Undefined fields are ignored, as in JSON. */
function fingerprintOfObject(
  fields: Readonly<Record<string, unknown>>,
  ignoredFields: ReadonlySet<string> | undefined,
  useFastHash: boolean,
): Hash {
  let { high, low } = FIELD_TAG;
  for (const name in fields) {
    const value = fields[name];
    if (value === undefined || ignoredFields?.has(name)) continue;
    const field = combineHashes(hashOfName(name), fingerprintOf(value, undefined, useFastHash));
    high = (high + field.high) | 0;
    low = (low + field.low) | 0;
  }
  return { high, low };
}

/** A cache of the hashes of field names. It stays small, since requests have few different names. */
const fieldNameHashes = new Map<string, Hash>();

function hashOfName(name: string): Hash {
  let hash = fieldNameHashes.get(name);
  if (hash === undefined) {
    hash = hashOfText(name);
    fieldNameHashes.set(name, hash);
  }
  return hash;
}
