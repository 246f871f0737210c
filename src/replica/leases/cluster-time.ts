import { TIMESTAMP_RESOLUTION_MS } from '../../state/store.ts';
import { FEATURE_LEVEL } from '../../wire/feature-levels.ts';
import type { ReplicaContext } from '../context.ts';

/** How often the leader logs the time while a lease is about to expire. A cluster restart loses up to one interval. */
const SHORT_TIME_ENTRY_INTERVAL_MS = 1_000;
const SOON_MS = 20_000;
/** How often the leader logs the time while no lease expires within `SOON_MS`. */
const LEASE_TIME_ENTRY_INTERVAL_MS = 15_000;
/** How often the leader logs the time if there are only sessions and leases renewed in memory (see `Renewals`). */
const SESSION_TIME_ENTRY_INTERVAL_MS = 30_000;
/** A longer gap between two calls of `dueTime` means that the process was paused, and the excess does not count. */
const PAUSE_THRESHOLD_MS = 500;

/**
 * How far the leader's wall clock may drift from the logged epoch before a new one is logged. Well below the 100 ms
 * accuracy that clients are promised.
 */
const MAX_EPOCH_DRIFT_MS = 25;

const NEVER = Number.POSITIVE_INFINITY;

/** The timestamp on the first write of a batch. Later writes in the batch share this timestamp. */
interface TimeOfDay {
  readonly at: number;
  /** Set when the logged epoch is missing or has drifted. */
  readonly epoch?: number;
}

/** A reading of a leader's cluster time. Within a term, a higher time was read later. */
interface Timestamp {
  readonly term: number;
  readonly time: number;
}

type Context = Pick<ReplicaContext, 'store' | 'state' | 'clock'>;

/**
 * Cluster time: the clock for leases and sessions, in milliseconds. The leader writes it into the log, and it
 * advances with the leader's monotonic clock, so it never jumps.
 *
 * A follower anchors the leader's latest timestamp to its own clock and counts from there. A timestamp arrives only
 * after the leader took it, so a new leader's cluster time is never ahead of the old leader's, and no lease expires
 * early. An entry may be applied seconds late, after a pause, a restart or a partition. So heartbeats carry the time
 * too, and a new leader lags only by the delay of the last one.
 *
 * A paused leader is harmless too. Expiring a lease takes a log entry, which commits only if the node is still the
 * leader, in which case no other leader can have renewed the lease. Most of a pause is subtracted from cluster time,
 * because no client could renew during the pause. A small part still counts, or leases would never expire under a
 * leader that is always slow. The pause of a follower is not subtracted, since it has kept nobody from renewing.
 *
 * For the audit log, the leader also logs the wall-clock time of cluster time 0 (`epoch`). It logs a new epoch when an
 * election, a restart or a clock correction has changed the value. Leases do not depend on the epoch.
 */
export class ClusterTime {
  readonly #context: Context;
  /** Cluster time minus this node's clock, as of the latest timestamp. */
  #offsetMs = 0;
  /** The timestamp of the latest heartbeat, unless an entry or a snapshot has superseded it. */
  #heard: Timestamp | undefined;
  /** When `dueTime` was last called, if this node was the leader then. */
  #checkedAt: number | undefined;
  #lastExpiryTime = Number.NEGATIVE_INFINITY;
  /** The last revision that has a timestamp in the history. */
  #timestampedRev = 0;
  /** The last timestamp that this node logged, and in which term. */
  #loggedTerm = 0;
  #loggedTime = 0;
  #loggedEpoch: number | undefined;
  /** This node or a peer may have restarted, which sets its cluster time back to the last time entry. */
  #mayHaveLostTime = true;

  constructor(context: Context) {
    this.#context = context;
    this.reset();
  }

  /** Called when a timestamped entry is applied. `isExpiryEntry` is true for a `time` command, which expires leases. */
  onTimeApplied(term: number, clusterTime: number, isExpiryEntry = false): void {
    const { state } = this.#context;
    if (isExpiryEntry) this.#lastExpiryTime = clusterTime;
    if (state.role === 'leader' && term === state.term) {
      this.#mayHaveLostTime = false;
      return; // this node wrote the entry: keep the offset
    }
    if (!this.#hasHeardLater(term, clusterTime)) this.#anchor(clusterTime);
  }

  /** Called with the time in a heartbeat of the current term. */
  onHeartbeat(term: number, time: number): void {
    // A heartbeat that the network has delayed may be older than an entry.
    if (time < this.#context.store.time || this.#hasHeardLater(term, time)) return;
    this.#anchor(time);
    this.#heard = { term, time };
  }

  #hasHeardLater(term: number, time: number): boolean {
    const heard = this.#heard;
    return heard !== undefined && (heard.term === term ? heard.time > time : heard.term > term);
  }

  /** Always uses the latest timestamp: if the leader's clock runs slower, an older offset would put this node ahead. */
  #anchor(clusterTime: number): void {
    const { clock } = this.#context;
    this.#offsetMs = clusterTime - clock.now();
    this.#heard = undefined;
  }

  /** Called when a snapshot replaces the state. Cluster time resumes from the snapshot's time. */
  reset(): void {
    const { store, state } = this.#context;
    if (!this.#hasHeardLater(state.term, store.time)) this.#anchor(store.time);
  }

  onPeerConnected(): void {
    this.#mayHaveLostTime = true;
  }

  /** Whether this node may log the time: it is the leader, and has applied all entries of earlier terms. */
  get canPropose(): boolean {
    const { role, transfer, lastApplied, termStartIndex } = this.#context.state;
    return role === 'leader' && transfer === undefined && lastApplied >= termStartIndex;
  }

  /**
   * Whether the last expiry entry hit its batch limit, so that another should follow immediately. Leases that have
   * expired since then wait for `dueTime`.
   */
  get hasExpiryBacklog(): boolean {
    return this.canPropose && (this.#context.store.leases.nextExpiry ?? NEVER) <= this.#lastExpiryTime;
  }

  /** The current cluster time. Only an estimate unless `canPropose`. */
  now(): number {
    const { store, clock } = this.#context;
    const clockTime = clock.now();
    return Math.max(store.time, Math.floor(clockTime + this.#offsetMs - this.#pausedMs(clockTime)));
  }

  /**
   * The part of a leader's pause that `dueTime` has yet to subtract. `now` leaves it out already, so that the time does
   * not go back then.
   */
  #pausedMs(clockTime: number): number {
    if (this.#context.state.role !== 'leader' || this.#checkedAt === undefined) return 0;
    return Math.max(0, clockTime - this.#checkedAt - PAUSE_THRESHOLD_MS);
  }

  /** Leader only: the time for a heartbeat; undefined if nothing can expire, or earlier entries may still change it. */
  get heartbeatTime(): number | undefined {
    const { state, store } = this.#context;
    const isNeeded = store.leases.size > 0 || store.sessions.size > 0;
    return isNeeded && state.lastApplied >= state.termStartIndex ? this.now() : undefined;
  }

  /** Like `peekTimeOfDay`, but also records the timestamp as logged. The caller must propose the entry. */
  timeOfDay(clusterTime: number): TimeOfDay | undefined {
    const timeOfDay = this.peekTimeOfDay(clusterTime);
    if (timeOfDay !== undefined) this.onLogged(timeOfDay);
    return timeOfDay;
  }

  /** The timestamp for the next entry; undefined if a recent one is precise enough. Call only while `canPropose`. */
  peekTimeOfDay(clusterTime: number): TimeOfDay | undefined {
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
    return isEpochCurrent ? { at: clusterTime } : { at: clusterTime, epoch };
  }

  onLogged({ at, epoch = this.#loggedEpoch }: TimeOfDay): void {
    this.#loggedTime = at;
    this.#loggedEpoch = epoch;
  }

  /**
   * The time to log if a lease or session has expired or the last time entry is old. Called periodically. Leases that
   * are renewed in memory (`openLeases`, see `Renewals`) need no time entries, since a new leader restarts their TTL.
   */
  dueTime(openLeases = 0): number | undefined {
    const { store, state, clock } = this.#context;
    const clockTime = clock.now();
    this.#offsetMs -= this.#pausedMs(clockTime);
    this.#checkedAt = state.role === 'leader' ? clockTime : undefined;
    if (!this.canPropose || !state.hasQuorum) return undefined;
    const { leases, sessions, history, rev, time } = store;
    const nextExpiry = Math.min(leases.nextExpiry ?? NEVER, sessions.nextExpiry ?? NEVER);
    // Age-based history retention needs time entries too.
    const needsTimestamp = history.bounds.time !== undefined && rev > this.#timestampedRev;
    if (nextExpiry === NEVER && !needsTimestamp) return undefined;
    const now = this.now();
    const intervalMs = needsTimestamp ? SHORT_TIME_ENTRY_INTERVAL_MS : this.#intervalMs(now, openLeases);
    if (nextExpiry > now && now - time < intervalMs) return undefined;
    this.#timestampedRev = rev;
    return now;
  }

  #intervalMs(now: number, openLeases: number): number {
    const { leases, level } = this.#context.store;
    const { nextExpiry } = leases;
    if (nextExpiry === undefined) return SESSION_TIME_ENTRY_INTERVAL_MS;
    // Earlier versions report the time that a lease has left as of the last time entry.
    const needsPrecision =
      nextExpiry - now < SOON_MS || this.#mayHaveLostTime || level < FEATURE_LEVEL.unloggedRenewals;
    if (needsPrecision) return SHORT_TIME_ENTRY_INTERVAL_MS;
    return leases.size > openLeases ? LEASE_TIME_ENTRY_INTERVAL_MS : SESSION_TIME_ENTRY_INTERVAL_MS;
  }
}
