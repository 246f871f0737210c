/*
 * The reading half of the configuration engine. `settings`, `env`, `render`, `export` and the console format what
 * `read` returns.
 *
 * - `reading/typed-layer.ts` gives each layer the names and types of the others, so a canary sees what its promotion gives.
 * - `reading/precedence.ts` decides which layer wins at a path.
 * - This file interprets the winning texts, with the options in which readers differ.
 *
 * Ciphertext is an ordinary string here. A reader finds the secrets in its result, has those decrypted, and reads again.
 */
import { partitionPoint } from '../collections/partition-point.ts';
import { flatten } from '../document/flatten.ts';
import { isJsonObject } from '../document/json-members.ts';
import { directoryOutlinedBy, isOutline } from '../document/outline.ts';
import { readValue } from '../document/shape.ts';
import {
  type ConfigNode,
  checkDepth,
  type JsonParser,
  Literal,
  parsePlainJson,
  treeOf,
  unlessTooComplex,
  unquotedValue,
} from '../document/tree.ts';
import { type Member, membersOf } from './read-member.ts';
import { overlappingKeysOf } from './read-overlaps.ts';
import { Place, type StoredValue } from './reading/precedence.ts';
import { type Layer, type LayerEntry, LayerReader } from './reading/typed-layer.ts';
import { isArmoured } from './secrets.ts';

export interface ReadOptions {
  /**
   * What becomes of `db/host` if `db` has a value.
   * - `hidden`: the reader does not see it.
   * - `kept`: the reader sees both. Only an exact null of a later layer removes it.
   * - `kept-unless-exact`: it is hidden only in an exact document.
   * - `kept-below-scalar`: it is kept below a string, a number or a boolean that was not imported exactly, as a logger
   *   keeps its children.
   */
  readonly keysBelowValue: 'hidden' | 'kept' | 'kept-unless-exact' | 'kept-below-scalar';
  /**
   * How a text is read outside exact documents.
   * - `text`: as a string.
   * - `json`: as JSON, if it is valid and the schema allows its type.
   * - `reimportable`: as JSON only if an import would store the same text again. A JSON object stays a string.
   */
  readonly plainValues: 'text' | 'json' | 'reimportable';
  /** Whether the members of an exact object without a recorded order are sorted by name, and not by key. */
  readonly sortsNames: boolean;
  /** Whether a document that is too deep for a file is an error. */
  readonly limitsDepth: boolean;
}

/** Every difference between the readers. Each was released, so applications depend on it. */
// biome-ignore format: a table
export const READERS = {
  settings:   { keysBelowValue: 'hidden',            plainValues: 'text',         sortsNames: false, limitsDepth: false },
  env:        { keysBelowValue: 'kept',              plainValues: 'text',         sortsNames: false, limitsDepth: false },
  template:   { keysBelowValue: 'kept',              plainValues: 'text',         sortsNames: false, limitsDepth: false },
  render:     { keysBelowValue: 'hidden',            plainValues: 'json',         sortsNames: false, limitsDepth: true },
  properties: { keysBelowValue: 'kept-below-scalar', plainValues: 'json',         sortsNames: false, limitsDepth: false },
  export:     { keysBelowValue: 'kept-unless-exact', plainValues: 'reimportable', sortsNames: true,  limitsDepth: false },
} as const satisfies Record<string, ReadOptions>;

/** A key of a layer. */
export interface LayerValue {
  readonly prefix: string;
  readonly layerIndex: number;
  readonly key: string;
  readonly text: string;
}

/** What takes the place of a key in the document. */
interface Hider {
  readonly key: string;
  readonly isNull: boolean;
}

/** Reads layers, lowest first. The result is computed on demand, so their entries must not change while it is used. */
export function read(layers: readonly Layer[], options: ReadOptions, parseJson = parsePlainJson): Reading {
  return new Reading(layers, options, parseJson);
}

/** Of entries with the same key, the last counts. A sorted array takes a fifth of the memory of a `Map`. */
export function layerOf(prefix: string, entries: Iterable<LayerEntry>, shape?: Layer['shape']): Layer {
  const sorted = [...entries]
    .sort((a, b) => (a.key < b.key ? -1 : Number(a.key > b.key)))
    .filter(({ key }, index, all) => key !== all[index + 1]?.key);
  const get = (key: string): LayerEntry | undefined => {
    const entry = sorted[partitionPoint(0, sorted.length, index => (sorted[index] as LayerEntry).key < key)];
    return entry?.key === key ? entry : undefined;
  };
  return { prefix, entries: { get, values: () => sorted }, shape };
}

/** Whether a key only describes the structure of a document, and so is no value that could be shown or masked. */
export function isStructure(key: string, text: string | null): boolean {
  return isOutline(key, text);
}

/** Whether a change at this path can affect a member with another name: it is an outline, or its name is escaped. */
export function mayAffectAnyMember(path: string): boolean {
  return directoryOutlinedBy(path) !== undefined || /^[^/]*%/.test(path);
}

export class Reading {
  /** For a reader that looks members up by name. */
  readonly root: Place;
  readonly #sources: readonly Layer[];
  readonly #layers: readonly LayerReader[];
  readonly #options: ReadOptions;
  readonly #parseJson: JsonParser;
  #hiders: readonly Map<string, Hider>[] | undefined;

  constructor(layers: readonly Layer[], options: ReadOptions, parseJson: JsonParser) {
    this.#sources = layers;
    this.#layers = LayerReader.stackOf(layers);
    this.root = Place.rootOf(this.#layers);
    this.#options = options;
    this.#parseJson = parseJson;
  }

  get layerCount(): number {
    return this.#layers.length;
  }

  /** The merged document. Throws a `DocumentError` if it is nested too deeply. */
  document(): Member {
    return this.objectAt(this.root);
  }

  /**
   * The members at a place, merged over those of `inherited`. `isExact` says in which layers all their values have
   * types, including those of new objects, which have no outline yet.
   */
  objectAt(place: Place, inherited?: Member, isExact = (_layerIndex: number): boolean => false): Member {
    const members = this.#mergeMembers(place, inherited, isExact, 0);
    for (const layer of this.#layers) layer.forgetSubtrees();
    return { members };
  }

  /**
   * The keys of all layers that the reader sees, lowest layer first. It includes those that a later layer overrides, so
   * a reader that has its own names for keys must let the last one win.
   */
  *values(): Generator<LayerValue, void> {
    const keepsHidden = this.#options.keysBelowValue === 'kept';
    for (const layer of this.#layers) {
      const { prefix, index: layerIndex } = layer;
      // No null is above the last layer, which spares a reader of one layer the building of its document.
      const seesAll = keepsHidden && layerIndex === this.#layers.length - 1;
      for (const { key, value } of valuesInOrder(layer)) {
        const hider = seesAll ? undefined : this.#hidersIn(layerIndex).get(key);
        if (hider === undefined || (keepsHidden && !hider.isNull))
          yield { prefix, layerIndex, key, text: value ?? '' };
      }
    }
  }

  /**
   * The keys of a layer that the document lacks, each with the key that takes its place. It may leave out a key that a
   * later layer simply has too.
   */
  hiddenKeys(layerIndex = 0): Map<string, string> {
    const hidden = new Map<string, string>();
    for (const [key, hider] of this.#hidersIn(layerIndex)) hidden.set(key, hider.key);
    return hidden;
  }

  // ---- The document ----

  #mergeMembers(
    place: Place,
    inherited: Member | undefined,
    isExact: (layerIndex: number) => boolean,
    depth: number,
  ): Map<string, Member> {
    if (this.#options.limitsDepth) checkDepth(depth);
    const members = membersOf(inherited);
    for (const [name, member] of place.members(this.#options.sortsNames))
      members.set(name, this.#merge(member, members.get(name), isExact, depth));
    return members;
  }

  #merge(
    place: Place,
    inherited: Member | undefined,
    isExact: (layerIndex: number) => boolean,
    depth: number,
  ): Member {
    const { value: source, above } = place;
    if (source === undefined) return { members: this.#mergeMembers(place, inherited, isExact, depth + 1) };
    const value = this.#interpret(source, inherited, isExact(source.layer.index), depth);
    if (this.#keepsKeysBelow(source)) {
      const rest = place.withoutValue;
      if (rest.lastObject === undefined) return { value, source };
      const { members } = this.#merge(rest, inherited, isExact, depth);
      return members === undefined ? { value, source } : { value, source, members };
    }
    if (above.lastObject === undefined) return { value, source };
    const members = this.#mergeMembers(above, { value, source }, isExact, depth + 1);
    return { members, base: value instanceof Map || maySealObject(source) ? source : undefined };
  }

  #keepsKeysBelow(source: StoredValue): boolean {
    const { layer, key, text, node } = source;
    if (text === undefined) return false;
    const { keysBelowValue } = this.#options;
    if (keysBelowValue === 'kept-unless-exact') return !node.isExact;
    if (keysBelowValue !== 'kept-below-scalar' || layer.describes(key)) return false;
    const value = node.valueTree(this.#parseJson);
    return typeof value === 'string' || value instanceof Literal;
  }

  #interpret(
    source: StoredValue,
    inherited: Member | undefined,
    isExact: boolean,
    depth: number,
  ): ConfigNode {
    const { text, node } = source;
    const { plainValues } = this.#options;
    if (text === undefined || node.isTyped || plainValues === 'json') return node.valueTree(this.#parseJson);
    if (plainValues === 'reimportable')
      return node.isExact ? node.valueTree(this.#parseJson) : this.#reimportable(text, source, depth);
    // A member of a JSON object has no outline to say that it is a string.
    const isJson = (isExact || node.isExact) && typeof inherited?.value !== 'string';
    return isJson ? node.valueTree(this.#parseJson) : text;
  }

  /** Converts a text to a number, boolean, list or empty value only if `flatten` would return the same text. */
  #reimportable(text: string, { node: { shape } }: StoredValue, depth: number): ConfigNode {
    const value = readValue(text, shape.types);
    if (typeof value === 'string') return text;
    if (text === 'null' && shape.whenEmpty('null') === 'store') return null;
    if (text === '{}' && shape.whenEmpty('object') === 'store') return new Map();
    if (!Array.isArray(value)) return unquotedValue(text);
    const list = unlessTooComplex(() => {
      // Throws unless the list fits at this depth of a file, whose parser counts two more levels.
      treeOf(value, depth + 2);
      const items = this.#parseJson(text);
      return flatten([new Map([['list', items]])]).values.get('list') === text ? items : undefined;
    });
    return list ?? text;
  }

  // ---- Hidden keys ----

  #hidersIn(layerIndex: number): ReadonlyMap<string, Hider> {
    this.#hiders ??= this.#findHiders();
    return this.#hiders[layerIndex] as Map<string, Hider>;
  }

  #findHiders(): Map<string, Hider>[] {
    const hiders = this.#layers.map(() => new Map<string, Hider>());
    const visit = (place: Place, outer: Hider | undefined): void => {
      const { value, above } = place;
      for (const [, member] of above.members()) visit(member, outer);
      if (value === undefined) return;
      const { layer, key, text } = value;
      const hider = outer ?? replacementOf(value, above);
      if (text !== undefined && hider !== undefined) hiders[layer.index]?.set(key, hider);
      const own = this.#keepsKeysBelow(value) ? undefined : { key, isNull: text === undefined };
      visit(place.upTo(layer.index).withoutValue, own?.isNull ? own : (outer ?? own));
    };
    for (const part of overlappingKeysOf(this.#sources))
      visit(Place.rootOf(LayerReader.stackOf(part)), undefined);
    return hiders;
  }
}

/** The object of a later layer replaces any value but a JSON object, whose members it overrides one by one. */
function replacementOf(value: StoredValue, above: Place): Hider | undefined {
  const object = above.lastObject;
  if (object === undefined || isJsonObject(value.text ?? '') || maySealObject(value)) return undefined;
  return { key: `${object.key}/`, isNull: false };
}

/** Unless an outline says otherwise, a ciphertext may stand for a JSON object. */
function maySealObject({ text, node }: StoredValue): boolean {
  return text !== undefined && isArmoured(text) && (!node.isTyped || node.type === 'object');
}

/** In the order of their keys, unless the layer records another. */
function valuesInOrder(layer: LayerReader): LayerEntry[] {
  const entries = layer.values();
  if (!layer.recordsOrder) return entries;
  const ranks = new Map<string, number>();
  const pending = [Place.rootOf([layer])];
  for (let place = pending.pop(); place !== undefined; place = pending.pop()) {
    if (place.value !== undefined) ranks.set(place.value.key, ranks.size);
    for (const [, member] of [...place.members()].reverse()) pending.push(member);
  }
  layer.forgetSubtrees();
  return entries.sort((a, b) => (ranks.get(a.key) ?? -1) - (ranks.get(b.key) ?? -1));
}
