import { isUtf8 } from 'node:buffer';
import { join } from 'node:path';
import { loadSync, type MethodDefinition, type PackageDefinition } from '@grpc/proto-loader';
import { type ErrorCode, type Failure, failure, refuse } from './errors.ts';
import { GRPC_STATUS } from './grpc-status.ts';
import type { OpName } from './ops.ts';
import { PACKAGE } from './version.ts';

/** The package of gRPC that the services and messages belong to. */
const PROTO_PACKAGE = 'raftline.v1';

const path = join(PACKAGE.folder, 'proto', 'raftline.proto');

/**
 * The definitions in `proto/raftline.proto`. Only code that uses gRPC loads this module, which reads the file at
 * once.
 */
export const schema: PackageDefinition = loadSync(path, {
  keepCase: true,
  enums: String,
  oneofs: true,
});

/** A field of a message, and how JSON writes it. */
interface SchemaField {
  readonly name: string;
  /** Its name in JSON: `prevIndex` for `prev_index`. */
  readonly key: string;
  readonly number: number;
  readonly type: 'string' | 'bytes' | 'number' | 'boolean' | 'enum' | 'message';
  readonly isRepeated: boolean;
  /** Whether an absent field can be distinguished from 0 or an empty text. */
  readonly isOptional: boolean;
  /** For an enum: the prefix of its value names, such as `READ_`. */
  readonly enumPrefix: string;
  /** For a message: its type. */
  readonly shape: Shape | undefined;
}

/** A message type. */
export interface Shape {
  readonly name: string;
  readonly fields: readonly SchemaField[];
  readonly byKey: ReadonlyMap<string, SchemaField>;
  readonly byNumber: ReadonlyMap<number, SchemaField>;
  /** For a message with variants: the JSON field that names the variant, `op` or `type`. */
  readonly choice: string | undefined;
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
    /** Set for a field in a oneof. An `optional` field is in a oneof of its own, whose name begins with `_`. */
    readonly options: object | null;
    readonly oneofIndex: number;
  }[];
  readonly oneofDecl: readonly { readonly name: string }[];
}

const TYPES: Readonly<Record<string, SchemaField['type']>> = {
  TYPE_STRING: 'string',
  TYPE_BYTES: 'bytes',
  TYPE_INT64: 'number',
  TYPE_DOUBLE: 'number',
  TYPE_BOOL: 'boolean',
  TYPE_ENUM: 'enum',
  TYPE_MESSAGE: 'message',
};

const shapes = new Map<string, Shape>();

/** The message type with this short name. */
export function shapeOf(name: string): Shape {
  const known = shapes.get(name);
  if (known !== undefined) return known;
  const definition = schema[`${PROTO_PACKAGE}.${name}`];
  if (definition === undefined || !('type' in definition)) throw new Error(`there is no message ${name}`);
  const { field, oneofDecl } = definition.type as Descriptor;
  const choice = oneofDecl.find(oneof => !oneof.name.startsWith('_'))?.name;
  const optional = new Set(oneofDecl.map(oneof => oneof.name));
  const fields: SchemaField[] = [];
  const byKey = new Map<string, SchemaField>();
  const byNumber = new Map<number, SchemaField>();
  const variants = new Map<string, SchemaField>();
  const shape: Shape = { name, fields, byKey, byNumber, choice, variants };
  // A message can hold messages of its own type.
  shapes.set(name, shape);
  for (const { name: own, number, label, type, typeName } of field) {
    const kind = TYPES[type];
    if (kind === undefined)
      throw new Error(`${name}.${own} has the type ${type}, which has no place in JSON`);
    const each: SchemaField = {
      name: own,
      key: own.replace(/_(.)/g, (_, letter: string) => letter.toUpperCase()),
      number,
      type: kind,
      isRepeated: label === 'LABEL_REPEATED',
      isOptional: optional.has(`_${own}`),
      enumPrefix: kind === 'enum' ? `${typeName.replace(/(?<=[a-z])(?=[A-Z])/g, '_').toUpperCase()}_` : '',
      shape: kind === 'message' ? shapeOf(typeName) : undefined,
    };
    fields.push(each);
    byKey.set(each.key, each);
    byNumber.set(number, each);
    if (choice !== undefined) variants.set(own.replaceAll('_', '-'), each);
  }
  return shape;
}

/** A method of a gRPC service, and its operation. */
export interface Method {
  /** The name of the operation on a line. */
  readonly op: OpName;
  readonly service: string;
  readonly name: string;
  /** Fields that the line has in addition to those of the message. */
  readonly fixed: Readonly<Record<string, unknown>>;
  readonly definition: MethodDefinition<object, object>;
  readonly request: Shape;
  readonly reply: Shape;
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
  if (definition === undefined) throw new Error(`there is no service ${name}`);
  return definition as Readonly<Record<string, MethodDefinition<object, object>>>;
}

/**
 * All methods for clients. `watch` has two, one for keys and one for the cluster, since their answers have different
 * types.
 */
export const METHODS: readonly Method[] = CLIENT_SERVICES.flatMap(service =>
  Object.entries(serviceOf(service)).map(([name, definition]): Method => {
    const words = name.replace(/(?<=[a-z])(?=[A-Z])/g, '-').toLowerCase();
    const isOfCluster = words === 'watch-cluster';
    const typeName = (type: object) => (type as { name: string }).name;
    return {
      op: isOfCluster ? 'watch' : (words as OpName),
      service,
      name,
      fixed: isOfCluster ? { cluster: true } : {},
      definition,
      request: shapeOf(typeName(definition.requestType.type)),
      reply: shapeOf(typeName(definition.responseType.type)),
    };
  }),
);

/** An integer of 64 bits, as the decoder has it. */
interface Long {
  readonly low: number;
  readonly high: number;
}

/** An integer of a decoded message as JSON has it: a number, or its digits if a number is not precise enough. */
export function integerOf(content: unknown): unknown {
  if (typeof content !== 'object' || content === null || !('low' in content)) return content;
  const { low, high } = content as Long;
  const number = high * 2 ** 32 + (low >>> 0);
  return Number.isSafeInteger(number) ? number : String(content);
}

/** A protobuf message as an object. */
export type Message = Record<string, unknown>;
/** The same as JSON fields, as on a line. */
export type Fields = Record<string, unknown>;

/** Fields that a reply line always has. They are null when the message does not set them. */
const NULL_WHEN_UNSET: ReadonlySet<string> = new Set([
  'GetReply.value',
  'Entry.value',
  'ListReply.next',
  'LeasesReply.next',
  'ChangesReply.next',
  'UsersReply.next',
  'RolesReply.next',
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
/** Messages that mean null when they are empty. In a request, an empty message stays an empty object. */
const NULL_WHEN_EMPTY: ReadonlySet<string> = new Set(['Previous', 'Node']);
/** Lists that a request line must have, even if they are empty. */
const LISTS_WANTED: ReadonlySet<string> = new Set(['TxnRequest.then', 'TxnStep.then']);
/** Fields that a reply line has only if there is something in them. */
const MISSING_WHEN_UNSET: ReadonlySet<string> = new Set([
  'InitRequest.instances',
  'RemoveReply.entries',
  'RemoveResult.entries',
  'LeaseReply.lease',
  'LeaseReply.ttl',
  'LeaseReply.ttls',
  'LeasesReply.keys',
  'StatusReply.stalled',
]);
/** Messages with several variants. A line has no field for the variant: each variant has a field that the others lack. */
const UNTAGGED: ReadonlyMap<string, readonly (readonly [field: string, variant: string])[]> = new Map([
  [
    'TxnResult',
    [
      ['removed', 'remove'],
      ['succeeded', 'txn'],
      ['count', 'range'],
      ['keys', 'keys'],
      ['entries', 'entries'],
      ['key', 'get'],
      ['value', 'add'],
      ['mod', 'set'],
    ],
  ],
]);
/** Lists of pairs that are objects in JSON, with names that the user chooses. */
const PAIRS: ReadonlyMap<string, readonly [name: string, content: string]> = new Map([
  ['InitRequest.nodes', ['id', 'address']],
  ['InitRequest.instances', ['id', 'instance']],
  ['HelpReply.ops', ['op', 'usage']],
]);

/**
 * Converts the fields of a line to a message. Throws when the schema lacks a field, so that no field is lost
 * silently.
 */
export function toMessage(shape: Shape, fields: Readonly<Fields>): Message {
  if (shape.choice !== undefined) {
    const { [shape.choice]: tag, ...rest } = fields;
    const which = UNTAGGED.get(shape.name)?.find(([field]) => field in fields)?.[1] ?? tag;
    const variant = shape.variants.get(String(which));
    if (variant?.shape === undefined) throw new Error(`${shape.name} has no ${shape.choice} ${which}`);
    return { [variant.name]: toMessage(variant.shape, rest) };
  }
  const message: Message = {};
  for (const key in fields) {
    const content = fields[key];
    if (content === undefined) continue;
    const field = shape.byKey.get(key);
    if (field === undefined) throw new Error(`${shape.name} has no field ${key}`);
    const pairs = PAIRS.get(`${shape.name}.${field.name}`);
    if (pairs !== undefined) message[field.name] = toPairs(pairs, content);
    else if (field.isRepeated) message[field.name] = (content as unknown[]).map(item => toValue(field, item));
    else if (content !== null) message[field.name] = toValue(field, content);
    else if (field.shape !== undefined) message[field.name] = {};
  }
  return message;
}

function toPairs([name, content]: readonly [string, string], pairs: unknown): Message[] {
  if (Array.isArray(pairs)) return pairs; // a checked request has them so
  return Object.entries(pairs as object).map(([key, value]) => ({ [name]: key, [content]: value }));
}

function toValue(field: SchemaField, content: unknown): unknown {
  if (field.shape !== undefined) return toMessage(field.shape, content as Fields);
  if (field.type === 'bytes') return Buffer.from(content as string);
  if (field.type !== 'enum') return content;
  return field.enumPrefix + String(content).toUpperCase().replaceAll('-', '_');
}

/** Converts a message to the fields of a line. */
export function fromMessage(shape: Shape, message: Readonly<Message>): Fields {
  if (shape.choice !== undefined) {
    const variant = shape.fields.find(field => message[field.name] !== undefined);
    if (variant?.shape === undefined) return {};
    const content = fromMessage(variant.shape, message[variant.name] as Message);
    if (UNTAGGED.has(shape.name)) return content;
    return { [shape.choice]: variant.name.replaceAll('_', '-'), ...content };
  }
  const isRequest = /(?:Request|Step)$/.test(shape.name);
  const fields: Fields = {};
  for (const field of shape.fields) {
    const content = message[field.name];
    const name = `${shape.name}.${field.name}`;
    if (content === undefined) {
      const missing = isRequest && !LISTS_WANTED.has(name) ? undefined : whenUnset(field, name);
      if (missing !== undefined) fields[field.key] = missing;
      continue;
    }
    const pairs = PAIRS.get(name);
    if (pairs !== undefined) fields[field.key] = fromPairs(pairs, content as Message[]);
    else if (field.isRepeated)
      fields[field.key] = (content as unknown[]).map(item => fromValue(field, item, isRequest));
    else fields[field.key] = fromValue(field, content, isRequest);
  }
  return fields;
}

function whenUnset(field: SchemaField, name: string): unknown {
  if (MISSING_WHEN_UNSET.has(name)) return undefined;
  if (field.isRepeated) return [];
  if (field.isOptional) return NULL_WHEN_UNSET.has(name) ? null : undefined;
  return { string: '', bytes: '', number: 0, boolean: false, enum: undefined, message: null }[field.type];
}

function fromPairs([name, content]: readonly [string, string], pairs: readonly Message[]): Fields {
  return Object.fromEntries(pairs.map(pair => [pair[name] ?? '', pair[content]]));
}

function fromValue(field: SchemaField, content: unknown, isRequest: boolean): unknown {
  const { shape, type, enumPrefix } = field;
  if (shape !== undefined) {
    const fields = fromMessage(shape, content as Message);
    const isNull = !isRequest && NULL_WHEN_EMPTY.has(shape.name) && Object.keys(fields).length === 0;
    return isNull ? null : fields;
  }
  if (type === 'number') return integerOf(content);
  if (type === 'bytes') return (content as Buffer).toString();
  if (type !== 'enum') return content;
  // An enum value that the schema does not know comes as a number. It is refused later.
  if (typeof content !== 'string') return content;
  return content.slice(enumPrefix.length).toLowerCase().replaceAll('_', '-');
}

/** The fields of an encoded message that has only messages, texts and bytes. */
export function* partsOf(bytes: Buffer): Generator<{ readonly number: number; readonly content: Buffer }> {
  for (let at = 0; at < bytes.length; ) {
    const [tag, from] = varintAt(bytes, at);
    const [size, begin] = varintAt(bytes, from);
    at = begin + size;
    yield { number: tag >>> 3, content: bytes.subarray(begin, at) };
  }
}

/** Reads a number of up to 32 bits. `end` is the byte after it. */
function varintAt(bytes: Buffer, from: number): readonly [value: number, end: number] {
  let value = 0;
  for (let at = from, scale = 1; ; at += 1, scale *= 128) {
    const byte = bytes[at] ?? 0;
    value += (byte & 0x7f) * scale;
    if (byte < 0x80) return [value, at + 1];
  }
}

/**
 * Refuses an encoded request with errors that a protobuf decoder ignores. Text that is not UTF-8: the decoder would turn
 * different keys into the same one. An unknown field: it may be a condition that a newer client relies on. And a message
 * that is cut off or invalid.
 */
export function checkBytes(shape: Shape, bytes: Buffer): void {
  let at = 0;
  const broken = (): never =>
    refuse(
      'BAD_REQUEST',
      `the bytes are not a valid ${shape.name}: they are cut off, or belong to another type`,
    );
  const varint = (): number => {
    let result = 0;
    for (let shift = 0; shift < 70; shift += 7) {
      const byte = bytes[at];
      if (byte === undefined) broken();
      at += 1;
      // Bits beyond the 32nd are ignored: no tag and no size is that large.
      if (shift < 35) result += ((byte as number) & 0x7f) * 2 ** shift;
      if ((byte as number) < 0x80) return result;
    }
    return broken();
  };
  while (at < bytes.length) {
    const tag = varint();
    const number = Math.floor(tag / 8);
    const field = shape.byNumber.get(number);
    if (field === undefined) {
      const names = shape.fields.map(each => each.name).join(', ');
      refuse('BAD_REQUEST', `${shape.name} has no field number ${number}: its fields are ${names}`);
    }
    switch (tag % 8) {
      case 0:
        varint();
        break;
      case 1:
        at += 8;
        break;
      case 5:
        at += 4;
        break;
      case 2: {
        const size = varint();
        const content = bytes.subarray(at, at + size);
        at += size;
        if (at > bytes.length) broken();
        if (field.type === 'string' && !isUtf8(content)) {
          refuse('BAD_ENCODING', `"${field.key}" is not UTF-8`, { field: field.key });
        }
        if (field.shape !== undefined) checkBytes(field.shape, content);
        break;
      }
      default:
        broken();
    }
  }
  if (at > bytes.length) broken();
}

/** The gRPC status for each error. A client that knows only gRPC can rely on what the status says about retries. */
const STATUS_OF: Readonly<Record<ErrorCode, keyof typeof GRPC_STATUS>> = {
  BAD_JSON: 'INVALID_ARGUMENT',
  BAD_ENCODING: 'INVALID_ARGUMENT',
  BAD_REQUEST: 'INVALID_ARGUMENT',
  UNKNOWN_OP: 'UNIMPLEMENTED',
  LINE_TOO_LONG: 'RESOURCE_EXHAUSTED',
  TOO_LARGE: 'INVALID_ARGUMENT',
  WRONG_STAGE: 'UNIMPLEMENTED',
  CONFLICT: 'ABORTED',
  COMPACTED: 'OUT_OF_RANGE',
  FUTURE_REV: 'OUT_OF_RANGE',
  KEY_NOT_FOUND: 'NOT_FOUND',
  LEASE_EXISTS: 'ALREADY_EXISTS',
  LEASE_NOT_FOUND: 'NOT_FOUND',
  SESSION_EXPIRED: 'FAILED_PRECONDITION',
  NOT_LEADER: 'UNAVAILABLE',
  NO_LEADER: 'UNAVAILABLE',
  NO_QUORUM: 'UNAVAILABLE',
  NOT_INITIALISED: 'FAILED_PRECONDITION',
  ALREADY_INITIALISED: 'ALREADY_EXISTS',
  CHANGE_IN_PROGRESS: 'ABORTED',
  UNKNOWN_NODE: 'NOT_FOUND',
  NODE_UNREACHABLE: 'UNAVAILABLE',
  CLUSTER_MISMATCH: 'FAILED_PRECONDITION',
  BUSY: 'RESOURCE_EXHAUSTED',
  NO_SPACE: 'RESOURCE_EXHAUSTED',
  SLOW_CONSUMER: 'RESOURCE_EXHAUSTED',
  SHUTTING_DOWN: 'UNAVAILABLE',
  TIMEOUT: 'DEADLINE_EXCEEDED',
  LEADER_LOST: 'UNKNOWN',
  INTERNAL: 'INTERNAL',
  TLS_REQUIRED: 'UNAUTHENTICATED',
  UNAUTHENTICATED: 'UNAUTHENTICATED',
  DENIED: 'PERMISSION_DENIED',
  LIMIT_REACHED: 'RESOURCE_EXHAUSTED',
};

/** A failure as the status of a gRPC call. */
export interface CallStatus {
  readonly code: number;
  /** For people: the failure's message. */
  readonly details: string;
  /** The trailing metadata. */
  readonly trailers: Readonly<Record<string, string>>;
}

export function statusOf(failed: Failure): CallStatus {
  const { code, message, definite, retry, ...details } = failed;
  return {
    code: GRPC_STATUS[STATUS_OF[code]],
    details: message.toWellFormed(),
    trailers: {
      'raftline-code': code,
      'raftline-definite': String(definite),
      'raftline-retry': String(retry),
      'raftline-details': ascii(JSON.stringify(details)),
    },
  };
}

/** The failure in the status of a call; undefined when the status does not come from raftline. */
export function failureIn(
  message: string,
  trailer: (name: string) => string | undefined,
): Failure | undefined {
  const code = trailer('raftline-code');
  if (code === undefined) return undefined;
  let details: Record<string, unknown> = {};
  try {
    details = JSON.parse(trailer('raftline-details') ?? '{}');
  } catch {
    // The details are broken. The other fields are enough.
  }
  return {
    ...details,
    code: code as ErrorCode,
    message,
    definite: trailer('raftline-definite') === 'true',
    retry: trailer('raftline-retry') === 'true',
  };
}

/** The failure for a call that gRPC itself ended; undefined when the connection broke. */
export function foreignFailure(status: number, details: string): Failure | undefined {
  if (status === GRPC_STATUS.RESOURCE_EXHAUSTED) return failure('LINE_TOO_LONG', details);
  if (status === GRPC_STATUS.UNIMPLEMENTED) return failure('UNKNOWN_OP', details);
  if (status === GRPC_STATUS.INVALID_ARGUMENT) return failure('BAD_REQUEST', details);
  return undefined;
}

/** Escapes all characters that are not printable ASCII, since gRPC metadata cannot contain them. */
function ascii(json: string): string {
  return json.replace(/[\x7f-\uffff]/g, unit => `\\u${unit.charCodeAt(0).toString(16).padStart(4, '0')}`);
}
