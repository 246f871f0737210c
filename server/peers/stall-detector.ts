/** How long the main connection may deliver nothing before it counts as stalled. It allows for two TCP retransmissions. */
export const MAIN_CONNECTION_STALL_MS = 1_000;
/** Caps the time that one check adds, so that a pause of either process is not taken for a stall. */
const MAX_CHECK_INTERVAL_MS = 250;
/** How long a stall is assumed to last after the last message that showed it. */
const REPORT_MS = 5_000;

/** The state of a peer's main connection when a message arrives on its control connection. */
export interface MainConnectionSample {
  /** Whether frames that the peer sent before that message have yet to arrive. */
  readonly isBehind: boolean;
  /** The bytes read from the TCP connection, including those of incomplete frames. */
  readonly bytesReceived: number;
}

/**
 * Detects that a peer's main connection has stalled while its control connection works. That happens on a path that
 * drops large packets, typically because of a wrong MTU.
 *
 * Such a leader can neither replicate nor receive forwarded writes, but its heartbeats would keep it in office. So
 * heartbeats, vote requests and their answers state how many frames the main connection has carried, and are ignored
 * while it is stalled. The followers then elect another leader, and the old one steps down (CheckQuorum), as they would
 * if there were only one connection.
 *
 * Any byte counts as progress, so a slow link does not stall, however large the entry.
 */
export class StallDetector {
  #stalledMs = 0;
  #checkedAt = Number.NEGATIVE_INFINITY;
  /** Undefined unless the last check found the same connection behind. */
  #bytesReceived: number | undefined;

  /** Returns whether the main connection is stalled. */
  check({ isBehind, bytesReceived }: MainConnectionSample, now: number): boolean {
    const hasMoved = bytesReceived > (this.#bytesReceived ?? bytesReceived);
    const elapsedMs = Math.min(now - this.#checkedAt, MAX_CHECK_INTERVAL_MS);
    this.#stalledMs = isBehind && !hasMoved ? this.#stalledMs + elapsedMs : 0;
    this.#bytesReceived = isBehind ? bytesReceived : undefined;
    this.#checkedAt = now;
    return this.#stalledMs >= MAIN_CONNECTION_STALL_MS;
  }

  /** A new connection does not end a stall, since its handshake is small enough for any path. */
  onReconnected(): void {
    this.#bytesReceived = undefined;
  }

  /** Whether a recent check found a stall. A peer that has stopped leading and campaigning causes no more checks. */
  isStalled(now: number): boolean {
    return this.#stalledMs >= MAIN_CONNECTION_STALL_MS && now - this.#checkedAt < REPORT_MS;
  }
}
