import { IndexedQueue } from '../../src/collections/indexed-queue.ts';
import type { Call } from './call.ts';
import { WriteConflicts } from './write-conflicts.ts';

export interface WriteGate {
  /** Whether a write has values to encrypt. It is cheap once it has returned true. */
  claim(call: Call): boolean;
  /** Whether a write was claimed before the encrypting prefixes were known, so that it may lie outside them. */
  isHeldBlindly(call: Call): boolean;
}

/**
 * The writes that wait for their encryption, and those that conflict with a waiting one, in order. They have no sequence
 * number yet, since that would keep all other writes within the session's window of them.
 */
export class HeldWrites {
  readonly #gate: WriteGate;
  readonly #onHeld: () => void;
  readonly #queue = new IndexedQueue<Call>();
  readonly #conflicts = new WriteConflicts();
  /** Whether the queue may have a write outside the encrypting prefixes. Those keep their order among themselves. */
  #isHoldingAll = false;

  constructor(gate: WriteGate, onHeld: () => void) {
    this.#gate = gate;
    this.#onHeld = onHeld;
  }

  get isEmpty(): boolean {
    return this.#queue.size === 0;
  }

  /** Whether the first write waits for its encryption, and not only for a sequence number. */
  get isBlocked(): boolean {
    const { first } = this.#queue;
    return first !== undefined && !first.isSettled && this.#gate.claim(first);
  }

  values(): Iterable<Call> {
    return this.#queue.values();
  }

  /** Keeps a write if it needs encryption, or must follow one that is kept. Returns whether it did. */
  hold(call: Call): boolean {
    if (this.isEmpty) this.#isHoldingAll = false;
    if (!this.#gate.claim(call) && !this.#mustFollow(call)) return false;
    this.#isHoldingAll ||= this.#gate.isHeldBlindly(call);
    this.#queue.push(call);
    this.#conflicts.add(call);
    this.#onHeld();
    return true;
  }

  #mustFollow(call: Call): boolean {
    if (this.isEmpty || !call.isOrdered) return false;
    // A write may have been encrypted while it waited for the session.
    return this.#isHoldingAll || call.encryption !== 'unchecked' || this.#conflicts.conflictsWith(call);
  }

  /** Removes writes from the front, until one needs encryption or `send` returns false. */
  release(send: (call: Call) => boolean): void {
    for (let call = this.#queue.first; call !== undefined; call = this.#queue.first) {
      if (!call.isSettled && (this.#gate.claim(call) || !send(call))) return;
      this.#queue.shift();
      this.#conflicts.delete(call);
    }
  }

  /** Removes the writes for which `remove` returns true. */
  removeIf(remove: (call: Call) => boolean): void {
    const calls = [...this.#queue.values()];
    this.#queue.clear();
    for (const call of calls) {
      if (call.isSettled || remove(call)) this.#conflicts.delete(call);
      else this.#queue.push(call);
    }
  }
}
