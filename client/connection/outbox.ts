import type { Call } from './call.ts';
import type { Link } from './link.ts';

/** Whether a call can be sent to the wrong cluster if its reply is discarded: it writes no key and opens no stream. */
export function isDiscardable({ isSafe, op }: Call): boolean {
  return isSafe && op !== 'watch' && op !== 'backup';
}

/** Keeps calls in the outbox until they are ready to be sent. */
export interface SendGate {
  holds(call: Call): boolean;
  /** The writes that need not wait behind the held ones. */
  findOvertakers(queued: readonly Call[], now: number): ReadonlySet<Call>;
  onSent(call: Call): void;
}

/** The calls that are not in flight: those that are queued, in order, and those that are backing off. */
export class Outbox {
  #queue: Call[] = [];
  readonly #paused = new Set<Call>();
  #nextId = 1;
  /** The client's own requests have negative ids, so that the ids of the caller's requests have no gaps. */
  #nextInternalId = -1;

  get size(): number {
    return this.#queue.length;
  }

  get isEmpty(): boolean {
    return this.#queue.length === 0;
  }

  /** Whether no call is queued or backing off. */
  get isIdle(): boolean {
    return this.isEmpty && this.#paused.size === 0;
  }

  /** Whether all queued calls could be retried if their replies were lost. */
  get isRepeatable(): boolean {
    return this.#queue.every(call => call.isRepeatable || call.isSettled);
  }

  /** Whether all queued calls may be sent to any cluster. */
  get isClusterIndependent(): boolean {
    return this.#queue.every(call => !call.isClusterBound || call.isSettled);
  }

  get hasValueToValidate(): boolean {
    return this.#queue.some(call => call.op === 'validate' && call.parseFields().value !== undefined);
  }

  get isDiscardable(): boolean {
    return this.#queue.every(call => isDiscardable(call) || call.isSettled);
  }

  get calls(): readonly Call[] {
    return this.#queue;
  }

  get pausedCalls(): Iterable<Call> {
    return this.#paused;
  }

  push(call: Call): void {
    this.#queue.push(call);
  }

  /** Holds a call back until its `notBefore` time. */
  pause(call: Call): void {
    this.#paused.add(call);
  }

  nextInternalId(): number {
    const id = this.#nextInternalId;
    this.#nextInternalId -= 1;
    return id;
  }

  /**
   * Sends calls until the connection's buffer is full. The others wait for `onDrain`. A call that `gate` holds stays
   * queued, and so do the writes behind it, unless `gate` lets them overtake. Returns whether there was such a call.
   */
  sendTo(link: Link, now: number, gate?: SendGate): boolean {
    const queue = this.#queue;
    const held: Call[] = [];
    /** Set once a write is held. */
    let overtakers: ReadonlySet<Call> | undefined;
    let capacity = link.writeCapacity;
    let text = '';
    let index = 0;
    for (; index < queue.length && capacity > 0; index += 1) {
      const call = queue[index];
      if (call === undefined || call.isSettled) continue;
      if ((overtakers?.has(call) === false && call.isOrdered) || gate?.holds(call)) {
        held.push(call);
        if (!call.isSafe) overtakers ??= gate?.findOvertakers(queue.slice(index), now);
        continue;
      }
      const line = this.#startAttempt(call, link, now);
      gate?.onSent(call);
      capacity -= line.length;
      text += line;
    }
    this.#queue = index === queue.length ? held : held.concat(queue.slice(index));
    if (text !== '') link.write(text);
    return held.length > 0;
  }

  /** Sends an internal request ahead of the queued calls. */
  sendImmediately(call: Call, link: Link, now: number): void {
    link.write(this.#startAttempt(call, link, now));
  }

  #startAttempt(call: Call, link: Link, now: number): string {
    const id = call.isInternal ? this.nextInternalId() : this.#nextId++;
    const line = call.encodeAttempt(id, now);
    link.inFlight.set(id, call);
    return line;
  }

  /** Removes and returns the calls whose backoff has ended. */
  takeResumed(now: number): Call[] {
    const resumed = [...this.#paused].filter(call => call.isSettled || call.notBefore <= now);
    for (const call of resumed) this.#paused.delete(call);
    return resumed.filter(call => !call.isSettled);
  }

  /** The calls whose deadline has passed before they were sent. */
  overdueCalls(now: number): Call[] {
    return this.#queue.filter(call => !call.isSettled && call.deadline <= now);
  }

  dropSettled(): void {
    this.#queue = this.#queue.filter(call => !call.isSettled);
  }

  /** Removes and returns the queued calls. */
  takeQueue(): Call[] {
    const queue = this.#queue;
    this.#queue = [];
    return queue;
  }

  takeAll(): Call[] {
    const calls = [...this.takeQueue(), ...this.#paused];
    this.#paused.clear();
    return calls;
  }
}
