/* A crowd of clients may leave less of the heap free than the copies of one large value take. */
import { hasFreeHeapForObjects } from '../../document/heap-room.ts';
import type { Ledger } from '../../memory/ledger.ts';

/** The copies of a smaller write fit into what the clients always leave free. */
const MIN_LARGE_WRITE_BYTES = 524_288;
/** A value is copied into the parts and the whole of its record. */
const RECORD_COPIES = 2;
const MARGIN_BYTES = 2_000_000;
/** Calls and connections that are charged no more than this are not why the heap is short. */
const MAX_FEW_CLIENTS_BYTES = 2_000_000;

/** Whether the leader has room to log a write of this size. */
export function hasRoomToLog(size: number, { accounts }: Ledger): boolean {
  if (
    size < MIN_LARGE_WRITE_BYTES ||
    accounts.calls.bytes + accounts.connections.bytes <= MAX_FEW_CLIENTS_BYTES
  )
    return true;
  return hasFreeHeapForObjects(RECORD_COPIES * size + MARGIN_BYTES, true);
}

/** Called for each committed entry. A follower cannot reject the next one, which may be as large. */
export function makeRoomForNextEntry(size: number, ledger: Ledger): void {
  if (size >= MIN_LARGE_WRITE_BYTES) ledger.shedClients?.(size + RECORD_COPIES * size);
}
