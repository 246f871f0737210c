import type { Timing } from '../../../src/raft/core.ts';
import type { Progress } from '../../../src/raft/progress.ts';
import type { ExtendedHeartbeatResponse } from '../../peers/heartbeat-extensions.ts';
import type { ReplicaContext } from '../context.ts';
import type { Health } from './health.ts';
import { electionTimeoutOf } from './leadership.ts';
import { MemberReach } from './member-reach.ts';
import { LatencyTimer } from './stall-timers.ts';

/** How long a voter must be ready without a break. Each setback doubles that, up to the maximum. */
const FIRST_WAIT_MS = 10_000;
export const MAX_PREFERENCE_WAIT_MS = 160_000;
/** A shorter leadership is a setback, and a longer one cancels the earlier setbacks. */
const LASTING_LEADERSHIP_MS = 60_000;

type Context = Pick<
  ReplicaContext,
  'core' | 'state' | 'storage' | 'transport' | 'priorityOf' | 'scheduleReadyCycle'
>;

/** What a leader knows about a member with a priority. */
interface Candidate {
  /** Stalls if the member takes longer than an election timeout to store a committed entry. */
  readonly lag: LatencyTimer;
  isUnfit: boolean;
  readyMs: number;
}

/**
 * `--leader-priority`: a leader hands over to the voter with the highest priority above its own, once that voter has been
 * connected, healthy and caught up for a while. That voter must also reach each member that the leader reaches, or the
 * handover would strand that member. Elections know nothing of priorities, so any voter can still lead.
 */
export class LeaderPreference {
  isStopping = false;
  readonly reach: MemberReach;
  readonly #context: Context;
  readonly #health: Health;
  readonly #timing: Timing;
  /** Keyed by `Progress`, so that each term starts afresh. */
  readonly #candidates = new WeakMap<Progress, Candidate>();
  /** Every node counts the setbacks, since any of them may lead next. */
  readonly #setbacks = new Map<string, number>();
  #leadership: { readonly id: string; lastedMs: number } | undefined;
  /** The target of this node's last attempt, until the outcome is known. */
  #target: string | undefined;

  constructor(context: Context, health: Health, timing: Timing) {
    this.#context = context;
    this.#health = health;
    this.#timing = timing;
    this.reach = new MemberReach(context, timing);
  }

  tick(): void {
    const { core, state, priorityOf, scheduleReadyCycle } = this.#context;
    this.reach.tick();
    this.#countSetbacks();
    for (const [id, progress] of state.progress)
      progress.rank = priorityOf(id) > 0 ? this.#rankOf(id, this.#sample(id, progress)) : 0;
    const best = this.#preferredVoter;
    if (best === undefined || priorityOf(best) <= priorityOf(state.id) || this.#remainingWaitMs(best) > 0)
      return;
    if (state.transfer !== undefined || core.membership.changeBlocker !== undefined) return;
    this.#target = best;
    this.restartWait(best);
    core.election.transferLeadership(best);
    scheduleReadyCycle();
  }

  #countSetbacks(): void {
    const { leader, transfer } = this.#context.state;
    if (leader === null || transfer !== undefined) return;
    const addSetback = (id: string) => this.#setbacks.set(id, (this.#setbacks.get(id) ?? 0) + 1);
    if (this.#target !== undefined && this.#target !== leader) addSetback(this.#target);
    this.#target = undefined;
    if (this.#leadership?.id !== leader) {
      const last = this.#leadership;
      if (last !== undefined && last.lastedMs < LASTING_LEADERSHIP_MS) addSetback(last.id);
      else if (last !== undefined) this.#setbacks.delete(last.id);
      this.#leadership = { id: leader, lastedMs: 0 };
    }
    this.#leadership.lastedMs += this.#timing.tick;
  }

  #sample(id: string, progress: Progress): Candidate {
    const { state, transport } = this.#context;
    const { tick } = this.#timing;
    const candidate = this.#candidates.get(progress) ?? {
      lag: new LatencyTimer(electionTimeoutOf(this.#timing)),
      isUnfit: false,
      readyMs: 0,
    };
    this.#candidates.set(progress, candidate);
    candidate.lag.sample(tick, progress.matchIndex, state.commitIndex);
    const isConnected = transport.isUp(id) && progress.isReachable;
    const isCaughtUp = progress.mode === 'stream' && !candidate.lag.isStalled;
    candidate.readyMs = isConnected && isCaughtUp && !candidate.isUnfit ? candidate.readyMs + tick : 0;
    return candidate;
  }

  /**
   * A priority counts once its member is ready, whatever the reason for a handover. A leader needs up to two election
   * timeouts to notice that a member is silent, so a shorter readiness proves nothing.
   */
  #rankOf(id: string, { isUnfit, readyMs }: Candidate): number {
    if (isUnfit) return -1;
    return readyMs > 2 * electionTimeoutOf(this.#timing) ? this.#context.priorityOf(id) : 0;
  }

  #candidate(id: string): Candidate | undefined {
    const progress = this.#context.state.progress.get(id);
    return progress && this.#candidates.get(progress);
  }

  #remainingWaitMs(id: string): number {
    const waitMs = Math.min(MAX_PREFERENCE_WAIT_MS, FIRST_WAIT_MS * 2 ** (this.#setbacks.get(id) ?? 0));
    return waitMs - (this.#candidate(id)?.readyMs ?? 0);
  }

  /** Leader only: of the voters that are ready, the one with the highest priority above 0. */
  get #preferredVoter(): string | undefined {
    const { quorum, progress } = this.#context.state;
    const rankOf = (id: string) => progress.get(id)?.rank ?? 0;
    return quorum.voters
      .filter(id => rankOf(id) > 0)
      .sort((a, b) => rankOf(b) - rankOf(a) || this.#remainingWaitMs(a) - this.#remainingWaitMs(b))[0];
  }

  /** Also called for each new connection, since a break may be shorter than a tick. */
  restartWait(id: string): void {
    const candidate = this.#candidate(id);
    if (candidate !== undefined) candidate.readyMs = 0;
  }

  /** A follower with a priority tells its leader when it should not be chosen. */
  annotate(response: ExtendedHeartbeatResponse): ExtendedHeartbeatResponse {
    const { state, storage, transport, priorityOf } = this.#context;
    if (priorityOf(state.id) === 0) return response;
    const couldWin = state.quorum.hasMajority(voter => voter === state.id || transport.isUp(voter));
    const unfit = this.isStopping || storage.isFull || this.#health.stalls !== undefined || !couldWin;
    if (unfit) return { ...response, unfit };
    const { unreached } = this.reach;
    return unreached.length === 0 ? response : { ...response, unreached: unreached.join(',') };
  }

  onResponse(
    from: string,
    { unfit = false, full = false, loading = false, unreached = '' }: ExtendedHeartbeatResponse,
  ): void {
    const candidate = this.#candidate(from);
    if (candidate === undefined) return;
    const { progress } = this.#context.state;
    const wouldStrand = unreached.split(',').some(id => progress.get(id)?.isReachable);
    candidate.isUnfit = unfit || full || loading || wouldStrand;
  }
}
