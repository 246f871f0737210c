/*
 * The account `requests` charges the bytes that were received, but one character above U+00FF makes a whole string take
 * twice as much. It also has room for several large requests however full the heap is. So for writes with much of such
 * text, the measured heap decides.
 */
import { allowOverrun, hasFreeHeap, MIN_FREE_BYTES } from '../document/heap-room.ts';
import type { Request } from '../wire/ops.ts';
import { twoByteTextBytes, valueBytes } from './sizes.ts';

/** Less text fills the heap only in a crowd. */
const MIN_LARGE_TEXT_BYTES = 32_768;
/** A node receives a write or its entry as a line, and parses that. */
const TEXT_COPIES = 2;
/** Beside other writes of at most this size, a write counts as the only one. */
const NEGLIGIBLE_BYTES = 524_288;
/** Several writes that together take no more than this fit wherever a single `large` one does. */
const FEW_WRITES_BYTES = 3_500_000;
/** V8 may abort with nearly this much free, since it cannot fill its pages completely. */
const UNUSABLE_BYTES = 5_000_000;

/**
 * Whether the leader may queue a write beside others of `pendingBytes`. May collect garbage to find out. `loggedBytes`
 * is the part that counts records, which may take twice as much on the heap.
 */
export function hasRoomToQueueText(request: Request, pendingBytes: number, loggedBytes: number): boolean {
  if (pendingBytes <= NEGLIGIBLE_BYTES) return true;
  return areFew(request, pendingBytes + loggedBytes) || hasRoomForText(request);
}

/** Likewise for a follower, which also gets the writes that are in flight back as entries. */
export function hasRoomToForwardText(request: Request, inFlightBytes: number): boolean {
  if (inFlightBytes <= NEGLIGIBLE_BYTES) return true;
  return areFew(request, inFlightBytes) || hasRoomForText(request, inFlightBytes);
}

function areFew(request: Request, otherBytes: number): boolean {
  return otherBytes < FEW_WRITES_BYTES && otherBytes + valueBytes(request) <= FEW_WRITES_BYTES;
}

/** Whether a write may wait beside others of any size. */
export function hasRoomForText(request: Request, otherBytes = 0): boolean {
  const bytes = twoByteTextBytes(request);
  return bytes < MIN_LARGE_TEXT_BYTES || hasRoomAtWorst(MIN_FREE_BYTES + TEXT_COPIES * (bytes + otherBytes));
}

/**
 * Whether the bytes of an etcd request may become strings, which can take twice as much. Rejecting it after that frees
 * them only once its promises have settled, and many calls can start before then.
 */
export function hasRoomToConvert(bytes: number): boolean {
  return bytes < MIN_LARGE_TEXT_BYTES || hasRoomAtWorst(UNUSABLE_BYTES + 2 * bytes);
}

/**
 * The copies of a write rarely all exist at once, so an estimate of the worst case rejects writes that would fit. A node
 * that would survive the worst case therefore rejects a write only if its heap is already exhausted.
 */
function hasRoomAtWorst(bytes: number): boolean {
  return hasFreeHeap(bytes) || (allowOverrun(bytes) && hasFreeHeap(UNUSABLE_BYTES));
}
