/*
 * The one measured check behind the accounts (see docs/design/memory.md). A process has one heap, which a node registers
 * when it starts. In a client, a web page or the simulator there is always room.
 */

export interface Room {
  has(bytes: number): boolean;
  freeBytes(): number;
  codeBytes(): number;
}

/** The fraction of the heap that live objects may take. The rest is for short-lived copies, and for the gaps in V8's pages. */
export const LIMIT_RATIO = 0.95;

let room: Room | undefined;

export function setRoom(measured: Room | undefined): void {
  room = measured;
}

/**
 * Whether the live objects and this many further bytes stay within `LIMIT_RATIO`. Near that limit, it blocks for a
 * garbage collection to find out. Work that grows in small steps asks between them, and needs no estimate.
 */
export function hasRoom(bytes = 0): boolean {
  return room?.has(bytes) ?? true;
}

/** The heap that is known to be free without a collection, for sizing a cache. It is zero outside a node. */
export function freeHeapBytes(): number {
  return room?.freeBytes() ?? 0;
}

/** The machine code in the heap. It is zero outside a node. */
export function codeBytes(): number {
  return room?.codeBytes() ?? 0;
}
