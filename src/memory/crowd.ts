/* How much of a short heap a crowd of clients has to leave free, beyond the few megabytes that it always leaves. */
import { hasFreeHeapForObjects } from '../document/heap-room.ts';
import type { Ledger } from './ledger.ts';

/** Calls and connections that are charged no more than this are not why the heap is short. */
export const FEW_CLIENTS_BYTES = 2_000_000;
/** A call or a connection takes at most this many times its charge. */
const MAX_HEAP_PER_CHARGED_BYTE = 4;
/** A reply, a notification or a backup holds this many copies of a value at once. */
const VALUE_COPIES = 3;
/** The copies of a value of this size fit into what clients always leave free. */
const ALWAYS_FITTING_VALUE_BYTES = 1_048_576;
/** The copies of a smaller write fit there too. */
const MIN_LARGE_WRITE_BYTES = 524_288;
/** A write is copied into the parts and the whole of its record. */
const RECORD_COPIES = 2;
const RECORD_MARGIN_BYTES = 2_000_000;

/** What the clients are charged beyond `FEW_CLIENTS_BYTES`. */
export function crowdBytesOf({ accounts }: Ledger): number {
  return Math.max(0, accounts.calls.bytes + accounts.connections.bytes - FEW_CLIENTS_BYTES);
}

/**
 * The room for work that takes `workBytes`, and for the largest value, which any client may read at any time. It is no
 * more than the crowd can give back, since a few clients would otherwise be turned away in vain.
 */
export function crowdMarginOf(ledger: Ledger, workBytes = 0): number {
  const copyBytes = VALUE_COPIES * (ledger.maxValueBytes - ALWAYS_FITTING_VALUE_BYTES);
  return Math.min(Math.max(workBytes, copyBytes), MAX_HEAP_PER_CHARGED_BYTE * crowdBytesOf(ledger));
}

/** Whether the crowd leaves the leader room to log a write of this size. */
export function hasRoomToLog(size: number, ledger: Ledger): boolean {
  if (size < MIN_LARGE_WRITE_BYTES || crowdBytesOf(ledger) === 0) return true;
  return hasFreeHeapForObjects(RECORD_COPIES * size + RECORD_MARGIN_BYTES, true);
}
