import { isUtf8 } from 'node:buffer';
import { decodeBinaryValue } from '../../wire/binary-value.ts';
import { NotUtf8Error } from './errors.ts';
import type { Int64, KeyValue } from './schema.ts';

/** A key with its value and metadata, in the format of the line protocol. */
export interface Entry {
  readonly key: string;
  readonly value: string | null;
  readonly create: number;
  readonly mod: number;
  readonly version: number;
  readonly lease?: Int64;
}

export function keyValueOf({ key, value, create, mod, version, lease }: Entry): KeyValue {
  const keyValue = {
    key,
    createRevision: create,
    modRevision: mod,
    version,
    value: decodeBinaryValue(value ?? ''),
  };
  return lease === undefined ? keyValue : { ...keyValue, lease };
}

/** etcd allows any bytes in a key, but raftline requires UTF-8. */
export function decodeUtf8(bytes: Buffer, fieldName: string): string {
  if (isUtf8(bytes)) return bytes.toString();
  throw new NotUtf8Error(fieldName);
}
