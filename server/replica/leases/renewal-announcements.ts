import { THRESHOLDS } from '../../../src/tuning/thresholds.ts';
import type { LeaseId } from '../../../src/wire/fields.ts';
import { parseJson } from '../../../src/wire/json.ts';
import type { ExtendedHeartbeat } from '../../peers/heartbeat-extensions.ts';
import type { ReplicaContext } from '../context.ts';
import type { ClusterTime } from './cluster-time.ts';

type Context = Pick<ReplicaContext, 'state'>;

/** The open leases of `Renewals`, each with the cluster time of its last renewal. */
type OpenLeases = ReadonlyMap<LeaseId, { renewedAt: number }>;

/**
 * Tells the followers, in heartbeats, the cluster time and the leases that the leader has renewed in memory. Followers
 * need those only to report the time that a lease has left, so a lost announcement is not repeated.
 */
export class RenewalAnnouncements {
  readonly #context: Context;
  readonly #time: ClusterTime;
  readonly #open: OpenLeases;
  /** Leader only: the leases that were renewed in memory, and that no heartbeat has reported yet. */
  readonly #unannounced = new Set<LeaseId>();
  /** Leader only: the renewed leases that the current round of heartbeats reports to the followers. */
  #announcement: { readonly round: number; readonly renewed?: string } = { round: 0 };
  /** Follower only: when heartbeats last reported the renewal of a lease that is not open here. */
  readonly #earlyRenewals = new Map<LeaseId, number>();

  constructor(context: Context, time: ClusterTime, open: OpenLeases) {
    this.#context = context;
    this.#time = time;
    this.#open = open;
  }

  // ---- The leader ----

  /** Called for each lease that is renewed in memory. */
  add(id: LeaseId): void {
    this.#unannounced.add(id);
  }

  annotate(heartbeat: ExtendedHeartbeat): ExtendedHeartbeat {
    const { round } = heartbeat;
    // Take new renewals only at the start of a heartbeat round, since other heartbeats go to a single follower.
    if (this.#announcement.round !== round) {
      const ids: LeaseId[] = [];
      for (const id of this.#unannounced) if (ids.push(id) === THRESHOLDS.leasesPerMessage) break;
      this.#announcement = ids.length === 0 ? { round } : { round, renewed: JSON.stringify(ids) };
      if (ids.length === this.#unannounced.size) this.#unannounced.clear();
      else for (const id of ids) this.#unannounced.delete(id);
    }
    const { renewed } = this.#announcement;
    const time = this.#time.heartbeatTime;
    if (time === undefined) return heartbeat;
    return renewed === undefined ? { ...heartbeat, time } : { ...heartbeat, time, renewed };
  }

  // ---- A follower ----

  onHeartbeat({ term, time, renewed }: ExtendedHeartbeat): void {
    if (term !== this.#context.state.term) return;
    this.#time.onHeartbeat(term, time);
    const ids = renewed === undefined ? undefined : parseJson(renewed);
    if (!Array.isArray(ids)) return;
    const now = this.#time.now();
    for (const id of ids) {
      const open = this.#open.get(id);
      if (open === undefined) this.#earlyRenewals.set(id, now);
      else open.renewedAt = now;
    }
  }

  /** The time of a renewal whose heartbeat has overtaken the entry that opens the lease. */
  earlyRenewalOf(id: LeaseId): number | undefined {
    return this.#earlyRenewals.get(id);
  }

  // ---- Every node ----

  /** Forgets the early renewals before `oldestTime`, and the unannounced ones of leases that are no longer open. */
  prune(oldestTime: number): void {
    // A leader without peers sends no heartbeats.
    for (const id of this.#unannounced) if (!this.#open.has(id)) this.#unannounced.delete(id);
    for (const [id, renewedAt] of this.#earlyRenewals)
      if (renewedAt < oldestTime) this.#earlyRenewals.delete(id);
  }
}
