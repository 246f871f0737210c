import { getOwn } from '../../collections/get-own.ts';
import type { Proposal } from '../../raft/log.ts';
import { type Command, isCommand } from '../../state/command-levels.ts';
import { apply, startLongCommand } from '../../state/commands.ts';
import { type HistoryBounds, NO_HISTORY, type Revision, UNBOUNDED_HISTORY } from '../../state/history.ts';
import { Store } from '../../state/store.ts';
import type { Work } from '../../state/work.ts';
import { type KeyOp, operationsOf } from '../../wire/key-ops.ts';
import type { Op } from '../../wire/op-traits.ts';
import { OPS, type ValueWrite } from '../../wire/ops.ts';
import type { Outcome } from '../../wire/reply.ts';
import type { ReplicaContext } from '../context.ts';

/** What a write would do as the next entry of the log. */
export interface DryRun {
  readonly before: Store;
  readonly after: Store;
  /** Empty if the write would fail, or is a retry. */
  readonly events: Revision;
}

/** A copy of the state to which entries have been applied ahead of their commit. */
interface Head {
  readonly store: Store;
  readonly term: number;
  /** Once the node itself has applied this entry, a new copy is cheaper than keeping this one up to date. */
  readonly expiresAt: number;
  index: number;
  work: Work<Outcome> | undefined;
}

/**
 * Tells a leader what a write will do, by running it on a copy of the state. An entry that commits is applied after
 * exactly the entries that precede it in the leader's log (§5.3, Log Matching), and the state machine is deterministic.
 * So the result holds whatever happens to the leader, and no write has to wait for an earlier one to commit.
 */
export class Lookahead {
  readonly #context: Pick<ReplicaContext, 'store' | 'state'>;
  /** The entries that the current Ready cycle will append. */
  #batch: readonly Proposal[] = [];
  #head: Head | undefined;
  #writeCount = 0;

  constructor(context: Pick<ReplicaContext, 'store' | 'state'>) {
    this.#context = context;
  }

  /** Called when the leader starts to assemble a batch of entries. Dry runs may advance only during that assembly. */
  startBatch(batch: readonly Proposal[]): void {
    this.#batch = batch;
  }

  get lastIndex(): number {
    return this.#context.state.log.last.index + this.#batch.length;
  }

  /** Called for each write of a client, except renewals. */
  onProposed(): void {
    this.#writeCount += 1;
  }

  onApplied(index: number): void {
    if (this.#head !== undefined && index >= this.#head.expiresAt) this.#head = undefined;
  }

  /** Runs a command as if it were the next log entry. It starts over if other writes are proposed meanwhile. */
  *dryRun(command: Command): Work<DryRun> {
    for (;;) {
      const before = copyOf(yield* this.#catchUp(), NO_HISTORY);
      const writeCount = this.#writeCount;
      const after = copyOf(before, UNBOUNDED_HISTORY);
      const { ok } = yield* applyInSteps(after, command);
      const result = { before, after, events: after.history.at(before.rev + 1) ?? [] };
      // Lease renewals and expiries continue during a dry run. Ignore them if possible, or it could restart forever.
      if (ok && writeCount === this.#writeCount && !dependsOnLeasedKeys(before, command)) return result;
      const { rev, leases } = yield* this.#catchUp();
      if (writeCount === this.#writeCount && rev === before.rev && leases.size === before.leases.size)
        return result;
    }
  }

  /** Applies all proposed entries to the copy, and returns the resulting state. */
  *#catchUp(): Work<Store> {
    const { state, store } = this.#context;
    for (;;) {
      const { term, lastApplied, log } = state;
      if (this.#head?.term !== term || this.#head.index < lastApplied) {
        const copy = copyOf(store, NO_HISTORY);
        this.#head = {
          store: copy,
          term,
          expiresAt: this.lastIndex + 1,
          index: lastApplied,
          work: undefined,
        };
      }
      const head = this.#head;
      if (head.index === this.lastIndex) return head.store;
      const next = head.index + 1;
      const entry = next > log.last.index ? this.#batch[next - log.last.index - 1] : log.range(next, next)[0];
      if (isCommand(entry?.command)) head.work ??= applyInSteps(head.store, entry.command);
      if (head.work?.next().done !== false) Object.assign(head, { index: next, work: undefined });
      yield;
    }
  }
}

/** No write depends on the history, so the copy starts without one. */
function copyOf(store: Store, bounds: HistoryBounds): Store {
  const copy = new Store(store, bounds);
  copy.history.resetTo(store.rev);
  return copy;
}

function* applyInSteps(store: Store, command: Command): Work<Outcome> {
  const work = startLongCommand(store, command);
  return work === undefined ? apply(store, command) : yield* work;
}

/** Any write of a value other than `set`, such as `add`, may compute it from the stored one. */
function mayComputeValue(op: Command | KeyOp): op is ValueWrite {
  const row = getOwn<Op>(OPS, op.op);
  return op.op !== 'set' && row?.kind === 'change' && row.writesValue;
}

/** Whether a lease expiry could change what a successful write does, other than by making it fail. */
function dependsOnLeasedKeys(store: Store, command: Command): boolean {
  const isLeased = (key = '') => store.get(key)?.lease !== undefined;
  const depends = (op: Command | KeyOp) =>
    op.op === 'txn'
      ? op.if?.some(({ key, to, skipLeased }) => (to === undefined ? isLeased(key) : !skipLeased))
      : mayComputeValue(op) && isLeased(op.key);
  return [command, ...(command.op === 'txn' ? operationsOf(command) : [])].some(depends);
}
