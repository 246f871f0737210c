/* Snapshots, backups and long reads use copies of the store, which keep alive whatever later writes replace. */
import { hasFreeHeap, MIN_FREE_BYTES } from '../../document/heap-room.ts';
import type { Headroom } from '../../memory/headroom.ts';
import type { ReplicaContext } from '../context.ts';

type Context = Pick<ReplicaContext, 'store' | 'memory'>;

/** A write is copied this often while it is logged and applied, and the next one is being received. */
const COPIES_OF_A_WRITE = 4;

export function mustAwaitSnapshot(memory: Headroom): boolean {
  return memory.isWritingSnapshot && memory.hasTooMuchPinned;
}

/** Whether a backup or a long read is in progress. */
export function hasReaders({ memory, store }: Context): boolean {
  return memory.hasLongReads || store.pins.size > (memory.isWritingSnapshot ? 1 : 0);
}

/** Each reader may keep other replaced values, which no account sums, so this measures the heap. */
export function lacksRoomBesideReaders(context: Context, writeBytes: number): boolean {
  return hasReaders(context) && !hasFreeHeap(MIN_FREE_BYTES + COPIES_OF_A_WRITE * writeBytes);
}
