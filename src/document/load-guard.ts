/* Stops the reading of a schema or a value before it fills the heap of a node. Elsewhere there is always room. */
import { requireRoom } from './heap-room.ts';

/** The heap is checked each time that the result has grown by this much. */
const CHECK_INTERVAL_BYTES = 1_000_000;
/** The room that loading must leave for other work. */
const MIN_ROOM_BYTES = 4_000_000;
/** About what one subschema, or one position in the text, takes while a schema is read. */
const PART_BYTES = 400;
/** About what a member of a very wide object takes: its name, and its slots in a hash table. */
const MEMBER_BYTES = 64;

type Subject = 'schema' | 'value';

export class NoRoomError extends Error {
  constructor(subject: Subject) {
    super(
      `the node has no memory to load the ${subject}; remove the whole prefix or other keys, or give the nodes a larger heap`,
    );
  }
}

/** A schema can take 200 times the memory of its text, and only reading it tells. This stops that before the heap is full. */
export class LoadGuard {
  readonly #subject: Subject;
  #uncheckedBytes = 0;

  constructor(subject: Subject = 'schema') {
    this.#subject = subject;
  }

  /** Counts a part that is about to be created. Throws a `NoRoomError`. */
  addPart(bytes = PART_BYTES): void {
    this.#uncheckedBytes += bytes;
    if (this.#uncheckedBytes < CHECK_INTERVAL_BYTES) return;
    this.#uncheckedBytes = 0;
    if (!requireRoom(MIN_ROOM_BYTES)) throw new NoRoomError(this.#subject);
  }
}

/** Throws a `NoRoomError` unless this many members of objects fit. `JSON.parse` cannot be stopped halfway. */
export function ensureRoomForMembers(count: number): void {
  const bytes = MEMBER_BYTES * count;
  if (bytes >= CHECK_INTERVAL_BYTES && !requireRoom(bytes)) throw new NoRoomError('value');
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
