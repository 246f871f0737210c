import { baseKeyOf } from '../../config/document/base.ts';
import { hasBase, READERS } from '../../config/engine/read.ts';
import { excerpt } from '../../src/wire/text.ts';
import type { Entry } from '../results.ts';
import type { LayerFinder } from './layer-finder.ts';
import type { Layers } from './layer-names.ts';
import { type DocumentReader, sectionsOf } from './layer-sections.ts';
import {
  adviseAlone,
  type BaseKeyLookup,
  describeLostBase,
  describeUnreadBase,
  type KeySpace,
  LayerStack,
} from './layer-stack.ts';
import { type Feed, isUnleased } from './view-feed.ts';
import type { StoredEntries } from './view-secrets.ts';
import { idOfTarget, type WatchTarget } from './watch.ts';

/** A layer, or a section of one. */
export interface ViewLayer<Entries = ReadonlyMap<string, Entry>> {
  readonly prefix: string;
  readonly entries: Entries;
  /** As in a `Section`. */
  readonly outerValue?: Entry | undefined;
}

interface BaseSource {
  readonly id: string;
  readonly key: string;
  readonly text: ReturnType<BaseKeyLookup>;
}

/**
 * The layers of a view with their bases. A staged change may give a layer another base. The view then watches the old
 * and the new bases, and switches to the new stack when it publishes that change. For a section, it watches the whole
 * layers.
 */
export class ViewLayers {
  readonly #named: Layers;
  readonly #keySpace: KeySpace;
  /** The feeds of the view, by the id of their target. */
  readonly #feeds: ReadonlyMap<string, Feed>;
  readonly #finder: LayerFinder;
  readonly #reader: DocumentReader;
  #published: LayerStack;
  #next: LayerStack;
  /** Memoises `published`. */
  #publishedLayers: readonly ViewLayer[] | undefined;
  /** The base keys from which `#next` was built. It is rebuilt only if one of them changes. */
  #sources: readonly BaseSource[] = [];
  /** The `layerCount` of the finder that `#next` depends on. */
  #layerCount = 0;

  constructor(
    named: Layers,
    keySpace: KeySpace,
    feeds: ReadonlyMap<string, Feed>,
    finder: LayerFinder,
    reader: DocumentReader = { options: READERS.settings },
  ) {
    this.#named = named;
    this.#keySpace = keySpace;
    this.#feeds = feeds;
    this.#finder = finder;
    this.#reader = reader;
    this.#next = this.#stackStaged();
    this.#published = this.#next;
  }

  /** The published layers, lowest first. It is the same array until a base key changes, unless it has a section. */
  get published(): readonly ViewLayer[] {
    this.#publishedLayers ??= this.#layersOf(this.#published, ({ prefix }) => this.#feedOf(prefix)?.entries);
    return this.#publishedLayers;
  }

  /** What the view must follow, by id. */
  get targets(): Map<string, WatchTarget> {
    const prefixes = [this.#published, this.#next].flatMap(stack =>
      stack.prefixes.map(one => stack.layerOf(one)),
    );
    return new Map(prefixes.map(prefix => [idOfTarget({ prefix }), { prefix }]));
  }

  /** Builds the layers from other entries than the published ones, such as those of a cache file. */
  findIn<Entries extends StoredEntries>(
    entriesOf: (target: { readonly prefix: string }) => Entries | undefined,
  ): ViewLayer<Entries | ReadonlyMap<string, Entry>>[] {
    const stack = this.#stackOf(prefix => entriesOf({ prefix })?.get(baseKeyOf(prefix))?.value);
    return this.#layersOf(stack, entriesOf);
  }

  #layersOf<Entries extends StoredEntries>(
    stack: LayerStack,
    entriesOf: (target: { readonly prefix: string }) => Entries | undefined,
  ): ViewLayer<Entries | ReadonlyMap<string, Entry>>[] {
    const layerAt = (prefix: string) => ({
      prefix,
      entries: entriesOf({ prefix }) ?? new Map<string, Entry>(),
    });
    const byPath = Map.groupBy(
      stack.prefixes.filter(prefix => stack.sections.has(prefix)),
      prefix => prefix.slice(stack.layerOf(prefix).length),
    );
    const sections = [...byPath].flatMap(([path, prefixes]) =>
      sectionsOf(
        prefixes.map(prefix => layerAt(stack.layerOf(prefix))),
        path,
        this.#reader,
      ),
    );
    return stack.prefixes.map(prefix => sections.find(one => one.prefix === prefix) ?? layerAt(prefix));
  }

  /** Whether a published prefix is a section of a layer that has a base. */
  isOverSection(prefix: string): boolean {
    const layer = this.#published.sections.get(prefix);
    return (
      layer !== undefined && hasBase({ prefix: layer, entries: this.#feedOf(layer)?.entries ?? new Map() })
    );
  }

  /** A staged key without the prefix of its layer or section. It is empty for a value above a section. */
  pathOf(key: string): string {
    return key.slice(this.#next.prefixes.findLast(prefix => key.startsWith(prefix))?.length ?? key.length);
  }

  /** Whether a feed may turn out to be a section of a layer. */
  mayBeSection({ target }: Feed): boolean {
    const { prefixes, alone } = this.#named;
    return 'prefix' in target && prefixes.includes(target.prefix) && !alone.includes(target.prefix);
  }

  /** The named prefixes that have no staged key without a lease. A section may have its keys from a base. */
  get emptyPrefixes(): string[] {
    return this.#named.prefixes.filter(prefix => {
      const layer = this.#next.sections.get(prefix);
      if (layer === undefined) return this.#feedOf(prefix)?.nextUnleasedCount === 0;
      const path = prefix.slice(layer.length);
      const hasSection = (whole: string): boolean => {
        const [feed, section] = [this.#feedOf(whole), whole + path];
        const isPart = ({ key }: Entry) => key.startsWith(section) || section.startsWith(`${key}/`);
        // A denial is reported as such.
        return feed?.isForbidden || [...(feed?.nextEntries.values() ?? [])].filter(isUnleased).some(isPart);
      };
      const named = { prefixes: [layer], required: [], alone: [] };
      return !new LayerStack(named, one => this.#nextTextOf(one), this.#keySpace).prefixes.some(hasSection);
    });
  }

  /** Whether the view has this feed only because a layer names it. */
  isAddedBase({ target }: Feed): boolean {
    return 'prefix' in target && !this.#named.prefixes.includes(target.prefix);
  }

  /** Takes the bases from the staged entries. Returns true if `targets` may have changed. */
  stage(): boolean {
    const isUnchanged = ({ id, key, text }: BaseSource) =>
      this.#feeds.get(id)?.nextEntry(key)?.value === text;
    if (this.#layerCount === this.#finder.layerCount && this.#sources.every(isUnchanged)) return false;
    this.#next = this.#stackStaged();
    return true;
  }

  /** Returns true if `targets` may have changed. */
  publish(): boolean {
    if (this.#published.sections.size > 0) this.#publishedLayers = undefined;
    if (this.#published === this.#next) return false;
    this.#published = this.#next;
    this.#publishedLayers = undefined;
    return true;
  }

  /** Why the bases in the staged entries cannot be resolved, if at all. The entries must be from one revision. */
  findProblem(): string | undefined {
    // An unread base comes first: the stack below it is unknown, so other problems may not be real.
    return this.#describeUnreadBase() ?? this.#describeVanishedKey() ?? this.#next.problems[0];
  }

  #describeUnreadBase(): string | undefined {
    const stack = this.#next;
    for (const [base, upper] of stack.addedBases) {
      const [layer, { isForbidden, denial, nextUnleasedCount }] = [
        stack.layerOf(upper),
        this.#sourceOf(base),
      ];
      if (!isForbidden && nextUnleasedCount > 0) continue;
      const path = upper.slice(layer.length);
      return describeUnreadBase(stack.layerOf(base), layer, isForbidden ? denial : undefined, path);
    }
    const denied = stack.sections.keys().find(section => this.#sourceOf(section).isForbidden);
    if (denied === undefined) return undefined;
    const reason = this.#sourceOf(denied).denial?.message;
    const advice = adviseAlone(this.#named.prefixes.findLast(one => stack.sections.has(one)) ?? denied);
    return `the layer of ${excerpt(denied)} is denied: ${reason}; let this user read it, or ${advice}`;
  }

  #sourceOf(prefix: string): Feed {
    return this.#feedOf(this.#next.layerOf(prefix)) as Feed;
  }

  #describeVanishedKey(): string | undefined {
    if (this.#next === this.#published) return undefined;
    const lastTextOf: BaseKeyLookup = layer =>
      this.#nextTextOf(layer) ?? this.#feedOf(layer)?.entries.get(baseKeyOf(layer))?.value;
    const last = this.#stackOf(lastTextOf);
    const lost = [...last.addedBases].findLast(([base]) => !this.#next.prefixes.includes(base));
    return lost && describeLostBase(last.layerOf(lost[0]), last.layerOf(lost[1]));
  }

  #stackStaged(): LayerStack {
    const sources: BaseSource[] = [];
    this.#sources = sources;
    this.#layerCount = this.#finder.layerCount;
    return this.#stackOf(prefix => {
      const text = this.#nextTextOf(prefix);
      sources.push({ id: idOfTarget({ prefix }), key: baseKeyOf(prefix), text });
      return text;
    });
  }

  #nextTextOf(layer: string): ReturnType<BaseKeyLookup> {
    return this.#feedOf(layer)?.nextEntry(baseKeyOf(layer))?.value;
  }

  #stackOf(textOf: BaseKeyLookup): LayerStack {
    return new LayerStack(this.#named, textOf, this.#keySpace, prefix => this.#finder.layerAround(prefix));
  }

  #feedOf(prefix: string): Feed | undefined {
    return this.#feeds.get(idOfTarget({ prefix }));
  }
}
