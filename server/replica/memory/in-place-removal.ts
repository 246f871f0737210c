/*
 * A long command works on a copy, so the store frees no key before it ends. A follower with a smaller heap than its
 * leader may lack the memory for that. It then removes the keys in place, which blocks it, but frees them as it goes.
 */

import type { Outcome } from '../../../src/wire/reply.ts';
import { HeapTooSmallError, isAboutToAbort, marginBytesOf } from '../../memory/heap-too-small.ts';
import { OBJECT_BYTES } from '../../memory/sizes.ts';
import type { Command } from '../../state/command-levels.ts';
import { applyInSteps, type LongCommand } from '../../state/commands.ts';
import type { Store } from '../../state/store.ts';
import type { ReplicaContext } from '../context.ts';
import { removalBytesOf, removedKeysOf } from './write-costs.ts';

/** A removal that needs less fits in any heap that still works. */
const MAX_SMALL_REMOVAL_BYTES = 1_000_000;

type Context = Pick<ReplicaContext, 'store' | 'memory' | 'ledger'>;

export function hasRoomForCopy(command: Command, { store, memory }: Context): boolean {
  const freeBytes = Math.max(memory.bytesForApplying, MAX_SMALL_REMOVAL_BYTES);
  return store.removalBytes() <= freeBytes || removalBytesOf(command, store) <= freeBytes;
}

/** Each event takes the place of a removed entry. New are only the lists of events, and any kept versions. */
export function inPlaceBytesOf(command: Command, store: Store): number {
  return removalBytesOf(command, store) - OBJECT_BYTES.event * removedKeysOf(command, store);
}

/**
 * Under `keepVersions` a removal adds versions, and frees nothing. If they fill the heap, this node cannot hold the state
 * that the cluster has committed. The error ends the process, so nothing reads the half-changed store.
 */
export function applyInPlace(command: LongCommand, { store, memory, ledger: { heap } }: Context): Outcome {
  const initialBytes = store.bytes;
  const removalBytes = removalBytesOf(command, store);
  const mayExceedMargin = removalBytes > marginBytesOf(heap);
  return store.withLazyUndo(() => {
    const steps = applyInSteps(store, command);
    for (;;) {
      const { done, value } = steps.next();
      if (done === true) return value;
      if (mayExceedMargin && store.bytes > initialBytes && isAboutToAbort(heap))
        throw new HeapTooSmallError(heap, memory.usedBytes + removalBytes);
    }
  });
}
