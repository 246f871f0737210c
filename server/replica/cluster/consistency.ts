import { StateDivergedError } from '../../../src/raft/safety-errors.ts';
import { HASH_CHECK_INTERVAL_MS } from '../../../src/wire/limits.ts';
import type { StateHashCheck } from '../../peers/heartbeat-extensions.ts';
import type { ReplicaContext } from '../context.ts';

/** How long the leader waits for more hashes when nodes disagree and no hash has a majority. */
const DISPUTE_TIMEOUT_MS = 5_000;

type Context = Pick<ReplicaContext, 'state' | 'store' | 'clock'>;

/**
 * Stops a node whose state has diverged from that of its peers although all have applied the same entries.
 *
 * Raft rules this out as long as stable storage loses nothing. But a node started from an old copy of its data
 * directory may vote twice in a term. Two leaders can then commit different entries with the same index and term,
 * after which the logs appear to match and only the states differ.
 *
 * So the leader periodically requests the state hash at its commit index, and every node captures it when it has
 * applied exactly that entry. A follower can already be past that entry only if it has heard from another leader, and
 * then skips the check.
 *
 * The majority of the voters wins, so the leader itself may have to stop. If no hash has a majority, as in a two-node
 * cluster, there is no way to tell which is right. Nodes then stop until one state is left, which gives up
 * availability for consistency.
 *
 * Requests and responses are piggybacked on heartbeats (see `StateHashCheck`).
 */
export class ConsistencyChecker {
  readonly #context: Context;
  readonly #onOutvoted: (index: number) => void;
  /** The entry after which to capture the hash; 0 for none. */
  awaitedIndex = 0;
  /** The index of the current check, and this node's hash at that index. */
  #checkIndex = 0;
  #hash: string | undefined;
  /** Leader only. */
  readonly #peerHashes = new Map<string, string>();
  #checkStartedAt = Number.NEGATIVE_INFINITY;
  #isDisputed = false;
  /** What to piggyback on the next heartbeat or heartbeat response to each node. Valid only in `#term`. */
  readonly #outgoingChecks = new Map<string, StateHashCheck>();
  #term = 0;

  /**
   * `onOutvoted` is called before this node stops for diverging from the majority. It must record that, so that the
   * node cannot restart with the diverged data.
   */
  constructor(context: Context, onOutvoted: (index: number) => void) {
    this.#context = context;
    this.#onOutvoted = onOutvoted;
  }

  /** Adds the pending check for a node, if any, to a heartbeat or heartbeat response. */
  annotate<Heartbeat extends object>(to: string, heartbeat: Heartbeat): Heartbeat {
    const check = this.#outgoingChecks.get(to);
    if (check === undefined || this.#term !== this.#context.state.term) return heartbeat;
    this.#outgoingChecks.delete(to);
    return { ...heartbeat, ...check };
  }

  /** Leader only: starts the next check when it is due. Called periodically. */
  sweep(): void {
    const { state, clock } = this.#context;
    if (state.role !== 'leader' || state.commitIndex === 0 || state.peers.length === 0) return;
    if (this.#term === state.term) {
      if (this.#isDisputed) this.#compareHashes();
      const elapsedMs = clock.now() - this.#checkStartedAt;
      if (
        elapsedMs < (this.#isDisputed ? DISPUTE_TIMEOUT_MS + HASH_CHECK_INTERVAL_MS : HASH_CHECK_INTERVAL_MS)
      )
        return;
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

  #requestHashAt(index: number): void {
    this.#checkIndex = index;
    this.#hash = undefined;
    this.awaitedIndex = index;
    this.captureHash();
  }

  /** Captures the hash if the awaited entry is the last one applied. */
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

  onSnapshotRestored(): void {
    this.#hash = undefined;
    this.captureHash();
  }

  onHashCheck(from: string, { at: index, hash, hasMajority }: Partial<StateHashCheck>): void {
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

  /** Leader only: compares the hashes, and notifies the nodes that have to stop. */
  #compareHashes(): void {
    const { state, clock } = this.#context;
    const localHash = this.#hash;
    // Until its first check in this term, a leader holds hashes from an earlier term.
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
    const verdict = { at: this.#checkIndex, hash: winningHash, ...(hasMajority && { hasMajority }) };
    for (const [node, hash] of hashes) if (hash !== winningHash) this.#queueCheck(node, verdict);
  }

  #halt(isOutvoted: boolean): never {
    if (isOutvoted) this.#onOutvoted(this.#checkIndex);
    throw new StateDivergedError(this.#context.state.id, this.#checkIndex, isOutvoted);
  }
}
