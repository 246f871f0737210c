import { findInvisibleCharacter } from '../../src/text/json-fault.ts';
import { LIMITS } from '../../src/wire/limits.ts';
import { formatCount, quoteIfNeeded } from '../program/output.ts';
import {
  type ConfigDocument,
  type ConfigMap,
  type ConfigNode,
  checkDepth,
  Literal,
  type ParseOptions,
  type Parser,
  SettingsError,
} from './formats/tree.ts';

/*
 * Flattens a configuration file into names and string values. The parsers in `formats` are loaded on demand, and
 * preserve how a value was written: `007`, `1.10` and `no` do not become 7, 1.1 and false.
 */

export const SETTING_FORMATS = ['env', 'json', 'toml', 'yaml', 'properties', 'ini'] as const;
export type SettingFormat = (typeof SETTING_FORMATS)[number];

const PARSERS: Readonly<Record<SettingFormat, () => Promise<{ parse: Parser }>>> = {
  env: () => import('./formats/env.ts'),
  json: () => import('./formats/json.ts'),
  toml: () => import('./formats/toml.ts'),
  yaml: () => import('./formats/yaml.ts'),
  properties: () => import('./formats/properties.ts'),
  ini: () => import('./formats/ini.ts'),
};

/** The maximum size of a configuration file. The parsers need much more memory than the text itself. */
export const MAX_SETTINGS_CHARS = 1_048_576;
/** Alias expansion and repeated parent paths can make the result far larger than the file. */
const MAX_RESULT_CHARS = 64 * 1_048_576;
/** Charged per setting, so that the size limit also bounds the number of settings. */
const NAME_OVERHEAD_CHARS = 128;
const MAX_LISTED_ITEMS = 5;
/** Matches a Windows path such as `"C:\new"` in which the parser has expanded the backslash as an escape. */
const MANGLED_WINDOWS_PATH = /^[A-Za-z]:[\b\f\n\r\t]\w/;

/**
 * The formats that the name of a file suggests, the most likely one first. Empty if the content has to decide,
 * as for `.json`, which is also the extension of exports.
 */
export function settingFormatsOf(path: string): SettingFormat[] {
  const [stem, ...extensions] = (path.split(/[\\/]/).at(-1) ?? '').toLowerCase().split('.');
  const formats = extensions.map(extension =>
    SETTING_FORMATS.find(format => format === extension.replace(/^yml$/, 'yaml').replace(/^jsonc$/, 'json')),
  );
  const format = formats.findLast(candidate => candidate !== undefined);
  if (format === undefined) return [];
  // The suffix of `.env.SUFFIX` names a format or an environment. INI and properties come last: they accept any .env
  // file.
  if (stem === '' && formats[0] === 'env' && format !== 'env')
    return format === 'ini' || format === 'properties' ? ['env', format] : [format, 'env'];
  if (format === 'json') return [];
  // After another suffix, as in `shop.env.example`, the extension is only a hint.
  return formats.at(-1) === undefined ? [format, 'json'] : [format];
}

/**
 * The settings of a text, with their names as paths: `db: {host: x}` is `db/host`. A list is one setting, whose value
 * is the list as JSON. A setting that is null is omitted. Throws a SettingsError if the text is invalid or ambiguous.
 */
export async function parseSettings(
  text: string,
  format: SettingFormat,
  options: ParseOptions,
): Promise<Map<string, string>> {
  const { parse } = await PARSERS[format]();
  const normalised = text.replace(/\r\n?/g, '\n');
  let documents: ConfigDocument[];
  try {
    documents = parse(normalised, options);
  } catch (error) {
    // The parsers do not point out invisible characters.
    const needsHint = error instanceof SettingsError && !error.message.includes('invisible');
    const cause = needsHint ? findInvisibleCharacter(normalised) : undefined;
    throw cause === undefined ? error : new SettingsError(`${(error as Error).message}; ${cause}`);
  }
  const flattener = new Flattener();
  flattener.addMaps(selectDocuments(documents, options.documents), '', 0);
  const { settings, nullNames } = flattener;
  if (nullNames.length > 0)
    options.warn(
      `${formatCount(nullNames.length, 'null setting')} skipped: ${formatTruncatedList(nullNames)}`,
    );
  const paths = [...settings.keys()].filter(name => MANGLED_WINDOWS_PATH.test(settings.get(name) ?? ''));
  if (paths.length > 0)
    options.warn(
      `a backslash in a Windows path was read as an escape; write \\\\ or / in ${formatTruncatedList(paths)}`,
    );
  return settings;
}

function selectDocuments(documents: readonly ConfigDocument[], numbers?: readonly number[]): ConfigMap[] {
  if (numbers === undefined && documents.length > 1) {
    const lines = formatTruncatedList(documents.map(({ line }) => String(line)));
    throw new SettingsError(
      `it has ${documents.length} documents, at lines ${lines}; choose one with --document 1, or apply one over another with --document 1,2`,
    );
  }
  const selected = numbers?.map(number => {
    const document = documents[number - 1];
    if (document !== undefined) return document;
    throw new SettingsError(
      `it has ${formatCount(documents.length, 'document')}, so there is no document ${number}`,
    );
  });
  return (selected ?? documents).map(({ root }) => {
    if (root instanceof Map) return root;
    throw new SettingsError('the top level is not a mapping, so its values have no names to use as keys');
  });
}

function formatTruncatedList(items: readonly string[]): string {
  const omitted = items.length - MAX_LISTED_ITEMS;
  const listed = items.slice(0, MAX_LISTED_ITEMS).map(quoteIfNeeded).join(', ');
  return omitted > 0 ? `${listed} and ${omitted} more` : listed;
}

/** Collects the settings of a tree, with a limit on their total size. */
class Flattener {
  readonly settings = new Map<string, string>();
  readonly nullNames: string[] = [];
  #resultChars = 0;

  /** Adds the entries of maps. Nested maps are merged, and any other value replaces that of an earlier map. */
  addMaps(maps: readonly ConfigMap[], prefix: string, depth: number): void {
    checkDepth(depth);
    const layersByName = new Map<string, ConfigNode[]>();
    for (const map of maps)
      for (const [name, node] of map) {
        const layers = layersByName.get(name);
        // A YAML section whose settings are all commented out has no value, and overrides nothing.
        const isEmpty = node instanceof Literal && node.text === '';
        if (!(layers?.[0] instanceof Map && (node instanceof Map || isEmpty))) layersByName.set(name, [node]);
        else if (!isEmpty) layers.push(node);
      }
    for (const [name, layers] of layersByName) {
      this.#chargeChars(NAME_OVERHEAD_CHARS + prefix.length + name.length);
      // An empty name is an empty segment: `a: {"": x}` is `a/`. At the top level it would be the prefix itself.
      const path = prefix + name.replace(/^\/+|(?<!\/)\/+$/g, '');
      if (path === '') throw new SettingsError('a name at the top level is empty; rename it');
      const [node = null] = layers;
      if (node instanceof Map) this.addMaps(layers as ConfigMap[], `${path}/`, depth + 1);
      else if (node === null) this.nullNames.push(path);
      else if (this.settings.has(path))
        throw new SettingsError(`${quoteIfNeeded(path)} is defined twice; remove or rename one`);
      else this.settings.set(path, this.#toValue(node, path, depth));
    }
  }

  #toValue(node: string | Literal | ConfigNode[], path: string, depth: number): string {
    const value = Array.isArray(node)
      ? toJson(node, path, depth)
      : node instanceof Literal
        ? node.text
        : node;
    this.#chargeChars(value.length);
    return value;
  }

  #chargeChars(chars: number): void {
    this.#resultChars += chars;
    if (this.#resultChars > MAX_RESULT_CHARS)
      throw new SettingsError(
        `its keys and values expand to more than ${MAX_RESULT_CHARS} characters; split it`,
      );
  }
}

/** Serialises the list at `path`. Numbers keep their digits. */
function toJson(list: ConfigNode[], path: string, listDepth: number): string {
  const parts: string[] = [];
  let chars = 0;
  function append(part: string): void {
    parts.push(part);
    chars += part.length;
    if (chars > LIMITS.value)
      throw new SettingsError(
        `the list ${quoteIfNeeded(path)} exceeds the value limit of ${LIMITS.value} bytes`,
      );
  }
  function write(node: ConfigNode, depth: number): void {
    checkDepth(depth);
    if (node instanceof Literal) append(node.text || 'null');
    else if (node === null || typeof node === 'string') append(JSON.stringify(node));
    else {
      append(Array.isArray(node) ? '[' : '{');
      let isFirst = true;
      for (const [name, child] of node.entries()) {
        if (!isFirst) append(',');
        isFirst = false;
        if (typeof name === 'string') append(`${JSON.stringify(name)}:`);
        write(child, depth + 1);
      }
      append(Array.isArray(node) ? ']' : '}');
    }
  }
  write(list, listDepth);
  return parts.join('');
}
