import type { Command, LastRenewal } from '../../server/state/command-levels.ts';
import type { Position } from '../../src/raft/log.ts';
import { type Effect, EXTENSION_AHEAD_MS, type Model } from '../model/model.ts';
import type { Expiring } from '../model/sessions.ts';
import type { CommandObserver } from './ledger.ts';
import { violated } from './violation.ts';

/**
 * A leader closes a lease with the last renewal that it has in memory. That is never before a renewal in the log. The
 * lease would then expire early only if its holder abandoned it just then, which `Ledger` sees too rarely.
 */
export class LeaseClosingChecker implements CommandObserver {
  readonly #model: Model;
  /** The cluster time of the last entry that granted or renewed each lease. */
  readonly #loggedAt = new WeakMap<Expiring, number>();

  constructor(model: Model) {
    this.#model = model;
  }

  onCommand(command: Command, { index }: Position): ((effect: Effect) => void) | undefined {
    const model = this.#model;
    if (command.op === 'time') return () => this.#checkClosings(index, command.renewed ?? []);
    if (command.op !== 'grant' && command.op !== 'renew') return undefined;
    if (command.op === 'renew' && command.ahead === EXTENSION_AHEAD_MS) return undefined;
    const before = new Map([...model.leases.values()].map(lease => [lease, lease.renewedAt]));
    return () => {
      for (const lease of model.leases.values())
        if (lease.renewedAt !== before.get(lease)) this.#loggedAt.set(lease, model.time);
    };
  }

  #checkClosings(index: number, closings: readonly LastRenewal[]): void {
    for (const [id] of closings) {
      const lease = this.#model.leases.get(id);
      const loggedAt = lease && this.#loggedAt.get(lease);
      if (lease === undefined || loggedAt === undefined || lease.renewedAt >= loggedAt) continue;
      const details = `entry ${index} takes lease ${id} back from ${loggedAt} to ${lease.renewedAt}`;
      violated('no entry undoes a renewal', details);
    }
  }
}
