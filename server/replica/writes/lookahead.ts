import type { Position, Proposal } from '../../../src/raft/log.ts';
import { THRESHOLDS } from '../../../src/tuning/thresholds.ts';
import { type KeyOp, operationsOf } from '../../../src/wire/key-ops.ts';
import { computesValue } from '../../../src/wire/ops.ts';
import type { Outcome } from '../../../src/wire/reply.ts';
import { type Command, isCommand } from '../../state/command-levels.ts';
import { apply, startLongCommand } from '../../state/commands.ts';
import { type HistoryBounds, NO_HISTORY, type Revision, UNBOUNDED_HISTORY } from '../../state/history.ts';
import { Store } from '../../state/store.ts';
import type { Work } from '../../state/work.ts';
import { isInFlight, NO_ENTRY } from '../cluster/leadership.ts';
import type { ReplicaContext } from '../context.ts';
import { withoutResults } from '../memory/large-results.ts';

type Context = Pick<ReplicaContext, 'store' | 'state' | 'memory' | 'scheduleReadyCycle'>;

/** What a dry run yields after each step. No other write should be proposed before the next step. */
export const IN_DRY_RUN = Symbol('in a dry run');
/** What a dry run yields while it waits for an entry to be applied. A Ready cycle is scheduled once that happens. */
export const AWAITS_ENTRY = Symbol('awaits an entry');

/** What a write would do to the keys, as the next entry of the log. */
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
  /** The entry after `index` while it is applied, and how many steps that has taken. */
  work: Work<Outcome> | undefined;
  stepCount: number;
}

/**
 * Tells a leader what a write will do, by running it on a copy of the state. An entry that commits is applied after
 * exactly the entries that precede it in the leader's log (§5.3, Log Matching), and the state machine is deterministic.
 * So the result holds whatever happens to the leader, and no write has to wait for an earlier one to commit.
 *
 * The exception is an entry that removes many keys. The heap has a reserve for applying it once, but not on a copy at
 * the same time, so a dry run waits until the node itself has applied such an entry. It also waits for an urgent snapshot.
 */
export class Lookahead {
  readonly #context: Context;
  /** The entries that the current Ready cycle will append. */
  #batch: readonly Proposal[] = [];
  #head: Head | undefined;
  #longEntry: Position = NO_ENTRY;
  #writeCount = 0;

  constructor(context: Context) {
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

  dropCopy(): void {
    this.#batch = [];
    this.#head = undefined;
  }

  onApplied(index: number): void {
    if (this.#head !== undefined && index >= this.#head.expiresAt) this.#head = undefined;
    if (index === this.#longEntry.index) this.#context.scheduleReadyCycle();
  }

  /** Runs a command as if it were the next log entry. It starts over if other writes are proposed meanwhile. */
  *dryRun(command: Command): Work<DryRun> {
    for (;;) {
      const run = yield* this.#attempt(command);
      if (run === undefined) continue;
      run.before.dropLeasesAndSessions();
      run.after.dropLeasesAndSessions();
      return run;
    }
  }

  /** Returns undefined if the state has changed meanwhile. */
  *#attempt(command: Command): Work<DryRun | undefined> {
    let head = yield* this.#catchUp();
    for (; head === undefined; head = yield* this.#catchUp()) yield AWAITS_ENTRY;
    const before = copyOf(head, NO_HISTORY);
    const writeCount = this.#writeCount;
    const after = copyOf(before, UNBOUNDED_HISTORY);
    const work = applyInSteps(after, command);
    let step = work.next();
    for (; !step.done; step = work.next()) yield IN_DRY_RUN;
    const result = { before, after, events: after.history.at(before.rev + 1) ?? [] };
    // Lease renewals and expiries continue during a dry run. Ignore them if possible, or it could restart forever.
    if (step.value.ok && writeCount === this.#writeCount && !dependsOnLeasedKeys(before, command))
      return result;
    head = yield* this.#catchUp();
    const isUnchanged =
      writeCount === this.#writeCount && head?.rev === before.rev && head.leases.size === before.leases.size;
    return isUnchanged ? result : undefined;
  }

  /** Applies all proposed entries to the copy, and returns the resulting state; undefined if the heap has no room for that. */
  *#catchUp(): Work<Store | undefined> {
    const { state, store, memory } = this.#context;
    while (!isInFlight(state, this.#longEntry) && memory.snapshot !== 'urgent') {
      const { term, lastApplied, log } = state;
      if (this.#head?.term !== term || this.#head.index < lastApplied) {
        const copy = copyOf(store, NO_HISTORY);
        const expiresAt = this.lastIndex + 1;
        this.#head = { store: copy, term, expiresAt, index: lastApplied, work: undefined, stepCount: 0 };
      }
      const head = this.#head;
      if (head.index === this.lastIndex) return head.store;
      const next = head.index + 1;
      const entry = next > log.last.index ? this.#batch[next - log.last.index - 1] : log.range(next, next)[0];
      if (isCommand(entry?.command)) head.work ??= applyInSteps(head.store, entry.command);
      head.stepCount += 1;
      if (head.work?.next().done !== false)
        Object.assign(head, { index: next, work: undefined, stepCount: 0 });
      else if (head.stepCount >= THRESHOLDS.lookaheadStepsPerEntry) {
        this.#longEntry = { term, index: next };
        this.#head = undefined;
      }
      yield IN_DRY_RUN;
    }
    return undefined;
  }
}

/** No write depends on the history, so the copy starts without one. */
function copyOf(store: Store, bounds: HistoryBounds): Store {
  const copy = new Store(store, bounds);
  copy.history.resetTo(store.rev);
  return copy;
}

function* applyInSteps(store: Store, logged: Command): Work<Outcome> {
  const command = withoutResults(logged);
  const work = startLongCommand(store, command);
  return work === undefined ? apply(store, command) : yield* work;
}

/** Whether a lease expiry could change what a successful write does, other than by making it fail. */
function dependsOnLeasedKeys(store: Store, command: Command): boolean {
  const isLeased = (key = '') => store.get(key)?.lease !== undefined;
  const depends = (op: Command | KeyOp) =>
    op.op === 'txn'
      ? op.if?.some(({ key, to, skipLeased }) => (to === undefined ? isLeased(key) : !skipLeased))
      : computesValue(op) && isLeased(op.key);
  return [command, ...(command.op === 'txn' ? operationsOf(command) : [])].some(depends);
}
