import type { Clock, Timer } from '../../src/ports/clock.ts';
import type { Success } from '../../src/wire/reply.ts';
import { Call } from './call.ts';
import type { NodeSearch } from './node-search.ts';

const CHECK_INTERVAL_MS = 2_000;
/** A client that has left a node that was behind has little time left. By now, the next one knows whether it is too. */
const CHECK_AFTER_MOVE_MS = 1_250;
/** Pings leave at multiples of this on the wall clock, so that a node wakes up once for the pings of many clients. */
const PING_GRID_MS = 50;
/** One reply without a leader may just be an election. This many in a row mean that the node is partitioned. */
const MAX_LEADERLESS_CHECKS = 2;

export interface CheckOwner {
  submit(call: Call, signal: undefined): void;
  /** When the current connection last received anything. */
  readonly lastReceivedAt: number;
}

/**
 * Checks the node that serves a client's streams.
 *
 * A node that hangs keeps its connections open and pushes nothing, which looks like an idle store. So the client sends
 * `ping` when the node has been silent for a while, and fails over if it does not respond. A node that runs, but lacks
 * changes, says that it is behind, and the client then looks for a better one.
 *
 * A node does not say so while it has no watcher. Then the client regularly asks for `hello`, which
 * tells whether the node knows a leader.
 */
export class LivenessCheck {
  readonly #clock: Clock;
  readonly #random: () => number;
  readonly #owner: CheckOwner;
  readonly #search: Pick<NodeSearch, 'start' | 'stop'>;
  #timer: Timer | undefined;
  #hasPendingStreams = false;
  /** What a node has said last. It may be one that the client has left. */
  #wasBehind = false;
  /** Data that arrives after this time replaces the next `ping`. */
  #heardAt = 0;
  #leaderlessChecks = 0;

  constructor(
    { clock, random }: { readonly clock: Clock; readonly random: () => number },
    owner: CheckOwner,
    search: Pick<NodeSearch, 'start' | 'stop'>,
  ) {
    this.#clock = clock;
    this.#random = random;
    this.#owner = owner;
    this.#search = search;
  }

  /** Called whenever the client has streams and their state has changed. A pending one has no node yet. */
  run(hasPendingStreams: boolean): void {
    const hadPendingStreams = this.#hasPendingStreams;
    this.#hasPendingStreams = hasPendingStreams;
    if (hadPendingStreams && !hasPendingStreams) {
      // A fleet that has started together must not ask together.
      this.#heardAt = this.#owner.lastReceivedAt;
      this.#checkIn(this.#random() * CHECK_INTERVAL_MS);
    } else if (this.#timer === undefined)
      this.#checkIn(this.#wasBehind ? CHECK_AFTER_MOVE_MS : CHECK_INTERVAL_MS);
  }

  stop(): void {
    this.#timer?.stop();
    this.#timer = undefined;
    this.#leaderlessChecks = 0;
    this.#search.stop();
  }

  /** The current node has said whether it is behind. */
  observe(isBehind: boolean): void {
    this.#wasBehind = isBehind;
    const needsBetterNode = isBehind || this.#leaderlessChecks >= MAX_LEADERLESS_CHECKS;
    if (needsBetterNode && this.#timer !== undefined) this.#search.start();
    else this.#search.stop();
  }

  /** What the node has said no longer matters, because the client has left it. */
  forgetNode(): void {
    this.#leaderlessChecks = 0;
    this.#search.stop();
  }

  /** An interval timer, although each runs once, because that is how `AwakeClock` notices a pause. */
  #checkIn(delayMs: number): void {
    const earlyMs = this.#hasPendingStreams ? 0 : (this.#clock.date() + delayMs) % PING_GRID_MS;
    this.#timer?.stop();
    this.#timer = this.#clock.every(Math.max(1, Math.round(delayMs - earlyMs)), () => this.#check());
  }

  #check(): void {
    const { lastReceivedAt } = this.#owner;
    if (!this.#hasPendingStreams && lastReceivedAt > this.#heardAt) {
      this.#heardAt = lastReceivedAt;
      // One change reaches the whole fleet at once, so the silence that each client accepts after it varies.
      const remainingMs = lastReceivedAt + (CHECK_INTERVAL_MS * (1 + this.#random())) / 2 - this.#clock.now();
      if (remainingMs >= PING_GRID_MS) {
        this.#checkIn(remainingMs);
        return;
      }
    }
    this.#checkIn(CHECK_INTERVAL_MS);
    const call = new Call(
      this.#clock,
      {
        op: this.#hasPendingStreams ? 'hello' : 'ping',
        fields: {},
        timeout: CHECK_INTERVAL_MS,
        isInternal: true,
      },
      reply => this.#onReply(reply as Success),
      // If the node does not respond, the exchange fails over by itself.
      () => {},
    );
    this.#owner.submit(call, undefined);
  }

  #onReply({ leader, behind }: Success): void {
    this.#heardAt = this.#owner.lastReceivedAt;
    this.#leaderlessChecks = leader === null ? this.#leaderlessChecks + 1 : 0;
    this.observe(behind === true);
  }
}
