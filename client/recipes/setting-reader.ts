import type { HiddenKey } from '../../src/document/change.ts';
import { Document, type DocumentNode } from '../../src/document/document.ts';
import { directoryOutlinedBy, type OutlineLookup, outlinesIn } from '../../src/document/outline.ts';
import { ANY_SHAPE, readValue, trimName } from '../../src/document/shape.ts';
import { excerpt } from '../../src/wire/text.ts';
import type { Entry } from '../results.ts';
import { sortByKey } from './cached.ts';

/**
 * The part of a Standard Schema validator (https://standardschema.dev) that the client uses. Schemas of zod, valibot
 * and arktype implement it.
 */
export interface Validator<Value> {
  readonly '~standard': {
    readonly version: 1;
    readonly vendor: string;
    readonly validate: (value: unknown) => Validated<Value> | Promise<Validated<Value>>;
  };
}

type Validated<Value> =
  | { readonly value: Value; readonly issues?: undefined }
  | { readonly issues: readonly { readonly message: string }[] };

/** A key whose value is invalid for its setting. */
export interface SettingProblem {
  readonly name: string;
  readonly key: string;
  readonly message: string;
  /**
   * True if this process has not seen a valid value, and uses the default. False if it keeps the last valid value,
   * or uses that of an earlier layer.
   */
  readonly usesDefault?: boolean;
}

/** A prefix of the settings, with its current entries. */
export interface Layer {
  readonly prefix: string;
  readonly entries: ReadonlyMap<string, Entry>;
}

/** A place in the document of a layer. Paths consist of the names in the defaults, and `index` is that of the layer. */
interface Place {
  readonly index: number;
  readonly key: string;
  readonly path: string;
}

/** The layer that each stored part of a value came from, by path. */
type Sources = Map<string, number>;

/**
 * Derives the value of one setting from the documents of its layers (see src/document). The default supplies types and
 * missing values. Its properties are looked up directly, so that an update does not scan the entries.
 *
 * Each layer overrides the result of the earlier ones. A stored value replaces everything at its path, even if it is a
 * list or a JSON object. The keys below a path replace single properties.
 */
export class SettingReader {
  /** The problems found by the last `read`. */
  problems: SettingProblem[] = [];
  /** The keys that the last `read` ignored because an object is stored above them as one value. */
  hidden: HiddenKey[] = [];
  readonly #layers: readonly Layer[];
  readonly #name: string;
  readonly #defaultValue: unknown;
  readonly #validator: Validator<unknown> | undefined;
  /** The last successfully parsed value of each key. */
  readonly #lastParsed = new Map<string, unknown>();
  /** The outlines of each layer, as of the current `read`. */
  #outlines: OutlineLookup[] = [];
  /** The invalid keys that the current `read` has found. */
  #faults: (Place & { readonly problem: string })[] = [];
  /** `index` is that of the last layer that contributed. Undefined while the default applies. */
  #accepted: { readonly index: number; readonly value: unknown; readonly sources: Sources } | undefined;

  constructor(
    layers: readonly Layer[],
    name: string,
    defaultValue: unknown,
    validator: Validator<unknown> | undefined,
  ) {
    this.#layers = layers;
    this.#name = name;
    this.#defaultValue = defaultValue;
    this.#validator = validator;
  }

  /** The path of each stored part of the value, with the prefix of its layer. */
  get sources(): [path: string, prefix: string][] {
    return [...(this.#accepted?.sources ?? [])].map(([path, index]) => [path, this.#layer(index).prefix]);
  }

  /**
   * Returns the stored value, or the default if there is none. An invalid layer keeps its last valid value. If it has had
   * none, the earlier layers apply.
   */
  read(): unknown {
    this.#faults = [];
    this.hidden = [];
    this.#outlines = this.#layers.map(({ entries }) => outlinesIn(key => entries.get(key)?.value));
    const candidates: { place: Place; value: unknown; sources: Sources }[] = [];
    for (const [index, { prefix }] of this.#layers.entries()) {
      const below = candidates.at(-1) ?? { value: this.#defaultValue, sources: [] };
      const place = { index, key: this.#resolveKey(index, prefix, this.#name), path: this.#name };
      const sources: Sources = new Map(below.sources);
      for (const value of this.#overlay(place, this.#defaultValue, below.value, sources))
        candidates.push({ place, value, sources });
    }
    const previous = this.#accepted;
    this.#accepted = undefined;
    for (const { place, value, sources } of candidates.reverse()) {
      const isUnparsable = this.#faults.some(({ key }) => key === place.key);
      const checked = isUnparsable ? undefined : validate(value, this.#validator);
      if (checked !== undefined && 'value' in checked)
        this.#accepted = { index: place.index, value: checked.value, sources };
      else if (previous?.index === place.index) this.#accepted = previous;
      if (checked !== undefined && 'problem' in checked) this.#faults.push({ ...place, ...checked });
      if (this.#accepted !== undefined) break;
    }
    this.#reportFaults();
    return this.#accepted === undefined ? this.#defaultValue : this.#accepted.value;
  }

  #layer(index: number): Layer {
    return this.#layers[index] as Layer;
  }

  /**
   * The key that an outline lists for a name, or `parent + name` if the layer has data there. Otherwise the name loses its
   * outer slashes, as in `raftline import`.
   */
  #resolveKey(index: number, parent: string, name: string): string {
    for (const [path, member] of this.#outlines[index]?.(parent) ?? [])
      if (member.name === name) return parent + path;
    const key = parent + name;
    return trimName(name) === name || !isEmpty(this.#nodeAt(index, key)) ? key : parent + trimName(name);
  }

  /** Merges the last valid value at `place` over `below`. Returns `[result]`, or `[]` if there is no such value. */
  #overlay(place: Place, defaultValue: unknown, below: unknown, sources: Sources): unknown[] {
    const { index, key, path } = place;
    const text = this.#layer(index).entries.get(key)?.value ?? undefined;
    const members =
      text === undefined ? this.#overlayMembers(place, defaultValue, below, sources) : undefined;
    const result = members ?? this.#readValue(place, text, defaultValue);
    if (result === undefined) this.#lastParsed.delete(key);
    else if ('value' in result) this.#lastParsed.set(key, result.value);
    else this.#faults.push({ ...place, ...result });
    if (!this.#lastParsed.has(key)) return [];
    if (members === undefined) replaceSource(sources, path, index);
    return [this.#lastParsed.get(key)];
  }

  /** Undefined if the key has no text, and no outline says that it is null. */
  #readValue(
    { index, key }: Place,
    text: string | undefined,
    defaultValue: unknown,
  ): ParseResult | undefined {
    const node = this.#emptyDocument(index).nodeAt(key);
    const kind = kindOf(defaultValue);
    if (text === undefined) {
      if (!node.isKeylessNull || !isEmpty(this.#nodeAt(index, key))) return undefined;
      return kind === 'null' ? { value: null } : { problem: 'is null' };
    }
    if (kind === 'object') this.#noteHiddenKeys(index, key);
    node.text = text;
    if (node.isExact && kind === 'null') return { value: node.toJSON() };
    const isYamlNumber = node.type === 'yaml' && typeof defaultValue === 'number';
    return parseLikeDefault(isYamlNumber ? String(node.toJSON()) : text, defaultValue);
  }

  #noteHiddenKeys(index: number, hiddenBy: string): void {
    const pending = [...(this.#nodeAt(index, hiddenBy).members?.values() ?? [])];
    for (const { key, text, members } of pending) {
      if (text !== undefined) this.hidden.push({ key, hiddenBy });
      for (const member of members?.values() ?? []) pending.push(member);
    }
  }

  /** Undefined if nothing is stored below the key. */
  #overlayMembers(
    { index, key, path }: Place,
    defaultValue: unknown,
    below: unknown,
    sources: Sources,
  ): ParseResult | undefined {
    const directory = `${key.slice(this.#layer(index).prefix.length)}/`;
    const isExact = this.#layers.some(
      ({ prefix }, other) => other <= index && this.#outlines[other]?.(prefix + directory) !== undefined,
    );
    const kind = kindOf(defaultValue);
    if (kind !== 'object' && !(kind === 'null' && isExact)) return undefined;
    const declared = Object.entries(defaultValue ?? {});
    if (declared.length === 0) {
      const node = this.#nodeAt(index, key);
      return isEmpty(node)
        ? undefined
        : { value: overlayNode(node, below, path, { index, sources, isExact }) };
    }
    const members = membersOf(kindOf(below) === 'object' ? below : defaultValue);
    const stored = declared.flatMap(([name, fallback]) => {
      const member = { index, key: this.#resolveKey(index, `${key}/`, name), path: `${path}/${name}` };
      return this.#overlay(member, fallback, members.get(name), sources).map(value => [name, value] as const);
    });
    return stored.length === 0 ? undefined : { value: Object.fromEntries([...members, ...stored]) };
  }

  #emptyDocument(index: number): Document {
    return new Document(this.#layer(index).prefix, ANY_SHAPE, this.#outlines[index]);
  }

  /** The node of a key, with everything below it. */
  #nodeAt(index: number, key: string): DocumentNode {
    const prefix = `${key}/`;
    const document = this.#emptyDocument(index);
    const entries = [...this.#layer(index).entries.values()].filter(
      entry => entry.key === key || entry.key.startsWith(prefix),
    );
    for (const entry of sortByKey(entries)) document.add(entry.key, entry.value ?? '');
    return document.nodeAt(key);
  }

  /** Says what is used instead of each invalid key. A key that a later layer overrides has no effect, and is left out. */
  #reportFaults(): void {
    const sources = [...(this.#accepted?.sources ?? [])];
    this.problems = this.#faults.flatMap(({ index, key, path, problem }) => {
      if (sources.some(([other, source]) => source > index && isWithin(path, other))) return [];
      const related = sources.filter(([other]) => isWithin(path, other) || isWithin(other, path));
      const source = related.reduce((max, [, other]) => (other <= index ? Math.max(max, other) : max), -1);
      const usesDefault = source < 0;
      let consequence = usesDefault ? 'uses its default' : 'keeps its last value';
      if (!usesDefault && source < index)
        consequence = `uses the value in ${excerpt(this.#layer(source).prefix)}`;
      const message = `${excerpt(key)} ${problem}: the setting ${consequence}`;
      return [{ name: this.#name, key, message, usesDefault }];
    });
  }
}

/** Whether a change at this path can affect a setting with another name: it is an outline, or its name is escaped. */
export function mayAffectAnySetting(path: string): boolean {
  return directoryOutlinedBy(path) !== undefined || /^[^/]*%/.test(path);
}

function isEmpty({ text, members }: DocumentNode): boolean {
  return text === undefined && members === undefined;
}

function isWithin(path: string, ancestor: string): boolean {
  return path === ancestor || path.startsWith(`${ancestor}/`);
}

function replaceSource(sources: Sources, path: string, index: number): void {
  for (const other of sources.keys()) if (isWithin(other, path)) sources.delete(other);
  sources.set(path, index);
}

function membersOf(value: unknown): Map<string, unknown> {
  return new Map(kindOf(value) === 'object' ? Object.entries(value as object) : []);
}

interface Overlay {
  readonly index: number;
  readonly sources: Sources;
  /** Whether this layer or an earlier one has an outline for the setting. */
  readonly isExact: boolean;
}

/** Merges the keys under a setting whose default has no properties. Without outlines, they are nested maps of strings. */
function overlayNode(node: DocumentNode, below: unknown, path: string, overlay: Overlay): unknown {
  const { index, sources } = overlay;
  const isObjectBelow = kindOf(below) === 'object';
  if (node.text !== undefined || node.isKeylessNull) {
    // `replaceSource` scans all sources, so call it only for an object, which alone can have sources below it.
    if (isObjectBelow) replaceSource(sources, path, index);
    else sources.set(path, index);
    if (node.isTyped || node.text === undefined) return node.toJSON();
    const hasTypes = (overlay.isExact || node.isExact) && typeof below !== 'string';
    return hasTypes ? readValue(node.text, undefined) : node.text;
  }
  if (!isObjectBelow) sources.delete(path);
  const members = membersOf(below);
  for (const [name, member] of node.members ?? [])
    members.set(name, overlayNode(member, members.get(name), `${path}/${name}`, overlay));
  return Object.fromEntries(members);
}

type ParseResult = { readonly value: unknown } | { readonly problem: string };

const BOOLEAN_WORDS: ReadonlyMap<string, boolean> = new Map([
  ['true', true],
  ['yes', true],
  ['on', true],
  ['1', true],
  ['false', false],
  ['no', false],
  ['off', false],
  ['0', false],
]);

function validate(value: unknown, validator: Validator<unknown> | undefined): ParseResult {
  if (validator === undefined) return { value };
  try {
    const result = validator['~standard'].validate(value);
    if (result instanceof Promise) {
      result.catch(() => {});
      return { problem: 'cannot be checked: its validator is asynchronous, and must not be' };
    }
    if (result.issues === undefined) return { value: result.value };
    return { problem: `is not valid (${result.issues.map(({ message }) => message).join('; ')})` };
  } catch (error) {
    return { problem: `cannot be checked: its validator has thrown ${error}` };
  }
}

function parseLikeDefault(text: string, defaultValue: unknown): ParseResult {
  if (typeof defaultValue === 'string') return { value: text };
  const trimmed = text.trim();
  if (typeof defaultValue === 'number') {
    const value = Number(trimmed);
    return trimmed !== '' && Number.isFinite(value) ? { value } : { problem: 'is not a number' };
  }
  if (typeof defaultValue === 'boolean') {
    const value = BOOLEAN_WORDS.get(trimmed.toLowerCase());
    return value === undefined ? { problem: 'is neither true nor false' } : { value };
  }
  let value: unknown;
  try {
    value = JSON.parse(text);
  } catch {
    return { problem: 'is not JSON' };
  }
  // The value must have the same JSON type as the default, unless the default is null.
  const kind = kindOf(defaultValue);
  return kind === 'null' || kindOf(value) === kind
    ? { value }
    : { problem: `is not ${KIND_DESCRIPTIONS[kind]}` };
}

const KIND_DESCRIPTIONS = {
  array: 'a JSON array',
  object: 'a JSON object',
  null: 'null',
  other: 'of the right kind',
};

function kindOf(value: unknown): keyof typeof KIND_DESCRIPTIONS {
  if (value === null || value === undefined) return 'null';
  if (Array.isArray(value)) return 'array';
  return typeof value === 'object' ? 'object' : 'other';
}
