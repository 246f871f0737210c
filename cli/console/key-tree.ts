import { partitionPoint } from '../../src/collections/partition-point.ts';
import { hasPrefix } from '../../src/wire/binary-key.ts';
import { byCodePoint } from '../../src/wire/key-order.ts';
import type { Target } from './api.ts';

/** A visible row of the key tree. */
export interface TreeRow extends Target {
  /** The offset in `path` at which the row's own name starts. */
  readonly nameStart: number;
  /** 1 for a row without a parent. */
  readonly level: number;
  /** The number of keys that the row stands for. */
  readonly count: number;
}

/**
 * An immutable, sorted list of key names, shown as a tree. The keys with a prefix are adjacent, so a binary search
 * counts or skips a collapsed prefix, and no node is stored for it.
 */
export class KeyTree {
  readonly #keys: readonly string[];

  /** `keys` must be in code point order. */
  constructor(keys: readonly string[] = []) {
    this.#keys = keys;
  }

  count(prefix: string): number {
    const start = this.#indexOf(prefix);
    return this.#endOf(prefix, start) - start;
  }

  /** Applies changes with distinct keys. Returns this tree if no key was added or removed. */
  withChanges(changes: readonly (readonly [key: string, exists: boolean])[]): KeyTree {
    const effective = changes
      .filter(([key, exists]) => exists !== (this.#keys[this.#indexOf(key)] === key))
      .sort(([a], [b]) => byCodePoint(a, b));
    if (effective.length === 0) return this;
    const keys: string[] = [];
    let next = 0;
    const copyUntil = (end: number) => {
      for (; next < end; next += 1) keys.push(this.#keys[next] as string);
    };
    for (const [key, exists] of effective) {
      copyUntil(this.#indexOf(key));
      if (exists) keys.push(key);
      else next += 1;
    }
    copyUntil(this.#keys.length);
    return new KeyTree(keys);
  }

  /** The visible rows. Each root has a row, except the empty prefix, whose children are the top level. */
  rows(roots: readonly string[], isExpanded: (prefix: string) => boolean): TreeRow[] {
    const rows: TreeRow[] = [];
    const addChildren = (prefix: string, level: number) => {
      // A root may end in the middle of a name, as `/app/db` does for `/app/db2`.
      const nameStart = prefix.lastIndexOf('/') + 1;
      let index = this.#indexOf(prefix);
      const end = this.#endOf(prefix, index);
      while (index < end) {
        const key = this.#keys[index] as string;
        const slash = key.indexOf('/', nameStart);
        const isPrefix = slash !== -1;
        const path = isPrefix ? key.slice(0, slash + 1) : key;
        const count = isPrefix ? this.#endOf(path, index) - index : 1;
        rows.push({ path, isPrefix, nameStart, level, count });
        if (isPrefix && isExpanded(path)) addChildren(path, level + 1);
        index += count;
      }
    };
    for (const root of roots) {
      if (root === '') addChildren(root, 1);
      else {
        rows.push({ path: root, isPrefix: true, nameStart: 0, level: 1, count: this.count(root) });
        if (isExpanded(root)) addChildren(root, 2);
      }
    }
    return rows;
  }

  /** The keys that contain every word of the query, ignoring case. */
  search(query: string): TreeRow[] {
    const words = query.toLowerCase().split(/\s+/);
    return this.#keys
      .filter(key => {
        const name = key.toLowerCase();
        return words.every(word => name.includes(word));
      })
      .map(path => ({ path, isPrefix: false, nameStart: 0, level: 1, count: 1 }));
  }

  #indexOf(key: string): number {
    return partitionPoint(0, this.#keys.length, index => byCodePoint(this.#keys[index] as string, key) < 0);
  }

  #endOf(prefix: string, start: number): number {
    return partitionPoint(start, this.#keys.length, index => hasPrefix(this.#keys[index] as string, prefix));
  }
}

/** The prefixes of a path that end in a slash, shortest first. */
export function prefixesOf(path: string): string[] {
  return [...path.matchAll(/\//g)].map(({ index }) => path.slice(0, index + 1));
}
