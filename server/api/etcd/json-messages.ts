import { MAX_MESSAGE_DEPTH } from '../../../src/wire/limits.ts';
import type { Work } from '../../state/work.ts';
import { type Field, int64Of, type MessageType } from './codec.ts';
import { encodeBytes } from './entries.ts';
import { invalidArgument } from './errors.ts';
import { stepsOf } from './large-replies.ts';
import type { KeyValues } from './schema.ts';

type Fields = Record<string, unknown>;

function throwInvalidField(field: Field, expected: string): never {
  throw invalidArgument(`"${field.name}" must be ${expected}`);
}

/**
 * Follows protobuf's JSON mapping: either spelling of a field name, 64-bit integers as strings or numbers, and bytes
 * as base64. Unknown fields are ignored, as in etcd.
 */
export function messageFromJson(messageType: MessageType, input: unknown, depth = 0): object {
  if (depth > MAX_MESSAGE_DEPTH)
    throw invalidArgument(`the request is nested deeper than ${MAX_MESSAGE_DEPTH} messages`);
  if (typeof input !== 'object' || input === null || Array.isArray(input))
    throw invalidArgument(`${messageType.name} must be a JSON object`);
  const message = messageType.create() as Fields;
  for (const field of messageType.fields) {
    const content = (input as Fields)[field.name] ?? (input as Fields)[field.key];
    if (content === undefined || content === null) continue;
    if (!field.isRepeated) message[field.key] = valueFromJson(field, content, depth);
    else if (Array.isArray(content))
      message[field.key] = content.map(item => valueFromJson(field, item, depth));
    else throwInvalidField(field, 'a list');
  }
  return message;
}

function valueFromJson(field: Field, content: unknown, depth: number): unknown {
  switch (field.kind) {
    case 'message':
      return messageFromJson(field.messageType as MessageType, content, depth + 1);
    case 'int64':
    case 'number':
      if (Number.isSafeInteger(content)) return content;
      if (typeof content !== 'string' || !/^-?\d{1,20}$/.test(content))
        return throwInvalidField(field, 'an integer');
      return int64Of(BigInt(content));
    case 'bytes':
      // Both alphabets of base64, with or without its padding.
      if (typeof content !== 'string' || !/^[\w+/-]*=*$/.test(content))
        return throwInvalidField(field, 'a base64 string');
      return Buffer.from(content, 'base64');
    case 'enum': {
      const number = typeof content === 'string' ? field.values[content] : content;
      return typeof number === 'number'
        ? number
        : throwInvalidField(field, `one of ${Object.keys(field.values).join(', ')}`);
    }
    case 'string':
      return typeof content === 'string' && content.isWellFormed()
        ? content
        : throwInvalidField(field, 'a string');
    case 'boolean':
      return typeof content === 'boolean' ? content : throwInvalidField(field, 'true or false');
  }
}

/** Fields with default values are omitted. */
export function messageToJson(messageType: MessageType, message: object): Fields {
  const fields: Fields = {};
  for (const field of messageType.fields) {
    const content = (message as Fields)[field.key];
    if (content === undefined || content === null) continue;
    if (!field.isRepeated) {
      const value = valueToJson(field, content);
      if (value !== undefined) fields[field.name] = value;
    } else if ((content as unknown[]).length > 0) {
      fields[field.name] = listToJson(field, content as unknown[]);
    }
  }
  return fields;
}

/** Serialises a large message incrementally, as consecutive parts. Its content goes into buffers, outside the heap. */
export function* stringifyInSteps(messageType: MessageType, message: object): Work<(string | Buffer)[]> {
  const parts: (string | Buffer)[] = [];
  for (const field of messageType.fields) {
    const content = (message as Fields)[field.key] ?? [];
    const items = Array.isArray(content) ? content : [content];
    if (items.length === 0) continue;
    const list: typeof parts = [];
    if (field.messageType?.fields.some(({ kind }) => kind === 'message')) {
      for (const item of items) {
        list.push(',', ...(yield* stringifyInSteps(field.messageType, item)));
        if (field.isRepeated) yield;
      }
    } else if (field.isRepeated) {
      for (const batch of stepsOf(content as unknown[] | KeyValues)) {
        list.push(',', Buffer.from(JSON.stringify(listToJson(field, batch)).slice(1, -1)));
        yield;
      }
    } else {
      const value = valueToJson(field, content);
      if (value === undefined) continue;
      list.push(',', Buffer.from(JSON.stringify(value)));
    }
    const [open, close] = field.isRepeated ? ['[', ']'] : ['', ''];
    parts.push(`${parts.length === 0 ? '{' : ','}"${field.name}":${open}`, ...list.slice(1), close);
  }
  return parts.length === 0 ? ['{}'] : [...parts, '}'];
}

/** The JSON form of each kind's default value, for list items, which cannot be omitted. */
const EMPTY_VALUES: Readonly<Record<Field['kind'], unknown>> = {
  int64: '0',
  number: 0,
  boolean: false,
  string: '',
  bytes: '',
  enum: 0,
  message: {},
};

const listToJson = (field: Field, items: readonly unknown[]) =>
  items.map(item => valueToJson(field, item) ?? EMPTY_VALUES[field.kind]);

/** Returns undefined for a default value. */
function valueToJson(field: Field, content: unknown): unknown {
  switch (field.kind) {
    case 'message':
      return messageToJson(field.messageType as MessageType, content as object);
    case 'int64':
      return Number(content) === 0 ? undefined : String(content);
    case 'enum':
      return content === 0 ? undefined : (field.labels[content as number] ?? content);
    case 'bytes':
      return Buffer.from(encodeBytes(content as string | Uint8Array)).toString('base64') || undefined;
    default:
      return content || undefined;
  }
}
