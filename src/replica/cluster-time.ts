import { TIMESTAMP_RESOLUTION_MS } from '../state/store.ts';
import { FEATURE_LEVEL } from '../wire/feature-levels.ts';
import type { ReplicaContext } from './context.ts';

/** Milliseconds between two time entries while there are leases. A new leader loses at most this much time. */
const LEASE_TIME_ENTRY_INTERVAL_MS = 1_000;
/** The same while there are only sessions, which last so long that it matters less. */
const SESSION_TIME_ENTRY_INTERVAL_MS = 30_000;
/** The most milliseconds that count between two calls of `due`. If more have passed, the process was paused. */
const PAUSE_THRESHOLD_MS = 500;

/**
 * Milliseconds by which the leader's time of day may differ from that in the log before the log gets a new one. It is short
 * against the tenth of a second that clients are promised.
 */
const MAX_EPOCH_DRIFT_MS = 25;

const NEVER = Number.POSITIVE_INFINITY;

/** What the first change of a turn says of the time, for itself and those behind it. */
interface TimeOfDay {
  readonly at: number;
  /** Set when the time of day in the log is wrong, or missing. */
  readonly epoch?: number;
}

type Context = Pick<ReplicaContext, 'store' | 'state' | 'clock'>;

/**
 * The time for leases and sessions, in milliseconds. The leader writes it into the log, and it passes as fast as the
 * leader's clock. Nobody reads a wall clock, so the time cannot jump.
 *
 * The rule: when a node applies a time entry, it notes the moment on its own clock, and counts from there. It applies
 * the entry later than the leader wrote it. So a new leader is never ahead of the old one, and ends no lease early.
 * It is behind only by the time that the entry needed to arrive.
 *
 * A leader that was paused can do no harm, either. It can end a lease only with an entry in the log, and that
 * succeeds only if it still leads. Then no other leader can have renewed the lease meanwhile. A pause hardly counts as
 * time: no client could renew a lease meanwhile, and reading all renewals takes a moment. But a little time passes in any
 * case. Otherwise no lease would ever end at a leader that is always slow.
 *
 * People want to know the time of day of a change. So the leader also writes its time of day at cluster time 0 into the
 * log (`epoch`), and again whenever that has changed: after an election, a restart or a correction of its clock. No
 * lease depends on it.
 */
export class ClusterTime {
  readonly #context: Context;
  /** The time of the cluster minus this node's clock, as of the latest time entry. */
  #offsetMs: number;
  #checkedAt = Number.NEGATIVE_INFINITY;
  /** The time of the last entry that has ended leases. */
  #lastExpiryTime = Number.NEGATIVE_INFINITY;
  /** The revision up to which the history has times. */
  #timestampedRev = 0;
  /** The term in which this node last wrote the time of day, and what it wrote. */
  #loggedTerm = 0;
  #loggedTime = 0;
  #loggedEpoch: number | undefined;

  constructor(context: Context) {
    this.#context = context;
    this.#offsetMs = this.#offsetFromStore();
  }

  /** An entry with the time is applied. `isExpiryEntry`: not the time of a change, but an entry for the leases that are due. */
  onTimeApplied(term: number, clusterTime: number, isExpiryEntry = false): void {
    const { state, clock } = this.#context;
    if (isExpiryEntry) this.#lastExpiryTime = clusterTime;
    if (state.role === 'leader' && term === state.term) return; // its own entry, from which it has gone on counting
    // Always from the latest entry: if the leader's clock is slower than this one, an older offset would be ahead.
    this.#offsetMs = clusterTime - clock.now();
  }

  /** A snapshot has replaced the state. Its time continues from now. */
  reset(): void {
    this.#offsetMs = this.#offsetFromStore();
  }

  #offsetFromStore(): number {
    const { store, clock } = this.#context;
    return store.time - clock.now();
  }

  /** Whether this node may write the time into the log: it leads, and has applied all entries of earlier leaders. */
  get canPropose(): boolean {
    const { role, transfer, lastApplied, termStartIndex } = this.#context.state;
    return role === 'leader' && transfer === undefined && lastApplied >= termStartIndex;
  }

  /**
   * Whether the last entry that ends leases has left some that were due. The next one should follow at once. Leases that
   * are due since then wait for `due`.
   */
  get hasExpiryBacklog(): boolean {
    return this.canPropose && (this.#context.store.leases.nextExpiry ?? NEVER) <= this.#lastExpiryTime;
  }

  /** The time now, at a leader that may write it into the log. */
  now(): number {
    const { store, clock } = this.#context;
    return Math.max(store.time, Math.floor(clock.now() + this.#offsetMs));
  }

  /**
   * What the next change in the log has to say of the time of day; undefined while a recent entry says enough. `at` is
   * the cluster time. Called only if this node may write the time into the log.
   */
  timeOfDay(clusterTime: number): TimeOfDay | undefined {
    const { store, state, clock } = this.#context;
    if (store.level < FEATURE_LEVEL.auditLog) return undefined;
    if (this.#loggedTerm !== state.term) {
      this.#loggedTerm = state.term;
      this.#loggedTime = Number.NEGATIVE_INFINITY;
      this.#loggedEpoch = store.epoch;
    }
    const epoch = clock.date() - clusterTime;
    const isEpochCurrent =
      this.#loggedEpoch !== undefined && Math.abs(epoch - this.#loggedEpoch) <= MAX_EPOCH_DRIFT_MS;
    if (isEpochCurrent && clusterTime - this.#loggedTime < TIMESTAMP_RESOLUTION_MS) return undefined;
    this.#loggedTime = clusterTime;
    if (isEpochCurrent) return { at: clusterTime };
    this.#loggedEpoch = epoch;
    return { at: clusterTime, epoch };
  }

  /**
   * The time to write into the log, when a lease or session is due, or when the last time entry is old. Called
   * regularly.
   */
  dueTime(): number | undefined {
    const { store, state, clock } = this.#context;
    const elapsedMs = clock.now() - this.#checkedAt;
    this.#checkedAt = clock.now();
    // Timers run before the requests that have arrived during a pause. So none of these has a time yet.
    if (elapsedMs > PAUSE_THRESHOLD_MS && elapsedMs !== NEVER)
      this.#offsetMs -= elapsedMs - PAUSE_THRESHOLD_MS;
    if (!this.canPropose || !state.hasQuorum) return undefined;
    const { leases, sessions, history, rev, time } = store;
    const nextExpiry = Math.min(leases.nextExpiry ?? NEVER, sessions.nextExpiry ?? NEVER);
    // If the history is limited by age, changes need a time, too.
    const needsTimestamp = history.bounds.time !== undefined && rev > this.#timestampedRev;
    if (nextExpiry === NEVER && !needsTimestamp) return undefined;
    const now = this.now();
    const intervalMs =
      leases.size > 0 || needsTimestamp ? LEASE_TIME_ENTRY_INTERVAL_MS : SESSION_TIME_ENTRY_INTERVAL_MS;
    if (nextExpiry > now && now - time < intervalMs) return undefined;
    this.#timestampedRev = rev;
    return now;
  }
}
