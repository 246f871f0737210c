import { BitSet } from '../../src/collections/bit-set.ts';
import { THRESHOLDS } from '../../src/tuning/thresholds.ts';
import type { ValueNode } from './value-node.ts';
import { CHARACTERS_PER_UNIT, type Meter } from './work.ts';

/** What an entry of the cache takes besides its value, in characters. */
const ENTRY_CHARACTERS = 24;

/** What an evaluation remembers of the nodes that it has visited, in a bounded part of the heap. */
export class NodeValues {
  readonly #meter: Meter;
  #usedIds: BitSet | undefined;
  /** The nodes without an id belong to a document that is on the heap anyway. */
  #usedNodes: Set<ValueNode> | undefined;
  /** A full cache is emptied as a whole. Deleting the oldest items of a `Map` is slow. */
  #parsed: Map<number | ValueNode, unknown> | undefined;
  #parsedCharacters = 0;

  constructor(meter: Meter) {
    this.#meter = meter;
  }

  /** Returns true the first time that it is called for a node. */
  markUsed(node: ValueNode): boolean {
    const { id } = node;
    if (id === undefined) {
      this.#usedNodes ??= new Set();
      return this.#usedNodes.size < this.#usedNodes.add(node).size;
    }
    this.#usedIds ??= new BitSet();
    const isNew = !this.#usedIds.has(id);
    this.#usedIds.add(id);
    return isNew;
  }

  /** The parsed text of a node. The last one stays cached, however large it is. */
  valueOf(node: ValueNode, parse: () => unknown): unknown {
    const key = node.id ?? node;
    if (this.#parsed?.has(key)) return this.#parsed.get(key);
    const characters = ENTRY_CHARACTERS + (node.text?.length ?? 0);
    this.#parsedCharacters += characters;
    if (this.#parsed === undefined || this.#parsedCharacters > THRESHOLDS.validationCacheCharacters) {
      this.#parsed = new Map();
      this.#parsedCharacters = characters;
    }
    this.#meter.spend(characters / CHARACTERS_PER_UNIT);
    const value = parse();
    this.#parsed.set(key, value);
    return value;
  }
}
