import type { Command } from '../../server/state/command-levels.ts';
import type { Position } from '../../src/raft/log.ts';
import type { LeaseId } from '../../src/wire/fields.ts';
import type { Request } from '../../src/wire/ops.ts';
import type { ReplyOf } from '../../src/wire/replies.ts';
import type { Outcome } from '../../src/wire/reply.ts';
import { EXTENSION_AHEAD_MS, type Model } from '../model/model.ts';
import type { Expiring } from '../model/sessions.ts';
import type { SimNode } from '../world/sim-node.ts';
import { ALLOWANCES } from './allowances.ts';
import type { CommandObserver } from './ledger.ts';
import { timeLimitMs } from './time-limit.ts';
import { violated } from './violation.ts';

export const EXPIRY_CHECK_INTERVAL_MS = 50;
/** A leader serves if it has applied the entries that it had this many checks ago. */
const MAX_COMMIT_CHECKS = 4;

interface Countdown {
  /** The time of service at which the lease may last have been renewed. */
  startedAt: number;
  wasRenewed: boolean;
  extensionMs: number;
}

/**
 * Checks that no lease outlives its TTL by more than docs/design/guarantees.md allows. `Ledger` checks that none ends
 * early. Only the time of service counts: while a leader runs, has a quorum and commits its entries.
 */
export class LeaseExpiryChecker implements CommandObserver {
  readonly #model: Model;
  readonly #minClockRate: number;
  readonly #countdowns = new WeakMap<Expiring, Countdown>();
  /** When each node last started, in time of service. */
  readonly #startedAt = new Map<string, number>();
  #servedMs = 0;
  /** The term of the last committed command, and that of the last leader that has served. */
  #term = 0;
  #servingTerm = 0;
  /** The leader's last index at each of the latest checks. */
  #lastIndexes: number[] = [];

  constructor(model: Model, minClockRate: number) {
    this.#model = model;
    this.#minClockRate = minClockRate;
  }

  /** Called when a request reaches a node. A renewal may take effect without an entry. */
  onRequest(request: Request): void {
    if (request.op !== 'renew') return;
    const { lease: onlyId, leases: ids = [onlyId as LeaseId] } = request;
    for (const id of ids) {
      const lease = this.#model.leases.get(id);
      if (lease !== undefined) this.#restart(lease);
    }
  }

  /** A linearizable read shows no lease with more time left than it may have. */
  onReply({ id, raft }: SimNode, request: Request, outcome: Outcome): void {
    this.onRequest(request);
    if (request.op !== 'leases' || request.read === 'stale' || !outcome.ok) return;
    if (raft?.state.term !== this.#servingTerm) return;
    for (const { lease: leaseId, ttl, left } of (outcome as ReplyOf<'leases'>).leases) {
      const lease = this.#model.leases.get(leaseId);
      const countdown = lease && this.#countdowns.get(lease);
      // A follower only estimates the renewals without an entry, and after its start it has to hear the time first.
      if (lease?.ttl !== ttl || countdown === undefined || countdown.wasRenewed) continue;
      if ((this.#startedAt.get(id) ?? 0) >= countdown.startedAt) continue;
      // `left` is rounded up.
      if (this.#isLate(countdown, (ttl - left + 1) * 1_000))
        violated(
          'no lease expires late',
          `${id} shows ${left} s left of ${this.#describe(leaseId, ttl, countdown)}`,
        );
    }
  }

  onCommand(command: Command, { term }: Position): (() => void) | undefined {
    if (term > this.#term) {
      this.#term = term;
      // The new leader cannot know the renewals that had no entry, so the TTL of an open lease starts again.
      for (const lease of this.#model.leases.values())
        if (lease.renewedAt > this.#model.time) this.#restart(lease);
    }
    const isRenewal = command.op === 'renew' && command.ahead !== EXTENSION_AHEAD_MS;
    return isRenewal ? () => this.onRequest(command) : undefined;
  }

  onStart({ id }: SimNode): void {
    this.#startedAt.set(id, this.#servedMs);
  }

  /** Called every `EXPIRY_CHECK_INTERVAL_MS`. */
  check(leader: SimNode | undefined): void {
    if (leader === undefined || !this.#isServing(leader)) return;
    const term = leader.raft?.state.term ?? 0;
    if (term !== this.#servingTerm) this.#onNewLeader(leader);
    this.#servingTerm = term;
    this.#servedMs += EXPIRY_CHECK_INTERVAL_MS;
    for (const [id, lease] of this.#model.leases) {
      const countdown = this.#countdowns.get(lease) ?? this.#restart(lease, false);
      if (this.#isLate(countdown, lease.ttl * 1_000))
        violated('no lease expires late', `there still is ${this.#describe(id, lease.ttl, countdown)}`);
    }
  }

  /** Whether so much more than `elapsedMs` has passed that no extension explains it. */
  #isLate({ startedAt, extensionMs }: Countdown, elapsedMs: number): boolean {
    const latenessMs = (this.#servedMs - startedAt) * this.#minClockRate - elapsedMs;
    return latenessMs > timeLimitMs(extensionMs + ALLOWANCES.lateExpiry.delayMs);
  }

  #describe(id: LeaseId, ttl: number, { startedAt, extensionMs }: Countdown): string {
    return `lease ${id} of ${ttl} s, after ${this.#servedMs - startedAt} ms of service and with ${extensionMs} ms of extensions`;
  }

  #restart(lease: Expiring, wasRenewed = true): Countdown {
    const countdown = { startedAt: this.#servedMs, wasRenewed, extensionMs: 0 };
    this.#countdowns.set(lease, countdown);
    return countdown;
  }

  #isServing({ raft, process, disk }: SimNode): boolean {
    if (raft === undefined || process?.loop.isPaused !== false) return false;
    const { log, lastApplied, termStartIndex, transfer, hasQuorum } = raft.state;
    this.#lastIndexes = [...this.#lastIndexes.slice(1 - MAX_COMMIT_CHECKS), log.last.index];
    const commits = lastApplied >= Math.max(termStartIndex, this.#lastIndexes[0] ?? 0);
    return commits && hasQuorum && transfer === undefined && !Number.isFinite(disk.freeBytes);
  }

  /** A leader that has restarted since a lease was renewed may have found only the last time entry. */
  #onNewLeader({ id }: SimNode): void {
    for (const lease of this.#model.leases.values()) {
      const countdown = this.#countdowns.get(lease);
      if (countdown === undefined || (this.#startedAt.get(id) ?? 0) < countdown.startedAt) continue;
      const { delayMs, longTtlMs, longTtlDelayMs } = ALLOWANCES.expiryAfterRestart;
      countdown.extensionMs += lease.ttl * 1_000 > longTtlMs ? longTtlDelayMs : delayMs;
    }
  }
}
