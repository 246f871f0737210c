import { isUtf8 } from 'node:buffer';
import { join } from 'node:path';
import { loadSync, type MethodDefinition, type PackageDefinition } from '@grpc/proto-loader';
import { isBinaryKey } from './binary-key.ts';
import { ERRORS, type ErrorCode, type Failure, failure, RaftlineError, rejectRequest } from './errors.ts';
import { GRPC_STATUS } from './grpc-status.ts';
import type { OpName } from './ops.ts';
import { allowDeepMessages } from './protobuf-depth.ts';
import { escapeInvisible } from './text.ts';
import { PACKAGE } from './version.ts';

const PROTO_PACKAGE = 'raftline.v1';

allowDeepMessages();

const protoPath = join(PACKAGE.directory, 'proto', 'raftline.proto');

/**
 * The definitions in `proto/raftline.proto`. The file is read on import, so only code that uses gRPC imports this
 * module.
 */
export const schema: PackageDefinition = loadSync(protoPath, {
  keepCase: true,
  enums: String,
  oneofs: true,
});

/** A protobuf field, and its mapping to JSON. */
interface SchemaField {
  readonly name: string;
  /** Its name in JSON: `prevIndex` for `prev_index`. */
  readonly jsonName: string;
  readonly number: number;
  readonly type: 'string' | 'bytes' | 'number' | 'boolean' | 'enum' | 'message';
  readonly isRepeated: boolean;
  /** Whether the field is declared `optional`, so that unset can be distinguished from 0 or an empty string. */
  readonly isOptional: boolean;
  /** Its JSON value if a message does not set it; undefined if it is then omitted. */
  readonly unsetValue: unknown;
  /** Its entry in `MAP_FIELDS`. */
  readonly pairs: readonly [name: string, content: string] | undefined;
  /** For an enum: the prefix of its value names, such as `READ_`. */
  readonly enumPrefix: string;
  readonly messageType: MessageType | undefined;
}

export interface MessageType {
  readonly name: string;
  readonly isRequest: boolean;
  readonly fields: readonly SchemaField[];
  readonly byJsonName: ReadonlyMap<string, SchemaField>;
  readonly byNumber: ReadonlyMap<number, SchemaField>;
  /** For a message with variants: the JSON field that names the variant, `op` or `type`. */
  readonly discriminator: string | undefined;
  /** The variants by the value of that field, such as `transfer-leader`. */
  readonly variants: ReadonlyMap<string, SchemaField>;
}

/** The parts of a descriptor (google/protobuf/descriptor.proto) that are used here. */
interface Descriptor {
  readonly field: readonly {
    readonly name: string;
    readonly number: number;
    readonly label: string;
    readonly type: string;
    readonly typeName: string;
  }[];
  /** An `optional` field is in a oneof of its own, whose name starts with `_`. */
  readonly oneofDecl: readonly { readonly name: string }[];
}

const FIELD_TYPES: Readonly<Record<string, SchemaField['type']>> = {
  TYPE_STRING: 'string',
  TYPE_BYTES: 'bytes',
  TYPE_INT64: 'number',
  TYPE_DOUBLE: 'number',
  TYPE_BOOL: 'boolean',
  TYPE_ENUM: 'enum',
  TYPE_MESSAGE: 'message',
};

/** Fields that are null in a JSON reply, rather than omitted, when the protobuf message does not set them. */
const NULL_WHEN_UNSET: ReadonlySet<string> = new Set([
  'GetReply.value',
  'Entry.value',
  'ListReply.next',
  'LeasesReply.next',
  'ChangesReply.next',
  'UsersReply.next',
  'RolesReply.next',
  'PoliciesReply.next',
  'WhoamiReply.user',
  'ClientsReply.next',
  'ConnectedClient.user',
  'GetResult.value',
  'KeysResult.next',
  'EntriesResult.next',
  'LeaderEvent.id',
  'LeaderEvent.address',
  'HelloReply.cluster',
  'StatusReply.cluster',
]);
/** Protobuf message types whose empty value decodes to null, except in requests, where it decodes to `{}`. */
const NULL_WHEN_EMPTY: ReadonlySet<string> = new Set(['Previous', 'Node']);
/** Lists that a request line must have, even if they are empty. */
const REQUIRED_LISTS: ReadonlySet<string> = new Set(['TxnRequest.then', 'TxnStep.then']);
/** Fields that a reply line omits when they are empty or unset. */
const OMITTED_WHEN_UNSET: ReadonlySet<string> = new Set([
  'InitRequest.instances',
  'RemoveReply.entries',
  'RemoveResult.entries',
  'LeaseReply.lease',
  'LeaseReply.ttl',
  'LeaseReply.ttls',
  'LeasesReply.keys',
  'Policy.sensitive',
  'Policy.encrypt',
  'Policy.recipients',
  'Policy.pinned',
  'PolicyReply.violations',
  'ValidateReply.next',
  'StatusReply.notices',
  'StatusReply.stalled',
  'StatusReply.ancestors',
  'StatusReply.encrypted',
]);
/** The message whose variants have no tag in JSON. */
const UNTAGGED_MESSAGE = 'TxnResult';
/** Repeated name-value pairs that are JSON objects with user-defined keys. */
const MAP_FIELDS: ReadonlyMap<string, readonly [name: string, content: string]> = new Map([
  ['InitRequest.nodes', ['id', 'address']],
  ['InitRequest.instances', ['id', 'instance']],
  ['HelpReply.ops', ['op', 'usage']],
  ['StatusReply.memory', ['account', 'bytes']],
]);

const messageTypes = new Map<string, MessageType>();

export function messageTypeOf(name: string): MessageType {
  const cached = messageTypes.get(name);
  if (cached !== undefined) return cached;
  const definition = schema[`${PROTO_PACKAGE}.${name}`];
  if (definition === undefined || !('type' in definition)) throw new Error(`unknown message type ${name}`);
  const { field, oneofDecl } = definition.type as Descriptor;
  const discriminator = oneofDecl.find(oneof => !oneof.name.startsWith('_'))?.name;
  const oneofNames = new Set(oneofDecl.map(oneof => oneof.name));
  const fields: SchemaField[] = [];
  const byJsonName = new Map<string, SchemaField>();
  const byNumber = new Map<number, SchemaField>();
  const variants = new Map<string, SchemaField>();
  const isRequest = /(?:Request|Step)$/.test(name);
  const messageType: MessageType = { name, isRequest, fields, byJsonName, byNumber, discriminator, variants };
  // Register the type before its fields, since a message type can be recursive.
  messageTypes.set(name, messageType);
  for (const { name: fieldName, number, label, type, typeName } of field) {
    const kind = FIELD_TYPES[type];
    if (kind === undefined)
      throw new Error(`${name}.${fieldName} has the type ${type}, which has no JSON mapping`);
    const fullName = `${name}.${fieldName}`;
    const isRepeated = label === 'LABEL_REPEATED';
    const isOptional = oneofNames.has(`_${fieldName}`);
    const schemaField: SchemaField = {
      name: fieldName,
      jsonName: fieldName.replace(/_(.)/g, (_, letter: string) => letter.toUpperCase()),
      number,
      type: kind,
      isRepeated,
      isOptional,
      unsetValue: unsetValueOf(fullName, kind, { isRequest, isRepeated, isOptional }),
      pairs: MAP_FIELDS.get(fullName),
      enumPrefix: kind === 'enum' ? `${typeName.replace(/(?<=[a-z])(?=[A-Z])/g, '_').toUpperCase()}_` : '',
      messageType: kind === 'message' ? messageTypeOf(typeName) : undefined,
    };
    fields.push(schemaField);
    byJsonName.set(schemaField.jsonName, schemaField);
    byNumber.set(number, schemaField);
    if (discriminator !== undefined) variants.set(fieldName.replaceAll('_', '-'), schemaField);
  }
  return messageType;
}

function unsetValueOf(
  name: string,
  type: SchemaField['type'],
  { isRequest, isRepeated, isOptional }: Record<'isRequest' | 'isRepeated' | 'isOptional', boolean>,
): unknown {
  if (OMITTED_WHEN_UNSET.has(name) || (isRequest && !REQUIRED_LISTS.has(name))) return undefined;
  if (isRepeated) return [];
  if (isOptional) return NULL_WHEN_UNSET.has(name) ? null : undefined;
  return { string: '', bytes: '', number: 0, boolean: false, enum: undefined, message: null }[type];
}

/** A method of a gRPC service, and its operation. */
export interface Method {
  /** The name of the operation in the line protocol. */
  readonly op: OpName;
  readonly service: string;
  readonly name: string;
  /** Line-protocol fields that the method implies, and that its message therefore omits. */
  readonly impliedFields: Readonly<Record<string, unknown>>;
  readonly definition: MethodDefinition<object, object>;
  readonly request: MessageType;
  readonly reply: MessageType;
}

/** The gRPC services for clients. */
export const CLIENT_SERVICES = [
  `${PROTO_PACKAGE}.Kv`,
  `${PROTO_PACKAGE}.Cluster`,
  `${PROTO_PACKAGE}.Access`,
] as const;
export const RAFT_SERVICE = `${PROTO_PACKAGE}.Raft`;

export function serviceOf(name: string): Readonly<Record<string, MethodDefinition<object, object>>> {
  const definition = schema[name];
  if (definition === undefined) throw new Error(`unknown service ${name}`);
  return definition as Readonly<Record<string, MethodDefinition<object, object>>>;
}

/** All client methods. `watch` has two, for keys and for the cluster, since their responses have different types. */
export const METHODS: readonly Method[] = CLIENT_SERVICES.flatMap(service =>
  Object.entries(serviceOf(service)).map(([name, definition]): Method => {
    const opName = name.replace(/(?<=[a-z])(?=[A-Z])/g, '-').toLowerCase();
    const isClusterWatch = opName === 'watch-cluster';
    const typeName = (type: object) => (type as { name: string }).name;
    return {
      op: isClusterWatch ? 'watch' : (opName as OpName),
      service,
      name,
      impliedFields: isClusterWatch ? { cluster: true } : {},
      definition,
      request: messageTypeOf(typeName(definition.requestType.type)),
      reply: messageTypeOf(typeName(definition.responseType.type)),
    };
  }),
);

/** A 64-bit integer as protobufjs decodes it. */
interface Long {
  readonly low: number;
  readonly high: number;
}

/** Converts a decoded integer to a number, or to a decimal string if it is not a safe integer. */
export function decodeInt64(content: unknown): unknown {
  if (typeof content !== 'object' || content === null || !('low' in content)) return content;
  const { low, high } = content as Long;
  const number = high * 2 ** 32 + (low >>> 0);
  return Number.isSafeInteger(number) ? number : String(content);
}

/** A protobuf message as an object. */
export type Message = Record<string, unknown>;
/** The same message as line-protocol fields. */
export type Fields = Record<string, unknown>;

/** A protobuf string cannot hold a binary key. An encoder would replace its bytes, and so name another key. */
export class BinaryKeyError extends RaftlineError {
  constructor(key: string) {
    const problem = `the key ${escapeInvisible(key.slice(0, 60))} is not UTF-8, which the gRPC API requires`;
    super(failure('BAD_ENCODING', `${problem}: use the line protocol or the etcd API`));
  }
}

/**
 * Converts line-protocol fields to a protobuf message. Throws if the schema lacks a field or a key is binary, so that
 * nothing is lost silently.
 */
export function toMessage(messageType: MessageType, fields: Readonly<Fields>): Message {
  if (messageType.discriminator !== undefined) {
    const { [messageType.discriminator]: tag, ...rest } = fields;
    const variant =
      messageType.name === UNTAGGED_MESSAGE
        ? smallestVariantWith(messageType, Object.keys(rest))
        : messageType.variants.get(String(tag));
    if (variant?.messageType === undefined)
      throw new Error(
        `${messageType.name} has no ${messageType.discriminator} ${tag ?? `with ${Object.keys(rest).join(', ')}`}`,
      );
    return { [variant.name]: toMessage(variant.messageType, rest) };
  }
  const message: Message = {};
  for (const key in fields) {
    const content = fields[key];
    if (content === undefined) continue;
    const field = messageType.byJsonName.get(key);
    if (field === undefined) throw new Error(`${messageType.name} has no field ${key}`);
    const { pairs } = field;
    if (pairs !== undefined) message[field.name] = toPairs(pairs, content);
    else if (field.isRepeated) message[field.name] = (content as unknown[]).map(item => toValue(field, item));
    else if (content !== null) message[field.name] = toValue(field, content);
    else if (field.messageType !== undefined) message[field.name] = {};
  }
  return message;
}

function smallestVariantWith(
  { fields: variants }: MessageType,
  names: readonly string[],
): SchemaField | undefined {
  let smallest: SchemaField | undefined;
  let size = Number.POSITIVE_INFINITY;
  for (const variant of variants) {
    const type = variant.messageType;
    if (type === undefined || type.fields.length >= size || !names.every(name => type.byJsonName.has(name)))
      continue;
    smallest = variant;
    size = type.fields.length;
  }
  return smallest;
}

function toPairs([name, content]: readonly [string, string], pairs: unknown): Message[] {
  if (Array.isArray(pairs)) return pairs; // a checked request already has this form
  return Object.entries(pairs as object).map(([key, value]) => ({ [name]: key, [content]: value }));
}

function toValue(field: SchemaField, content: unknown): unknown {
  if (field.messageType !== undefined) return toMessage(field.messageType, content as Fields);
  if (typeof content === 'string' && isBinaryKey(content)) throw new BinaryKeyError(content);
  if (field.type !== 'enum') return content;
  return field.enumPrefix + String(content).toUpperCase().replaceAll('-', '_');
}

/** Converts a protobuf message to line-protocol fields. */
export function fromMessage(messageType: MessageType, message: Readonly<Message>): Fields {
  if (messageType.discriminator !== undefined) {
    const variant = messageType.fields.find(field => message[field.name] !== undefined);
    if (variant?.messageType === undefined) return {};
    const content = fromMessage(variant.messageType, message[variant.name] as Message);
    if (messageType.name === UNTAGGED_MESSAGE) return content;
    return { [messageType.discriminator]: variant.name.replaceAll('_', '-'), ...content };
  }
  const { isRequest } = messageType;
  const fields: Fields = {};
  for (const field of messageType.fields) {
    const content = message[field.name];
    const { pairs, unsetValue } = field;
    if (content === undefined) {
      if (unsetValue !== undefined) fields[field.jsonName] = field.isRepeated ? [] : unsetValue;
      continue;
    }
    if (pairs !== undefined) fields[field.jsonName] = fromPairs(pairs, content as Message[]);
    else if (field.isRepeated)
      fields[field.jsonName] = (content as unknown[]).map(item => fromValue(field, item, isRequest));
    else fields[field.jsonName] = fromValue(field, content, isRequest);
  }
  return fields;
}

function fromPairs([name, content]: readonly [string, string], pairs: readonly Message[]): Fields {
  return Object.fromEntries(pairs.map(pair => [pair[name] ?? '', decodeInt64(pair[content])]));
}

function fromValue(field: SchemaField, content: unknown, isRequest: boolean): unknown {
  const { messageType, type, enumPrefix } = field;
  if (messageType !== undefined) {
    const fields = fromMessage(messageType, content as Message);
    const isNull = !isRequest && NULL_WHEN_EMPTY.has(messageType.name) && Object.keys(fields).length === 0;
    return isNull ? null : fields;
  }
  if (type === 'number') return decodeInt64(content);
  if (type !== 'enum') return content;
  // An enum value that is not in the schema decodes as a number, which request validation rejects later.
  if (typeof content !== 'string') return content;
  return content.slice(enumPrefix.length).toLowerCase().replaceAll('_', '-');
}

/** Iterates over an encoded message whose fields are all length-delimited: messages, strings or bytes. */
export function* lengthDelimitedFields(
  bytes: Buffer,
): Generator<{ readonly number: number; readonly content: Buffer }> {
  for (let offset = 0; offset < bytes.length;) {
    const [tag, from] = readVarint(bytes, offset);
    const [size, contentStart] = readVarint(bytes, from);
    offset = contentStart + size;
    yield { number: tag >>> 3, content: bytes.subarray(contentStart, offset) };
  }
}

/** Reads a varint of up to 32 bits. Returns its value and the offset just past it. */
export function readVarint(bytes: Buffer, from: number): readonly [value: number, end: number] {
  let value = 0;
  for (let offset = from, scale = 1; ; offset += 1, scale *= 128) {
    const byte = bytes[offset] ?? 0;
    value += (byte & 0x7f) * scale;
    if (byte < 0x80) return [value, offset + 1];
  }
}

export interface PartCounts {
  messages: number;
  scalars: number;
}

/**
 * Rejects what a protobuf decoder would silently accept: invalid UTF-8, which would map different keys to the same
 * one; unknown fields, which may be conditions that a newer client relies on; and truncated or malformed messages.
 * Returns the number of nested messages, and the most numbers and strings that the bytes can hold.
 */
export function validateEncoding(
  messageType: MessageType,
  bytes: Buffer,
  counts: PartCounts = { messages: 0, scalars: 0 },
): PartCounts {
  let offset = 0;
  const rejectMalformed = (): never =>
    rejectRequest(
      'BAD_REQUEST',
      `the message is not a valid ${messageType.name}: it is truncated, or of another type`,
    );
  const nextVarint = (): number => {
    let result = 0;
    for (let shift = 0; shift < 70; shift += 7) {
      const byte = bytes[offset];
      if (byte === undefined) rejectMalformed();
      offset += 1;
      // Ignore all but the first five bytes of a varint: no tag or length needs more, and other values are skipped.
      if (shift < 35) result += ((byte as number) & 0x7f) * 2 ** shift;
      if ((byte as number) < 0x80) return result;
    }
    return rejectMalformed();
  };
  while (offset < bytes.length) {
    const tag = nextVarint();
    const number = Math.floor(tag / 8);
    const field = messageType.byNumber.get(number);
    if (field === undefined) {
      const names = messageType.fields.map(candidate => candidate.name).join(', ');
      const message = `${messageType.name} has no field number ${number}: its fields are ${names}`;
      rejectRequest('BAD_REQUEST', message);
    }
    counts[field.messageType === undefined ? 'scalars' : 'messages'] += 1;
    switch (tag % 8) {
      case 0:
        nextVarint();
        break;
      case 1:
        offset += 8;
        break;
      case 5:
        offset += 4;
        break;
      case 2: {
        const size = nextVarint();
        const content = bytes.subarray(offset, offset + size);
        offset += size;
        if (offset > bytes.length) rejectMalformed();
        if (field.type === 'string' && !isUtf8(content)) {
          rejectRequest('BAD_ENCODING', `"${field.jsonName}" is not UTF-8`, { field: field.jsonName });
        }
        if (field.messageType !== undefined) validateEncoding(field.messageType, content, counts);
        else if (field.type !== 'bytes' && field.type !== 'string') counts.scalars += size; // a packed list
        break;
      }
      default:
        rejectMalformed();
    }
  }
  if (offset > bytes.length) rejectMalformed();
  return counts;
}

/** A failure as the status of a gRPC call. */
export interface CallStatus {
  readonly code: number;
  /** The failure's message. */
  readonly details: string;
  /** The trailing metadata. */
  readonly trailers: Readonly<Record<string, string>>;
}

export function statusOf(error: Failure): CallStatus {
  const { code, message, definite, retry, ...details } = error;
  return {
    code: GRPC_STATUS[ERRORS[code].grpc],
    details: message.toWellFormed(),
    trailers: {
      'raftline-code': code,
      'raftline-definite': String(definite),
      'raftline-retry': String(retry),
      'raftline-details': escapeNonAscii(JSON.stringify(details)),
    },
  };
}

/** The failure in the status of a call; undefined when the status does not come from raftline. */
export function failureFromTrailers(
  message: string,
  trailer: (name: string) => string | undefined,
): Failure | undefined {
  const code = trailer('raftline-code');
  if (code === undefined) return undefined;
  let details: Record<string, unknown> = {};
  try {
    details = JSON.parse(trailer('raftline-details') ?? '{}');
  } catch {
    // Ignore malformed details, since the other fields are enough.
  }
  return {
    ...details,
    code: code as ErrorCode,
    message,
    definite: trailer('raftline-definite') === 'true',
    retry: trailer('raftline-retry') === 'true',
  };
}

/** Maps a status generated by gRPC itself to a failure. Undefined for other statuses, such as a broken connection. */
export function failureFromGrpcStatus(status: number, details: string): Failure | undefined {
  if (status === GRPC_STATUS.RESOURCE_EXHAUSTED) return failure('LINE_TOO_LONG', details);
  if (status === GRPC_STATUS.UNIMPLEMENTED) return failure('UNKNOWN_OP', details);
  if (status === GRPC_STATUS.INVALID_ARGUMENT) return failure('BAD_REQUEST', details);
  return undefined;
}

/** Escapes all characters that are not printable ASCII, since gRPC metadata cannot contain them. */
function escapeNonAscii(json: string): string {
  return json.replace(/[\x7f-\uffff]/g, unit => `\\u${unit.charCodeAt(0).toString(16).padStart(4, '0')}`);
}
