/* Converts a document to keys. `document.ts` describes the mapping, and implements the reverse direction. */
import { LIMITS } from '../wire/limits.ts';
import { memberPathsOf } from './member-paths.ts';
import {
  formatOutline,
  isObjectListed,
  isOutline,
  type Member,
  type MemberType,
  type OutlineLookup,
  outlineKeyOf,
  outlinesIn,
} from './outline.ts';
import { shapeAt } from './paths.ts';
import { dependsOnParser } from './plain-scalar.ts';
import { ANY_SHAPE, allowsType, jsonTypeOf, readValue, type Shape, trimName } from './shape.ts';
import {
  type ConfigMap,
  type ConfigNode,
  checkDepth,
  DocumentError,
  isBlank,
  type JsonParser,
  Literal,
  parsePlainJson,
  StrictLiteral,
  unlessTooComplex,
} from './tree.ts';

export interface FlatDocument {
  /** The text to store at each path, including the outlines. */
  readonly values: Map<string, string>;
  /** The paths of the nulls that get no key. */
  readonly omittedNulls: readonly string[];
  /** Those of them that are YAML names without a value, which only the shape has made null. */
  readonly omittedBlanks: readonly string[];
  /** The nulls and empty objects that the shape rejects. They get no key, so a node would never see them. */
  readonly misfits: readonly Misfit[];
  /** The exact lists with an unquoted value such as `yes` or `0644`, whose spelling their JSON text loses. */
  readonly ambiguousLists: readonly string[];
  /** The other lists in which `True` or `False` has become a boolean, although no schema asks for one. */
  readonly respelledLists: readonly string[];
}

/** The prefix that a document is written to. */
export interface Destination {
  /** Whether to store the whole document exactly. An object that has an outline is stored exactly in any case. */
  readonly isExact?: boolean;
  /** Whether the outlines record the order of the names. One that already does goes on doing so. */
  readonly keepsOrder?: boolean;
  /** What the schemas of 0.5.0 say about the document. They decide only the types inside lists. */
  readonly legacyShape?: (() => Shape) | undefined;
  /** The texts that are stored there now, by path. */
  readonly stored?: ReadonlyMap<string, string>;
  /** Whether the stored members that the document lacks will be removed. */
  readonly prunes?: boolean;
  /** Whether a YAML name without a value is always the empty string. */
  readonly hasEmptyStrings?: boolean;
  /** The text that stands for a stored value. Inside a stored JSON object it is replaced here, since it gets no key. */
  readonly keptValue?: string;
  readonly parseJson?: JsonParser;
}

export interface Misfit {
  readonly path: string;
  readonly expected: Shape['types'];
}

/** The names and indexes that lead to a value inside a list or an object. */
type Place = readonly (string | number)[];

/** Alias expansion and repeated parent paths can make the result far larger than the file. */
const MAX_RESULT_CHARS = 64 * 1_048_576;
/** Charged per name, so that the size limit also bounds the number of keys. */
const NAME_OVERHEAD_CHARS = 128;

/**
 * The keys of a document. Each layer is applied over the ones before it: nested maps are merged, and any other value
 * replaces the earlier one. Throws a `DocumentError`.
 */
export function flatten(
  layers: readonly ConfigMap[],
  shape: Shape = ANY_SHAPE,
  destination: Destination = {},
): FlatDocument {
  const flattener = new Flattener(shape, destination);
  flattener.addMaps(layers, '', 0);
  const { values, omittedNulls, omittedBlanks, misfits, ambiguousLists, respelledLists } = flattener;
  return { values, omittedNulls, omittedBlanks, misfits, ambiguousLists, respelledLists };
}

/** Whether these keys or paths stand for `{}`: there is none, or only an outline without members. */
export function isEmptyDocument(values: Iterable<readonly [key: string, text: string]>): boolean {
  const [first, second] = values;
  return second === undefined && (first === undefined || (first[1] === '{}' && isOutline(...first)));
}

/** Applies each map over the ones before it, as `flatten` does. */
export function mergeMaps(maps: readonly ConfigMap[], depth = 0): ConfigMap {
  checkDepth(depth);
  const merged: ConfigMap = new Map();
  for (const [name, layers] of layersByName(maps))
    merged.set(name, layers.length > 1 ? mergeMaps(layers as ConfigMap[], depth + 1) : (layers[0] ?? null));
  return merged;
}

class Flattener {
  readonly values = new Map<string, string>();
  readonly omittedNulls: string[] = [];
  readonly omittedBlanks: string[] = [];
  readonly misfits: Misfit[] = [];
  readonly ambiguousLists: string[] = [];
  readonly respelledLists: string[] = [];
  readonly #shape: Shape;
  readonly #destination: Destination;
  readonly #storedOutlines: OutlineLookup;
  #legacyShape: Shape | undefined;
  #resultChars = 0;

  constructor(shape: Shape, destination: Destination) {
    this.#shape = shape;
    this.#destination = destination;
    this.#storedOutlines = outlinesIn(path => destination.stored?.get(path));
  }

  addMaps(maps: readonly ConfigMap[], prefix: string, depth: number): void {
    checkDepth(depth);
    if (this.#destination.isExact || this.#storedOutlines(prefix) !== undefined) {
      this.#addExactly(mergeMaps(maps), prefix, depth);
      return;
    }
    for (const [name, layers] of layersByName(maps)) {
      this.#chargeChars(NAME_OVERHEAD_CHARS + prefix.length + name.length);
      // An empty name is an empty segment: `a: {"": x}` is `a/`. At the top level it would be the prefix itself.
      const path = prefix + trimName(name);
      if (path === '') throw new DocumentError('a name at the top level is empty; rename it');
      const [node = null] = layers;
      if (node instanceof Map) {
        const { size } = this.values;
        this.addMaps(layers as ConfigMap[], `${path}/`, depth + 1);
        if (this.values.size === size) this.#addEmpty(path, 'object');
      } else if (node === null) this.#addEmpty(path, 'null');
      else if (this.#isNullBlank(node) && shapeAt(path, this.#shape).types?.has('null')) {
        this.#addEmpty(path, 'null');
        if (this.omittedNulls.at(-1) === path) this.omittedBlanks.push(path);
      } else if (Array.isArray(node)) this.#addList(node, path, depth);
      else this.#addValue(path, node instanceof Literal ? this.#textOf(node, path) : node);
    }
  }

  #isNullBlank(node: ConfigNode): boolean {
    return isBlank(node) && this.#destination.hasEmptyStrings !== true;
  }

  /** A value is stored as it was written, unless the shape would then reject it, as `True` for a boolean. */
  #textOf(literal: Literal, path: string): string {
    const { text, spelling } = literal;
    if (text === spelling || dependsOnParser(literal)) return spelling;
    const { types } = shapeAt(path, this.#shape);
    return !allowsType(types, 'string') && allowsType(types, jsonTypeOf(JSON.parse(text))) ? text : spelling;
  }

  /** A number that is not JSON, such as `007`, is a string and so keeps its digits. So is `True` if the shape says so. */
  #addList(list: ConfigNode, path: string, depth: number): void {
    const textOf = (literal: Literal, place: Place): string => {
      const { text, spelling } = literal;
      if (text === spelling) return text;
      if (!isBoolean(literal)) return JSON.stringify(spelling);
      this.#legacyShape ??= this.#destination.legacyShape?.() ?? ANY_SHAPE;
      const expected = [this.#shape, this.#legacyShape].map(
        shape => place.reduce(shapeOfChild, shapeAt(path, shape)).types,
      );
      if (!expected.every(types => allowsType(types, 'boolean'))) return JSON.stringify(spelling);
      if (expected.every(types => types === undefined) && this.respelledLists.at(-1) !== path)
        this.respelledLists.push(path);
      return text;
    };
    this.#addValue(path, serialise(list, path, depth, textOf));
  }

  /** A new object records its order if its parent does. */
  #addExactly(object: ConfigMap, prefix: string, depth: number, isParentOrdered = false): void {
    checkDepth(depth);
    const stored = [...(this.#storedOutlines(prefix)?.values() ?? [])];
    const isOrdered =
      this.#destination.keepsOrder === true ||
      (stored.length === 0 ? isParentOrdered : stored.some(({ position }) => position !== undefined));
    const positions = new Map(isOrdered ? [...object.keys()].map((name, index) => [name, index]) : []);
    const outline = new Map<string, Member>();
    for (const [name, path] of memberPathsOf(object)) {
      this.#chargeChars(NAME_OVERHEAD_CHARS + prefix.length + path.length);
      const node = object.get(name) ?? null;
      const type = this.#addMember(node, prefix, path, depth, isOrdered);
      const member: Member = {
        name,
        type,
        ...(type !== 'object' && hasStrictLiteral(node) && { strict: true }),
      };
      const position = positions.get(name);
      if (position !== undefined) outline.set(path, { ...member, position });
      else if (type !== 'object' || isObjectListed(name, path)) outline.set(path, member);
    }
    this.#addValue(outlineKeyOf(prefix), formatOutline(outline));
  }

  #addMember(
    node: ConfigNode,
    prefix: string,
    memberPath: string,
    depth: number,
    isOrdered: boolean,
  ): MemberType {
    const path = prefix + memberPath;
    if (node === null || this.#isNullBlank(node)) return 'null';
    if (node instanceof Map) {
      // Someone reads an object that is stored as one JSON value from that key, so it stays one.
      const stored = this.#storedObjectAt(prefix, memberPath);
      if (stored === undefined) this.#addExactly(node, `${path}/`, depth + 1, isOrdered);
      else {
        const object = this.#withKeptValues(node, stored, path, depth);
        this.#addJson(this.#destination.prunes ? object : mergeMaps([stored, object]), path, depth);
      }
    } else if (Array.isArray(node)) this.#addJson(node, path, depth);
    else this.#addValue(path, node instanceof Literal ? node.spelling : node);
    return memberTypeOf(node);
  }

  #withKeptValues(object: ConfigMap, stored: ConfigNode | undefined, path: string, depth: number): ConfigMap {
    checkDepth(depth);
    const result: ConfigMap = new Map();
    for (const [name, node] of object) {
      const memberPath = `${path}/${name}`;
      this.#chargeChars(NAME_OVERHEAD_CHARS);
      const old = stored instanceof Map ? stored.get(name) : undefined;
      if (node instanceof Map) result.set(name, this.#withKeptValues(node, old, memberPath, depth + 1));
      else if (node !== this.#destination.keptValue) result.set(name, node);
      else if (old !== undefined) result.set(name, old);
      else
        throw new DocumentError('is masked, but has no stored value to keep; fill in its value', memberPath);
    }
    return result;
  }

  #storedObjectAt(prefix: string, memberPath: string): ConfigMap | undefined {
    const { stored, parseJson = parsePlainJson } = this.#destination;
    const text = stored?.get(prefix + memberPath);
    if (text === undefined || text === '{}' || jsonTypeOf(readValue(text, undefined)) !== 'object')
      return undefined;
    if (this.#storedOutlines(prefix)?.get(memberPath)?.type === 'string') return undefined;
    return unlessTooComplex(() => parseJson(text) as ConfigMap);
  }

  /** Keeps the stored text if it differs only in white space. */
  #addJson(node: ConfigNode, path: string, depth: number): void {
    const text = serialise(node, path, depth, literal => {
      if (dependsOnParser(literal) && this.ambiguousLists.at(-1) !== path) this.ambiguousLists.push(path);
      return literal.text;
    });
    const { stored, parseJson = parsePlainJson } = this.#destination;
    const old = stored?.get(path) ?? text;
    const isSame =
      old !== text &&
      typeof readValue(old, undefined) === 'object' &&
      unlessTooComplex(() => serialise(parseJson(old), path, depth, literal => literal.text)) === text;
    this.#addValue(path, isSame ? old : text);
  }

  #addEmpty(path: string, type: 'null' | 'object'): void {
    const shape = shapeAt(path, this.#shape);
    const treatment = shape.whenEmpty(type);
    if (treatment === 'store') this.#addValue(path, type === 'null' ? 'null' : '{}');
    else if (treatment === 'reject') this.misfits.push({ path, expected: shape.types });
    else if (type === 'null') this.omittedNulls.push(path);
  }

  #addValue(path: string, text: string): void {
    if (this.values.has(path)) throw new DocumentError('is defined twice; remove or rename one', path);
    this.#chargeChars(text.length);
    this.values.set(path, text);
  }

  #chargeChars(chars: number): void {
    this.#resultChars += chars;
    if (this.#resultChars > MAX_RESULT_CHARS)
      throw new DocumentError(
        `its keys and values expand to more than ${MAX_RESULT_CHARS} characters; split it`,
      );
  }
}

/** For each name, the maps to merge, or the one value that replaces all earlier ones. */
function layersByName(maps: readonly ConfigMap[]): Map<string, ConfigNode[]> {
  const byName = new Map<string, ConfigNode[]>();
  for (const map of maps)
    for (const [name, node] of map) {
      const layers = byName.get(name);
      // A YAML section whose settings are all commented out has no value, and overrides nothing.
      if (!(layers?.[0] instanceof Map && (node instanceof Map || isBlank(node)))) byName.set(name, [node]);
      else if (!isBlank(node)) layers.push(node);
    }
  return byName;
}

function memberTypeOf(node: Exclude<ConfigNode, null>): MemberType {
  if (typeof node === 'string' || isBlank(node)) return 'string';
  if (!(node instanceof Literal)) return Array.isArray(node) ? 'array' : 'object';
  if (node.spelling !== node.text) return 'yaml';
  return isBoolean(node) ? 'boolean' : 'number';
}

function hasStrictLiteral(node: ConfigNode): boolean {
  if (node instanceof Map || Array.isArray(node)) return [...node.values()].some(hasStrictLiteral);
  return node instanceof StrictLiteral;
}

function isBoolean({ text }: Literal): boolean {
  return text === 'true' || text === 'false';
}

function shapeOfChild(shape: Shape, name: string | number): Shape {
  return typeof name === 'string' ? shape.member(name) : (shape.item?.(name) ?? ANY_SHAPE);
}

/** The JSON text of a parsed JSON value. Throws a `DocumentError` if it is too large for the key at `path`. */
export function jsonTextOf(node: ConfigNode, path: string): string {
  return serialise(node, path, 0, literal => literal.text);
}

/** Serialises a list or an object as JSON. Numbers keep their digits, as in `1.0`. */
function serialise(
  root: ConfigNode,
  path: string,
  rootDepth: number,
  textOf: (literal: Literal, place: Place) => string,
): string {
  const parts: string[] = [];
  const place: (string | number)[] = [];
  let chars = 0;
  function append(part: string): void {
    parts.push(part);
    chars += part.length;
    if (chars > LIMITS.value)
      throw new DocumentError(
        `is ${Array.isArray(root) ? 'a list' : 'an object'} that exceeds the value limit of ${LIMITS.value} bytes`,
        path,
      );
  }
  function write(node: ConfigNode, depth: number): void {
    checkDepth(depth);
    if (node instanceof Literal) append(textOf(node, place) || 'null');
    else if (node === null || typeof node === 'string') append(JSON.stringify(node));
    else {
      append(Array.isArray(node) ? '[' : '{');
      let isFirst = true;
      for (const [name, child] of node.entries()) {
        if (!isFirst) append(',');
        isFirst = false;
        if (typeof name === 'string') append(`${JSON.stringify(name)}:`);
        place.push(name);
        write(child, depth + 1);
        place.pop();
      }
      append(Array.isArray(node) ? ']' : '}');
    }
  }
  write(root, rootDepth);
  return parts.join('');
}
