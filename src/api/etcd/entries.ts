import { isUtf8 } from 'node:buffer';
import { decodeBinaryValue } from '../../wire/binary-value.ts';
import { NotUtf8Error } from './errors.ts';
import type { Int64, KeyValue } from './schema.ts';

/** A key with its value and numbers, as the line protocol has them. */
export interface Entry {
  readonly key: string;
  readonly value: string | null;
  readonly create: number;
  readonly mod: number;
  readonly version: number;
  readonly lease?: Int64;
}

/** The same as the clients of etcd know it. */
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

/** The text in a field of bytes. In etcd, keys can have any bytes, too. */
export function decodeUtf8(bytes: Buffer, fieldName: string): string {
  if (isUtf8(bytes)) return bytes.toString();
  throw new NotUtf8Error(fieldName);
}
