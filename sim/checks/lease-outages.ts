import type { Model } from '../model/model.ts';
import type { SimNode } from '../world/sim-node.ts';
import { ALLOWANCES } from './allowances.ts';
import type { CommandObserver } from './ledger.ts';
import { violated } from './violation.ts';

/** A time in which no leader was running, in simulated milliseconds. */
interface Outage {
  readonly from: number;
  to: number;
  /** The highest term. If it changes, a leader may have come and gone unobserved. */
  readonly term: number;
}

/** Checks that no lease or session expires because of an outage, in which nobody could renew it. */
export class LeaseOutageChecker implements CommandObserver {
  readonly #model: Model;
  readonly #maxClockRate: number;
  readonly #nowMs: () => number;
  readonly #outages: Outage[] = [];
  #current: Outage | undefined;

  constructor(model: Model, maxClockRate: number, nowMs: () => number) {
    this.#model = model;
    this.#maxClockRate = maxClockRate;
    this.#nowMs = nowMs;
  }

  /** Called periodically. */
  observe(nodes: readonly SimNode[]): void {
    const now = this.#nowMs();
    const term = Math.max(...nodes.map(({ raft }) => raft?.state.term ?? 0));
    if (nodes.some(isRunningLeader)) this.#current = undefined;
    else if (this.#current?.term === term) this.#current.to = now;
    else {
      this.#current = { from: now, to: now, term };
      this.#outages.push(this.#current);
    }
  }

  onCommand(): () => void {
    return () => {
      for (const { name, ttl, trulyRenewedAt } of this.#model.expired) {
        const outageMs = this.#uncountedMsSince(trulyRenewedAt);
        const lifetimeMs = this.#nowMs() - trulyRenewedAt;
        if (outageMs === 0 || (lifetimeMs - outageMs) * this.#maxClockRate >= ttl * 1_000) continue;
        violated(
          'an outage does not count against a TTL',
          `${name} of ${ttl} s expired after ${lifetimeMs.toFixed(0)} ms, of which ${outageMs.toFixed(0)} ms must not count`,
        );
      }
    };
  }

  #uncountedMsSince(time: number): number {
    return this.#outages.reduce(
      (sum, { from, to }) =>
        sum + Math.max(0, to - Math.max(from, time) - ALLOWANCES.countedOutage.durationMs),
      0,
    );
  }
}

function isRunningLeader({ raft, process }: SimNode): boolean {
  return raft?.state.role === 'leader' && process?.loop.isPaused === false;
}
