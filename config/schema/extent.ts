import { IntTable } from '../../src/collections/int-table.ts';
import { TextIndex } from '../../src/collections/text-index.ts';
import { THRESHOLDS } from '../../src/tuning/thresholds.ts';
import { directoryOutlinedBy, type OutlineLookup } from '../document/outline.ts';
import { pathOf, rootKeyOf, splitKey } from '../document/paths.ts';
import type { KeyView, StoredValue } from './key-view.ts';
import type { SchemaShape } from './schema-shape.ts';
import type { StandardSchema } from './standard-schema.ts';
import { MAX_WORK_PER_REQUEST } from './work.ts';

export const WORK_PER_KEY = 60;
/** Reading this many keys exceeds the work limit, so further ones cannot change the verdict. */
const MAX_KEYS = MAX_WORK_PER_REQUEST / WORK_PER_KEY + 1;

/** A row refers to a prefix of a changed key, by the index of that key and a length. */
const KEY = { changedKey: 0, length: 1 } as const;

/**
 * The part of a document that has to be read in order to validate a change: some keys, and all keys below some others.
 * A removal can change any number of keys, so the extent is kept outside the heap.
 */
export class Extent {
  readonly #schema: StandardSchema;
  readonly #changedKeys: readonly string[];
  readonly #keys = new KeyStarts();
  readonly #parents = new KeyStarts();
  #isWholeDocument = false;

  static ofWholeDocument(schema: StandardSchema): Extent {
    const extent = new Extent(schema, []);
    extent.#isWholeDocument = true;
    return extent;
  }

  constructor(schema: StandardSchema, changedKeys: readonly string[]) {
    this.#schema = schema;
    this.#changedKeys = changedKeys;
  }

  /** Adds the outermost enclosing object that has a cross-key rule, or else just the changed key and its subtree. */
  addChangedKey(index: number, outlines: OutlineLookup): void {
    const { prefix, shape, meter } = this.#schema;
    const changedKey = this.#changedKeys[index] as string;
    // An outline decides how all keys of its object are read.
    const outlined = directoryOutlinedBy(changedKey);
    const key = outlined === undefined ? changedKey : rootKeyOf(outlined);
    this.#isWholeDocument ||= shape.spansKeys || key === rootKeyOf(prefix);
    if (this.#isWholeDocument) return;
    meter.charge(WORK_PER_KEY);
    const path = pathOf(prefix, key);
    for (const step of splitKey(prefix, key, shape, outlines)) {
      const parent = key.slice(0, key.length - path.length + step.end);
      // Read each parent key too, since a value there hides the keys below it.
      if (parent !== rootKeyOf(prefix)) this.#keys.add(index, parent);
      meter.spend(WORK_PER_KEY);
      if (parent !== key && !(step.shape as SchemaShape).spansKeys) continue;
      this.#parents.add(index, parent);
      break;
    }
  }

  *entriesIn(view: KeyView): Generator<readonly [key: string, StoredValue | undefined]> {
    const { prefix } = this.#schema;
    yield [rootKeyOf(prefix), view.get(rootKeyOf(prefix))];
    for (const key of this.#keys.in(this.#changedKeys)) yield [key, view.get(key)];
    if (this.#isWholeDocument) yield* view.entriesWithPrefix(prefix);
    else
      for (const parent of this.#parents.in(this.#changedKeys)) yield* view.entriesWithPrefix(`${parent}/`);
  }
}

/** An ordered set of prefixes of the changed keys, stored outside the heap. */
class KeyStarts {
  readonly #rows = new IntTable(KEY);
  readonly #known = new TextIndex(THRESHOLDS.validationCacheCharacters);

  add(changedKey: number, start: string): void {
    if (this.#rows.size > MAX_KEYS || !this.#known.add(start)) return;
    const row = this.#rows.addRow();
    this.#rows.set(row, KEY.changedKey, changedKey);
    this.#rows.set(row, KEY.length, start.length);
  }

  *in(changedKeys: readonly string[]): Generator<string> {
    const rows = this.#rows;
    for (let row = 0; row < rows.size; row += 1)
      yield (changedKeys[rows.get(row, KEY.changedKey)] as string).slice(0, rows.get(row, KEY.length));
  }
}
