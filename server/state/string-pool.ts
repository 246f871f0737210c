import { MAX_INTERNED_LENGTH } from '../memory/sizes.ts';
import { hashOfText } from './digest.ts';

const MIN_SLOTS = 16;
const MAX_LOAD_FACTOR = 0.75;
/** Keeps the table far below the length at which V8 makes an array slow. */
const MAX_POOLED_STRINGS = 4_194_304;

/**
 * Interns strings while a snapshot is loaded. In a running node, many retained results can share one key or value. A
 * snapshot repeats the string each time, so without interning, loading could need far more memory than the writer had.
 *
 * It is a hash table with linear probing. No account knows its memory, and a `Map` takes up to 3.5 times as much.
 */
export class StringPool {
  #slots = new Array<string | undefined>(MIN_SLOTS);
  #size = 0;
  /** The lengths of the pooled strings, so that `find` can rule out most other strings without hashing them. */
  readonly #lengths = new Set<number>();

  /** Replaces the strings inside a parsed JSON value with pooled ones, and adds those that are new. */
  shareAll(content: object): void {
    const fields = content as Record<string, unknown>;
    for (const [name, field] of Object.entries(fields)) {
      if (typeof field === 'string') fields[name] = this.#add(field);
      else if (typeof field === 'object' && field !== null) this.shareAll(field);
    }
  }

  /** The pooled copy of a string, or the string itself if the pool has none. */
  find(text: string): string {
    return this.#lengths.has(text.length) ? (this.#slots[this.#slotOf(text)] ?? text) : text;
  }

  #add(text: string): string {
    if (text.length <= MAX_INTERNED_LENGTH) return text;
    const slot = this.#slotOf(text);
    const pooled = this.#slots[slot];
    if (pooled !== undefined || this.#size === MAX_POOLED_STRINGS) return pooled ?? text;
    this.#slots[slot] = text;
    this.#lengths.add(text.length);
    this.#size += 1;
    if (this.#size > MAX_LOAD_FACTOR * this.#slots.length) this.#grow();
    return text;
  }

  /** The slot that holds a string, or else the free one where it belongs. */
  #slotOf(text: string): number {
    const slots = this.#slots;
    const mask = slots.length - 1;
    // Each half of the hash of a long string misses some differences.
    const { high, low } = hashOfText(text, true);
    let slot = (high ^ low) & mask;
    while (slots[slot] !== undefined && slots[slot] !== text) slot = (slot + 1) & mask;
    return slot;
  }

  #grow(): void {
    const texts = this.#slots;
    this.#slots = new Array<string | undefined>(2 * texts.length);
    for (const text of texts) if (text !== undefined) this.#slots[this.#slotOf(text)] = text;
  }
}

/** Returns `known` in place of an equal string, so that only one of the two stays in memory. */
export function shareIfEqual(known: string | undefined, text: string): string {
  return known === text ? known : text;
}
