import type { Command } from '../../state/command-levels.ts';
import type { ReplicaContext } from '../context.ts';
import { type Batch, checkAll, type Gate, PASS, type Verdict } from './gates.ts';
import type { PendingWrite } from './pending-write.ts';
import type { RuleChangeGate } from './rule-change-gate.ts';

/** The gates that enforce policies, as one. Many clusters have no policy, and their writes skip them all. */
export class PolicyGates implements Gate {
  readonly #context: Pick<ReplicaContext, 'store'>;
  readonly #ruleChanges: RuleChangeGate;
  readonly #gates: readonly Gate[];

  /** `gates` see a write only once `ruleChanges` has found that the applied policies are those in force. */
  constructor(context: Pick<ReplicaContext, 'store'>, ruleChanges: RuleChangeGate, gates: readonly Gate[]) {
    this.#context = context;
    this.#ruleChanges = ruleChanges;
    this.#gates = gates;
  }

  startBatch(batch: Batch): void {
    for (const gate of this.#gates) gate.startBatch?.(batch);
  }

  check(write: PendingWrite, batch: Batch): Verdict {
    const verdict = this.#ruleChanges.check();
    if (verdict !== PASS) return verdict;
    const involvesPolicy = this.#context.store.policies.size > 0 || write.request.op === 'set-policy';
    return involvesPolicy ? checkAll(this.#gates, write, batch) : PASS;
  }

  onProposed(write: PendingWrite, command: Command, index: number): void {
    this.#ruleChanges.onProposed(write, command, index);
    for (const gate of this.#gates) gate.onProposed?.(write, command, index);
  }

  onSteppedDown(): void {
    for (const gate of this.#gates) gate.onSteppedDown?.();
  }

  onApplied(index: number): void {
    this.#ruleChanges.onApplied(index);
    for (const gate of this.#gates) gate.onApplied?.(index);
  }
}
