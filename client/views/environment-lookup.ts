/*
 * Looks up keys through the bases of their layer, for a template or the command of `watch`. Such a reader names its
 * keys while it runs, and may use several environments. So a missing or ambiguous base fails only that lookup, and does
 * not hold the whole view.
 */
import { baseKeyOf, parseBase } from '../../config/document/base.ts';
import { hasOutlineName } from '../../config/document/listing.ts';
import { withoutReplacedItems } from '../../config/engine/properties.ts';
import { type Member, READERS, type Reading, read } from '../../config/engine/read.ts';
import { type ClientError, hasCode, localError } from '../errors.ts';
import type { Entry } from '../results.ts';
import type { EntryLookup } from './entry-lookup.ts';
import type { LayerFinder } from './layer-finder.ts';
import { describeLostBase, describeUnreadBase, type KeySpace, LayerStack } from './layer-stack.ts';
import { isUnleased } from './view-feed.ts';
import type { ViewLayer } from './view-layers.ts';
import { nameOfTarget, type WatchTarget } from './watch.ts';

/** A key of a layer, with the entry that gives it its value. That entry may belong to a base. */
export type EnvironmentEntry = readonly [key: string, source: Entry];

/** A layer over its bases, key by key. It is valid until the view publishes again. */
export class KeyEnvironment {
  readonly prefix: string;
  /** Lowest first. */
  readonly layers: readonly ViewLayer[];
  /** While this is false, it has no keys. */
  readonly isLoaded: boolean;
  readonly #reading: Reading;
  readonly #sources = new Map<string, Entry>();
  #ranks: ReadonlyMap<string, number> | undefined;

  constructor(prefix: string, layers: readonly ViewLayer[] | undefined) {
    this.prefix = prefix;
    this.layers = layers ?? [];
    this.isLoaded = layers !== undefined;
    this.#reading = read(withoutReplacedItems(this.layers).layers, READERS.template);
    for (const { key, prefix: layer, layerIndex } of this.#reading.values())
      this.#sources.set(prefix + key.slice(layer.length), this.layers[layerIndex]?.entries.get(key) as Entry);
  }

  get(key: string): Entry | undefined {
    return this.#sources.get(key);
  }

  /** In the order of the merged document. `stored` are the entries of `prefix`, which may reach beyond the layer. */
  list(prefix: string, stored: Iterable<Entry>): EnvironmentEntry[] {
    this.#ranks ??= this.#rankEntries();
    const rankOf = ([, { key }]: EnvironmentEntry): number => this.#ranks?.get(key) ?? -1;
    const inside = [...this.#sources].filter(([key]) => key.startsWith(prefix));
    const outside = [...stored].filter(({ key }) => !key.startsWith(this.prefix) && !hasOutlineName(key));
    return [...inside.sort((a, b) => rankOf(a) - rankOf(b)), ...outside.map(one => [one.key, one] as const)];
  }

  /** The same path in each layer. */
  namesOf(name: string): string[] {
    return this.layers.map(({ prefix }) => prefix + name.slice(this.prefix.length));
  }

  #rankEntries(): Map<string, number> {
    const ranks = new Map<string, number>();
    const visit = ({ source, base, members }: Member): void => {
      const key = (source ?? base)?.key;
      if (key !== undefined && !ranks.has(key)) ranks.set(key, ranks.size);
      for (const member of members?.values() ?? []) visit(member);
    };
    visit(this.#reading.document());
    return ranks;
  }
}

export class EnvironmentLookup {
  readonly #finder: LayerFinder;
  readonly #keySpace: KeySpace;
  /** The layers that were looked up, each with the base that its key named last. */
  readonly #bases = new Map<string, string | undefined>();
  /** Memoises the environments of one call of a reader, by layer. */
  readonly #environments = new WeakMap<EntryLookup, Map<string, KeyEnvironment>>();

  constructor(finder: LayerFinder, keySpace: KeySpace) {
    this.#finder = finder;
    this.#keySpace = keySpace;
  }

  /**
   * The environment in which to look up a target. Undefined if the caller should use the stored entries, or they are
   * still loading. A stored key overrides any base, so it needs no further read. Throws KEY_NOT_FOUND if a base is
   * missing or unclear.
   */
  around(target: WatchTarget, entriesOf: EntryLookup): KeyEnvironment | undefined {
    const stored = entriesOf(target);
    const name = nameOfTarget(target);
    if (stored === undefined || hasOutlineName(name) || ('key' in target && stored.size > 0))
      return undefined;
    const directory = 'key' in target || name.endsWith('/') ? name : `${name}/`;
    if (stored.has(baseKeyOf(directory))) this.#finder.add(directory);
    const layer = this.#finder.layerAround(directory);
    if (layer === undefined) return undefined;
    const environments = this.#environments.getOrInsert(entriesOf, new Map());
    const environment = environments.getOrInsertComputed(layer, () => this.#read(layer, entriesOf));
    return environment.layers.length === 1 ? undefined : environment;
  }

  /** Whether a target is a whole layer, of which the reader may use only a part. */
  isLayer(target: WatchTarget): boolean {
    return 'prefix' in target && this.#bases.has(target.prefix);
  }

  /** If a base is denied, adds advice to the error. */
  explain(target: WatchTarget, error: Error): Error {
    const base = nameOfTarget(target);
    const [layer] = [...this.#bases].find(([, named]) => named === base) ?? [];
    if (layer === undefined || !hasCode(error, 'DENIED')) return error;
    return localError('DENIED', describeUnreadBase(base, layer, error), { op: 'watch', cause: error });
  }

  #read(layer: string, entriesOf: EntryLookup): KeyEnvironment {
    const textOf = (prefix: string) => entriesOf({ prefix })?.get(baseKeyOf(prefix))?.value;
    const stack = new LayerStack({ prefixes: [layer], required: [], alone: [] }, textOf, this.#keySpace);
    const layers: ViewLayer[] = [];
    for (const prefix of stack.prefixes.toReversed()) {
      const [entries, lastBase] = [entriesOf({ prefix }), this.#bases.getOrInsert(prefix, undefined)];
      if (entries === undefined) return new KeyEnvironment(layer, undefined);
      const upper = stack.addedBases.get(prefix);
      if (upper !== undefined && !entries.values().some(isUnleased))
        throw unclearBase(describeUnreadBase(prefix, upper));
      const text = textOf(prefix);
      if (text === undefined && lastBase !== undefined) throw unclearBase(describeLostBase(lastBase, prefix));
      this.#bases.set(prefix, parseBase(prefix, text));
      layers.unshift({ prefix, entries });
    }
    if (stack.problems[0] !== undefined) throw unclearBase(stack.problems[0]);
    return new KeyEnvironment(layer, layers);
  }
}

function unclearBase(message: string): ClientError {
  return localError('KEY_NOT_FOUND', message, { op: 'watch' });
}
