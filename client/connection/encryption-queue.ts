import type { Clock } from '../../src/ports/clock.ts';
import type { Call } from './call.ts';
import type { EncryptionGate } from './encryption-gate.ts';
import { HeldWrites } from './held-writes.ts';
import type { Link } from './link.ts';
import type { Outbox } from './outbox.ts';
import type { Session } from './session.ts';

interface QueueParts {
  readonly clock: Clock;
  readonly outbox: Outbox;
  /** Undefined for a client without a session. */
  readonly session: Session | undefined;
  onHeld(): void;
  /** A batch has been encrypted, so its calls can be sent. */
  onEncrypted(): void;
}

/** Keeps calls back until their values are encrypted, and starts that work. */
export class EncryptionQueue {
  /** Without a session, such writes wait in the outbox. */
  readonly heldWrites: HeldWrites | undefined;
  readonly #encrypter: EncryptionGate;
  readonly #parts: QueueParts;

  constructor(encrypter: EncryptionGate, parts: QueueParts) {
    this.#encrypter = encrypter;
    this.#parts = parts;
    this.heldWrites = parts.session && new HeldWrites(encrypter, parts.onHeld);
  }

  /** Until a node has sent its status, no value is known to need no encryption. */
  get needsStatus(): boolean {
    return this.heldWrites?.isEmpty === false && this.#encrypter.prefixes.knowledge === 'pending';
  }

  /** Keeps a write with the caller's own session in its place among the held ones. Returns whether it did. */
  holdInOrder(call: Call): boolean {
    return call.isOrdered && this.heldWrites?.isEmpty === false && this.heldWrites.hold(call);
  }

  /** Sends the queued calls that need no encryption, and starts that of the others. */
  sendTo(link: Link): void {
    const { outbox, clock } = this.#parts;
    this.extendDeadlines();
    const isAnyHeld = outbox.sendTo(link, clock.now(), this.#encrypter);
    if (isAnyHeld) this.#startBatch();
  }

  /** Dispatches the held writes that may overtake the others, and starts the encryption of the rest. */
  serveHeldWrites(): void {
    const { heldWrites } = this;
    if (heldWrites?.isEmpty !== false) return;
    const { session, clock } = this.#parts;
    const queued = heldWrites.isBlocked ? [...heldWrites.values()] : [];
    const overtakers = this.#encrypter.findOvertakers(queued, clock.now());
    if (overtakers.size > 0)
      heldWrites.removeIf(call => overtakers.has(call) && session?.dispatchIfReady(call) === true);
    this.#startBatch();
  }

  /** The time that encryption and its reads take does not count against the calls that wait for it. */
  extendDeadlines(): void {
    const excusedMs = this.#encrypter.excusedTime.take();
    if (excusedMs === 0) return;
    const now = this.#parts.clock.now();
    for (const call of this.#unsentCalls)
      if (call.isOrdered || call.encryption !== 'unchecked' || this.#encrypter.holds(call))
        call.deadline = Math.min(call.deadline + excusedMs, now + call.timeout);
  }

  overdueCalls(now: number): Call[] {
    return [...(this.heldWrites?.values() ?? [])].filter(call => !call.isSettled && call.deadline <= now);
  }

  #startBatch(): void {
    this.#encrypter.startBatch(this.#unsentCalls, this.#parts.onEncrypted);
  }

  /** In order, without those that are backing off. */
  get #unsentCalls(): Call[] {
    const { outbox, session } = this.#parts;
    return [...outbox.calls, ...(session?.waitingCalls ?? [])];
  }
}
