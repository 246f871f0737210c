import type { Clock, Timer } from '../../src/ports/clock.ts';

/** The payload with which grpc-go measures the bandwidth-delay product (BDP) of a connection. */
const BDP_PAYLOAD = Buffer.of(2, 4, 16, 16, 9, 14, 7, 7);
/** grpc-go enlarges its window only if two thirds of it, at least 43 kB, arrive between a ping and its ack. */
const MAX_DATA_BYTES_BEFORE_ACK = 16_384;
const MAX_ACK_DELAY_MS = 1_000;

/**
 * Delays the ack of grpc-go's BDP ping. That client sends one whenever it receives data and no ping is outstanding. With
 * prompt acks, each small reply thus costs both sides two more system calls. Once enough data flows for the measurement
 * to matter, the ack is sent at once. Other pings, such as keep-alives, are never delayed.
 */
export class BdpPings {
  readonly #clock: Clock;
  readonly #sendAck: (payload: Buffer) => void;
  /** Set while an ack is held. */
  #timer: Timer | undefined;
  #dataBytesSinceAck = 0;

  constructor(clock: Clock, sendAck: (payload: Buffer) => void) {
    this.#clock = clock;
    this.#sendAck = sendAck;
  }

  /** Returns false if the caller must acknowledge this ping. */
  hold(payload: Buffer): boolean {
    if (this.#timer !== undefined || !payload.equals(BDP_PAYLOAD)) return false;
    if (this.#dataBytesSinceAck >= MAX_DATA_BYTES_BEFORE_ACK) this.#release();
    else this.#timer = this.#clock.after(MAX_ACK_DELAY_MS, () => this.#release());
    return true;
  }

  /** Counts the bytes of DATA frames that were sent. */
  countData(bytes: number): void {
    this.#dataBytesSinceAck += bytes;
    if (this.#timer !== undefined && this.#dataBytesSinceAck >= MAX_DATA_BYTES_BEFORE_ACK) this.#release();
  }

  #release(): void {
    this.#timer?.stop();
    this.#timer = undefined;
    this.#dataBytesSinceAck = 0;
    this.#sendAck(BDP_PAYLOAD);
  }
}
