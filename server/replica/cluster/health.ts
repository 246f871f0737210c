import type { Timing } from '../../../src/raft/core.ts';
import type { Progress } from '../../../src/raft/progress.ts';
import { NODE_STALLED_AFTER_MS } from '../../../src/wire/limits.ts';
import { type Notice, notice } from '../../../src/wire/notice.ts';
import type { Stall } from '../../../src/wire/status.ts';
import type { ExtendedHeartbeat, ExtendedHeartbeatResponse } from '../../peers/heartbeat-extensions.ts';
import type { ReplicaContext } from '../context.ts';
import { electionTimeoutOf } from './leadership.ts';
import { LatencyTimer, MemberTimer } from './stall-timers.ts';

/** Caps the time that one sample adds, so that a pause of this process is not reported as a peer or disk stall. */
const MAX_SAMPLE_MS = 250;
/** How long the leader must report this node as stuck before it counts. Brief reports are normal after any outage. */
const STUCK_CONFIRMATION_MS = 1_000;

type Context = Pick<
  ReplicaContext,
  'state' | 'storage' | 'clock' | 'memory' | 'leaderTimeout' | 'hasHeartbeats'
>;

/**
 * Derives the health of a node from progress. Heartbeats do not touch the disk or the log, so a cluster in which every
 * node responds may still be unable to commit.
 *
 * Each node times its own disk and its own state machine. The leader also times its commits and each member, and passes
 * the results on in its heartbeats, so that a follower knows when its clients' requests would fail. Only pending work
 * is timed, so an idle cluster is healthy. Indexes are sampled a few times a second, so requests pay no overhead.
 *
 * The results are reported, and also acted on: `StallPoll` starts elections, and `LeaderPreference` decides on
 * leadership transfers. A wrong result can therefore cost availability, but never safety.
 */
export class Health {
  readonly #context: Context;
  readonly #timeoutMs: number;
  /** An election needs two fsyncs in sequence, so slower ones make it outlast the election timeout. */
  readonly #slowFsyncMs: number;
  #sampledAt: number;
  readonly #diskTimer: LatencyTimer;
  #lastApplied = 0;
  #applyWaitedMs = 0;
  /** The timers of the last term in which this node led. `#leaderTimers` returns them only while that term lasts. */
  #currentTermTimers: LeaderTimers | undefined;
  /** Follower only: the leader's last heartbeat, and how long heartbeats have reported this node as stuck. */
  #heartbeat: ExtendedHeartbeat | undefined;
  #reportedStuckMs = 0;

  constructor(context: Context, timing?: Timing) {
    this.#context = context;
    // Scale with the election timeout, which is longer for clusters with high latency.
    this.#timeoutMs = Math.max(NODE_STALLED_AFTER_MS, context.leaderTimeout);
    this.#slowFsyncMs = electionTimeoutOf(timing) / 2;
    this.#sampledAt = context.clock.now();
    this.#diskTimer = new LatencyTimer(this.#timeoutMs);
  }

  /** Called periodically with the sequence numbers (`Batch.mark`) of the last durable and the last written batch. */
  sample(durableMark: number, writtenMark: number): void {
    const { state, clock } = this.#context;
    const now = clock.now();
    const elapsedMs = Math.min(now - this.#sampledAt, MAX_SAMPLE_MS);
    this.#sampledAt = now;
    this.#diskTimer.sample(elapsedMs, durableMark, writtenMark);
    const isApplyWaiting = state.lastApplied === this.#lastApplied && state.lastApplied < state.commitIndex;
    this.#applyWaitedMs = isApplyWaiting && !this.#isLoadingSnapshot ? this.#applyWaitedMs + elapsedMs : 0;
    this.#lastApplied = state.lastApplied;
    // Disregard the leader's report if a disk stall explains it. The report outlasts the stall briefly.
    const isReportedStuck = this.isReportedStuck && !this.#diskTimer.isStalled && !this.#isLoadingSnapshot;
    this.#reportedStuckMs = isReportedStuck ? this.#reportedStuckMs + elapsedMs : 0;
    if (state.role === 'leader') this.#sampleAsLeader(elapsedMs);
  }

  get #isLoadingSnapshot(): boolean {
    const { lastApplied, snapshot } = this.#context.state;
    return lastApplied < snapshot.index;
  }

  #sampleAsLeader(elapsedMs: number): void {
    const { state, hasHeartbeats } = this.#context;
    const { id, term, log, lastApplied, durableIndex, progress, quorum } = state;
    this.#currentTermTimers = this.#leaderTimers ?? {
      term,
      commits: new LatencyTimer(this.#timeoutMs),
      members: new WeakMap(),
      awaitedVoters: [],
    };
    const { commits, members } = this.#currentTermTimers;
    // Measure up to `lastApplied`, since a client gets its reply only when the entry is applied.
    commits.sample(elapsedMs, lastApplied, log.last.index);
    const { overdue } = commits;
    if (overdue !== undefined) {
      const lacksEntry = (voter: string) =>
        (voter === id ? durableIndex : (progress.get(voter)?.matchIndex ?? 0)) < overdue;
      this.#currentTermTimers.awaitedVoters =
        state.commitIndex < overdue ? [...quorum.voters].filter(lacksEntry) : [];
    }
    // Without heartbeats, a member that is stuck cannot be told from one that is down.
    if (!hasHeartbeats) return;
    for (const member of progress.values()) {
      const timer = members.get(member) ?? new MemberTimer(this.#timeoutMs);
      members.set(member, timer);
      timer.sample(elapsedMs, member, log.last.index);
    }
  }

  get #leaderTimers(): LeaderTimers | undefined {
    const { role, term } = this.#context.state;
    return role === 'leader' && this.#currentTermTimers?.term === term ? this.#currentTermTimers : undefined;
  }

  #timerOf(member: string): MemberTimer | undefined {
    const progress = this.#context.state.progress.get(member);
    return progress && this.#leaderTimers?.members.get(progress);
  }

  get #leaderReport(): ExtendedHeartbeat | undefined {
    const { leader, term } = this.#context.state;
    return leader !== null && this.#heartbeat?.term === term ? this.#heartbeat : undefined;
  }

  /** At a follower: whether the leader's last heartbeat said that this node makes no progress. */
  get isReportedStuck(): boolean {
    return this.#leaderReport?.stuck === true;
  }

  /** At a follower: whether the leader's last heartbeat said that the responses of this node do not arrive. */
  get isUnheard(): boolean {
    return this.#leaderReport?.unheard === true;
  }

  /** Whether this node could store a vote within an election timeout that has not backed off. */
  get isDiskFast(): boolean {
    return this.#diskTimer.latencyMs <= this.#slowFsyncMs;
  }

  onHeartbeat(heartbeat: ExtendedHeartbeat): void {
    if (heartbeat.term === this.#context.state.term) this.#heartbeat = heartbeat;
  }

  /** Leader only: adds the stall flags to a heartbeat. The heartbeats of a healthy cluster are unchanged. */
  annotate(to: string, heartbeat: ExtendedHeartbeat): ExtendedHeartbeat {
    const timer = this.#timerOf(to);
    const stuck = timer !== undefined && (timer.isStuck || timer.isSilent);
    const stalled = this.#isCommitStalled;
    const unheard = timer?.isUnheard === true;
    if (!stuck && !stalled && !unheard) return heartbeat;
    return {
      ...heartbeat,
      ...(stalled && { stalled }),
      ...(stuck && { stuck }),
      ...(unheard && { unheard }),
    };
  }

  annotateResponse(response: ExtendedHeartbeatResponse): ExtendedHeartbeatResponse {
    return this.#isLoadingSnapshot ? { ...response, loading: true } : response;
  }

  onResponse(from: string, { loading }: ExtendedHeartbeatResponse): void {
    if (loading === true) this.#timerOf(from)?.onProgress();
  }

  /** At the leader: whether a member responds to heartbeats, but does not catch up. */
  isStuck(member: string): boolean {
    const { isReachable = false } = this.#context.state.progress.get(member) ?? {};
    return isReachable && this.#timerOf(member)?.isStuck === true;
  }

  get #isCommitStalled(): boolean {
    const timers = this.#leaderTimers;
    if (timers === undefined) return this.#leaderReport?.stalled === true;
    // A leader with a full disk rejects writes, so it counts as stalled even if its whole log is committed.
    return timers.commits.isStalled || (this.#diskTimer.isStalled && this.#context.storage.isFull);
  }

  /** The current stalls, causes before effects; undefined if there are none. */
  get stalls(): readonly Stall[] | undefined {
    const stalls: Stall[] = [];
    if (this.#diskTimer.isStalled) stalls.push('disk');
    if (this.#applyWaitedMs >= this.#timeoutMs) stalls.push('apply');
    if (this.#reportedStuckMs >= STUCK_CONFIRMATION_MS && this.isReportedStuck) stalls.push('replication');
    if (this.#isCommitStalled) stalls.push('commit');
    return stalls.length === 0 ? undefined : stalls;
  }

  /** The stalls as notices for the operator. The wording is constant during a stall, so that it is logged once. */
  get notices(): readonly Notice[] {
    const { id, peers } = this.#context.state;
    const stalls = (this.stalls ?? []).flatMap(stall => this.#describeStall(stall) ?? []);
    const describeStuck = (member: string) =>
      `${member} responds to its leader ${id}, but has stored nothing new for over ${this.#timeoutText}: check the log, disk and memory of ${member}, and whether the network from ${id} drops large packets`;
    return [
      ...stalls.map(message => notice('stalled', message)),
      ...peers.filter(peer => this.isStuck(peer)).map(peer => notice('member-stuck', describeStuck(peer))),
      ...this.#slowFsyncNotices,
    ];
  }

  /** Explains why an election takes long. A stalled or full disk has a notice of its own. */
  get #slowFsyncNotices(): readonly Notice[] {
    const { state, storage } = this.#context;
    const { latencyMs, isStalled } = this.#diskTimer;
    if (state.leader !== null || latencyMs <= this.#slowFsyncMs || isStalled || storage.isFull) return [];
    const message = `the disk of ${state.id} is slow: fsync takes over ${this.#slowFsyncMs} ms, which delays the election of a leader, so check that disk, or raise --election-timeout on every node`;
    return [notice('slow-fsync', message)];
  }

  get #timeoutText(): string {
    return `${this.#timeoutMs / 1_000} s`;
  }

  /** Undefined if another notice gives the cause. */
  #describeStall(stall: Stall): string | undefined {
    const { state, storage, memory } = this.#context;
    const { id, leader } = state;
    switch (stall) {
      case 'disk':
        if (storage.isFull) return undefined;
        return `the disk of ${id} is stalled: a write has waited over ${this.#timeoutText} for fsync, so check that disk`;
      case 'apply':
        return `${id} has committed entries, but has applied none for over ${this.#timeoutText}: restart it if this persists`;
      case 'replication':
        if (memory.isExhausted) return undefined;
        return `${id} receives heartbeats from its leader ${leader}, but ${leader} has seen no progress from it for over ${this.#timeoutText}: check its disk, and the network between them`;
      case 'commit':
        return `the cluster cannot commit writes: ${this.#commitStallCause}`;
    }
  }

  get #commitStallCause(): string {
    const { state, storage } = this.#context;
    const { id, leader } = state;
    const timers = this.#leaderTimers;
    if (timers === undefined) return `see the status or the log of its leader ${leader}`;
    if (storage.isFull) return `the disk of its leader ${id} is full`;
    if (timers.awaitedVoters.length === 0)
      return `its leader ${id} takes over ${this.#timeoutText} to apply them`;
    return `its leader ${id} has waited over ${this.#timeoutText} for ${timers.awaitedVoters.join(', ')} to store them`;
  }
}

interface LeaderTimers {
  readonly term: number;
  readonly commits: LatencyTimer;
  /** Keyed by `Progress`, so that a member that is removed and re-added gets a new timer. */
  readonly members: WeakMap<Progress, MemberTimer>;
  /** The voters that lacked the last overdue entry; empty if the entry was committed but not yet applied. */
  awaitedVoters: readonly string[];
}
