/*
 * Adds the bases (config/document/base.ts) to the layers that a reader names. A base that the reader has not named is
 * inserted below its layer, so a list that names every base stays as it is. The base of a section such as
 * /production/db/ is the same section of the layer's base: /common/db/.
 */
import { baseKeyOf, chainOf, parseBase } from '../../config/document/base.ts';
import { isOutline } from '../../config/engine/read.ts';
import { excerpt } from '../../src/wire/text.ts';
import type { ClientContext } from '../context/context.ts';
import { type Layers, ONLY_MARK } from './layer-names.ts';

/** Finds the text of the base key of a layer. */
export type BaseKeyLookup = (layer: string) => string | null | undefined;

export type KeySpace = Pick<ClientContext, 'absoluteKey'>;

export class LayerStack {
  /** The named layers and their bases, lowest first. */
  readonly prefixes: string[] = [];
  /** The bases that are not named, each with the layer directly over it. */
  readonly addedBases = new Map<string, string>();
  /** Those of `prefixes` that are sections, each with its layer. */
  readonly sections = new Map<string, string>();
  /** Why it is unclear what the reader should get. */
  readonly problems: string[] = [];
  readonly #named: Layers;
  readonly #keySpace: KeySpace;

  /** `layerAround` finds the layer of a named prefix. By default, each is a layer itself. */
  constructor(
    named: Layers,
    textOf: BaseKeyLookup,
    keySpace: KeySpace,
    layerAround: (prefix: string) => string | undefined = () => undefined,
  ) {
    this.#named = named;
    this.#keySpace = keySpace;
    // Sections come first, since a named prefix may turn out to be a section of one of their bases.
    const sectionChains = named.prefixes.map(prefix => {
      const layer = named.alone.includes(prefix) ? prefix : (layerAround(prefix) ?? prefix);
      return layer === prefix ? undefined : this.#addSections(layer, prefix.slice(layer.length), textOf);
    });
    for (const [index, layer] of named.prefixes.entries()) {
      const chain =
        sectionChains[index] ?? (this.sections.has(layer) ? [layer] : this.#chainOf(layer, '', textOf));
      const later = chain.find(base => base !== layer && named.prefixes.includes(base, index + 1));
      if (later !== undefined)
        this.problems.push(
          `${excerpt(later)} is a base of ${excerpt(layer)}, but is named after it; leave the base out, or name it first`,
        );
      this.#addBases(chain);
      this.prefixes.push(layer);
    }
  }

  /** The whole layer for one of `prefixes`, which may be a section. */
  layerOf(prefix: string): string {
    return this.sections.get(prefix) ?? prefix;
  }

  #addSections(layer: string, path: string, textOf: BaseKeyLookup): string[] {
    const chain = this.#chainOf(layer, path, textOf);
    for (const prefix of chain) this.sections.set(prefix + path, prefix);
    return chain.map(prefix => prefix + path);
  }

  /** A layer over its bases, lowest first. Only whole paths show whether a base is inside a namespace. */
  #chainOf(layer: string, path: string, textOf: BaseKeyLookup): string[] {
    const start = this.#keySpace.absoluteKey(layer);
    const spell = (prefix: string) => (prefix === start ? layer : this.#spell(prefix, path, layer));
    let lastText: ReturnType<BaseKeyLookup>;
    const chain = chainOf(start, key => {
      lastText = this.#usableTextOf(spell(key.slice(0, -baseKeyOf('').length)), path, textOf);
      return lastText;
    });
    const repeated = parseBase(chain[0] as string, lastText);
    if (repeated !== undefined) {
      const cycle = [repeated, ...chain].reverse().map(prefix => excerpt(spell(prefix)));
      this.problems.push(`the bases form a cycle, ${cycle.join(' over ')}; apply these layers together`);
    }
    return chain.map(spell);
  }

  #addBases(chain: readonly string[]): void {
    for (const [index, layer] of chain.slice(1).entries()) {
      const base = chain[index] as string;
      if (this.prefixes.includes(base) || this.#named.prefixes.includes(base)) continue;
      const unrelated = this.prefixes.find(prefix => !chain.includes(prefix));
      if (unrelated !== undefined)
        this.problems.push(
          `the base ${excerpt(base)} of ${excerpt(layer)} may belong before or after ${excerpt(unrelated)}; name it in its place`,
        );
      this.prefixes.push(base);
      this.addedBases.set(base, layer);
    }
  }

  /** The text of a layer's base key; undefined if the chain must end at this layer. */
  #usableTextOf(layer: string, path: string, textOf: BaseKeyLookup): ReturnType<BaseKeyLookup> {
    const text = this.#named.alone.includes(layer + path) ? undefined : textOf(layer);
    if (text === undefined) return undefined;
    const base = parseBase(this.#keySpace.absoluteKey(layer), text);
    if (!isOutline(baseKeyOf(layer), text) || base?.endsWith('/') === false)
      this.problems.push(`${excerpt(baseKeyOf(layer))} is damaged; restore it with raftline apply`);
    else if (base !== undefined && !base.startsWith(this.#keySpace.absoluteKey('')))
      this.problems.push(
        `the base of ${excerpt(layer)} is outside this namespace; ${adviseAlone(layer + path)}`,
      );
    else return text;
    return undefined;
  }

  /** In a namespace, a leading slash is optional. A base is spelled as it is named, or else like its layer. */
  #spell(absoluteBase: string, path: string, layer: string): string {
    const namespace = this.#keySpace.absoluteKey('');
    if (namespace === '') return absoluteBase;
    const named = this.#named.prefixes.find(
      prefix => this.#keySpace.absoluteKey(prefix) === absoluteBase + path,
    );
    if (named !== undefined) return named.slice(0, named.length - path.length);
    return (layer.startsWith('/') ? '/' : '') + absoluteBase.slice(namespace.length);
  }
}

/** For a base that is denied, or else missing. `path` is the section that the reader wants. */
export function describeUnreadBase(base: string, layer: string, denial?: Error, path = ''): string {
  const problem =
    denial === undefined
      ? 'is missing; create it with raftline apply'
      : `is denied: ${denial.message}; let this user read it`;
  return `the base ${excerpt(base)} of ${excerpt(layer)} ${problem}, or ${adviseAlone(layer + path)}`;
}

/**
 * `apply` keeps the base key even when it drops a base. So a layer that loses this key was emptied or overwritten by
 * mistake.
 */
export function describeLostBase(base: string, layer: string): string {
  return `${excerpt(layer)} has lost the key that names its base ${excerpt(base)}; restore it with raftline apply`;
}

export function adviseAlone(layer: string): string {
  return `write ${excerpt(ONLY_MARK + layer)} to read that layer alone`;
}
