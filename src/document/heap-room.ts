/* Lets code that also runs in clients and web pages ask a node for room on its heap. A process has one heap. */

type RoomMaker = (bytes: number, isRequired: boolean, isSmall?: boolean) => boolean;

/** A node's answers to the functions of the same names below. */
interface HeapLimits {
  allowOverrun?(bytes: number): boolean;
  hasRoomForCode?(): boolean;
  freeHeapBytes?(): number;
}

/** A node with less free heap than this takes on no more work that its accounts cannot bound. */
export const MIN_FREE_BYTES = 8_000_000;

let roomMaker: RoomMaker = () => true;
let heapLimits: HeapLimits = {};

/** Only a node calls this. Elsewhere there is always room. */
export function setRoomMaker(maker: RoomMaker, limits: HeapLimits = {}): void {
  roomMaker = maker;
  heapLimits = limits;
}

/** Prepares the node to exceed its heap limit, unless this many bytes fit. Returns whether it would survive an overrun. */
export function allowOverrun(bytes: number): boolean {
  return heapLimits.allowOverrun?.(bytes) ?? false;
}

/** The heap that is known to be free without a collection. It is zero outside a node. */
export function freeHeapBytes(): number {
  return heapLimits.freeHeapBytes?.() ?? 0;
}

/** Whether compiled code may be kept. It has a limit of its own within the heap. */
export function hasRoomForCode(): boolean {
  return hasFreeHeap(MIN_FREE_BYTES) && (heapLimits.hasRoomForCode?.() ?? true);
}

/**
 * Returns whether the heap has room to allocate this many bytes, for which twice as many must be free. If not, it first
 * collects garbage, unless it has just done so.
 */
export function makeRoom(bytes: number): boolean {
  return roomMaker(bytes, false);
}

/** Like `makeRoom`, for a lower bound on the free heap instead of an allocation. */
export function hasFreeHeap(bytes: number): boolean {
  return makeRoom(bytes / 2);
}

/** Like `hasFreeHeap`, for small objects, which also fit into the unused space of pages. See also `requireRoom`. */
export function hasFreeHeapForObjects(bytes: number, isRequired = false): boolean {
  return roomMaker(bytes / 2, isRequired, true);
}

/** For work that is refused if there is no room. It returns false only right after a collection. */
export function requireRoom(bytes: number): boolean {
  return roomMaker(bytes, true);
}
