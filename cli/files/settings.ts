import type { AST } from 'toml-eslint-parser';
import type { ScalarTag } from 'yaml';
import { describeJsonFault, findInvisibleCharacter } from '../../src/wire/json-fault.ts';
import { quoteIfNeeded } from '../program/output.ts';

/*
 * Flattens a configuration file into names and string values. Each parser is loaded on demand, and was chosen because
 * it preserves how a value was written: most parsers would turn `007`, `1.10` and `no` into 7, 1.1 and false, and
 * reformat dates.
 */

export const SETTING_FORMATS = ['env', 'json', 'toml', 'yaml', 'properties', 'ini'] as const;
export type SettingFormat = (typeof SETTING_FORMATS)[number];

/** Limited because the parsers need much more memory than the text. */
export const MAX_SETTINGS_CHARS = 1_048_576;
/** A YAML alias can contain itself. */
const MAX_NESTING_DEPTH = 64;

/** A number, `true`, `false` or `null` that stands without quotes, as it is written. */
class UnquotedScalar {
  static readonly #interned = new Map<string, UnquotedScalar>();
  readonly text: string;

  private constructor(text: string) {
    this.text = text;
  }

  /** Interned, because a scalar may be a key of a Map. */
  static of(text: string): UnquotedScalar {
    const bare = UnquotedScalar.#interned.get(text) ?? new UnquotedScalar(text);
    UnquotedScalar.#interned.set(text, bare);
    return bare;
  }
}

/** What JSON can write without quotes, and the other words for `null` in YAML. */
const UNQUOTED_SCALAR = /^(?:~|null|Null|NULL|true|false|-?(?:0|[1-9]\d*)(?:\.\d+)?(?:[eE][-+]?\d+)?)?$/;
const YAML_NULL = /^(?:~|null|Null|NULL)$/;

/** A parsed file: strings, lists and maps. */
type ConfigNode = string | UnquotedScalar | readonly ConfigNode[] | ConfigMap;
interface ConfigMap extends ReadonlyMap<ConfigNode, ConfigNode> {}

/** A file that cannot become settings. The message says where and why, and what to do. */
export class SettingsError extends Error {}

/** The format of a file by its name: `.env`, `prod.env`, `.env.local`, `site.yaml`. Undefined for other names. */
export function settingFormatOf(path: string): SettingFormat | undefined {
  const name = path.split(/[\\/]/).at(-1)?.toLowerCase() ?? '';
  if (/^\.env(\.|$)|\.env$/.test(name)) return 'env';
  const [, extension] = /\.(yaml|yml|toml|properties|ini)$/.exec(name) ?? [];
  return extension === 'yml' ? 'yaml' : (extension as SettingFormat | undefined);
}

/**
 * The settings of a text, with their names as paths: `db: {host: x}` is `db/host`. A list is one setting, whose value
 * is the list as JSON. Throws a SettingsError if the text has another format, or if a setting has no single meaning.
 */
export async function parseSettings(text: string, format: SettingFormat): Promise<Map<string, string>> {
  const settings = new Map<string, string>();
  for (const [path, value] of flattenSettings(await parse(text.replace(/\r\n?/g, '\n'), format), [])) {
    const name = path.map(part => part.replace(/^\/+|\/+$/g, '')).join('/');
    if (settings.has(name))
      throw new SettingsError(`${quoteIfNeeded(name)} is defined twice; remove or rename one`);
    settings.set(name, value);
  }
  return settings;
}

/** Adds a hint to a parse error if the text has an invisible character, which the parsers do not point out. */
async function parse(text: string, format: SettingFormat): Promise<ConfigNode> {
  try {
    return await PARSERS[format](text);
  } catch (error) {
    const cause = error instanceof SettingsError ? findInvisibleCharacter(text) : undefined;
    throw cause === undefined ? error : new SettingsError(`${(error as Error).message}; ${cause}`);
  }
}

const PARSERS: Readonly<Record<SettingFormat, (text: string) => Promise<ConfigNode>>> = {
  env: fromEnv,
  json: fromJson,
  toml: fromToml,
  yaml: text => fromYaml(text, true),
  properties: fromProperties,
  ini: fromIni,
};

function* flattenSettings(
  content: ConfigNode,
  path: readonly string[],
): Generator<[readonly string[], string]> {
  const name = quoteIfNeeded(path.join('/'));
  if (path.length > MAX_NESTING_DEPTH)
    throw new SettingsError(`${quoteIfNeeded(path[0] ?? '')} has too many levels`);
  if (content instanceof Map) {
    for (const [key, child] of content as ConfigMap) {
      const part = key instanceof UnquotedScalar ? key.text : key;
      if (typeof part !== 'string' || part.replaceAll('/', '') === '')
        throw new SettingsError(`a name ${path.length === 0 ? '' : `in ${name} `}is empty or not a string`);
      yield* flattenSettings(child, [...path, part]);
    }
  } else if (path.length === 0) {
    throw new SettingsError('it has no names, so its values cannot become keys; write NAME and value');
  } else if (content instanceof UnquotedScalar && YAML_NULL.test(content.text)) {
    throw new SettingsError(
      `${name} is null, which is not a string; write "" for an empty string, or remove it`,
    );
  } else yield [path, typeof content === 'string' ? content : jsonOf(content)];
}

/** A list or a bare value as JSON. Numbers keep their digits. */
function jsonOf(content: ConfigNode, depth = 0): string {
  if (depth > MAX_NESTING_DEPTH) throw new SettingsError('a list has too many levels');
  if (typeof content === 'string') return JSON.stringify(content);
  if (content instanceof UnquotedScalar)
    return depth > 0 && /^~?$|^null$/i.test(content.text) ? 'null' : content.text;
  if (!(content instanceof Map))
    return `[${(content as readonly ConfigNode[]).map(item => jsonOf(item, depth + 1)).join(',')}]`;
  const fields = [...(content as ConfigMap)].map(([key, child]) => {
    const name = key instanceof UnquotedScalar ? key.text : key;
    if (typeof name !== 'string') throw new SettingsError('a name in a list is not a string');
    return `${JSON.stringify(name)}:${jsonOf(child, depth + 1)}`;
  });
  return `{${fields.join(',')}}`;
}

async function fromJson(text: string): Promise<ConfigNode> {
  try {
    JSON.parse(text);
  } catch {
    throw new SettingsError(`it is not JSON${describeJsonFault(text)}`);
  }
  // JSON is YAML, too, and `JSON.parse` would lose digits and all but the last of two equal names.
  return fromYaml(text, false);
}

/** Hints for common YAML mistakes; the parser only names the rule. */
const YAML_HINTS: readonly (readonly [rule: RegExp, hint: string])[] = [
  [/^Implicit /, 'write NAME: VALUE, with a space after the colon'],
  [/^Nested mappings /, 'put a value with a colon in quotes, and indent the names of one level alike'],
  [/^Plain value cannot start /, 'put the value in quotes'],
];

async function fromYaml(text: string, merge: boolean): Promise<ConfigNode> {
  const { parseDocument } = await import('yaml');
  const bare: ScalarTag = {
    tag: 'tag:yaml.org,2002:null',
    default: true,
    test: UNQUOTED_SCALAR,
    resolve: raw => UnquotedScalar.of(raw),
  };
  // The failsafe schema has only strings; the others would convert numbers, dates and booleans.
  const document = parseDocument(text, { schema: 'failsafe', merge, customTags: tags => [...tags, bare] });
  const [problem] = [...document.errors, ...document.warnings];
  if (problem?.code === 'MULTIPLE_DOCS') {
    const line = problem.linePos?.[0].line;
    throw new SettingsError(`another document begins at line ${line}; save each as a file of its own`);
  }
  if (problem !== undefined) {
    const [, hint] = YAML_HINTS.find(([rule]) => rule.test(problem.message)) ?? [];
    const message = withoutSourceExcerpt(problem.message);
    throw new SettingsError(hint === undefined ? message : `${message}; ${hint}`);
  }
  try {
    return document.toJS({ mapAsMap: true }) ?? new Map();
  } catch (error) {
    throw new SettingsError((error as Error).message);
  }
}

/** The first line of a message. The others repeat a part of the file, which may be a password. */
function withoutSourceExcerpt(message: string): string {
  return message.split('\n', 1)[0]?.replace(/:$/, '') ?? '';
}

async function fromToml(text: string): Promise<ConfigNode> {
  const { parseTOML } = await import('toml-eslint-parser').catch(error => {
    // The package is an ES module, and the bundled program has to load it as CommonJS.
    if (error.code !== 'ERR_REQUIRE_ESM') throw error;
    throw new SettingsError(`Node.js ${process.versions.node} cannot load the parser; use 22.12 or later`);
  });
  let body: AST.TOMLTopLevelTable['body'];
  try {
    body = parseTOML(text).body[0].body;
  } catch (error) {
    const { message, lineNumber, column } = error as Error & { lineNumber?: number; column?: number };
    throw new SettingsError(`${message} at line ${lineNumber}, character ${(column ?? 0) + 1}`);
  }
  const root = new Map<string, ConfigNode>();
  for (const node of body) {
    if (node.type === 'TOMLKeyValue') setAtPath(root, tomlKeyPath(node.key), tomlContent(node.value, text));
    else {
      setAtPath(root, node.resolvedKey);
      for (const { key, value } of node.body)
        setAtPath(root, [...node.resolvedKey, ...tomlKeyPath(key)], tomlContent(value, text));
    }
  }
  return root;
}

function tomlKeyPath({ keys }: AST.TOMLKey): string[] {
  return keys.map(key => (key.type === 'TOMLBare' ? key.name : key.value));
}

function tomlContent(node: AST.TOMLContentNode, text: string): ConfigNode {
  if (node.type === 'TOMLArray') return node.elements.map(element => tomlContent(element, text));
  if (node.type === 'TOMLInlineTable') {
    const table = new Map<string, ConfigNode>();
    for (const { key, value } of node.body) setAtPath(table, tomlKeyPath(key), tomlContent(value, text));
    return table;
  }
  if (node.kind === 'string') return node.value;
  const raw = text.slice(...node.range);
  return UNQUOTED_SCALAR.test(raw) ? UnquotedScalar.of(raw) : raw;
}

/** Sets a value at a TOML path. A number in the path indexes an array of tables. */
function setAtPath(
  root: Map<string, ConfigNode>,
  path: readonly (string | number)[],
  content?: ConfigNode,
): void {
  let parent: Map<string, ConfigNode> | ConfigNode[] = root;
  for (const [index, part] of path.entries()) {
    const isLast = index === path.length - 1;
    const existing: ConfigNode | undefined = Array.isArray(parent)
      ? parent[part as number]
      : (parent as Map<string, ConfigNode>).get(part as string);
    const next: ConfigNode =
      isLast && content !== undefined
        ? content
        : (existing ?? (typeof path[index + 1] === 'number' ? [] : new Map<string, ConfigNode>()));
    if (Array.isArray(parent)) parent[part as number] = next;
    else (parent as Map<string, ConfigNode>).set(part as string, next);
    parent = next as Map<string, ConfigNode> | ConfigNode[];
  }
}

async function fromProperties(text: string): Promise<ConfigNode> {
  const { Properties } = await import('properties-file/parser');
  const settings = new Map<string, ConfigNode>();
  for (const { key, value, startingLineNumber } of new Properties(text).getProperties()) {
    // The dots of names such as `db.host` are levels, as in the other formats.
    const name = key.split('.').join('/');
    if (/^\[.*\]$/.test(`${key} ${value}`.trim()))
      throw new SettingsError(`line ${startingLineNumber} is a section of an INI file; use --format ini`);
    if (key === '' || key.split('.').includes(''))
      throw new SettingsError(`line ${startingLineNumber} has no complete name; write NAME=value`);
    if (settings.has(name))
      throw new SettingsError(
        `line ${startingLineNumber} sets ${quoteIfNeeded(key)} again; remove one of the two`,
      );
    settings.set(name, value);
  }
  return settings;
}

/** The name of a section, as in `[db]`. */
const INI_SECTION = /^\s*\[([^\]]*)\]\s*(?:[#;].*)?$/;
const INI_LINE = /^([^=:]*)=(.*)$/;
/** A value between quotes. A comment may follow. */
const INI_QUOTED = /^(["'])((?:(?!\1).)*)\1\s*(?:[#;].*)?$/;

/** INI has no standard, so syntax that parsers interpret differently is rejected. */
async function fromIni(text: string): Promise<ConfigNode> {
  const settings = new Map<string, ConfigNode>();
  let section = '';
  let indent = Number.POSITIVE_INFINITY;
  for (const [index, line] of text.split('\n').entries()) {
    const rejectLine = (reason: string) => {
      throw new SettingsError(`line ${index + 1} ${reason}`);
    };
    if (/^\s*(?:[#;]|$)/.test(line)) continue;
    const [, sectionName] = INI_SECTION.exec(line) ?? [];
    if (sectionName !== undefined) {
      if (sectionName.trim() === '') return rejectLine('has a section without a name; write a name');
      section = `${sectionName.trim()}/`;
      indent = Number.POSITIVE_INFINITY;
      continue;
    }
    // Trim afterwards: doing it in the regular expression would backtrack for minutes on thousands of spaces.
    const [name = '', raw = ''] = (INI_LINE.exec(line.trim()) ?? []).slice(1).map(part => part.trim());
    // Python continues a value on lines that are indented more than its name.
    if (line.search(/\S/) > indent)
      return rejectLine(
        'is indented, which continues the line before in some programs; write each value on one line',
      );
    if (name === '') return rejectLine('is not NAME = value; correct it, or write ; before it');
    indent = line.search(/\S/);
    const [, quote, quotedValue] = INI_QUOTED.exec(raw) ?? [];
    if (quotedValue === undefined && /^["']/.test(raw))
      return rejectLine('has no closing quote at the end of its value; put the whole value in quotes');
    if (quote === '"' && quotedValue?.includes('\\\\'))
      return rejectLine(
        'has \\\\ in a value, which programs read in different ways; use single quotes around it',
      );
    const [specialChar] = (quotedValue === undefined && /[#;]|\\$/.exec(raw)) || [];
    if (specialChar === '\\')
      return rejectLine('ends with \\, which continues the line in some programs; put the value in quotes');
    if (specialChar !== undefined)
      return rejectLine(
        `has a ${specialChar} in a value, which some programs take for a comment; put the value in quotes`,
      );
    if (settings.has(section + name))
      return rejectLine(`sets ${quoteIfNeeded(section + name)} again; remove one of the two`);
    settings.set(section + name, quotedValue ?? raw);
  }
  return settings;
}

/** A line that begins a setting: its name, and the quote that its value begins with. */
const ENV_LINE = /^\s*(?:export\s+)?([\w.-]+)\s*[=:]\s*(["'`]?)(.*)$/s;

async function fromEnv(text: string): Promise<ConfigNode> {
  const { parse } = await import('dotenv');
  const settings = new Map<string, ConfigNode>();
  const lines = text.split('\n');
  for (let index = 0; index < lines.length; index += 1) {
    const line = index + 1;
    const first = lines[index] ?? '';
    if (/^\s*(?:#|$)/.test(first)) continue;
    const rejectLine = (reason: string) => {
      throw new SettingsError(`line ${line} ${reason}`);
    };
    const [, name, quote, rest = ''] = ENV_LINE.exec(first) ?? [];
    if (name === undefined) return rejectLine('is not NAME=value; correct it, or write # before it');
    const setting = [first];
    // A value in quotes may have several lines.
    for (let part = rest; quote && !hasClosingQuote(part, quote); part = lines[index] ?? '') {
      index += 1;
      if (index === lines.length) return rejectLine('has a quote that is not closed; close it');
      setting.push(lines[index] ?? '');
    }
    // The library ignores what it does not understand, so each setting is given to it alone.
    const value = parse(setting.join('\n'))[name];
    if (value === undefined) return rejectLine('is not NAME=value; correct it, or write # before it');
    if (quote && hasClosingQuote(value, quote))
      return rejectLine('has text after the closing quote; put all of the value into the quotes');
    // Shells, Docker Compose and others remove the backslash, and the library keeps it.
    const [raw = ''] = (quote === '"' && /"(?:\\.|[^"\\])*/s.exec(setting.join('\n'))) || [];
    const [escaped] = /\\["$\\]/.exec(raw) ?? [];
    if (escaped !== undefined)
      return rejectLine(
        `has ${escaped} in a value, which programs read in different ways; use single quotes around it`,
      );
    if (!quote && first.split(/\s#/, 1)[0]?.includes('#'))
      return rejectLine(
        'has a # in a value, which some programs take for a comment; put the value in quotes',
      );
    if (settings.has(name)) return rejectLine(`sets ${name} again; remove one of the two`);
    settings.set(name, value);
  }
  return settings;
}

/** Whether a line has the closing quote of a value. A backslash has a meaning only in double quotes. */
function hasClosingQuote(part: string, quote: string): boolean {
  return (quote === "'" ? part : part.replace(/\\./g, '')).includes(quote);
}
