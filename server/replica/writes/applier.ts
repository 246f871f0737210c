import type { Entry } from '../../../src/raft/log.ts';
import { THRESHOLDS } from '../../../src/tuning/thresholds.ts';
import type { Outcome } from '../../../src/wire/reply.ts';
import type { RequestForwarder } from '../../peers/forwarding.ts';
import {
  type Command,
  describeUnknownCommand,
  isCommand,
  MAX_FEATURE_LEVEL,
  OutdatedVersionError,
  requiredFeatureLevel,
} from '../../state/command-levels.ts';
import { apply, mayBeLong, startLongCommand } from '../../state/commands.ts';
import type { Work } from '../../state/work.ts';
import type { ReplicaContext } from '../context.ts';
import type { ClusterTime } from '../leases/cluster-time.ts';
import type { Renewals } from '../leases/renewals.ts';
import { applyInPlace, hasRoomForCopy, inPlaceBytesOf } from '../memory/in-place-removal.ts';
import { LargeResults, ticketOf, withoutResults } from '../memory/large-results.ts';
import type { Watches } from '../watches/watches.ts';
import type { Writes } from './writes.ts';

const MAX_SMALL_WRITE_BYTES = 1_024;

type Context = Pick<
  ReplicaContext,
  'store' | 'state' | 'memory' | 'ledger' | 'scheduler' | 'scheduleReadyCycle'
>;

interface Dependencies {
  readonly time: ClusterTime;
  readonly renewals: Renewals;
  readonly watches: Pick<Watches, 'dispatchBeforeApply'>;
  readonly writes: Pick<Writes, 'isOwnEntry' | 'onApplied'>;
  readonly forwarding: Pick<RequestForwarder, 'awaits' | 'onApplied'>;
}

/**
 * Applies committed entries to the store, on every node, and passes each outcome to whoever waits for it. It runs for one
 * time slice per Ready cycle, so that heartbeats are not delayed.
 */
export class Applier {
  readonly #context: Context;
  readonly #dependencies: Dependencies;
  readonly #onApplied: (entry: Entry) => void;
  /** The unapplied entries from the core, newest first. A backlog is large, so each is dropped once it is applied. */
  #entries: Entry[] = [];
  /** Set between two time slices of `#applyEntries`. */
  #work: Work<void> | undefined;
  #isInLongCommand = false;

  constructor(context: Context, dependencies: Dependencies, onApplied: (entry: Entry) => void) {
    this.#context = context;
    this.#dependencies = dependencies;
    this.#onApplied = onApplied;
  }

  get hasEntries(): boolean {
    return this.#entries.length > 0;
  }

  /** Whether a command is being applied in steps. It works on a copy of the store, which takes memory meanwhile. */
  get isInLongCommand(): boolean {
    return this.#isInLongCommand;
  }

  /** The core hands out no further entries until these are applied. */
  add(committed: readonly Entry[]): void {
    if (committed.length > 0) this.#entries = committed.toReversed();
  }

  /** Forgets the entries that are not applied yet, because a snapshot replaces them. */
  discard(): void {
    this.#entries = [];
    this.#work = undefined;
    this.#isInLongCommand = false;
  }

  runSlice(): void {
    const { state, ledger, scheduler, scheduleReadyCycle } = this.#context;
    ledger.shedClients?.(0);
    if (this.hasEntries) {
      const work = this.#work ?? this.#applyEntries();
      this.#work = scheduler.startSlice('apply').advance(work).done ? undefined : work;
    }
    const hasNewCommits = !this.hasEntries && state.commitIndex > state.applyingIndex;
    if (this.#work !== undefined || hasNewCommits) scheduleReadyCycle();
  }

  *#applyEntries(): Work<void> {
    const { store } = this.#context;
    for (let count = 1; ; count += 1) {
      if (!this.#dependencies.watches.dispatchBeforeApply()) return; // the watches schedule the next cycle
      const entry = this.#entries.at(-1) as Entry;
      const { term, command } = entry;
      this.#checkVersion(entry);
      let endsStep = true;
      if (isCommand(command)) {
        endsStep = !isSmallWrite(entry, command) || count % THRESHOLDS.smallWritesPerStep === 0;
        const results = this.#awaitedResultsOf(entry, command);
        const local = results?.command ?? withoutResults(command);
        const steps = startLongCommand(store, local);
        const isInPlace = steps !== undefined && mayBeLong(local) && !hasRoomForCopy(local, this.#context);
        if (isInPlace && this.#shedClientsFor(local)) return;
        if (!this.#releaseCopies(local, isInPlace)) return; // the snapshot schedules the next cycle
        this.#observeTime(term, command);
        this.#isInLongCommand = steps !== undefined && !isInPlace;
        let outcome: Outcome;
        if (isInPlace) outcome = applyInPlace(local, this.#context);
        else outcome = steps === undefined ? this.#applyAtOnce(term, local) : yield* steps;
        this.#finish(entry, results?.replyFor(outcome) ?? outcome);
      } else this.#finish(entry, undefined);
      if (!this.hasEntries) return;
      if (endsStep) yield;
    }
  }

  /** Returns true if clients are giving back the memory that a removal needs. It is tried again in the next cycle. */
  #shedClientsFor(command: Command): boolean {
    const { store, ledger, scheduleReadyCycle } = this.#context;
    const isShedding = ledger.shedClients?.(inPlaceBytesOf(command, store)) === true;
    if (isShedding) scheduleReadyCycle();
    return isShedding;
  }

  /**
   * Backups, long reads and a snapshot keep what a command replaces, and the heap is otherwise checked only between steps.
   * So they must yield before a command that takes much in one step. Returns false until the snapshot is written.
   */
  #releaseCopies(command: Command, isInPlace: boolean): boolean {
    const { store, memory } = this.#context;
    if (isInPlace) memory.readers.notifyAll();
    else if (command.op === 'remove-role')
      memory.readers.notifyIfShort(store.access.bytesToRemoveRole(command.role));
    return memory.snapshot !== 'urgent';
  }

  /** Undefined unless this node must reply to a write whose results may be large. */
  #awaitedResultsOf(entry: Entry, command: Command): LargeResults | undefined {
    const ticket = ticketOf(command);
    if (ticket === undefined) return undefined;
    const { writes, forwarding } = this.#dependencies;
    const isAwaited = writes.isOwnEntry(entry) || forwarding.awaits(this.#context.state.id, ticket);
    return isAwaited ? new LargeResults(command) : undefined;
  }

  /** A node that skipped or misread a command of a later version would diverge, so it stops instead. */
  #checkVersion(entry: Entry): void {
    const { index, command } = entry;
    if (this.#dependencies.writes.isOwnEntry(entry) || requiredFeatureLevel(command) <= MAX_FEATURE_LEVEL)
      return;
    const reason = `entry ${index} of the log contains ${describeUnknownCommand(command)}`;
    throw new OutdatedVersionError(this.#context.state.id, reason, command);
  }

  #observeTime(term: number, command: Command): void {
    const { time, renewals } = this.#dependencies;
    if (command.op !== 'upgrade' && command.at !== undefined)
      time.onTimeApplied(term, command.at, command.op === 'time');
    if (command.op === 'time') renewals.onClosed(command.renewed);
  }

  #applyAtOnce(term: number, command: Command): Outcome {
    return command.op === 'renew'
      ? this.#dependencies.renewals.apply(term, command)
      : apply(this.#context.store, command);
  }

  /** `outcome` is undefined for a no-op or a configuration. */
  #finish(entry: Entry, outcome: Outcome | undefined): void {
    const { state } = this.#context;
    const { writes, forwarding } = this.#dependencies;
    this.#isInLongCommand = false;
    this.#entries.pop();
    if (!this.hasEntries) this.discard();
    state.lastApplied = entry.index;
    const { ticket } = (entry.command ?? {}) as { readonly ticket?: string };
    if (ticket && outcome !== undefined) forwarding.onApplied(state.id, ticket, outcome);
    writes.onApplied(entry, outcome);
    this.#onApplied(entry);
  }
}

/** Such an entry takes microseconds. Any other may be slow however small it is, as when a session retains its result. */
function isSmallWrite({ size }: Entry, command: Command): boolean {
  if (size > MAX_SMALL_WRITE_BYTES || command.op !== 'set') return false;
  return command.session === undefined && command.if === undefined && command.prev === undefined;
}
