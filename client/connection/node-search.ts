import type { Clock, Timer } from '../../src/ports/clock.ts';
import type { AddressList } from './addresses.ts';
import type { Link, Reply } from './link.ts';
import type { Ask } from './link-roles.ts';

/** The pause between the addresses of the first round. It does not wait for replies, since a node may be frozen. */
const FIRST_ROUND_PAUSE_MS = 250;
/** After that round, the cluster as a whole is probably down or overloaded, so one address is asked at this interval. */
const RETRY_PAUSE_MS = 4_000;
const RETRY_JITTER_MS = 1_000;
/** A client that has asked nobody for this long starts with a first round again. */
const CALM_MS = 10_000;
const HELLO_TIMEOUT_MS = 4_000;

export interface SearchOwner {
  /** The address of the current connection. */
  readonly address: string;
  readonly ask: Ask;
  /** Makes this open connection the current one. */
  moveTo(link: Link): void;
}

interface SearchParts {
  readonly clock: Clock;
  readonly random: () => number;
  readonly addresses: AddressList;
}

/**
 * Looks for a better node while the current one is behind. The client stays where it is until it has found one, because
 * a fleet that hops between overloaded nodes keeps them overloaded.
 *
 * Each address is asked for `hello` over a connection of its own, which loads nothing. The client then keeps that very
 * connection, since a load balancer might send the next one to another node.
 */
export class NodeSearch {
  readonly #owner: SearchOwner;
  readonly #parts: SearchParts;
  /** The connections that await their `hello`, each with its timeout. */
  readonly #candidates = new Map<Link, Timer>();
  #timer: Timer | undefined;
  /** These two outlast a search, so that a move to a node that falls behind too does not speed up the next move. */
  #attempts = 0;
  #nextAttemptAt = Number.NEGATIVE_INFINITY;

  constructor(owner: SearchOwner, parts: SearchParts) {
    this.#owner = owner;
    this.#parts = parts;
  }

  start(): void {
    if (this.#timer !== undefined) return;
    if (this.#parts.clock.now() - this.#nextAttemptAt > CALM_MS) this.#attempts = 0;
    this.#scheduleAttempt();
  }

  stop(): void {
    this.#timer?.stop();
    this.#timer = undefined;
    for (const link of this.#candidates.keys()) this.#drop(link);
  }

  #scheduleAttempt(): void {
    const { clock } = this.#parts;
    this.#timer = clock.after(Math.max(0, this.#nextAttemptAt - clock.now()), () => this.#askNextAddress());
  }

  #askNextAddress(): void {
    const { clock, random, addresses } = this.#parts;
    const alternatives = addresses.alternativesTo(this.#owner.address);
    const link = this.#owner.ask(alternatives[this.#attempts % alternatives.length] ?? addresses.next, {
      op: 'hello',
      timeout: HELLO_TIMEOUT_MS,
      onAnswer: (candidate, reply) => this.#handleHello(candidate, reply),
      onClose: candidate => this.#forget(candidate),
    });
    const timeout = clock.after(HELLO_TIMEOUT_MS, () => this.#drop(link));
    this.#candidates.set(link, timeout);
    this.#attempts += 1;
    const isFirstRound = this.#attempts < alternatives.length;
    // The nodes behind a host name may have been replaced.
    if (!isFirstRound) void addresses.resolveIfStale();
    const pauseMs = isFirstRound ? FIRST_ROUND_PAUSE_MS : RETRY_PAUSE_MS + random() * RETRY_JITTER_MS;
    this.#nextAttemptAt = clock.now() + pauseMs;
    this.#scheduleAttempt();
  }

  #forget(link: Link): void {
    this.#candidates.get(link)?.stop();
    this.#candidates.delete(link);
  }

  #drop(link: Link): void {
    this.#forget(link);
    link.destroy('was left');
  }

  #handleHello(link: Link, reply: Reply): void {
    // A node without watchers does not report that it is behind.
    if (!reply.ok || reply.behind === true || reply.leader === null) this.#drop(link);
    else {
      this.#forget(link);
      this.stop();
      this.#owner.moveTo(link);
    }
  }
}
