import type { StateHashCheck } from '../peers/heartbeat-extensions.ts';
import { StateDivergedError } from '../raft/safety-errors.ts';
import type { ReplicaContext } from './context.ts';

/** Milliseconds between two questions of a leader. */
const CHECK_INTERVAL_MS = 1_000;
/** Milliseconds that a leader waits for more answers when two nodes differ and neither has a majority. */
const DISPUTE_TIMEOUT_MS = 5_000;

type Context = Pick<ReplicaContext, 'state' | 'store' | 'clock'>;

/**
 * Stops a node whose state differs from that of the other nodes, although all have applied the same entries.
 *
 * Raft excludes this as long as no disk forgets. But a node that was started on an old copy of its data directory may
 * vote twice in a term. Then two leaders of one term can commit two different entries with the same index and term, and
 * the logs look equal from then on. Only the states differ.
 *
 * So the leader asks now and then for the hash of the state after a certain entry. Every node takes it when it has
 * applied exactly that entry. The leader names the last entry that it knows as committed. No follower can be beyond it,
 * unless it has heard from another leader. Then it does not answer, and the next question comes soon.
 *
 * The state of most voters counts, so the leader itself may be the one that has to stop. If no state has a majority, for
 * example in a cluster of two, nobody can know which is right. Then nodes stop until one state is left, and a majority
 * may be missing. That is better than two answers to one question.
 *
 * Questions and answers are notes on heartbeats. Earlier versions ignore them, and so does Raft itself.
 */
export class ConsistencyChecker {
  readonly #context: Context;
  readonly #onOutvoted: (index: number) => void;
  /** The entry after which the hash is to be taken; 0 for none. */
  awaitedIndex = 0;
  /** The last question, and this node's own answer. */
  #checkIndex = 0;
  #hash: string | undefined;
  /** At the leader: the answers, and when it asked. */
  readonly #peerHashes = new Map<string, string>();
  #checkStartedAt = Number.NEGATIVE_INFINITY;
  #isDisputed = false;
  /** Notes for the next heartbeats, or for the next answers to them, by their receiver. They count only in their term. */
  readonly #outgoingChecks = new Map<string, StateHashCheck>();
  #term = 0;

  /**
   * `onOutvoted` is called before this node stops because most voters have another state. It must not start again with
   * its data.
   */
  constructor(context: Context, onOutvoted: (index: number) => void) {
    this.#context = context;
    this.#onOutvoted = onOutvoted;
  }

  /** Adds the note for a node to a heartbeat, if there is one. */
  annotate<Heartbeat extends object>(to: string, heartbeat: Heartbeat): Heartbeat {
    const check = this.#outgoingChecks.get(to);
    if (check === undefined || this.#term !== this.#context.state.term) return heartbeat;
    this.#outgoingChecks.delete(to);
    return { ...heartbeat, ...check };
  }

  /** At the leader: asks again when it is time. Called regularly. */
  sweep(): void {
    const { state, clock } = this.#context;
    if (state.role !== 'leader' || state.commitIndex === 0 || state.peers.length === 0) return;
    if (this.#term === state.term) {
      if (this.#isDisputed) this.#compareHashes();
      const elapsedMs = clock.now() - this.#checkStartedAt;
      if (elapsedMs < (this.#isDisputed ? DISPUTE_TIMEOUT_MS + CHECK_INTERVAL_MS : CHECK_INTERVAL_MS)) return;
    }
    this.#checkStartedAt = clock.now();
    this.#isDisputed = false;
    this.#peerHashes.clear();
    for (const peer of state.peers) this.#queueCheck(peer, { at: state.commitIndex });
    this.#requestHashAt(state.commitIndex);
  }

  #queueCheck(to: string, check: StateHashCheck): void {
    const { term } = this.#context.state;
    if (this.#term !== term) this.#outgoingChecks.clear();
    this.#term = term;
    this.#outgoingChecks.set(to, check);
  }

  /** The hash of this node is wanted after an entry. */
  #requestHashAt(index: number): void {
    this.#checkIndex = index;
    this.#hash = undefined;
    this.awaitedIndex = index;
    this.captureHash();
  }

  /** Takes the hash if the awaited entry is the last one applied. Called when this may be so. */
  captureHash(): void {
    const { state, store } = this.#context;
    if (this.awaitedIndex === 0 || state.lastApplied < this.awaitedIndex) return;
    const isReached = state.lastApplied === this.awaitedIndex;
    this.awaitedIndex = 0;
    if (!isReached) return;
    this.#hash = store.hash;
    if (state.role === 'leader') this.#compareHashes();
    else if (state.leader !== null)
      this.#queueCheck(state.leader, { at: this.#checkIndex, hash: this.#hash });
  }

  /** A snapshot of the leader has replaced the state. */
  onSnapshotRestored(): void {
    this.#hash = undefined;
    this.captureHash();
  }

  /** A heartbeat, or the answer to one, has come with a note. */
  onHashCheck(from: string, { at: index, hash, most: hasMajority }: Partial<StateHashCheck>): void {
    const { role, leader } = this.#context.state;
    if (index === undefined) return;
    if (role === 'leader') {
      if (index !== this.#checkIndex || hash === undefined) return;
      this.#peerHashes.set(from, hash);
      this.#compareHashes();
    } else if (from === leader) {
      if (hash === undefined) this.#requestHashAt(index);
      else if (index === this.#checkIndex && this.#hash !== undefined && hash !== this.#hash)
        this.#halt(hasMajority === true);
    }
  }

  /** At the leader: compares the answers, and tells the nodes that have to stop. */
  #compareHashes(): void {
    const { state, clock } = this.#context;
    const localHash = this.#hash;
    // Before its first question in this term, a leader has answers to other questions: from when it led before.
    if (localHash === undefined || this.#term !== state.term) return;
    const hashes = new Map([...this.#peerHashes, [state.id, localHash]]);
    this.#isDisputed = [...hashes.values()].some(hash => hash !== localHash);
    if (!this.#isDisputed) return;
    const { quorum } = state;
    const votersFor = (hash: string) => quorum.voters.filter(voter => hashes.get(voter) === hash).length;
    let winningHash = localHash;
    for (const hash of hashes.values()) if (votersFor(hash) > votersFor(winningHash)) winningHash = hash;
    const hasMajority = quorum.hasMajority(voter => hashes.get(voter) === winningHash);
    const isFinal =
      quorum.voters.every(voter => hashes.has(voter)) ||
      clock.now() - this.#checkStartedAt >= DISPUTE_TIMEOUT_MS;
    if (!hasMajority && !isFinal) return;
    if (winningHash !== localHash) this.#halt(hasMajority);
    for (const [node, hash] of hashes) {
      if (hash !== winningHash)
        this.#queueCheck(node, {
          at: this.#checkIndex,
          hash: winningHash,
          ...(hasMajority && { most: hasMajority }),
        });
    }
  }

  #halt(isOutvoted: boolean): never {
    if (isOutvoted) this.#onOutvoted(this.#checkIndex);
    throw new StateDivergedError(this.#context.state.id, this.#checkIndex, isOutvoted);
  }
}
