/**
 * Decodes the messages of peers.proto. A library encodes them, and could decode them too, but then you would never see
 * the format (https://protobuf.dev/programming-guides/encoding).
 *
 * A message is a sequence of fields. Each starts with a tag, which is 8 × the field's number + its wire type. An integer
 * follows as a varint. A string or a nested message follows as its length, also a varint, and then its bytes.
 */
import { isUtf8 } from 'node:buffer';
import protobuf, { type Field, type Type } from 'protobufjs';

const WIRE_TYPE = { varint: 0, lengthDelimited: 2 };

/** The bytes have only the numbers of the fields. Their names and types come from the schema. */
export function decode(type: Type, bytes: Buffer): Record<string, unknown> {
  const message: Record<string, unknown> = {};
  for (let offset = 0; offset < bytes.length;) {
    const [tag, afterTag] = readVarint(bytes, offset);
    const field = fieldOf(type, tag);
    const [integer, start] = readVarint(bytes, afterTag);
    const isLength = tag % 8 === WIRE_TYPE.lengthDelimited;
    offset = isLength ? start + integer : start;
    if (offset > bytes.length) throw new Error(`"${field.name}" is truncated`);
    message[field.name] = isLength ? decodeContent(field, bytes.subarray(start, offset)) : integer;
  }
  return message;
}

/** Returns the varint that starts at `from`, and the offset after it. */
export function readVarint(bytes: Buffer, from: number): readonly [value: number, end: number] {
  // Each byte has seven bits of the number, the lowest first. Its highest bit says that another byte follows.
  let value = 0;
  for (let offset = from, scale = 1; ; offset += 1, scale *= 128) {
    const byte = bytes[offset] ?? 0;
    value += (byte & 0x7f) * scale;
    if (byte < 0x80) return [value, offset + 1];
  }
}

function decodeContent(field: Field, content: Buffer): unknown {
  // `toString` silently replaces invalid bytes, so two different keys could become one.
  if (field.type === 'string' && !isUtf8(content)) throw new Error(`"${field.name}" is not UTF-8`);
  const { resolvedType } = field;
  return resolvedType instanceof protobuf.Type ? decode(resolvedType, content) : content.toString();
}

/** A library would skip an unknown field, even if it were the condition of a write. */
function fieldOf(type: Type, tag: number): Field {
  const number = Math.floor(tag / 8);
  const field = type.fieldsById[number]?.resolve();
  if (field === undefined) throw new Error(`${type.name} has no field number ${number}`);
  if (tag % 8 !== wireTypeOf(field)) throw new Error(`"${field.name}" has the wrong wire type, ${tag % 8}`);
  return field;
}

function wireTypeOf({ name, type, resolvedType, repeated, map }: Field): number {
  if (!repeated && !map) {
    if (type === 'uint64') return WIRE_TYPE.varint;
    if (type === 'string' || resolvedType instanceof protobuf.Type) return WIRE_TYPE.lengthDelimited;
  }
  throw new Error(`"${name}" is not a single uint64, string or message: add its type to decode.ts`);
}
