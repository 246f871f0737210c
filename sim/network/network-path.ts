import type { Rng } from '../core/rng.ts';
import type { Timeline } from '../core/timeline.ts';

/** How reliable the network between two machines is. The delay is in microseconds, and the other values are probabilities. */
export interface NetworkConditions {
  readonly delayUs: number;
  /** If true, every message takes exactly `delayUs`; otherwise the delay is random. */
  readonly isConstantDelay?: boolean;
  readonly loss: number;
  readonly duplication: number;
  readonly reordering: number;
}

export const HEALTHY_NETWORK: NetworkConditions = { delayUs: 400, loss: 0, duplication: 0, reordering: 0 };

/** One direction of the network between two machines. */
export class NetworkPath {
  conditions: NetworkConditions = HEALTHY_NETWORK;
  /** Added to the delay of every message, whatever the conditions, as between distant machines. */
  baseDelayUs = 0;
  readonly #timeline: Timeline;
  readonly #rng: Rng;
  isCut = false;
  /** New connections are refused although the other end may be listening, as by a proxy that restarts. */
  isRefusing = false;
  /** The messages that are buffered while the path is cut. */
  #held: (() => void)[] | undefined;
  /** TCP delivers nothing after a hole, so a connection that has lost a reliable message does not outlive the cut. */
  #hasLostReliableMessage = false;
  #lastUnreliableArrival = 0;
  /** The arrival time of the last reliable message. Reliable messages arrive once and in order, as over TCP. */
  #lastReliableArrival = 0;
  /** The bandwidth that all connections on this path share. */
  bitsPerSecond = Number.POSITIVE_INFINITY;
  #busyUntil = 0;
  #maxPacketBytes = Number.POSITIVE_INFINITY;
  /** Resumes each connection that is stuck at a packet above that size. */
  readonly #retransmissions: (() => void)[] = [];
  /** Breaks the connection that uses this path, if there is one. */
  breakConnection: () => void = () => {};

  constructor(timeline: Timeline, rng: Rng) {
    this.#timeline = timeline;
    this.#rng = rng;
  }

  /** With `buffersMessages`, messages are held until the cut is healed. Otherwise they are lost. */
  cut(buffersMessages: boolean): void {
    this.isCut = true;
    this.#held ??= buffersMessages ? [] : undefined;
  }

  heal(): void {
    this.isCut = false;
    this.isRefusing = false;
    if (this.#hasLostReliableMessage) this.breakConnection();
    this.#hasLostReliableMessage = false;
    const callbacks = this.#held ?? [];
    this.#held = undefined;
    for (const resend of callbacks) resend();
  }

  get maxPacketBytes(): number {
    return this.#maxPacketBytes;
  }

  /** Drops all larger packets, as a wrong MTU does. Infinity repairs the path. */
  limitPacketSize(maxBytes: number): void {
    this.#maxPacketBytes = maxBytes;
    for (const retransmit of this.#retransmissions.splice(0)) retransmit();
  }

  /** Calls `retransmit` when the size limit changes. */
  awaitLargerPackets(retransmit: () => void): void {
    this.#retransmissions.push(retransmit);
  }

  /** Queues a packet at the bottleneck of this path, and calls `onSent` when its last byte has passed. */
  queuePacket(bytes: number, onSent: () => void): void {
    const { now } = this.#timeline;
    this.#busyUntil = Math.max(this.#busyUntil, now) + (8_000_000 * bytes) / this.bitsPerSecond;
    this.#timeline.after(this.#busyUntil - now, onSent);
  }

  /**
   * An unreliable message may be lost, duplicated or reordered, according to the network conditions. Returns false if
   * the message is lost.
   */
  transmit(isUnreliable: boolean, deliver: () => void): boolean {
    const isDuplicated = isUnreliable && this.#rng.chance(this.conditions.duplication);
    if (isUnreliable && this.#rng.chance(this.conditions.loss)) return false;
    if (this.isCut && this.#held === undefined) {
      this.#hasLostReliableMessage ||= !isUnreliable;
      return false;
    }
    this.#scheduleDelivery(isUnreliable, deliver);
    if (isDuplicated) this.#scheduleDelivery(isUnreliable, deliver);
    return true;
  }

  #scheduleDelivery(isUnreliable: boolean, deliver: () => void): void {
    if (this.isCut) {
      this.#held?.push(() => this.#scheduleDelivery(isUnreliable, deliver));
      return;
    }
    let arrivesAt = this.#timeline.now + this.sampleDelay();
    if (!isUnreliable) {
      arrivesAt = Math.max(arrivesAt, this.#lastReliableArrival);
      this.#lastReliableArrival = arrivesAt;
    } else if (this.#rng.chance(this.conditions.reordering))
      arrivesAt += this.#rng.exponential(this.conditions.delayUs * 20);
    else arrivesAt = Math.max(arrivesAt, this.#lastUnreliableArrival);
    if (isUnreliable) this.#lastUnreliableArrival = Math.max(arrivesAt, this.#lastUnreliableArrival);
    this.#timeline.after(arrivesAt - this.#timeline.now, deliver);
  }

  /** The delay of one message, in microseconds. */
  sampleDelay(): number {
    const { delayUs, isConstantDelay = false } = this.conditions;
    return this.baseDelayUs + (isConstantDelay ? delayUs : delayUs / 2 + this.#rng.exponential(delayUs));
  }

  chance(probability: number): boolean {
    return this.#rng.chance(probability);
  }
}
