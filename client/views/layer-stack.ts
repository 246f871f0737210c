/*
 * Completes the layers that a reader names with their bases (config/document/base.ts). A base that is not named goes
 * below its layer. So a list that names every base stays as it is.
 */
import { baseKeyOf, parseBase } from '../../config/document/base.ts';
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
  /** Why it is unclear what the reader should get. */
  readonly problems: string[] = [];
  readonly #named: Layers;
  readonly #keySpace: KeySpace;

  constructor(named: Layers, textOf: BaseKeyLookup, keySpace: KeySpace) {
    this.#named = named;
    this.#keySpace = keySpace;
    for (const [index, layer] of named.prefixes.entries()) {
      const chain = this.#chainOf(layer, textOf);
      const later = chain.find(base => base !== layer && named.prefixes.includes(base, index + 1));
      if (later !== undefined)
        this.problems.push(
          `${excerpt(later)} is a base of ${excerpt(layer)}, but is named after it; leave the base out, or name it first`,
        );
      this.#addBases(chain);
      this.prefixes.push(layer);
    }
  }

  /** A layer over its bases, lowest first. */
  #chainOf(layer: string, textOf: BaseKeyLookup): string[] {
    const chain = [layer];
    for (let base = this.#baseOf(layer, textOf); base !== undefined; base = this.#baseOf(base, textOf)) {
      if (chain.includes(base)) {
        const cycle = [base, ...chain].reverse().map(prefix => excerpt(prefix));
        this.problems.push(`the bases form a cycle, ${cycle.join(' over ')}; apply these layers together`);
        break;
      }
      chain.unshift(base);
    }
    return chain;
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

  #baseOf(layer: string, textOf: BaseKeyLookup): string | undefined {
    if (this.#named.alone.includes(layer)) return undefined;
    const text = textOf(layer);
    if (text === undefined) return undefined;
    // Only the whole path shows whether a base is inside a namespace.
    const base = parseBase(this.#keySpace.absoluteKey(layer), text);
    if (!isOutline(baseKeyOf(layer), text) || base?.endsWith('/') === false)
      this.problems.push(`${excerpt(baseKeyOf(layer))} is damaged; restore it with raftline apply`);
    else if (base !== undefined && !base.startsWith(this.#keySpace.absoluteKey('')))
      this.problems.push(`the base of ${excerpt(layer)} is outside this namespace; ${adviseAlone(layer)}`);
    else if (base !== undefined) return this.#spell(base, layer);
    return undefined;
  }

  /** In a namespace, a leading slash is optional. A base is spelled as it is named, or else like its layer. */
  #spell(absoluteBase: string, layer: string): string {
    const namespace = this.#keySpace.absoluteKey('');
    if (namespace === '') return absoluteBase;
    const named = this.#named.prefixes.find(prefix => this.#keySpace.absoluteKey(prefix) === absoluteBase);
    return named ?? (layer.startsWith('/') ? '/' : '') + absoluteBase.slice(namespace.length);
  }
}

export function adviseAlone(layer: string): string {
  return `write ${excerpt(ONLY_MARK + layer)} to read that layer alone`;
}
