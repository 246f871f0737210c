import type { Ledger } from './ledger.ts';
import { checkLinearizable } from './linearizability.ts';
import type { Operation } from './register.ts';
import { violated } from './violation.ts';

export interface OutcomeCounts {
  done: number;
  conflict: number;
  unknown: number;
  /** Rejected with a definite error. */
  rejected: number;
  stale: number;
}

/** All operations of a run, as their clients saw them. */
export class History {
  readonly #operations: Operation[] = [];
  /** The marks (see `markOf`) of writes with an unknown outcome. */
  readonly #marks = new Map<Operation, string>();

  add(operation: Operation, mark: string | undefined): void {
    this.#operations.push(operation);
    if (mark !== undefined && operation.result.kind === 'unknown') this.#marks.set(operation, mark);
  }

  /**
   * Checks that the history is linearizable, and returns the number of search steps. The checker is independent of the log, but
   * the ledger resolves unknown outcomes first: such operations could take effect at any time, which would make the search too
   * long. The check fails if the search exceeds its step limit.
   */
  check(ledger: Ledger): number {
    const verdict = checkLinearizable(
      this.#operations.map(operation => this.#resolveUnknown(operation, ledger)),
    );
    if (!verdict.ok) violated('linearizable histories', verdict.explanation);
    return verdict.steps;
  }

  #resolveUnknown(operation: Operation, ledger: Ledger): Operation {
    const mark = this.#marks.get(operation);
    if (mark === undefined) return operation;
    const committed = ledger.firstCommitOf(mark);
    if (committed === undefined) return { ...operation, result: { kind: 'failed' } };
    const { effect, at: returnedAt } = committed;
    const { code, fields } = effect.reply;
    if (code === 'CONFLICT') return { ...operation, returned: returnedAt, result: { kind: 'conflict' } };
    if (code !== undefined) return { ...operation, result: { kind: 'failed' } };
    const { op } = operation.action;
    const result = op === 'set' ? { mod: Number(fields.mod) } : { removed: Number(fields.removed) };
    return { ...operation, returned: returnedAt, result: { kind: 'ok', ...result } };
  }
}
