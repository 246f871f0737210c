import { isUtf8 } from 'node:buffer';
import { Readable } from 'node:stream';
import { isObject, parseJson } from '../../../src/wire/json.ts';
import { quoteForShell } from '../../../src/wire/shell.ts';
import { SETTING_FORMATS, type SettingFormat, settingFormatsOf } from '../../formats/settings.ts';
import { UsageError } from '../../program/command-spec.ts';
import { type JsonRecord, jsonObjects } from './json-objects.ts';

/* Detects the format of an input from its file name and its content. */

/** Export formats, named after the tool that writes them. */
const EXPORT_FORMATS = ['raftline', 'consul', 'etcd'] as const;
export type Format = SettingFormat | (typeof EXPORT_FORMATS)[number];
export const FORMATS: readonly Format[] = [...SETTING_FORMATS, ...EXPORT_FORMATS];

/** The syntax of an input. raftline's own format can be JSON lines, pretty-printed objects, or an array. */
export type InputLayout =
  | { readonly kind: 'settings'; readonly formats: readonly SettingFormat[] }
  | { readonly kind: 'lines' | 'objects'; readonly ignoredFields?: readonly string[] }
  | { readonly kind: 'consul' }
  | ({ readonly kind: 'etcd' } & EtcdTotals);

/** The key totals of an etcd range response, which may contain only the first page. */
export interface EtcdTotals {
  readonly count: number;
  readonly hasMore: boolean;
  /** The revision of the etcd cluster; 0 if the response has none. */
  readonly rev: number;
}

/** Reads the input from its start. */
type TextReader = () => AsyncIterable<string>;

/** The number of characters that are enough to recognise the format. */
const SNIFF_CHARS = 4_096;
/** The start of a backup: a checksum and the first record. */
const BACKUP_HEADER = /^[0-9a-f]{8} \{"format":/;
/** An etcd response up to its list of keys. */
const ETCD_LIST_START = /^\{[^[\]]*"kvs"\s*:\s*\[/;
const ETCD_EMPTY_RESPONSE_FIELDS = ['header', 'count', 'more'];
const ETCD_HEADER_FIELDS = ['cluster_id', 'member_id', 'revision', 'raft_term'];
/** The fields of a key in the JSON output of `export`, `get`, `list` and `watch`. */
const RECORD_FIELDS = 'key value lease create mod version rev ok id type time prev'.split(' ');
/** An empty list, or the start of a list of objects. */
const JSON_LIST = /^\[\s*(?:\]\s*$|\{\s*")/;
const JSON_OBJECT = /^\{\s*["}]/;
/** Base64 that a tool has broken into lines, usually of 60, 64 or 76 characters. */
const WRAPPED_BASE64 = /^[^\r\n]{60,}\r?\n./;
const JSON_SETTINGS: InputLayout = { kind: 'settings', formats: ['json'] };

/** Detects the input's layout. `from` is its path or `-`, and `format` is the value of `--format`, if given. */
export async function detectLayout(
  from: string,
  format: Format | undefined,
  text: TextReader,
): Promise<InputLayout> {
  if (format === 'consul') return { kind: format };
  if (format !== undefined && format !== 'raftline' && format !== 'etcd')
    return { kind: 'settings', formats: [format] };
  const head = await readHead(text());
  if (BACKUP_HEADER.test(head)) {
    const file = from === '-' ? 'FILE' : quoteForShell(from);
    const hint = `import its keys with raftline export --from ${file} | raftline import`;
    throw new UsageError(`import: this is a backup file: ${hint}`);
  }
  const totals = format === 'raftline' ? undefined : await readEtcdTotals(head, text, format === 'etcd');
  if (totals !== undefined) return { kind: 'etcd', ...totals };
  if (format === 'etcd' && head !== '')
    throw new UsageError('import: the input is not the output of etcdctl get -w json: it has no "kvs" list');

  // A file that is named like a configuration file may hold an export, as after `raftline export > prod.env`.
  const formats = format === undefined ? settingFormatsOf(from) : [];
  const firstObject = head.startsWith('{') ? await readFirstObject(text()) : undefined;
  // Content takes precedence over the file name: JSON in `app.properties.out` would also parse as properties, wrongly.
  const isJson = JSON_LIST.test(head) || (formats.at(-1) === 'json' && JSON_OBJECT.test(head));
  if (formats.length > 0 && !isJson && !isExport(firstObject, formats)) return { kind: 'settings', formats };
  if (head === '') return { kind: 'lines' };
  // A list of keys starts with an object. Other text after the bracket is a section of an INI or TOML file.
  if (/^\[\s*(?:[{\]]|$)/.test(head))
    return { kind: format === undefined ? await detectListLayout(text()) : 'objects' };
  if (format === undefined && /^\/[/*]/.test(head)) return JSON_SETTINGS;
  if (firstObject === undefined) {
    const hint = `if it is a configuration file, name its format with --format (${SETTING_FORMATS.join(', ')})`;
    throw new UsageError(`import: line 1 is not a JSON object; ${hint}`);
  }
  // Lines can also end with a carriage return alone.
  const kind = firstObject.isOneLine && !/\r(?!\n)/.test(head) ? 'lines' : 'objects';
  return format === undefined ? detectObjectLayout(from, firstObject, kind) : { kind };
}

/** Whether a JSON text is read as a configuration file even without `--format`. */
export async function isDetectedAsSettings(json: string): Promise<boolean> {
  try {
    return (await detectLayout('-', undefined, () => Readable.from([json]))).kind === 'settings';
  } catch (error) {
    if (error instanceof UsageError) return false;
    throw error;
  }
}

/** Whether text that was parsed as JSON settings is really an export, edited to have comments or trailing commas. */
export function isEditedExport(text: string, paths: ReadonlySet<string>): boolean {
  const isRecord =
    paths.has('key') && paths.has('value') && [...paths].every(name => RECORD_FIELDS.includes(name));
  const isEtcd = paths.has('kvs') && ETCD_HEADER_FIELDS.some(name => paths.has(`header/${name}`));
  return (isRecord || isEtcd) && tryParseObject(text) === undefined;
}

/** The first object of an input. */
interface FirstObject {
  /** Empty if the object is not strict JSON. */
  readonly fields: JsonRecord;
  readonly isOneLine: boolean;
  readonly isFollowedByObject: boolean;
}

async function readFirstObject(text: AsyncIterable<string>): Promise<FirstObject> {
  let first: FirstObject = { fields: {}, isOneLine: false, isFollowedByObject: false };
  let count = 0;
  try {
    for await (const object of jsonObjects(text)) {
      count += 1;
      if (count > 1) return { ...first, isFollowedByObject: true };
      const fields = tryParseObject(object.text) ?? {};
      first = { ...first, fields, isOneLine: !object.text.includes('\n') };
    }
  } catch (error) {
    // Leave syntax errors to the parser of the detected format; comments are errors only in an export.
    if (!(error instanceof UsageError)) throw error;
  }
  return first;
}

function isExport(firstObject: FirstObject | undefined, formatsByName: readonly SettingFormat[]): boolean {
  if (firstObject === undefined) return false;
  if (firstObject.isFollowedByObject) return true;
  const { key, value, lease: _, ...others } = firstObject.fields;
  if (typeof key !== 'string' || typeof value !== 'string') return false;
  // A single JSON object is also valid YAML, so treat it as an export only if it has no other fields.
  return formatsByName[0] !== 'yaml' || Object.keys(others).length === 0;
}

/** Distinguishes an export from a JSON configuration file, which may have settings named "key" and "value". */
function detectObjectLayout(from: string, firstObject: FirstObject, kind: 'lines' | 'objects'): InputLayout {
  const { key, value } = firstObject.fields;
  if (/^key,base64(?:,lease)?(?:,keyBase64)?$/.test(Object.keys(firstObject.fields).join()))
    throw new UsageError(
      'import: this is the output of export --base64, which is for other stores; export without --base64, which also keeps binary values',
    );
  if (key === undefined || value === undefined) return JSON_SETTINGS;
  const ignoredFields = Object.keys(firstObject.fields).filter(name => !RECORD_FIELDS.includes(name));
  if (firstObject.isFollowedByObject || ignoredFields.length === 0) return { kind };
  if (typeof key !== 'string' || typeof value !== 'string') return JSON_SETTINGS;
  // Scripts add fields such as "comment" to a record. A nested object suggests a section of a configuration file.
  const hasSection = ignoredFields.some(name => isObject(firstObject.fields[name]));
  if (!hasSection || key.startsWith('/') || /\.(?:ndjson|jsonl)(?:\.gz)?$/i.test(from))
    return { kind, ignoredFields };
  throw new UsageError(
    `import: ${from === '-' ? 'standard input' : from} has "key", "value" and a nested object: specify --format json to import each field, or --format raftline to import one key`,
  );
}

/** The key totals of an etcd response, whose fields may precede or follow the keys. Undefined for any other input. */
async function readEtcdTotals(
  head: string,
  text: TextReader,
  isEtcdRequested: boolean,
): Promise<EtcdTotals | undefined> {
  const [beforeKeys] = ETCD_LIST_START.exec(head) ?? [];
  let response: JsonRecord | undefined;
  if (beforeKeys === undefined) {
    response = head.startsWith('{') ? tryParseObject(head) : undefined;
    if (
      !hasOnlyFields(response, ETCD_EMPTY_RESPONSE_FIELDS) ||
      !hasOnlyFields(response?.header, ETCD_HEADER_FIELDS)
    )
      return undefined;
  } else {
    let tail = '';
    for await (const chunk of text()) tail = (tail + chunk).slice(-SNIFF_CHARS);
    response = tryParseObject(beforeKeys + tail.slice(tail.lastIndexOf(']')));
    // A truncated response is accepted here; the position of the error is reported when its keys are read.
    const hasHeader =
      response === undefined
        ? /"header"\s*:\s*\{/.test(beforeKeys)
        : hasOnlyFields(response.header, ETCD_HEADER_FIELDS) || 'revision' in Object(response.header);
    if (!hasHeader && !isEtcdRequested) return undefined;
  }
  const rev = Number(Object(response?.header).revision ?? 0);
  return { count: Number(response?.count ?? 0), hasMore: response?.more === true, rev };
}

function hasOnlyFields(value: unknown, names: readonly string[]): boolean {
  return (
    typeof value === 'object' && value !== null && Object.keys(value).every(name => names.includes(name))
  );
}

/** The start of the input, without leading whitespace. */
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
 * plain strings. Consul adds `flags` to each key, but scripts may omit it. Without it, the list is from Consul if every
 * value is base64-encoded text. Values such as `true` and `8080` are valid base64 too, but decode to binary data: if all
 * values are like that, the user must choose the format.
 */
async function detectListLayout(text: AsyncIterable<string>): Promise<'objects' | 'consul'> {
  let looksLikeBase64 = false;
  let isAmbiguous = false;
  for await (const object of jsonObjects(text)) {
    const item = tryParseObject(object.text);
    if (item === undefined) continue; // it is rejected when it is read
    if ('flags' in item || 'Flags' in item || 'Key' in item) return 'consul';
    const { value = null } = item;
    if (value === '') continue;
    if (value !== null) {
      if (typeof value !== 'string' || 'lease' in item) return 'objects';
      const unwrapped = value.replace(/\r?\n/g, '');
      const bytes = Buffer.from(unwrapped, 'base64');
      if (bytes.toString('base64') !== unwrapped) return 'objects';
      if (unwrapped === value || WRAPPED_BASE64.test(value)) isAmbiguous ||= !isUtf8(bytes);
      // A plain word with a trailing newline, as from `echo`, is more likely than base64-encoded binary data.
      else if (!isPrintable(bytes)) return 'objects';
    }
    looksLikeBase64 = true;
  }
  if (!isAmbiguous) return looksLikeBase64 ? 'consul' : 'objects';
  throw new UsageError(
    'import: the values of this list could be plain text, or base64 as from Consul: specify --format raftline or --format consul',
  );
}

function isPrintable(bytes: Buffer): boolean {
  return bytes.length > 0 && isUtf8(bytes) && !/[^\P{Cc}\t\r\n]/u.test(bytes.toString());
}

function tryParseObject(text: string): JsonRecord | undefined {
  return parseJson(text) as JsonRecord | undefined;
}
