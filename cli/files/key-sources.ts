import { isUtf8 } from 'node:buffer';
import { statSync } from 'node:fs';
import { gunzipIfNeeded } from '../../src/disk/backup-file.ts';
import { encodeBinaryValue } from '../../src/wire/binary-value.ts';
import { RaftlineError } from '../../src/wire/errors.ts';
import { key as keyField, value as valueField } from '../../src/wire/fields.ts';
import { describeJsonFault, findJsonFault, lineAt } from '../../src/wire/json-fault.ts';
import { LIMITS } from '../../src/wire/limits.ts';
import { decodeText, textLines } from '../../src/wire/text-file.ts';
import { directoryPrefix, joinKey } from '../keys/prefix.ts';
import { UsageError } from '../program/command-spec.ts';
import { quoteIfNeeded } from '../program/output.ts';
import { jsonObjects } from './json-objects.ts';
import { readKeyFiles } from './key-directory.ts';
import { RepeatableInput } from './repeatable-input.ts';
import {
  MAX_SETTINGS_CHARS,
  parseSettings,
  SETTING_FORMATS,
  type SettingFormat,
  SettingsError,
  settingFormatOf,
} from './settings.ts';

/** A key of a source, before it is written. */
export interface SourceItem {
  readonly key: string;
  /** Undefined if a file is not text. */
  readonly value: string | undefined;
  /** What cannot be imported and why, if a file is not text. */
  readonly fault?: string;
  /** A key that had a lease is left out, because nothing would remove it here. */
  readonly isLeased?: boolean;
}

/** Keys to import. They can be read several times, and are not kept in memory. */
export interface KeySource {
  readonly name: string;
  /** The prefix below which the source has all keys, so that others can be removed; undefined for an export. */
  readonly prefix: string | undefined;
  /** True for a file or pipe without any content, which is what a failed command leaves. */
  readonly isZeroBytes: boolean;
  read(): AsyncIterable<SourceItem>;
  close(): Promise<void>;
}

/** Export formats, named after the tool that writes them. */
const EXPORT_FORMATS = ['raftline', 'consul', 'etcd'] as const;
export type Format = SettingFormat | (typeof EXPORT_FORMATS)[number];
export const FORMATS: readonly Format[] = [...SETTING_FORMATS, ...EXPORT_FORMATS];

/** The syntax of the input. raftline's own format can be JSON lines, pretty-printed objects, or an array. */
type InputLayout = SettingFormat | 'lines' | 'objects' | 'consul' | 'etcd';

/** The beginning of a backup: a checksum and the first record. */
const BACKUP_HEADER = /^[0-9a-f]{8} \{"format":/;
/** The number of characters that are enough to recognise the format. */
const SNIFF_CHARS = 4_096;
/** The most characters of an object with a key. White space and escapes may double it. */
const MAX_OBJECT_CHARS = 2 * LIMITS.line;
/** `etcdctl -w json` prints a header and the keys. Both are searched for before the first list. */
const ETCD_REPLY_START = /^\s*\{[^[\]]*"header"\s*:\s*\{[^[\]]*"kvs"\s*:\s*\[/;
/** An etcd response without keys. `jq -S` puts its count first. */
const ETCD_EMPTY_REPLY =
  /^\s*\{\s*(?:"count"\s*:\s*"?0"?\s*,\s*)?"header"\s*:\s*\{\s*(?:"(?:cluster_id|member_id|revision|raft_term)"\s*:\s*[\w"]+\s*,?\s*)*\}(?:\s*,\s*"(?:count|more)"\s*:\s*[\w"]+)*\s*\}\s*$/;
/** An empty list, or the start of a list of objects. */
const JSON_LIST = /^\[\s*(?:\]\s*$|\{\s*")/;
/** Base64 that a tool has broken into lines, usually of 60, 64 or 76 characters. */
const WRAPPED_BASE64 = /^[^\r\n]{60,}\r?\n./;
const ETCD_REPLY_END = /^\s*\](?:\s*,\s*"\w+"\s*:\s*[\w"]+)*\s*\}\s*$/;

/**
 * Opens a file, standard input (`-`), or a directory. The format is recognised by the name of the file and by its text.
 * `prefix` is added to each key.
 */
export async function openSource(
  from: string,
  prefix: string | undefined,
  format: Format | undefined,
): Promise<KeySource> {
  if (from !== '-' && statSync(from).isDirectory()) {
    if (format !== undefined)
      throw new UsageError('import: --format applies only to a file; each file of a directory is a value');
    return directorySource(from, directoryPrefix(prefix ?? '/'));
  }
  const name = from === '-' ? 'standard input' : from;
  const input = await RepeatableInput.open(from);
  const bytes = () => unzippedFile(input, name);
  const text = () => decodeText(bytes(), name);
  const lines = () => textLines(bytes(), name, LIMITS.line);
  const layout = await detectLayout(from, format, text);
  const isSettings = (SETTING_FORMATS as readonly string[]).includes(layout);
  const effectivePrefix = prefix ?? (isSettings ? '/' : '');
  async function* read(): AsyncGenerator<SourceItem> {
    const items = isSettings
      ? settingItems(text(), layout as SettingFormat, name)
      : layout === 'lines'
        ? lineItems(lines())
        : objectItems(text(), layout as 'objects' | 'consul' | 'etcd');
    for await (const { location, ...item } of items)
      yield validateItem({ ...item, key: joinKey(effectivePrefix, item.key) }, location);
  }
  const isZeroBytes = await isEmpty(bytes());
  return {
    name,
    prefix: isSettings ? effectivePrefix : undefined,
    isZeroBytes,
    read,
    close: () => input.close(),
  };
}

async function isEmpty(chunks: AsyncIterable<Buffer>): Promise<boolean> {
  for await (const chunk of chunks) if (chunk.length > 0) return false;
  return true;
}

async function* unzippedFile(input: RepeatableInput, name: string): AsyncGenerator<Buffer> {
  try {
    yield* gunzipIfNeeded(input.read());
  } catch (error) {
    const { code = '', message } = error as NodeJS.ErrnoException;
    throw code.startsWith('Z_')
      ? new UsageError(`import: ${name} is a damaged gzip file: ${message}; copy it again`)
      : error;
  }
}

function directorySource(directory: string, prefix: string): KeySource {
  return {
    name: directory,
    prefix,
    isZeroBytes: false,
    async *read() {
      for (const { path, ...item } of readKeyFiles(directory))
        yield validateItem({ ...item, key: prefix + path }, path);
    },
    async close() {},
  };
}

/** An item with its location in the source, for error messages: `line 3`, `db/host`. */
interface LocatedItem extends SourceItem {
  readonly location: string;
}

/** Throws if a node would reject this key or value. */
function validateItem(item: SourceItem, location: string): SourceItem {
  try {
    keyField.check(item.key, 'key', 0);
    if (item.value !== undefined) valueField.check(item.value, 'value', 0);
    return item;
  } catch (error) {
    if (!(error instanceof RaftlineError)) throw error;
    throw new UsageError(`import: ${location}: ${error.message} (${error.code})`);
  }
}

async function detectLayout(
  from: string,
  format: Format | undefined,
  text: () => AsyncIterable<string>,
): Promise<InputLayout> {
  if (format !== undefined && format !== 'raftline') return format;
  const formatByName = format === undefined ? settingFormatOf(from) : undefined;
  const head = await readHead(text());
  if (formatByName !== undefined && !(await isExport(head, text(), formatByName))) return formatByName;
  if (head === '') return 'lines';
  if (BACKUP_HEADER.test(head)) {
    const file = from === '-' ? 'FILE' : quoteIfNeeded(from);
    const hint = `import its keys with raftline export --from ${file} | raftline import`;
    throw new UsageError(`import: this is a backup file: ${hint}`);
  }
  if (format === undefined && (ETCD_REPLY_START.test(head) || ETCD_EMPTY_REPLY.test(head))) return 'etcd';
  // A list of keys begins with an object. Other text after the bracket is a section of an INI or TOML file.
  if (/^\[\s*(?:[{\]]|$)/.test(head)) return format === undefined ? detectListLayout(text()) : 'objects';
  if (!head.startsWith('{')) {
    const line = quoteIfNeeded(head.split('\n', 1)[0]?.trimEnd().slice(0, 60) ?? '');
    const hint = `if it is a configuration file, name its format with --format (${SETTING_FORMATS.join(', ')})`;
    throw new UsageError(`import: line 1 is not a JSON object: ${line}; ${hint}`);
  }
  for await (const { text: first } of jsonObjects(text(), MAX_OBJECT_CHARS)) {
    const { key, value } = (tryParseJson(first) ?? {}) as Record<string, unknown>;
    if (format === undefined && (key === undefined || value === undefined)) return 'json';
    // Lines can also end with a carriage return alone.
    return first.includes('\n') || /\r(?!\n)/.test(head) ? 'objects' : 'lines';
  }
  return 'json';
}

/** Whether a file that is named like a configuration file holds an export, as after `raftline export > prod.env`. */
async function isExport(
  head: string,
  text: AsyncIterable<string>,
  formatByName: SettingFormat,
): Promise<boolean> {
  if ([BACKUP_HEADER, ETCD_REPLY_START, ETCD_EMPTY_REPLY, JSON_LIST].some(pattern => pattern.test(head)))
    return true;
  if (!head.startsWith('{')) return false;
  let objects = 0;
  try {
    for await (const object of jsonObjects(text, MAX_OBJECT_CHARS)) {
      objects += 1;
      if (objects > 1) return true;
      const {
        key,
        value,
        lease: _,
        ...others
      } = (tryParseJson(object.text) ?? {}) as Record<string, unknown>;
      if (typeof key !== 'string' || typeof value !== 'string') return false;
      // One JSON object is also valid YAML, whose other settings must not be dropped.
      if (formatByName !== 'yaml' || Object.keys(others).length === 0) return true;
    }
  } catch (error) {
    if (!(error instanceof UsageError)) throw error;
  }
  return false;
}

/** The first characters of a text after white space. */
async function readHead(text: AsyncIterable<string>): Promise<string> {
  let head = '';
  for await (const chunk of text) {
    head = (head + chunk).trimStart();
    if (head.length >= SNIFF_CHARS) break;
  }
  return head.slice(0, SNIFF_CHARS);
}

/**
 * Whether a list is from Consul, whose values are base64, or has the objects of `raftline export`, whose values are
 * plain strings. Consul gives each key `flags`, but scripts leave them out. Then the list is from Consul if every value
 * is the base64 of text. Values such as `true` and `8080` are base64 too, of other bytes: if the list has nothing else,
 * the user has to choose.
 */
async function detectListLayout(text: AsyncIterable<string>): Promise<'objects' | 'consul'> {
  let isEncoded = false;
  let isAmbiguous = false;
  for await (const object of jsonObjects(text, MAX_OBJECT_CHARS)) {
    const item = tryParseJson(object.text) as Record<string, unknown> | undefined;
    if (item === undefined) continue; // it is rejected when it is read
    if ('flags' in item || 'Flags' in item || 'Key' in item) return 'consul';
    const { value = null } = item;
    if (value === '') continue;
    if (value !== null) {
      if (typeof value !== 'string' || 'lease' in item) return 'objects';
      const unwrapped = value.replace(/\r?\n/g, '');
      const bytes = decodeBase64(unwrapped);
      if (bytes.toString('base64') !== unwrapped) return 'objects';
      if (unwrapped === value || WRAPPED_BASE64.test(value)) isAmbiguous ||= !isUtf8(bytes);
      // A word with a newline, as `echo` writes it, is more likely than the base64 of unprintable bytes.
      else if (!isPrintable(bytes)) return 'objects';
    }
    isEncoded = true;
  }
  if (!isAmbiguous) return isEncoded ? 'consul' : 'objects';
  throw new UsageError(
    'import: the values of this list could be plain text, or base64 as from Consul: specify --format raftline or --format consul',
  );
}

function isPrintable(bytes: Buffer): boolean {
  return bytes.length > 0 && isUtf8(bytes) && !/[^\P{Cc}\t\r\n]/u.test(bytes.toString());
}

function tryParseJson(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch {
    return undefined;
  }
}

async function* settingItems(
  chunks: AsyncIterable<string>,
  format: SettingFormat,
  name: string,
): AsyncGenerator<LocatedItem> {
  let text = '';
  for await (const chunk of chunks) {
    text += chunk;
    if (text.length > MAX_SETTINGS_CHARS)
      throw new UsageError(
        `import: ${name} is longer than ${MAX_SETTINGS_CHARS} characters: split it, or write JSON lines`,
      );
  }
  try {
    for (const [key, value] of await parseSettings(text, format))
      yield { location: quoteIfNeeded(key), key, value };
  } catch (error) {
    if (!(error instanceof SettingsError)) throw error;
    throw new UsageError(`import: ${name} cannot be read as ${format}: ${error.message}`);
  }
}

/** The items of `raftline export`: one JSON object on each line. */
async function* lineItems(lines: AsyncIterable<string>): AsyncGenerator<LocatedItem> {
  let lineNumber = 0;
  for await (const line of lines) {
    lineNumber += 1;
    if (/^[ \t\r]*$/.test(line)) continue;
    if (!/^[ \t]*\{/.test(line))
      throw lineError(lineNumber, `is not a JSON object: ${quoteIfNeeded(line.slice(0, 60))}`);
    yield parseExportedItem(line, lineNumber);
  }
}

/** The items of a list, or of objects with line breaks. */
async function* objectItems(
  text: AsyncIterable<string>,
  layout: 'objects' | 'consul' | 'etcd',
): AsyncGenerator<LocatedItem> {
  const objects =
    layout === 'etcd'
      ? jsonObjects(etcdKeyList(text), MAX_OBJECT_CHARS, ETCD_REPLY_END)
      : jsonObjects(text, MAX_OBJECT_CHARS);
  for await (const object of objects) {
    if (layout === 'objects') yield parseExportedItem(object.text, object.line);
    else {
      const item = parseObject(object.text, object.line);
      const located = layout === 'etcd' ? etcdItem(item, object.line) : consulItem(item, object.line);
      if (located !== undefined) yield located;
    }
  }
}

/** The array of keys in an etcd response, without the text before it. A response without keys has no array. */
async function* etcdKeyList(text: AsyncIterable<string>): AsyncGenerator<string> {
  let head: string | undefined = '';
  for await (const chunk of text) {
    if (head === undefined) {
      yield chunk;
      continue;
    }
    head += chunk;
    const start = head.indexOf('[');
    if (start === -1) continue;
    // Keep the preceding newlines, so that line numbers stay correct.
    yield head.slice(0, start).replace(/[^\n]+/g, '') + head.slice(start);
    head = undefined;
  }
}

function parseObject(text: string, line: number): Readonly<Record<string, unknown>> {
  try {
    return JSON.parse(text);
  } catch {
    if (!text.includes('\n')) throw lineError(line, `is not JSON${describeJsonFault(text)}`);
    const { at: offset = 0, why = 'it is too deep' } = findJsonFault(text) ?? {};
    throw lineError(line + lineAt(text, offset) - 1, `is not JSON: ${why}`);
  }
}

function parseExportedItem(text: string, line: number): LocatedItem {
  const { key, value, lease } = parseObject(text, line);
  if (typeof key !== 'string' || typeof value !== 'string')
    throw lineError(line, 'is not an object with "key" and "value", both strings');
  return { location: `line ${line}`, key, value, isLeased: lease !== undefined && lease !== null };
}

function etcdItem({ key, value = '', lease }: Readonly<Record<string, unknown>>, line: number): LocatedItem {
  const name = decodeBase64(key);
  if (!isUtf8(name)) throw lineError(line, 'has a key that is not text (UTF-8)');
  // etcd's gateway writes 64-bit integers as strings, where "0" means no lease.
  return {
    ...base64Item(name.toString(), value, line),
    isLeased: lease !== undefined && Number(lease) !== 0,
  };
}

/** An item of `consul kv export`, or of Consul's HTTP interface, whose names begin with capitals. */
function consulItem(item: Readonly<Record<string, unknown>>, line: number): LocatedItem | undefined {
  const { Key, Value, key = Key, value = Value } = item;
  // Consul represents a directory as a key without a value; raftline needs no key for it.
  if (typeof key === 'string' && key.endsWith('/') && !value) return undefined;
  if (typeof key !== 'string') throw lineError(line, 'has no "key", unlike those of consul kv export');
  return base64Item(key, value ?? '', line);
}

function base64Item(key: string, value: unknown, line: number): LocatedItem {
  return { location: `line ${line}`, key, value: encodeBinaryValue(decodeBase64(value)) };
}

function decodeBase64(text: unknown): Buffer {
  return Buffer.from(String(text), 'base64');
}

function lineError(lineNumber: number, message: string): UsageError {
  return new UsageError(`import: line ${lineNumber} ${message}`);
}
