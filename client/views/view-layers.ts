import { baseKeyOf } from '../../config/document/base.ts';
import { excerpt } from '../../src/wire/text.ts';
import type { Entry } from '../results.ts';
import type { Layers } from './layer-names.ts';
import { adviseAlone, type BaseKeyLookup, type KeySpace, LayerStack } from './layer-stack.ts';
import type { Feed } from './view-feed.ts';
import type { StoredEntries } from './view-secrets.ts';
import { idOfTarget, type WatchTarget } from './watch.ts';

export interface ViewLayer<Entries = ReadonlyMap<string, Entry>> {
  readonly prefix: string;
  readonly entries: Entries;
}

interface BaseSource {
  readonly id: string;
  readonly key: string;
  readonly text: ReturnType<BaseKeyLookup>;
}

/**
 * The layers of a view with their bases. The staged entries may name other bases than the published ones. The view then
 * follows both, and publishes the new stack together with those entries.
 */
export class ViewLayers {
  readonly #named: Layers;
  readonly #keySpace: KeySpace;
  /** The feeds of the view, by the id of their target. */
  readonly #feeds: ReadonlyMap<string, Feed>;
  #published: LayerStack;
  #next: LayerStack;
  /** Memoises `published`. */
  #publishedLayers: readonly ViewLayer[] | undefined;
  /** The base keys that `#next` depends on. Each revision checks them, so they are not looked up again. */
  #sources: readonly BaseSource[] = [];

  constructor(named: Layers, keySpace: KeySpace, feeds: ReadonlyMap<string, Feed>) {
    this.#named = named;
    this.#keySpace = keySpace;
    this.#feeds = feeds;
    this.#next = this.#stackStaged();
    this.#published = this.#next;
  }

  /** The published layers, lowest first. It is the same array until a base key changes. */
  get published(): readonly ViewLayer[] {
    this.#publishedLayers ??= this.#published.prefixes.map(prefix => ({
      prefix,
      entries: this.#feedOf(prefix)?.entries ?? new Map(),
    }));
    return this.#publishedLayers;
  }

  /** What the view must follow, by id. */
  get targets(): Map<string, WatchTarget> {
    const prefixes = [...this.#published.prefixes, ...this.#next.prefixes];
    return new Map(prefixes.map(prefix => [idOfTarget({ prefix }), { prefix }]));
  }

  /** The layers as some other entries name them, such as those of a cache file. */
  findIn<Entries extends StoredEntries>(
    entriesOf: (target: { readonly prefix: string }) => Entries | undefined,
  ): ViewLayer<Entries | ReadonlyMap<string, Entry>>[] {
    const { prefixes } = this.#stackOf(prefix => entriesOf({ prefix })?.get(baseKeyOf(prefix))?.value);
    return prefixes.map(prefix => ({ prefix, entries: entriesOf({ prefix }) ?? new Map() }));
  }

  /** Whether the view has this feed only because a layer names it. */
  isAddedBase({ target }: Feed): boolean {
    return 'prefix' in target && !this.#named.prefixes.includes(target.prefix);
  }

  /** Takes the bases from the staged entries. Returns true if `targets` may have changed. */
  stage(): boolean {
    const isUnchanged = ({ id, key, text }: BaseSource) =>
      this.#feeds.get(id)?.nextEntry(key)?.value === text;
    if (this.#sources.every(isUnchanged)) return false;
    this.#next = this.#stackStaged();
    return true;
  }

  /** Returns true if `targets` may have changed. */
  publish(): boolean {
    if (this.#published === this.#next) return false;
    this.#published = this.#next;
    this.#publishedLayers = undefined;
    return true;
  }

  /** Why the staged entries, which must be from one revision, do not show what the reader should get. */
  findProblem(): string | undefined {
    // Without one base, the rest of the stack is unknown. So its other problems may not be real.
    return this.#describeUnreadBase() ?? this.#describeVanishedKey() ?? this.#next.problems[0];
  }

  #describeUnreadBase(): string | undefined {
    for (const [base, layer] of this.#next.addedBases) {
      const feed = this.#feedOf(base) as Feed;
      if (!feed.isForbidden && feed.nextUnleasedCount > 0) continue;
      const problem = feed.isForbidden
        ? `is denied: ${feed.denial?.message}; let this user read it`
        : 'is missing; create it with raftline apply';
      return `the base ${excerpt(base)} of ${excerpt(layer)} ${problem}, or ${adviseAlone(layer)}`;
    }
    return undefined;
  }

  /** `apply` leaves the key when it drops a base. So a layer without it has been emptied, or overwritten by mistake. */
  #describeVanishedKey(): string | undefined {
    if (this.#next === this.#published) return undefined;
    const lastTextOf: BaseKeyLookup = layer =>
      this.#nextTextOf(layer) ?? this.#feedOf(layer)?.entries.get(baseKeyOf(layer))?.value;
    const { addedBases } = this.#stackOf(lastTextOf);
    const lost = [...addedBases].findLast(([base]) => !this.#next.prefixes.includes(base));
    if (lost === undefined) return undefined;
    const [base, layer] = lost;
    return `${excerpt(layer)} has lost the key that names its base ${excerpt(base)}; restore it with raftline apply`;
  }

  #stackStaged(): LayerStack {
    const sources: BaseSource[] = [];
    this.#sources = sources;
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
    return new LayerStack(this.#named, textOf, this.#keySpace);
  }

  #feedOf(prefix: string): Feed | undefined {
    return this.#feeds.get(idOfTarget({ prefix }));
  }
}
