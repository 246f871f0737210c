import type { Reading } from '../../src/config/read.ts';
import type { Member } from '../../src/config/read-member.ts';
import { keysBelow, type Place, type StoredValue } from '../../src/config/reading/precedence.ts';
import { type Secret, secretsInValue } from '../../src/config/secrets.ts';
import { type ConfigNode, Literal, treeOf, unlessTooComplex } from '../../src/document/tree.ts';
import { parseJson } from '../../src/wire/json.ts';
import { kindOf, parseStored, type Validator, validate } from './setting-values.ts';

/** A `StoredValue` without its layer and node, which a setting must not keep in memory. */
interface Source extends Pick<StoredValue, 'key' | 'text'> {
  readonly layer: number;
  readonly prefix: string;
}

/** The key that each stored part of a value came from, by path. Paths consist of the names in the defaults. */
type Sources = ReadonlyMap<string, Source>;

/** A value of the setting or of a property. `layer` is the index of the last layer that contributed. */
export interface Result {
  readonly value: unknown;
  readonly layer: number;
  readonly sources: Sources;
}

/** A key whose value the setting rejects. `stored` is undefined if the validator rejects the merged value. */
export interface Fault {
  readonly layer: number;
  readonly key: string;
  readonly path: string;
  readonly problem: string;
  readonly stored?: StoredValue;
}

/** The setting or one of its properties. */
interface Property {
  readonly path: string;
  readonly defaultValue: unknown;
  /** Its value unless a layer has one: the default, or a member of a JSON object that is stored further up. */
  readonly inherited: unknown;
}

/** One interpretation of the merged document by the default of a setting. */
export class Pass {
  /** The value that the layers up to each one give, last layer first. A layer that contributes nothing is left out. */
  readonly candidates: Result[] = [];
  /** The valid value of each key that was read, or its last valid one. */
  readonly parsed = new Map<string, unknown>();
  /** The keys of `parsed` whose values may contain ciphertext. */
  readonly encryptedKeys = new Set<string>();
  /** The keys that are ignored because an object is stored above them as one value, by the key of that value. */
  readonly hidden = new Map<string, string[]>();
  readonly #reading: Reading;
  readonly #name: string;
  readonly #place: Place;
  readonly #lastParsed: ReadonlyMap<string, unknown>;
  readonly #faults = new Map<string, Fault>();

  constructor(
    reading: Reading,
    name: string,
    defaultValue: unknown,
    lastParsed: ReadonlyMap<string, unknown>,
  ) {
    this.#reading = reading;
    this.#name = name;
    this.#place = reading.root.member(name);
    this.#lastParsed = lastParsed;
    const setting = { path: name, defaultValue, inherited: defaultValue };
    for (let layer = 0; layer < reading.layerCount; layer += 1) {
      const result = this.#interpret(this.#place.upTo(layer), setting);
      if (result?.layer === layer) this.candidates.unshift(result);
    }
  }

  /** Returns the candidate as the validator has transformed it. Undefined if it is invalid, which is recorded. */
  check(candidate: Result, validator: Validator<unknown> | undefined): Result | undefined {
    const { layer } = candidate;
    const key = this.#place.keyIn(layer) as string;
    if (this.#faults.has(key)) return undefined;
    const checked = validate(candidate.value, validator);
    if ('value' in checked) return { ...candidate, ...checked };
    this.#faults.set(key, { layer, key, path: this.#name, ...checked });
    return undefined;
  }

  /** A key that a later layer overrides has no effect, and is left out. Any member overrides an exact null. */
  faultsOf(result: Result | undefined): Fault[] {
    const sources = [...(result?.sources ?? [])];
    return [...this.#faults.values()].filter(({ layer, path, stored }) => {
      const isNull = stored !== undefined && stored.text === undefined;
      const overrides = (other: string) => isWithin(path, other) || (isNull && isWithin(other, path));
      return !sources.some(([other, source]) => source.layer > layer && overrides(other));
    });
  }

  /** The ciphertexts in a result, and those that could be part of it once they are decrypted. */
  secretsOf(result: Result | undefined): Secret[] {
    const faulty = this.faultsOf(result).flatMap(({ stored }) => stored ?? []);
    return [...(result?.sources.values() ?? []), ...faulty].flatMap(({ key, text }) =>
      secretsInValue(key, text).filter(
        ({ ciphertext }) => ciphertext === text || contains(result?.value, ciphertext),
      ),
    );
  }

  /** Undefined if the layers have nothing valid at this place. */
  #interpret(place: Place, property: Property): Result | undefined {
    const base = place.value && this.#interpretValue(place, place.value, property);
    const object = this.#interpretMembers(place, property, base);
    if (object === undefined) return base;
    const key = place.keyIn(object.layer) as string;
    this.parsed.set(key, object.value);
    const { encryptedKeys } = this;
    if (encryptedKeys.size > 0 && [...object.sources.values()].some(source => encryptedKeys.has(source.key)))
      encryptedKeys.add(key);
    return object;
  }

  #interpretValue(place: Place, stored: StoredValue, property: Property): Result | undefined {
    const { path, defaultValue } = property;
    const { key, text } = stored;
    const layer = stored.layer.index;
    if (text !== undefined && kindOf(defaultValue) === 'object' && !this.hidden.has(key)) {
      const keys = keysBelow(stored);
      if (keys.length > 0) {
        this.hidden.set(key, keys);
        // The hidden keys need their last valid values again once this one is removed.
        for (const [other, value] of this.#lastParsed)
          if (other.startsWith(`${key}/`)) this.parsed.set(other, value);
      }
    }
    if (secretsInValue(key, text).length > 0) this.encryptedKeys.add(key);
    const result = parseStored(stored, defaultValue);
    if ('value' in result) this.parsed.set(key, result.value);
    else {
      this.#faults.set(key, { layer, key, path, stored, ...result });
      if (!this.#lastParsed.has(key)) return this.#interpret(place.below, property);
      this.parsed.set(key, this.#lastParsed.get(key));
    }
    return { value: this.parsed.get(key), layer, sources: new Map([[path, sourceOf(stored)]]) };
  }

  /** Undefined if no layer after that of the value has a member that the default asks for. */
  #interpretMembers(place: Place, property: Property, base: Result | undefined): Result | undefined {
    const { path, defaultValue } = property;
    const inherited = base === undefined ? property.inherited : base.value;
    const kind = kindOf(defaultValue);
    if (kind === 'null') {
      // Only in an exact document does a null default take the keys below it.
      const layers = place.isListedAsNull ? place.above : place.above.exactLayers;
      return this.#interpretAllMembers(layers, path, inherited, base, () => true);
    }
    if (kind !== 'object') return undefined;
    const declared = Object.entries(defaultValue as object);
    if (declared.length === 0) {
      const { exactLayers } = place;
      const isExact = (layer: number) => exactLayers.keyIn(layer) !== undefined;
      return this.#interpretAllMembers(place.above, path, inherited, base, isExact);
    }
    const values = new Map(
      Object.entries((kindOf(inherited) === 'object' ? inherited : defaultValue) as object),
    );
    const sources = new Map(base?.sources);
    let layer = -1;
    for (const [name, memberDefault] of declared) {
      const member = { path: `${path}/${name}`, defaultValue: memberDefault, inherited: values.get(name) };
      const result = this.#interpret(place.above.member(name), member);
      if (result === undefined) continue;
      values.set(name, result.value);
      layer = Math.max(layer, result.layer);
      if (result.sources.has(member.path)) removeSources(sources, member.path);
      for (const [memberPath, source] of result.sources) sources.set(memberPath, source);
    }
    if (layer === -1) return undefined;
    const byLayer = [...sources].sort(([, a], [, b]) => a.layer - b.layer);
    return { value: Object.fromEntries(values), layer, sources: new Map(byLayer) };
  }

  /** For a default without properties. Without outlines, the members are nested maps of strings. */
  #interpretAllMembers(
    place: Place,
    path: string,
    inherited: unknown,
    base: Result | undefined,
    isExact: (layer: number) => boolean,
  ): Result | undefined {
    const layer = place.lastObject?.layer.index;
    if (layer === undefined) return undefined;
    const isObject = kindOf(inherited) === 'object';
    const value = isObject ? unlessTooComplex(() => treeOf(inherited)) : undefined;
    const object = this.#reading.objectAt(place, value === undefined ? {} : { value }, isExact);
    const own = new Map<string, Source>();
    addSources(own, path, object, undefined);
    const ownPaths = [...own.keys()];
    // After an invalid value, `base` is what the earlier layers give, and so has sources of its own below the path.
    const kept = [...((isObject && base?.sources) || [])].filter(
      ([other]) => other === path || !ownPaths.some(next => isWithin(other, next) || isWithin(next, other)),
    );
    const sources = new Map([...kept, ...own]);
    return { value: plainValueOf(object), layer, sources };
  }
}

function sourceOf({ layer, key, text }: StoredValue): Source {
  return { layer: layer.index, prefix: layer.prefix, key, text };
}

/** `outer` is the JSON object that the member may have come from, which is listed once for all its members. */
function addSources(
  sources: Map<string, Source>,
  path: string,
  { source, base, members }: Member,
  outer: StoredValue | undefined,
): void {
  const own = source ?? base;
  if (own !== undefined && own !== outer) sources.set(path, sourceOf(own));
  for (const [name, member] of members ?? []) addSources(sources, `${path}/${name}`, member, base ?? outer);
}

function removeSources(sources: Map<string, Source>, path: string): void {
  for (const other of sources.keys()) if (isWithin(other, path)) sources.delete(other);
}

function plainValueOf({ value = null, members }: Member): unknown {
  if (members === undefined) return jsonOf(value);
  return Object.fromEntries([...members].map(([name, member]) => [name, plainValueOf(member)]));
}

function jsonOf(node: ConfigNode): unknown {
  // `1e999` has been parsed to Infinity, which is not JSON.
  if (node instanceof Literal) return parseJson(node.text) ?? Number(node.text);
  if (node instanceof Map)
    return Object.fromEntries([...node].map(([name, member]) => [name, jsonOf(member)]));
  return Array.isArray(node) ? node.map(jsonOf) : node;
}

function contains(value: unknown, text: string): boolean {
  if (typeof value !== 'object' || value === null) return value === text || isJsonWith(value, text);
  return Object.values(value).some(member => contains(member, text));
}

/** A string setting gets the whole JSON of its key. */
function isJsonWith(value: unknown, ciphertext: string): boolean {
  return (
    typeof value === 'string' && secretsInValue('', value).some(secret => secret.ciphertext === ciphertext)
  );
}

export function isWithin(path: string, ancestor: string): boolean {
  return path === ancestor || path.startsWith(`${ancestor}/`);
}
