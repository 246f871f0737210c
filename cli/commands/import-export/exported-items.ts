import { isUtf8 } from 'node:buffer';
import { describeJsonFault, findJsonFault, lineAt } from '../../../src/text/json-fault.ts';
import { keyFromBytes } from '../../../src/wire/binary-key.ts';
import { encodeBinaryValue } from '../../../src/wire/binary-value.ts';
import { decodeBase64 } from '../../formats/base64.ts';
import { UsageError } from '../../program/command-spec.ts';
import { formatCount, quoteIfNeeded } from '../../program/output.ts';
import type { EtcdTotals } from './input-layout.ts';
import { type JsonRecord, jsonObjects } from './json-objects.ts';

/* Streams the keys of an export from raftline, Consul or etcd. */

export interface ExportedItem {
  /** Where the item is in the input, for error messages. */
  readonly location: string;
  readonly key: string;
  readonly value: string;
  readonly isLeased?: boolean;
}

/** The end of the list of keys in an etcd response, and the fields after it. */
const ETCD_LIST_END = /^\s*\](?:\s*,\s*"\w+"\s*:\s*(?:[\w"]+|\{[^{}]*\}))*\s*\}\s*$/;

/** Wrapped base64 whose lines were indented or joined with spaces, as by an unquoted `$(base64 FILE)`. */
const WRAPPED_WITH_SPACES = /^\s*\S{60,}\s/;

/** The items of `raftline export`: one JSON object on each line. */
export async function* lineItems(lines: AsyncIterable<string>): AsyncGenerator<ExportedItem> {
  let lineNumber = 0;
  for await (const line of lines) {
    lineNumber += 1;
    if (/^[ \t\r]*$/.test(line)) continue;
    if (!/^[ \t]*\{/.test(line))
      throw lineError(lineNumber, `is not a JSON object: ${quoteIfNeeded(line.slice(0, 60))}`);
    yield parseExportedItem(line, lineNumber);
  }
}

/** The items of `raftline export`, reformatted as a JSON array or as pretty-printed objects. */
export async function* objectItems(text: AsyncIterable<string>): AsyncGenerator<ExportedItem> {
  for await (const object of jsonObjects(text)) yield parseExportedItem(object.text, object.line);
}

/** The items of `consul kv export`, or of Consul's HTTP API, whose field names are capitalised. */
export async function* consulItems(
  text: AsyncIterable<string>,
  warn: (message: string) => void,
): AsyncGenerator<ExportedItem> {
  let flaggedCount = 0;
  let firstFlagged: string | undefined;
  for await (const { text: object, line } of jsonObjects(text)) {
    const { Key, Value, Flags, Session, key = Key, value = Value, flags = Flags } = parseObject(object, line);
    if (typeof key !== 'string') throw lineError(line, 'has no "key", unlike the items of consul kv export');
    // Consul represents a directory as a key without a value; raftline needs no key for it.
    if (key.endsWith('/') && !value) continue;
    const isLeased = Boolean(Session);
    if (flags && !isLeased) {
      flaggedCount += 1;
      firstFlagged ??= key;
    }
    yield {
      location: `line ${line}`,
      key,
      value: encodeBinaryValue(decodeField(value ?? '', 'value', line)),
      isLeased,
    };
  }
  if (firstFlagged !== undefined)
    warn(
      `${formatCount(flaggedCount, 'key')} had Consul's flags, which are not stored, such as ${quoteIfNeeded(firstFlagged)}`,
    );
}

/** The items of `etcdctl get -w json`. Warns if the response has only some of the keys in its range. */
export async function* etcdItems(
  text: AsyncIterable<string>,
  { count, hasMore }: EtcdTotals,
  warn: (message: string) => void,
): AsyncGenerator<ExportedItem> {
  let keyCount = 0;
  for await (const { text: object, line } of jsonObjects(etcdKeyList(text), ETCD_LIST_END)) {
    const { key, value, lease } = parseObject(object, line);
    const name = decodeField(key, 'key', line);
    keyCount += 1;
    yield {
      location: `line ${line}`,
      key: keyFromBytes(name),
      value: encodeBinaryValue(decodeField(value ?? '', 'value', line)),
      // etcd's gateway writes 64-bit integers as strings, where "0" means no lease.
      isLeased: lease !== undefined && Number(lease) !== 0,
    };
  }
  if (!hasMore && count <= keyCount) return;
  const receivedKeysText =
    count > keyCount ? `${keyCount} of ${count} keys` : `the first ${formatCount(keyCount, 'key')}`;
  warn(
    `the etcd response has only ${receivedKeysText}; to get all, run etcdctl get without --limit or --count-only`,
  );
}

/** Yields an etcd response from the start of its `kvs` array. Yields nothing for a response without keys. */
async function* etcdKeyList(text: AsyncIterable<string>): AsyncGenerator<string> {
  let head: string | undefined = '';
  for await (const chunk of text) {
    if (head === undefined) {
      yield chunk;
      continue;
    }
    head += chunk;
    if (!chunk.includes('[')) continue;
    const start = head.indexOf('[');
    // Keep the preceding newlines, so that line numbers stay correct.
    yield head.slice(0, start).replace(/[^\n]+/g, '') + head.slice(start);
    head = undefined;
  }
}

function parseObject(text: string, line: number): JsonRecord {
  try {
    return JSON.parse(text);
  } catch {
    if (!text.includes('\n')) throw lineError(line, `is not JSON${describeJsonFault(text)}`);
    const { at: offset = 0, reason = 'it is nested too deeply' } = findJsonFault(text) ?? {};
    throw lineError(line + lineAt(text, offset) - 1, `is not JSON: ${reason}`);
  }
}

function parseExportedItem(text: string, line: number): ExportedItem {
  const { key, value, lease } = parseObject(text, line);
  if (typeof key !== 'string' || typeof value !== 'string')
    throw lineError(line, 'is not an object with "key" and "value", both strings');
  return { location: `line ${line}`, key, value, isLeased: lease !== undefined && lease !== null };
}

function decodeField(field: unknown, name: string, line: number): Buffer {
  const bytes =
    typeof field === 'string'
      ? decodeBase64(WRAPPED_WITH_SPACES.test(field) ? field.replace(/\s/g, '') : field)
      : undefined;
  // Many plain words are valid unpadded base64, so accept unpadded input only if it decodes to UTF-8.
  const isPlausible =
    bytes !== undefined && (String(field).replace(/\s/g, '').length % 4 === 0 || isUtf8(bytes));
  if (isPlausible) return bytes;
  throw lineError(line, `has a "${name}" that is not base64; Consul and etcd exports must encode it`);
}

function lineError(lineNumber: number, message: string): UsageError {
  return new UsageError(`import: line ${lineNumber} ${message}`);
}
