import { makeRoom } from '../../document/heap-room.ts';
import { SMALL_METADATA_BYTES } from '../../memory/headroom.ts';
import type { Entry } from '../../raft/log.ts';
import { type Notice, notice } from '../../wire/notice.ts';
import { addsData } from '../../wire/ops.ts';
import type { ReplicaContext } from '../context.ts';
import { MORE_MEMORY_HINT } from './full-memory.ts';
import { hasReaders, lacksRoomBesideReaders, mustAwaitSnapshot } from './store-copies.ts';
import { metadataBytesOf, writeOf } from './write-costs.ts';

type Context = Pick<ReplicaContext, 'state' | 'store' | 'memory' | 'ledger'>;

/**
 * Decides whether a follower has the memory for the entries of a message. If not, it drops them and the leader resends
 * them later. Accepting them would abort the process, and again after each restart.
 */
export class EntryAdmission {
  readonly #context: Context;
  /** Whether the last entries were dropped because of a backup or a long read. */
  #isBlockedByReaders = false;

  constructor(context: Context) {
    this.#context = context;
  }

  /**
   * A follower lacks memory only if its heap is smaller than the leader's, if it applies more slowly, or while a
   * snapshot, a backup or a long read keeps much replaced data.
   */
  admit(entries: readonly Entry[]): boolean {
    if (this.#mustApplyFirst()) return false;
    const { memory } = this.#context;
    const maxEntryBytes = entries.reduce((bytes, { size }) => Math.max(bytes, size), 0);
    const lacksRoom = lacksRoomBesideReaders(this.#context, maxEntryBytes);
    const isShort = lacksRoom || memory.isExhausted || mustAwaitSnapshot(memory);
    const isAdmitted = !isShort || !entries.some(entry => this.#needsMemory(entry));
    this.#isBlockedByReaders = lacksRoom && !isAdmitted;
    return isAdmitted;
  }

  /**
   * Nothing else slows the leader to the pace of a busy follower. Only committed entries count, since applying them
   * needs no further message.
   */
  #mustApplyFirst(): boolean {
    const { lastApplied, commitIndex } = this.#context.state;
    const { bytes, maxBytes } = this.#context.ledger.accounts.log;
    return lastApplied < commitIndex && bytes > maxBytes / 2 && !makeRoom(maxBytes / 2);
  }

  #needsMemory(entry: Entry): boolean {
    const { memory, store } = this.#context;
    const write = writeOf(entry);
    if (write === undefined) return false;
    return addsData(write) || (memory.isOverloaded && metadataBytesOf(write, store) > SMALL_METADATA_BYTES);
  }

  /** A node whose memory is exhausted reports that instead. */
  get notices(): readonly Notice[] {
    const { state, memory } = this.#context;
    const isBlocked = this.#isBlockedByReaders && state.role !== 'leader' && hasReaders(this.#context);
    if (!isBlocked || memory.isExhausted) return [];
    const problem = `${state.id} is falling behind, since its memory is full of replaced data that backups or long reads still use`;
    return [
      notice('out-of-memory', `${problem}: let them finish, close a stalled backup, or ${MORE_MEMORY_HINT}`),
    ];
  }
}
