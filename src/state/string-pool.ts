import { MAX_INTERNED_LENGTH } from '../memory/sizes.ts';
import { hashOfText } from './digest.ts';

/** V8 hashes a longer string by its length alone, so a `Map` of many such strings would take quadratic time. */
const MAX_NATIVELY_HASHED_LENGTH = 16_383;
/** Keeps the pool far below the capacity of a `Map`. */
const MAX_POOLED_STRINGS = 4_194_304;

/**
 * Interns strings while a snapshot is loaded. In a running node, many retained results can share one key or value. A
 * snapshot repeats the string each time, so without interning, loading could need far more memory than the writer had.
 */
export class StringPool {
  readonly #strings = new Map<string | number, string>();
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
    return this.#lengths.has(text.length) ? shareIfEqual(this.#strings.get(keyOf(text)), text) : text;
  }

  #add(text: string): string {
    if (text.length <= MAX_INTERNED_LENGTH) return text;
    const key = keyOf(text);
    const pooled = this.#strings.get(key);
    if (pooled !== undefined) return shareIfEqual(pooled, text);
    if (this.#strings.size < MAX_POOLED_STRINGS) {
      this.#strings.set(key, text);
      this.#lengths.add(text.length);
    }
    return text;
  }
}

function keyOf(text: string): string | number {
  if (text.length <= MAX_NATIVELY_HASHED_LENGTH) return text;
  const { high, low } = hashOfText(text, true);
  return high * 2 ** 21 + (low >>> 11);
}

/** Returns `known` in place of an equal string, so that only one of the two stays in memory. */
export function shareIfEqual(known: string | undefined, text: string): string {
  return known === text ? known : text;
}
