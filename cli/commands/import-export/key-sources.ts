import { statSync } from 'node:fs';
import { Readable } from 'node:stream';
import type { ConfigurationFile } from '../../../client/tooling/import/import-planner.ts';
import { hasOutlineName } from '../../../config/document/listing.ts';
import { KEPT_VALUE } from '../../../config/document/sensitive.ts';
import { gunzipIfNeeded } from '../../../server/disk/backup-file.ts';
import { decodeText, textLines } from '../../../src/files/text-stream.ts';
import { RaftlineError } from '../../../src/wire/errors.ts';
import { key as keyField, value as valueField } from '../../../src/wire/fields.ts';
import { LARGE_LIMITS, LIMITS } from '../../../src/wire/limits.ts';
import {
  MAX_SETTINGS_CHARS,
  parseSettings,
  readIfLatin1,
  type SettingFormat,
  type SettingsOptions,
  settingFormatsOf,
} from '../../formats/settings.ts';
import { formatTruncatedList, SettingsError } from '../../formats/tree.ts';
import { directoryPrefix, joinKey, keyPrefix } from '../../options/prefix.ts';
import { UsageError } from '../../program/command-spec.ts';
import { quoteIfNeeded } from '../../program/output.ts';
import { consulItems, type ExportedItem, etcdItems, lineItems, objectItems } from './exported-items.ts';
import { detectLayout, type Format, isEditedExport } from './input-layout.ts';
import { readKeyFiles } from './key-directory.ts';
import { RepeatableInput } from './repeatable-input.ts';

/** An indented `name: value` or the start of a block scalar. The .env parser would accept and misread both. */
const NESTED_YAML = /^[ \t]+[\w.-]+:\s|^[\w.-]+:[ \t]+[|>][-+\d]*[ \t]*(?:#.*)?$/m;

/** A key-value pair read from an import source. */
export interface SourceItem {
  readonly key: string;
  /** Undefined if a file cannot be imported. */
  readonly value: string | undefined;
  /** Why the file cannot be imported. */
  readonly fault?: string;
  /** Leased keys are skipped, because their imported copies would never expire. */
  readonly isLeased?: boolean;
  /** The value is masked in the source, so the key keeps its stored value. */
  readonly isKept?: boolean;
}

/** The keys to import, which can be iterated repeatedly. Only configuration files are held in memory. */
export interface KeySource {
  readonly name: string;
  /**
   * The prefix under which --prune removes keys that the source lacks. Undefined for an export, which cannot be pruned.
   */
  readonly prefix: string | undefined;
  /** True for the JSON lines of `raftline export`, also if a tool such as jq has reformatted them. */
  readonly isExport?: boolean;
  /** True for an empty file or pipe, which is typically the output of a failed command. */
  readonly isZeroBytes: boolean;
  /** The revision of the etcd cluster that the keys come from, if they do. */
  readonly etcdRev?: number;
  /** Warnings about the input. The set is complete only after the input has been read. */
  readonly warnings: ReadonlySet<string>;
  /** Set for a configuration file. It is complete only after the input has been read. */
  readonly file?: ConfigurationFile;
  read(): AsyncIterable<SourceItem>;
  /** Makes the next `read` convert a configuration file again, since its keys depend on the stored ones. */
  reparse?(): void;
  close(): Promise<void>;
}

export interface SourceOptions {
  /** Prepended to each key. */
  readonly prefix: string | undefined;
  /** Undefined to detect the format. */
  readonly format: Format | undefined;
  /** The documents to read from a configuration file that has several. */
  readonly documents: readonly number[] | undefined;
  /** The Spring profiles that choose those documents. */
  readonly profiles?: readonly string[] | undefined;
  /** Whether the files of a directory are binary data. */
  readonly asBytes?: boolean;
  /** What the policies say about the document of a prefix. It is called only for a configuration file. */
  readonly rulesOf?: (prefix: string) => Promise<Pick<SettingsOptions, 'shape' | 'isMasked'>>;
  readonly prunes?: boolean;
  readonly hasEmptyStrings?: boolean;
  /** `SettingsOptions.readStored` for a prefix. */
  readonly readStored?: (prefix: string, segments: readonly string[]) => Promise<ReadonlyMap<string, string>>;
}

/** Opens a file, standard input (`-`), or a directory. */
export async function openSource(from: string, options: SourceOptions): Promise<KeySource> {
  if (from === '-' || !statSync(from).isDirectory()) {
    if (options.asBytes)
      throw new UsageError(
        'import: --bytes applies only to a directory; for one file, use set KEY - --bytes < FILE',
      );
    const input = await RepeatableInput.open(from);
    return fileSource(from, input, options).catch(async error => {
      await input.close();
      throw error;
    });
  }
  const flag = options.format === undefined ? selectionFlagOf(options) : '--format';
  if (flag !== undefined)
    throw new UsageError(`import: ${flag} applies only to a file; each file of a directory is a value`);
  return directorySource(from, directoryPrefix(options.prefix ?? '/'), options.asBytes === true);
}

/** The flag that chooses documents, if there is one. */
function selectionFlagOf({ documents, profiles }: SourceOptions): string | undefined {
  if (profiles !== undefined) return '--profile';
  return documents === undefined ? undefined : '--document';
}

async function fileSource(from: string, input: RepeatableInput, options: SourceOptions): Promise<KeySource> {
  const name = from === '-' ? 'standard input' : from;
  const bytes = () => decompress(input, name);
  const warnings = new Set<string>();
  const isProperties = (options.format ?? settingFormatsOf(from)[0]) === 'properties';
  const latin1 = isProperties ? await readIfLatin1(bytes()) : undefined;
  if (latin1 !== undefined) warnings.add('it is not UTF-8, so it is read as ISO 8859-1, as in Java');
  const text = () => (latin1 === undefined ? decodeText(bytes(), name) : Readable.from([latin1]));
  const layout = await detectLayout(from, options.format, text);
  const isSettings = layout.kind === 'settings';
  const flag = selectionFlagOf(options);
  if (!isSettings && flag !== undefined)
    throw new UsageError(`import: ${flag} applies only to a configuration file`);
  const prefix = options.prefix ?? (isSettings ? '/' : '');
  if ('ignoredFields' in layout)
    warnings.add(
      `fields other than "key" and "value" are ignored, such as ${quoteIfNeeded(layout.ignoredFields?.[0] ?? '')}; --format json imports each field`,
    );
  let settings: ReadonlyMap<string, string> | undefined;
  const segments = new Set<string>();

  async function* items(): AsyncGenerator<ExportedItem> {
    switch (layout.kind) {
      case 'lines':
        return yield* lineItems(textLines(bytes(), name, LARGE_LIMITS.line));
      case 'objects':
        return yield* objectItems(text());
      case 'consul':
        return yield* consulItems(text(), message => warnings.add(message));
      case 'etcd':
        return yield* etcdItems(text(), layout, message => warnings.add(message));
      case 'settings':
        settings ??= await readSettings(text(), name, layout.formats, options, warnings, {
          ...(await options.rulesOf?.(keyPrefix(prefix))),
          prunes: options.prunes,
          hasEmptyStrings: options.hasEmptyStrings,
          async readStored(names) {
            for (const name of names) segments.add(name);
            return (await options.readStored?.(keyPrefix(prefix), names)) ?? new Map();
          },
        });
        for (const [key, value] of settings)
          yield { location: quoteIfNeeded(key.slice(0, LIMITS.key)), key, value };
    }
  }
  return {
    name,
    prefix: isSettings ? prefix : undefined,
    isExport: layout.kind === 'lines' || layout.kind === 'objects',
    isZeroBytes: await isEmpty(bytes()),
    ...(layout.kind === 'etcd' && { etcdRev: layout.rev }),
    warnings,
    ...(isSettings && { file: { segments, isProperties } }),
    async *read() {
      for await (const { location, key, value, isLeased = false } of items())
        yield validateItem(
          { key: joinKey(prefix, key), value, isLeased, isKept: isSettings && value === KEPT_VALUE },
          location,
        );
    },
    reparse() {
      settings = undefined;
    },
    close: () => input.close(),
  };
}

/** Parses a configuration file with each candidate format in turn. If all fail, reports the error of `formats[0]`. */
async function readSettings(
  chunks: AsyncIterable<string>,
  name: string,
  formats: readonly SettingFormat[],
  { documents, profiles, format: chosenFormat }: SourceOptions,
  warnings: Set<string>,
  destination: Omit<SettingsOptions, 'warn'>,
): Promise<Map<string, string>> {
  let text = '';
  for await (const chunk of chunks) {
    text += chunk;
    if (text.length > MAX_SETTINGS_CHARS)
      throw new UsageError(
        `import: ${name} exceeds the limit of ${MAX_SETTINGS_CHARS} characters for a configuration file; split it, or convert it to JSON lines`,
      );
  }
  // A file named `.env.toml` may be valid in both formats. Try .env first: TOML would nest `a.b` and parse `[1, 2]`.
  const prefersEnv = formats.includes('env') && !NESTED_YAML.test(text);
  let primaryError: UsageError | undefined;
  for (const format of prefersEnv ? new Set(['env', ...formats] as const) : formats) {
    try {
      const settings = await parseSettings(text, format, {
        ...destination,
        documents,
        profiles,
        warn: message => warnings.add(message),
      });
      const paths = [...settings.keys()].filter(path => !hasOutlineName(path));
      const lowerCase = format === 'env' ? paths.filter(path => /[a-z]/.test(path)) : [];
      if (lowerCase.length > 0)
        warnings.add(
          `env changes names to upper case; run it with --keep-case for ${formatTruncatedList(lowerCase)}`,
        );
      if (format !== 'json' || chosenFormat !== undefined || !isEditedExport(text, new Set(paths)))
        return settings;
      throw new UsageError(
        `import: ${name} looks like an export, which cannot have comments or trailing commas; remove them, or specify --format json`,
      );
    } catch (error) {
      if (!(error instanceof SettingsError)) throw error;
      if (format === formats[0])
        primaryError = new UsageError(`import: ${name} cannot be read as ${format}: ${error.message}`);
      warnings.clear();
    }
  }
  throw primaryError;
}

async function isEmpty(chunks: AsyncIterable<Buffer>): Promise<boolean> {
  for await (const chunk of chunks) if (chunk.length > 0) return false;
  return true;
}

async function* decompress(input: RepeatableInput, name: string): AsyncGenerator<Buffer> {
  try {
    yield* gunzipIfNeeded(input.read());
  } catch (error) {
    const { code = '', message } = error as NodeJS.ErrnoException;
    throw code.startsWith('Z_')
      ? new UsageError(`import: ${name} is a corrupt gzip file: ${message}; copy it again`)
      : error;
  }
}

function directorySource(directory: string, prefix: string, asBytes: boolean): KeySource {
  return {
    name: directory,
    prefix,
    isZeroBytes: false,
    warnings: new Set(),
    async *read() {
      for (const { path, ...item } of readKeyFiles(directory, asBytes))
        yield validateItem({ ...item, key: prefix + path }, path);
    },
    async close() {},
  };
}

/** Throws if a node would reject this key or value. */
function validateItem(item: SourceItem, location: string): SourceItem {
  try {
    keyField.check(item.key, 'key', Number.POSITIVE_INFINITY);
    if (item.value !== undefined) valueField.check(item.value, 'value', 0, true);
    return item;
  } catch (error) {
    if (!(error instanceof RaftlineError)) throw error;
    throw new UsageError(`import: ${location}: ${error.message} (${error.code})`);
  }
}
