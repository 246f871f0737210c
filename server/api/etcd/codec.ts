import { isUtf8 } from 'node:buffer';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import protobuf from 'protobufjs';
import { allowDeepMessages } from '../../../src/wire/protobuf-depth.ts';
import { PACKAGE } from '../../../src/wire/version.ts';
import type { Work } from '../../state/work.ts';
import { ensureRoomToDecode } from '../request-memory.ts';
import { encodeBytes } from './entries.ts';
import { stepsOf } from './large-replies.ts';
import type { Int64, KeyValues } from './schema.ts';

/** A message field, as declared in `proto/etcd`. */
export interface Field {
  /** The camel-case name in decoded messages, such as `rangeEnd`. */
  readonly key: string;
  /** The name in the .proto file, such as `range_end`, which JSON uses too. */
  readonly name: string;
  readonly kind: 'int64' | 'number' | 'boolean' | 'string' | 'bytes' | 'enum' | 'message';
  readonly isRepeated: boolean;
  readonly messageType: MessageType | undefined;
  /** For an enum: the mappings from name to number, and from number to name. */
  readonly values: Readonly<Record<string, number>>;
  readonly labels: Readonly<Record<number, string>>;
}

export interface MessageType {
  readonly name: string;
  readonly fields: readonly Field[];
  /** Makes a message in which every field is absent. */
  create(): object;
}

export interface Method {
  /** The gRPC path, such as `/etcdserverpb.KV/Range`. */
  readonly path: string;
  readonly request: MessageType;
  readonly reply: MessageType;
  /** Whether the request or the reply is a stream of messages. */
  readonly isStreaming: boolean;
  /** Throws if the bytes are not a valid request. */
  decode(bytes: Buffer): object;
  /** The size of a request as protobuf, whichever encoding it arrived in. */
  sizeOf(request: object): number;
  /** Encodes a reply with gRPC's five-byte prefix. `sharedLength` counts the `encodeShared` bytes that follow. */
  encode(reply: object, sharedLength?: number): Buffer;
  /** Encodes a large reply incrementally, as consecutive parts without the prefix. */
  encodeInSteps(reply: object): Work<readonly Buffer[]>;
  /** Encodes fields that several replies share. The result is cached per object. */
  encodeShared(fields: object): Buffer;
}

const SCALAR_KINDS: Readonly<Record<string, Exclude<Field['kind'], 'enum' | 'message'>>> = {
  int64: 'int64',
  uint64: 'int64',
  uint32: 'number',
  bool: 'boolean',
  string: 'string',
  bytes: 'bytes',
};

/** The room for each message of a request. Its keys are buffers, and it is converted to a native request. */
const MESSAGE_BYTES = 200;
/** The room for each item of a list of scalars, which is copied as it grows. */
const ITEM_BYTES = 10;
/** A shorter request cannot have enough messages to need a check. */
const MIN_COUNTED_BYTES = 32_768;
/** The wire type of a nested message. */
const LENGTH_DELIMITED = 2;

/** The values of absent fields in a decoded message. An absent nested message is null. */
const DEFAULT_VALUES = {
  int64: 0,
  number: 0,
  boolean: false,
  string: '',
  bytes: Buffer.alloc(0),
  enum: 0,
  message: null,
};

/** The original .proto field names, such as `range_end`, from before their conversion to camel case. */
const protoFieldNames = new Map<protobuf.Field, string>();

/** Renames fields to camel case and records their original names. Parsing the files twice would slow startup. */
function camelCaseFields(namespace: protobuf.NamespaceBase): void {
  for (const nested of namespace.nestedArray) {
    if (nested instanceof protobuf.Type) {
      for (const field of nested.fieldsArray) {
        protoFieldNames.set(field, field.name);
        field.name = protobuf.util.camelCase(field.name);
      }
      for (const oneof of nested.oneofsArray) {
        oneof.name = protobuf.util.camelCase(oneof.name);
        oneof.oneof = oneof.oneof.map(protobuf.util.camelCase);
      }
    }
    if (nested instanceof protobuf.Namespace) camelCaseFields(nested);
  }
}

allowDeepMessages();
const root = new protobuf.Root();
for (const file of ['kv', 'auth', 'rpc', 'lock', 'election', 'health']) {
  const text = readFileSync(join(PACKAGE.directory, 'proto', 'etcd', `${file}.proto`), 'utf8');
  protobuf.parse(text, root, { keepCase: true });
}
camelCaseFields(root);
root.resolveAll();

const messageTypes = new Map<string, MessageType>();

function messageTypeOf(type: protobuf.Type): MessageType {
  const cached = messageTypes.get(type.fullName);
  if (cached !== undefined) return cached;
  const fields: Field[] = [];
  const messageType = { name: type.name, fields, create: () => type.create() };
  messageTypes.set(type.fullName, messageType);
  for (const field of type.fieldsArray) {
    const { name, type: typeName, repeated, resolvedType } = field;
    const compositeKind = resolvedType instanceof protobuf.Enum ? 'enum' : 'message';
    const kind = resolvedType === null ? SCALAR_KINDS[typeName] : compositeKind;
    if (kind === undefined) throw new Error(`${type.name}.${name} has the unsupported type ${typeName}`);
    if (!repeated) Object.assign(type.ctor.prototype, { [name]: DEFAULT_VALUES[kind] });
    fields.push({
      key: name,
      name: protoFieldNames.get(field) ?? name,
      kind,
      isRepeated: repeated,
      messageType: resolvedType instanceof protobuf.Type ? messageTypeOf(resolvedType) : undefined,
      values: resolvedType instanceof protobuf.Enum ? resolvedType.values : {},
      labels: resolvedType instanceof protobuf.Enum ? resolvedType.valuesById : {},
    });
  }
  return messageType;
}

/** The methods of a service, such as `etcdserverpb.KV`, by their names. */
export function methodsOf(service: string): ReadonlyMap<string, Method> {
  const methods = new Map<string, Method>();
  for (const method of root.lookupService(service).methodsArray) {
    const { name, requestStream, responseStream } = method;
    const { resolvedRequestType: request, resolvedResponseType: reply } = method.resolve() as protobuf.Method;
    if (request === null || reply === null) throw new Error(`${name} has no messages`);
    methods.set(name, {
      path: `/${service}/${name}`,
      request: messageTypeOf(request),
      reply: messageTypeOf(reply),
      isStreaming: requestStream === true || responseStream === true,
      decode: bytes => decode(request, bytes),
      encode: (message, sharedLength = 0) => new MessageWriter().frame(reply, message, sharedLength),
      sizeOf: message => request.encode(message, new MessageWriter()).len,
      encodeInSteps: message => encodeParts(reply, message),
      encodeShared: fields => encodeSharedFields(reply, fields),
    });
  }
  return methods;
}

/** Throws BUSY if the heap has no room for the nested messages and lists. */
function decode(type: protobuf.Type, bytes: Buffer): object {
  if (bytes.length >= MIN_COUNTED_BYTES) ensureRoomToDecode(estimateDecodedBytes(type, bytes));
  return type.decode(new MessageReader(bytes) as unknown as protobuf.Reader);
}

function estimateDecodedBytes(type: protobuf.Type, bytes: Uint8Array): number {
  const reader = protobuf.Reader.create(bytes);
  let total = MESSAGE_BYTES;
  while (reader.pos < reader.len) {
    const tag = reader.uint32();
    const field = type.fieldsById[tag >>> 3];
    const start = reader.pos;
    if (field?.resolvedType instanceof protobuf.Type && (tag & 7) === LENGTH_DELIMITED)
      total += estimateDecodedBytes(field.resolvedType, reader.bytes());
    else {
      reader.skipType(tag & 7);
      // A packed list may have an item in each byte.
      if (field?.repeated) total += ITEM_BYTES * (reader.pos - start);
    }
  }
  return total;
}

/** Yields after each batch of a repeated field. A nested message is encoded first, to learn its length prefix. */
function* encodeParts(type: protobuf.Type, message: object): Work<Buffer[]> {
  const parts: Buffer[] = [];
  const remainingFields: Record<string, unknown> = { ...message };
  for (const { name, id, repeated, resolvedType } of type.fieldsArray) {
    const content = remainingFields[name] ?? [];
    const items = Array.isArray(content) ? content : [content];
    if (!(resolvedType instanceof protobuf.Type) || items.length === 0) continue;
    if (resolvedType.fieldsArray.some(field => field.resolvedType instanceof protobuf.Type)) {
      for (const item of items) {
        const nestedParts = yield* encodeParts(resolvedType, item);
        const size = nestedParts.reduce((sum, { length }) => sum + length, 0);
        const tagAndLength = new MessageWriter().uint32((id << 3) | LENGTH_DELIMITED).uint32(size);
        parts.push(tagAndLength.finish() as Buffer, ...nestedParts);
        if (repeated) yield;
      }
    } else if (repeated) {
      for (const batch of stepsOf(content as unknown[] | KeyValues)) {
        parts.push(type.encode({ [name]: batch }, new MessageWriter()).finish() as Buffer);
        yield;
      }
    } else continue;
    delete remainingFields[name];
  }
  parts.push(type.encode(remainingFields, new MessageWriter()).finish() as Buffer);
  return parts;
}

const sharedEncodings = new WeakMap<object, Buffer>();

function encodeSharedFields(type: protobuf.Type, fields: object): Buffer {
  let bytes = sharedEncodings.get(fields);
  if (bytes === undefined) {
    bytes = type.encode(fields, new MessageWriter()).finish() as Buffer;
    sharedEncodings.set(fields, bytes);
  }
  return bytes;
}

/** Seven bytes of a varint hold 49 bits, which a `number` represents exactly. */
const SEVEN_BYTE_VARINT_LIMIT = 2 ** 49;

/**
 * Reads 64-bit integers as `Int64`, and rejects invalid UTF-8. protobufjs would substitute U+FFFD, which could make
 * distinct names equal.
 */
class MessageReader extends protobuf.BufferReader {
  // @ts-expect-error: an `Int64` in place of a `Long`
  override int64(): Int64 {
    const start = this.pos;
    let value = 0;
    for (let scale = 1; scale < SEVEN_BYTE_VARINT_LIMIT; scale *= 128) {
      const byte = this.#readByte();
      value += (byte & 0x7f) * scale;
      if (byte < 0x80) return value;
    }
    this.pos = start;
    let bigValue = 0n;
    for (let shift = 0n; shift < 70n; shift += 7n) {
      const byte = this.#readByte();
      bigValue |= BigInt(byte & 0x7f) << shift;
      if (byte < 0x80) return int64Of(BigInt.asIntN(64, bigValue));
    }
    throw new RangeError('varint exceeds 64 bits');
  }

  // @ts-expect-error: see above
  override uint64(): Int64 {
    const value = this.int64();
    return typeof value === 'number' && value >= 0 ? value : int64Of(BigInt.asUintN(64, BigInt(value)));
  }

  override string(): string {
    const bytes = this.bytes();
    if (!isUtf8(bytes)) throw new RangeError('invalid UTF-8 in a string field');
    return bytes.toString();
  }

  #readByte(): number {
    if (this.pos >= this.len) throw new RangeError('truncated varint');
    const byte = this.buf[this.pos] as number;
    this.pos += 1;
    return byte;
  }
}

/** Returns a number if the value is a safe integer, and a decimal string otherwise. */
export function int64Of(value: bigint): Int64 {
  const number = Number(value);
  return Number.isSafeInteger(number) ? number : String(value);
}

/** Writes `Int64`, and accepts strings for `bytes` fields. */
class MessageWriter extends protobuf.BufferWriter {
  override int64(value: Int64): this {
    if (typeof value === 'string') {
      const bits = BigInt.asUintN(64, BigInt(value));
      const long = { low: Number(bits & 0xffff_ffffn), high: Number(bits >> 32n), unsigned: true };
      super.uint64(long as protobuf.Long);
    }
    // An unsigned 32-bit value has the same varint encoding, and is faster to write.
    else if (value >= 0 && value <= 0xffff_ffff) this.uint32(value);
    else super.uint64(value);
    return this;
  }

  override uint64(value: Int64): this {
    return this.int64(value);
  }

  override bytes(value: Uint8Array | string): this {
    const content = encodeBytes(value);
    if (typeof content === 'string') this.string(content);
    else super.bytes(content);
    return this;
  }

  /** Adds gRPC's prefix: a zero compression flag, and the length including the `sharedLength` bytes that follow. */
  frame(type: protobuf.Type, message: object, sharedLength: number): Buffer {
    this.fixed32(0).uint32(0);
    type.encode(message, this);
    const bytes = this.finish() as Buffer;
    bytes.writeUInt32BE(bytes.length - 5 + sharedLength, 1);
    return bytes;
  }
}
