import { IndexedQueue } from '../src/collections/indexed-queue.ts';
import type { Call } from './call.ts';

export interface WriteGate {
  /** Until the encrypting prefixes are known, any write may turn out to lie outside them. */
  readonly arePrefixesKnown: boolean;
  /** Whether a write has values to encrypt. It is cheap once it has returned true. */
  claim(call: Call): boolean;
  /** Whether a write names any key under an encrypting prefix. */
  touchesEncryptedKeys(call: Call): boolean;
}

/**
 * The writes under encrypting prefixes, in order, while the first of them waits for its encryption. They have no sequence
 * number yet, since that would keep all other writes within the session's window of them.
 */
export class HeldWrites {
  readonly #gate: WriteGate;
  readonly #onHeld: () => void;
  readonly #queue = new IndexedQueue<Call>();
  /** Whether the queue may have a write that needs no encryption. Such writes keep their order among themselves. */
  #isHoldingAll = false;

  constructor(gate: WriteGate, onHeld: () => void) {
    this.#gate = gate;
    this.#onHeld = onHeld;
  }

  get isEmpty(): boolean {
    return this.#queue.size === 0;
  }

  values(): Iterable<Call> {
    return this.#queue.values();
  }

  /** Keeps a write if it needs encryption, or must follow one that does. Returns whether it did. */
  hold(call: Call): boolean {
    const gate = this.#gate;
    if (this.isEmpty) this.#isHoldingAll = false;
    const mustFollow =
      !this.isEmpty && call.isOrdered && (this.#isHoldingAll || gate.touchesEncryptedKeys(call));
    const isClaimed = gate.claim(call);
    if (!mustFollow && !isClaimed) return false;
    this.#isHoldingAll ||= !isClaimed || !gate.arePrefixesKnown;
    this.#queue.push(call);
    this.#onHeld();
    return true;
  }

  /** Removes writes from the front, until one needs encryption or `send` returns false. */
  release(send: (call: Call) => boolean): void {
    for (let call = this.#queue.first; call !== undefined; call = this.#queue.first) {
      if (!call.isSettled && (this.#gate.claim(call) || !send(call))) return;
      this.#queue.shift();
    }
  }

  /** Removes the writes for which `remove` returns true. */
  removeIf(remove: (call: Call) => boolean): void {
    const calls = [...this.#queue.values()];
    this.#queue.clear();
    for (const call of calls) if (!call.isSettled && !remove(call)) this.#queue.push(call);
  }
}
