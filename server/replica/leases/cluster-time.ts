import type { Timing } from '../../../src/raft/core.ts';
import type { ReadIndexResponse, RequestVoteResponse } from '../../../src/raft/messages.ts';
import type { ExtendedReadIndexResponse, ExtendedVote } from '../../peers/heartbeat-extensions.ts';
import { TIMESTAMP_RESOLUTION_MS } from '../../state/store.ts';
import { electionTimeoutOf } from '../cluster/leadership.ts';
import type { ReplicaContext } from '../context.ts';

/** How often the leader logs the time while a lease is about to expire. A cluster restart loses up to one interval. */
const SHORT_TIME_ENTRY_INTERVAL_MS = 1_000;
const SOON_MS = 20_000;
/** How often the leader logs the time while no lease expires within `SOON_MS`. */
const LEASE_TIME_ENTRY_INTERVAL_MS = 15_000;
/** How often the leader logs the time if there are only sessions and leases renewed in memory (see `Renewals`). */
const SESSION_TIME_ENTRY_INTERVAL_MS = 30_000;
/** How long cluster time keeps running after the last sign of a working leader. The rest of an outage does not count. */
const MAX_COUNTED_OUTAGE_MS = 500;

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

/** The last timestamp that this node logged, and the epoch that then applied. */
interface LoggedTimeOfDay {
  readonly term: number;
  readonly at: number;
  readonly epoch: number | undefined;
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
 * after the leader took it, so no lease expires early under a new leader. An entry may be applied seconds late, after a
 * pause, a restart or a partition, so heartbeats carry the time too.
 *
 * Cluster time stands still during an outage, because no client can renew then. A node counts time only while it leads
 * a majority or receives a leader's heartbeats. The start of an outage still counts, or leases would never expire under
 * a leader that is always slow.
 *
 * A node that was paused or cut off cannot tell an outage from its own absence, so it assumes an outage. If a leader was
 * serving meanwhile, a majority has its timestamps. Votes carry those, so the winner of an election catches up.
 *
 * A deposed leader is harmless. Expiring a lease takes a log entry, which commits only if the node is still the leader,
 * in which case no other leader can have renewed the lease.
 *
 * For the audit log, the leader also logs the wall-clock time of cluster time 0 (`epoch`). It logs a new epoch when an
 * election, a restart or a clock correction has changed the value. Leases do not depend on the epoch.
 */
export class ClusterTime {
  readonly #context: Context;
  readonly #electionTimeoutMs: number;
  /** Cluster time minus this node's clock, as of the latest timestamp. */
  #offsetMs = 0;
  /** The latest timestamp from a heartbeat, an entry or a vote, or from this node as the leader. */
  #latest: Timestamp | undefined;
  #readIndexTimestamp: Timestamp | undefined;
  /** When this node last had a sign of a working leader, on its own clock. */
  #servedAt = 0;
  /** When the last heartbeat arrived, on this node's clock. */
  #heardAt = Number.NEGATIVE_INFINITY;
  /** What waits for the next heartbeat, oldest first. */
  readonly #waiters: { readonly since: number; run(): void }[] = [];
  #lastExpiryTime = Number.NEGATIVE_INFINITY;
  /** The last revision that has a timestamp in the history. */
  #timestampedRev = 0;
  #logged: LoggedTimeOfDay | undefined;
  /** This node or a peer may have restarted, which sets its cluster time back to the last time entry. */
  #mayHaveLostTime = true;

  constructor(context: Context, timing?: Timing) {
    this.#context = context;
    this.#electionTimeoutMs = electionTimeoutOf(timing);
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
    if (!this.#knowsLater(term, clusterTime)) this.#adopt({ term, time: clusterTime });
  }

  /** Called for each heartbeat of the current term. It has no time if nothing can expire. */
  onHeartbeat(term: number, time: number | undefined): void {
    this.#recordService();
    // A heartbeat that the network has delayed may be older than an entry.
    if (time !== undefined && time >= this.#context.store.time && !this.#knowsLater(term, time))
      this.#adopt({ term, time });
    this.#heardAt = this.#context.clock.now();
    for (const { run } of this.#waiters.splice(0)) run();
  }

  /**
   * Adds the time. A follower that resumes from a pause first receives old heartbeats, and cannot tell their age. Only
   * the read index is certain to be newer than the read.
   */
  annotateReadIndex(response: ReadIndexResponse): ExtendedReadIndexResponse {
    const time = this.heartbeatTime;
    return time === undefined ? response : { ...response, time };
  }

  onReadIndex({ term, time }: ExtendedReadIndexResponse): void {
    if (time !== undefined && term === this.#context.state.term)
      this.#readIndexTimestamp = { term, time: Math.max(time, this.readIndexTime) };
  }

  /** The time of the current leader's latest read index, or 0. It is only reported, and moves no expiry. */
  get readIndexTime(): number {
    return this.#readIndexTimestamp?.term === this.#context.state.term ? this.#readIndexTimestamp.time : 0;
  }

  /** False for a follower that has been away. It catches up with entries, whose timestamps may be many seconds old. */
  get isCurrent(): boolean {
    const { state, clock } = this.#context;
    return state.role === 'leader' || clock.now() - this.#heardAt <= this.#electionTimeoutMs;
  }

  /** Calls a function at the next heartbeat, or after a moment without one. */
  awaitHeartbeat(run: () => void): void {
    this.#waiters.push({ since: this.#context.clock.now(), run });
  }

  /** Adds this node's latest timestamp, which the candidate may have missed. */
  annotateVote(vote: RequestVoteResponse): ExtendedVote {
    const latest = this.#latest;
    return latest === undefined ? vote : { ...vote, time: latest.time, timeTerm: latest.term };
  }

  /** Called before the vote is counted. Once this node leads, a jump would shorten the leases that it has renewed. */
  onVote({ time, timeTerm: term }: ExtendedVote): void {
    const { state, store } = this.#context;
    if (time === undefined || term === undefined || state.role === 'leader') return;
    // A deposed leader may have counted further than its successor, under which leases were renewed since.
    const isSuperseded = term < (state.log.termAt(state.lastApplied) ?? 0) || time < store.time;
    const isKnown =
      this.#knowsLater(term, time) || (this.#latest?.term === term && this.#latest.time === time);
    if (!isSuperseded && !isKnown) this.#adopt({ term, time });
  }

  #knowsLater(term: number, time: number): boolean {
    const latest = this.#latest;
    return latest !== undefined && (latest.term === term ? latest.time > time : latest.term > term);
  }

  /** Always uses the latest timestamp: if the leader's clock runs slower, an older offset would put this node ahead. */
  #adopt(timestamp: Timestamp): void {
    this.#anchor(timestamp.time);
    this.#latest = timestamp;
  }

  #anchor(clusterTime: number): void {
    this.#servedAt = this.#context.clock.now();
    this.#offsetMs = clusterTime - this.#servedAt;
  }

  /** Called when a snapshot replaces the state. Cluster time resumes from the snapshot's time. */
  reset(): void {
    const { store, state } = this.#context;
    if (this.#knowsLater(state.term, store.time)) return;
    this.#anchor(store.time);
    this.#latest = undefined;
  }

  /** Called periodically. A leader's cluster time stands still without these calls, as it should during a pause. */
  tick(): void {
    const oldest = this.#context.clock.now() - MAX_COUNTED_OUTAGE_MS;
    while ((this.#waiters[0]?.since ?? NEVER) < oldest) this.#waiters.shift()?.run();
    const { role, term, hasQuorum, lastApplied, termStartIndex } = this.#context.state;
    if (role !== 'leader' || !hasQuorum || lastApplied < termStartIndex) return;
    this.#recordService();
    const time = this.heartbeatTime;
    if (time !== undefined) this.#latest = { term, time };
  }

  /** Notes that a leader is working now, and subtracts the outage that this ends, if any. */
  #recordService(): void {
    const clockTime = this.#context.clock.now();
    this.#offsetMs -= this.#outageMs(clockTime);
    this.#servedAt = clockTime;
  }

  /** The part of the current outage that does not count. */
  #outageMs(clockTime: number): number {
    return Math.max(0, clockTime - this.#servedAt - MAX_COUNTED_OUTAGE_MS);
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

  /**
   * The current cluster time. Only an estimate unless `canPropose`. A follower uses it to report the time that a lease
   * has left, and must not promise too much, so its estimate assumes that a leader is serving.
   */
  now(): number {
    const { store, state, clock } = this.#context;
    const clockTime = clock.now();
    const outageMs = state.role === 'leader' ? this.#outageMs(clockTime) : 0;
    return Math.max(store.time, Math.floor(clockTime + this.#offsetMs - outageMs));
  }

  /** The time for a heartbeat; undefined if nothing can expire, or earlier entries may still change it. */
  get heartbeatTime(): number | undefined {
    const { state, store } = this.#context;
    // A leader may step down before its last heartbeats are sent. Its time is then an estimate that counts outages.
    if (state.role !== 'leader') return undefined;
    const isNeeded = store.leases.size > 0 || store.sessions.size > 0;
    return isNeeded && state.lastApplied >= state.termStartIndex ? this.now() : undefined;
  }

  /** The timestamp for the next entry; undefined if a recent one is precise enough. Call only while `canPropose`. */
  timeOfDay(clusterTime: number): TimeOfDay | undefined {
    const { clock } = this.#context;
    const logged = this.#loggedInTerm;
    const epoch = clock.date() - clusterTime;
    const isEpochCurrent = logged.epoch !== undefined && Math.abs(epoch - logged.epoch) <= MAX_EPOCH_DRIFT_MS;
    if (isEpochCurrent && clusterTime - logged.at < TIMESTAMP_RESOLUTION_MS) return undefined;
    return isEpochCurrent ? { at: clusterTime } : { at: clusterTime, epoch };
  }

  /** Called with the result of `timeOfDay` when its entry is proposed. */
  onLogged({ at, epoch = this.#loggedInTerm.epoch }: TimeOfDay): void {
    this.#logged = { term: this.#context.state.term, at, epoch };
  }

  /** What an earlier term has logged may have been lost, so a new leader goes by the store. */
  get #loggedInTerm(): LoggedTimeOfDay {
    const { store, state } = this.#context;
    if (this.#logged?.term === state.term) return this.#logged;
    return { term: state.term, at: Number.NEGATIVE_INFINITY, epoch: store.epoch };
  }

  /** Called when a `time` command is proposed. */
  onTimeEntryProposed(): void {
    this.#timestampedRev = this.#context.store.rev;
  }

  /**
   * The time to log if a lease or session has expired or the last time entry is old. Leases that
   * are renewed in memory (`openLeases`, see `Renewals`) need no time entries, since a new leader restarts their TTL.
   */
  dueTime(openLeases = 0): number | undefined {
    const { store, state } = this.#context;
    if (!this.canPropose || !state.hasQuorum) return undefined;
    const { leases, sessions, history, rev, time } = store;
    const nextExpiry = Math.min(leases.nextExpiry ?? NEVER, sessions.nextExpiry ?? NEVER);
    // Age-based history retention needs time entries too.
    const needsTimestamp = history.bounds.time !== undefined && rev > this.#timestampedRev;
    if (nextExpiry === NEVER && !needsTimestamp) return undefined;
    const now = this.now();
    const intervalMs = needsTimestamp ? SHORT_TIME_ENTRY_INTERVAL_MS : this.#intervalMs(now, openLeases);
    return nextExpiry > now && now - time < intervalMs ? undefined : now;
  }

  #intervalMs(now: number, openLeases: number): number {
    const { leases } = this.#context.store;
    const { nextExpiry } = leases;
    if (nextExpiry === undefined) return SESSION_TIME_ENTRY_INTERVAL_MS;
    if (nextExpiry - now < SOON_MS || this.#mayHaveLostTime) return SHORT_TIME_ENTRY_INTERVAL_MS;
    return leases.size > openLeases ? LEASE_TIME_ENTRY_INTERVAL_MS : SESSION_TIME_ENTRY_INTERVAL_MS;
  }
}
