import { requireRoom } from '../document/heap-room.ts';

/** The heap is checked each time that a schema has grown by this much. */
const CHECK_INTERVAL_BYTES = 1_000_000;
/** The room that loading must leave for other work. */
const MIN_ROOM_BYTES = 4_000_000;
/** About what one subschema, or one position in the text, takes while a schema is read. */
const PART_BYTES = 400;

export class NoRoomError extends Error {
  constructor() {
    super(
      'the node has no memory to load the schema; remove the whole prefix or other keys, or give the nodes a larger heap',
    );
  }
}

/** A schema can take 200 times the memory of its text, and only reading it tells. This stops that before the heap is full. */
export class LoadGuard {
  #uncheckedBytes = 0;

  /** Counts a part that is about to be created. Throws a `NoRoomError`. */
  addPart(bytes = PART_BYTES): void {
    this.#uncheckedBytes += bytes;
    if (this.#uncheckedBytes < CHECK_INTERVAL_BYTES) return;
    this.#uncheckedBytes = 0;
    if (!requireRoom(MIN_ROOM_BYTES)) throw new NoRoomError();
  }
}
