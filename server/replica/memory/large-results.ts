/*
 * A write with a ticket may return a million keys. The leader cannot admit all of that in advance: the keys may not
 * exist yet, and another node may have a smaller heap. But such a write has no session, so its results are no part of the
 * state, and each node can decide for itself whether to keep them.
 */
import { hasRoom } from '../../../src/ports/room.ts';
import { failure } from '../../../src/wire/errors.ts';
import { failed, type Outcome } from '../../../src/wire/reply.ts';
import type { Command } from '../../state/command-levels.ts';

/** The heap is checked each time that the results have grown by this many entries, which take about 400 kB. */
const ENTRIES_PER_CHECK = 4_096;

const NO_ROOM = failure(
  'INTERNAL',
  'the write was applied, but this node has no memory left for its results; read fewer keys at a time',
);

export function ticketOf(command: Command): string | undefined {
  return command.op === 'txn' || command.op === 'remove' ? command.ticket : undefined;
}

/** A copy of the command for a node that will not reply to it. */
export function withoutResults(command: Command): Command {
  if (ticketOf(command) === undefined) return command;
  return Object.assign({ keepsEntries: () => false }, command);
}

/** Keeps the results of a write for its reply, until the heap runs out. */
export class LargeResults {
  /** The command to apply. */
  readonly command: Command;
  /** Each list of entries, with its length when it was last seen. Undefined once the results are dropped. */
  #kept: Map<object[], number> | undefined = new Map();
  #uncheckedCount = 0;

  constructor(command: Command) {
    this.command = Object.assign({ keepsEntries: (entries: object[]) => this.#keep(entries) }, command);
  }

  #keep(entries: object[]): boolean {
    if (this.#kept === undefined) return false;
    this.#uncheckedCount += entries.length - (this.#kept.get(entries) ?? 0);
    this.#kept.set(entries, entries.length);
    if (this.#uncheckedCount < ENTRIES_PER_CHECK) return true;
    this.#uncheckedCount = 0;
    if (hasRoom()) return true;
    // The rest of the write needs this memory. The caller has yet to charge the current list, and empties it itself.
    for (const earlier of this.#kept.keys()) if (earlier !== entries) earlier.length = 0;
    this.#kept = undefined;
    return false;
  }

  replyFor(outcome: Outcome): Outcome {
    return outcome.ok && this.#kept === undefined ? failed(NO_ROOM) : outcome;
  }
}
