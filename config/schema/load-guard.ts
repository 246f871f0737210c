/* Aborts the loading of a schema or a value before it fills the heap. Only nodes enforce this limit. */

import { hasRoom } from '../../src/ports/room.ts';
import { parsedJsonBytes } from '../../src/text/json-size.ts';

/** The heap is checked each time that the result has grown by this much. */
const CHECK_INTERVAL_BYTES = 1_000_000;
/**
 * Loading stops this far below the heap limit at which the node aborts backups and long reads. The margin covers the 6
 * MB by which the tables of the largest schema can grow between two checks.
 */
const SPARE_BYTES = 10_000_000;
/** About what one subschema, or one position in the text, takes while a schema is read. */
const PART_BYTES = 400;
const ENTRY_BYTES = 100;

export class NoRoomError extends Error {
  constructor(subject: 'schema' | 'value') {
    super(
      `the node has no memory to load the ${subject}; remove the whole prefix or other keys, or give the nodes a larger heap`,
    );
  }
}

/**
 * A schema can take 200 times the memory of its text, which cannot be predicted. So the heap is checked while loading.
 */
export class LoadGuard {
  #uncheckedBytes = 0;

  /** Counts a part that is about to be created. Throws a `NoRoomError`. */
  addPart(bytes = PART_BYTES): void {
    this.#uncheckedBytes += bytes;
    if (this.#uncheckedBytes < CHECK_INTERVAL_BYTES) return;
    this.#uncheckedBytes = 0;
    if (!hasRoom(SPARE_BYTES)) throw new NoRoomError('schema');
  }

  /** Counts a further entry of a map or a list. Throws a `NoRoomError`. */
  addEntry(): void {
    this.addPart(ENTRY_BYTES);
  }
}

/** Throws a `NoRoomError` unless a stored value fits once it is parsed. */
export function ensureRoomToParse(text: string): void {
  const bytes = /^\s*[[{]/.test(text) ? parsedJsonBytes(text) : 0;
  if (bytes >= CHECK_INTERVAL_BYTES && !hasRoom(bytes)) throw new NoRoomError('value');
}

/** Runs work that reads values or schemas. If one does not fit, the result is that of `onNoRoom`. */
export function* unlessNoRoom<Step, Result>(
  work: Generator<Step, Result, void>,
  onNoRoom: (message: string) => Result,
): Generator<Step, Result, void> {
  try {
    return yield* work;
  } catch (error) {
    if (!(error instanceof NoRoomError)) throw error;
    return onNoRoom(error.message);
  }
}
