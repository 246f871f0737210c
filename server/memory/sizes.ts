/** Estimates of the heap that V8 uses for values, on a 64-bit machine. Replicated limits must not depend on them. */

const STRING_HEADER_BYTES = 16;
export const WORD_BYTES = 8;
/** V8 allocates from pages, and no object spans two. An object above half a page gets a page of its own size. */
const PAGE_BYTES = 262_144;
const PAGE_HEADER_BYTES = 4_608;
const MAX_PAGED_OBJECT_BYTES = PAGE_BYTES / 2;
/** Smaller objects leave less than 2% of a page unused. */
const MAX_WELL_PACKED_BYTES = 4_096;
/** This test is fast for one-byte strings: V8 knows that they cannot match, and does not scan them. */
const TWO_BYTE_CHARACTER = /[\u0100-\uffff]/;

/** The heap size of a string, including wasted page space. One character above U+00FF makes all take two bytes. */
export function stringBytes(text: string): number {
  const payload = TWO_BYTE_CHARACTER.test(text) ? 2 * text.length : text.length;
  const bytes = (STRING_HEADER_BYTES + payload + WORD_BYTES - 1) & -WORD_BYTES;
  if (bytes <= MAX_WELL_PACKED_BYTES) return bytes;
  if (bytes > MAX_PAGED_OBJECT_BYTES) return PAGE_HEADER_BYTES + bytes;
  return Math.ceil(PAGE_BYTES / Math.floor((PAGE_BYTES - PAGE_HEADER_BYTES) / bytes));
}

/** Like `stringBytes`, but 0 for a string that is short enough to fill the gaps in pages. */
export function longStringBytes(text: string): number {
  return text.length > MAX_WELL_PACKED_BYTES ? stringBytes(text) : 0;
}

/** The heap size of a parsed JSON value, such as a request. */
export function valueBytes(value: unknown): number {
  if (typeof value === 'string') return stringBytes(value);
  if (typeof value !== 'object' || value === null) return 0;
  let bytes = 3 * WORD_BYTES;
  // `for…in` is slow on an array, since it makes a string of each index.
  if (Array.isArray(value)) for (const item of value) bytes += WORD_BYTES + valueBytes(item);
  else for (const name in value) bytes += WORD_BYTES + valueBytes(value[name as keyof typeof value]);
  return bytes;
}

/** The heap size of the strings of a value once it is one JSON text. An escape takes up to six characters. */
export function jsonTextBytes(value: unknown): number {
  let [characters, bytesPerCharacter] = [0, 1];
  const pending = [value];
  for (const item of pending) {
    if (typeof item === 'string') {
      characters += JSON.stringify(item).length + ','.length;
      if (TWO_BYTE_CHARACTER.test(item)) bytesPerCharacter = 2;
    } else if (typeof item === 'object' && item !== null)
      for (const member of Object.values(item)) pending.push(member);
  }
  return characters * bytesPerCharacter;
}

/** The heap size of each kind of item in the state, including its slots in trees and lists, but not its strings. */
export const OBJECT_BYTES = {
  key: 80,
  /** A key in the index of outlines. Its string is that of the store. */
  outlineKey: 24,
  /** A value with its revisions, whether it is current or replaced. */
  entry: 56,
  lease: 200,
  /** What a node remembers of a lease that is renewed in memory. */
  openLease: 200,
  /** The link between a key and its lease. */
  attachment: 88,
  /** A key in the index of wait queues, with the name of its directory, which is a slice of the key. */
  queuedKey: 96,
  revision: 40,
  event: 56,
  /** A key that has kept versions, and each of its kept changes. */
  keptKey: 128,
  keptChange: 128,
  session: 400,
  retainedResult: 220,
  /** A key in the results of a write. Its strings are those of the store. */
  returnedKey: 104,
  /** A key name in the results of a write, with the spare capacity of its list. */
  returnedName: 12,
  /** The result of an operation in a transaction, without its lists. */
  operationResult: 64,
  policy: 200,
  /** A user or a role. */
  account: 200,
  /** An open watch, and the group that it shares with the watches on the same keys. */
  watcher: 240,
  watchGroup: 330,
  /** An entry in the cache of large reads (see `SharedReads`). */
  page: 400,
  /** The event and the undo record of a key, while the write that removes it is applied. */
  removal: 88,
  /** A small entry in the cache of the log, with its command. */
  logEntry: 280,
} as const;

/** `JSON.parse` interns strings up to this length, so equal values share one. */
export const MAX_INTERNED_LENGTH = 10;

/** The size of an entry with this value. */
export function entryBytes(value: string): number {
  return OBJECT_BYTES.entry + (value.length > MAX_INTERNED_LENGTH ? stringBytes(value) : 0);
}

/** An upper bound for the heap size of a decoded log entry that is not tiny, per byte of its encoded record. */
export const DECODED_TO_ENCODED_RATIO = 3;

/** The heap size of this many log entries, whose records have this total size. */
export function decodedLogBytes(count: number, recordBytes: number): number {
  return Math.max(DECODED_TO_ENCODED_RATIO * recordBytes, recordBytes + OBJECT_BYTES.logEntry * count);
}
