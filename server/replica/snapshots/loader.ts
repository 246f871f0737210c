import type { Position } from '../../../src/raft/log.ts';
import type { Store } from '../../state/store.ts';
import type { Work } from '../../state/work.ts';
import type { ReplicaContext } from '../context.ts';

type Context = Pick<
  ReplicaContext,
  'store' | 'state' | 'storage' | 'memory' | 'ledger' | 'scheduler' | 'scheduleReadyCycle'
>;

export interface LoadListener {
  /** The store has been cleared. */
  onLoading(index: number): void;
  /** The new state needs the memory of whatever still refers to the old one. */
  onShortHeap(): void;
  onLoaded(): void;
}

/**
 * Builds the state of a snapshot from the leader, which has replaced the log. The heap may not hold it beside the old
 * state, so the store is cleared first. Until the new one is loaded, no entry counts as applied. The old roles go on
 * serving requests, unless the heap runs out.
 */
export class SnapshotLoader {
  readonly #context: Context;
  readonly #listener: LoadListener;
  #loading: { readonly index: number; readonly steps: Work<Store | undefined> } | undefined;

  constructor(context: Context, listener: LoadListener) {
    this.#context = context;
    this.#listener = listener;
  }

  get isLoading(): boolean {
    return this.#loading !== undefined;
  }

  start(snapshot: Position): void {
    const { store, state, storage, memory } = this.#context;
    this.stop();
    memory.readers.add(this.#dropOldState);
    this.#loading = { index: snapshot.index, steps: storage.snapshots.load(snapshot) };
    store.clear();
    state.lastApplied = 0;
    this.#listener.onLoading(snapshot.index);
  }

  readonly #dropOldState = (): void => {
    const { store } = this.#context;
    store.access = store.access.withoutRoles();
    this.#listener.onShortHeap();
  };

  /** Called in each Ready cycle, so that heartbeats and votes are not delayed. */
  runSlice(): void {
    if (this.#loading === undefined) return;
    const { store, state, memory, ledger, scheduler, scheduleReadyCycle } = this.#context;
    if (ledger.shedClients?.(0)) {
      scheduleReadyCycle();
      return;
    }
    const { index, steps } = this.#loading;
    const step = scheduler.startSlice('snapshot').advance(steps);
    if (step.done && step.value === undefined) return; // the node is stopping
    scheduleReadyCycle();
    if (!step.done || step.value === undefined) return;
    this.#loading = undefined;
    memory.readers.delete(this.#dropOldState);
    store.replaceWith(step.value);
    state.lastApplied = index;
    this.#listener.onLoaded();
  }

  /** Closes the file of an unfinished load. */
  stop(): void {
    this.#loading?.steps.return(undefined);
  }
}
