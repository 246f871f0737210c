import { isUtf8 } from 'node:buffer';
import { isBinaryKey, keyFromBytes, keyToBytes } from '../../../src/wire/binary-key.ts';
import { decodeBinaryValue } from '../../../src/wire/binary-value.ts';
import type { Entry as ReplyEntry } from '../../../src/wire/key-replies.ts';
import { LIMITS } from '../../../src/wire/limits.ts';
import type { Bytes, Int64, KeyValue } from './schema.ts';

/** A key with its value and metadata, in the format of the line protocol. */
export type Entry = ReplyEntry<Int64>;

export function keyValueOf({ key, value, create, mod, version, lease }: Entry): KeyValue {
  const keyValue = {
    key,
    createRevision: create,
    modRevision: mod,
    version,
    value: decodeBinaryValue(value ?? ''),
  };
  return lease === undefined ? keyValue : Object.assign(keyValue, { lease });
}

/** A cut may split the last character, so it lies a whole character beyond the longest key. */
const MAX_DECODED_KEY_BYTES = LIMITS.key + 4;

/**
 * Converts the bytes of a key to the string that the line protocol uses for it (see `wire/binary-key.ts`). A request may
 * name a key of megabytes, which is cut. It is then still too long to be valid, and compares with valid keys as before.
 */
export function decodeKey(key: Buffer): string {
  const bytes = key.length > MAX_DECODED_KEY_BYTES ? key.subarray(0, MAX_DECODED_KEY_BYTES) : key;
  return isUtf8(bytes) ? bytes.toString() : keyFromBytes(bytes);
}

/** Prepares a `bytes` field of a reply. A binary key is converted back to its bytes, and text stays a string. */
export function encodeBytes(content: Bytes): Bytes {
  return typeof content === 'string' && isBinaryKey(content) ? keyToBytes(content) : content;
}
