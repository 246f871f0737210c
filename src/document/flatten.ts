/* Converts a document to keys. `document.ts` describes the mapping, and implements the reverse direction. */
import { LIMITS } from '../wire/limits.ts';
import { shapeAt } from './paths.ts';
import { ANY_SHAPE, type Shape, trimName } from './shape.ts';
import { type ConfigMap, type ConfigNode, checkDepth, DocumentError, Literal } from './tree.ts';

export interface FlatDocument {
  /** The text to store at each path. */
  readonly values: Map<string, string>;
  /** The paths of the nulls that get no key. */
  readonly omittedNulls: readonly string[];
  /** The nulls and empty objects that the shape rejects. They get no key, so a node would never see them. */
  readonly misfits: readonly Misfit[];
}

export interface Misfit {
  readonly path: string;
  readonly expected: Shape['types'];
}

/** Alias expansion and repeated parent paths can make the result far larger than the file. */
const MAX_RESULT_CHARS = 64 * 1_048_576;
/** Charged per name, so that the size limit also bounds the number of keys. */
const NAME_OVERHEAD_CHARS = 128;

/**
 * The keys of a document. Each layer is applied over the ones before it: nested maps are merged, and any other value
 * replaces the earlier one. Throws a `DocumentError`.
 */
export function flatten(layers: readonly ConfigMap[], shape: Shape = ANY_SHAPE): FlatDocument {
  const flattener = new Flattener(shape);
  flattener.addMaps(layers, '', 0);
  const { values, omittedNulls, misfits } = flattener;
  return { values, omittedNulls, misfits };
}

class Flattener {
  readonly values = new Map<string, string>();
  readonly omittedNulls: string[] = [];
  readonly misfits: Misfit[] = [];
  readonly #shape: Shape;
  #resultChars = 0;

  constructor(shape: Shape) {
    this.#shape = shape;
  }

  addMaps(maps: readonly ConfigMap[], prefix: string, depth: number): void {
    checkDepth(depth);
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
      } else if (node === null || (isBlank(node) && shapeAt(path, this.#shape).types?.has('null')))
        this.#addEmpty(path, 'null');
      else if (Array.isArray(node)) this.#addValue(path, serialiseList(node, path, depth));
      else this.#addValue(path, node instanceof Literal ? node.text : node);
    }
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

function isBlank(node: ConfigNode): boolean {
  return node instanceof Literal && node.text === '';
}

/** Serialises a list as JSON. Numbers keep their original spelling, such as `1.0`. */
function serialiseList(list: ConfigNode[], path: string, listDepth: number): string {
  const parts: string[] = [];
  let chars = 0;
  function append(part: string): void {
    parts.push(part);
    chars += part.length;
    if (chars > LIMITS.value)
      throw new DocumentError(`is a list that exceeds the value limit of ${LIMITS.value} bytes`, path);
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
