/*
 * Decides whether a follower has the memory for the entries of a message. If not, it drops them and the leader resends
 * them later. Accepting them would abort the process, and again after each restart.
 */

import { hasRoom } from '../../../src/ports/room.ts';
import type { Entry } from '../../../src/raft/log.ts';
import { addsData } from '../../../src/wire/ops.ts';
import { SMALL_METADATA_BYTES } from '../../memory/headroom.ts';
import { decodedLogBytes } from '../../memory/sizes.ts';
import type { ReplicaContext } from '../context.ts';
import { metadataBytesOf, writeOf } from './write-costs.ts';

type Context = Pick<ReplicaContext, 'state' | 'store' | 'memory' | 'ledger'>;

/**
 * A follower lacks memory only if its heap is smaller than the leader's, if it applies more slowly, or while a snapshot
 * or a backup keeps much replaced data.
 */
export function hasMemoryForEntries(entries: readonly Entry[], context: Context): boolean {
  if (mustApplyFirst(context)) return false;
  const { memory, store } = context;
  if (!memory.isExhausted && !memory.mustAwaitSnapshot) return true;
  return !entries.some(entry => {
    const write = writeOf(entry);
    if (write === undefined) return false;
    return addsData(write) || (memory.isOverloaded && metadataBytesOf(write, store) > SMALL_METADATA_BYTES);
  });
}

/**
 * Nothing else slows the leader to the pace of a busy follower. Only committed entries count, since applying them needs
 * no further message.
 */
function mustApplyFirst({ state, memory, ledger }: Context): boolean {
  if (state.lastApplied >= state.commitIndex) return false;
  // Many messages can arrive between two updates of the account.
  const bytes = decodedLogBytes(state.log.cachedLength, state.log.cachedBytes);
  const halfBytes = ledger.accounts.log.maxBytes / 2;
  return bytes > Math.min(halfBytes, 2 * memory.maxLogCacheBytes) && !hasRoom(ledger.accounts.log.maxBytes);
}
