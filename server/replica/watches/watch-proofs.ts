import { proveQuiet, type QuietRange } from '../../state/quiet-range.ts';
import { Store } from '../../state/store.ts';
import type { Work } from '../../state/work.ts';
import type { ReplicaContext } from '../context.ts';
import type { WatchBatches } from './watch-batches.ts';
import { type WatchBatch, WatchGroup, type WatchSelection } from './watcher.ts';

/** A client creates its watches one after the other, so the last few scans are kept for this long. */
const SCAN_TTL_MS = 1_000;
const MAX_KEPT_SCANS = 16;
/** A scan is repeated if it was interrupted, or if the history has moved past its end meanwhile. */
const MAX_SCANS_PER_WATCH = 3;

type Context = Pick<ReplicaContext, 'store' | 'clock' | 'scheduler' | 'memory'>;

/** Where a watch from a compacted revision continues. */
export interface Resumption {
  readonly nextRev: number;
  /** The writes of the watch's first revision, which it gets before `nextRev`. */
  readonly batch: WatchBatch | undefined;
}

/** A watch that waits for its proof. */
export interface ProofRequest {
  readonly from: number;
  readonly isAbandoned: () => boolean;
  /** `resumption` is undefined if there is no proof. It is valid only during this call. */
  readonly onDone: (resumption: Resumption | undefined) => void;
}

interface Scan {
  /** Undefined if the range has too many keys. */
  readonly quiet: QuietRange | undefined;
  readonly endedAt: number;
  batch?: WatchBatch;
}

/**
 * Proves that watches from compacted revisions have missed nothing. After a restart thousands of them arrive at once,
 * so the proofs run in time slices, one range at a time, and the watches of a range share a scan.
 */
export class WatchProofs {
  readonly #context: Context;
  readonly #reads: { readonly isPaused: boolean };
  readonly #batches: WatchBatches;
  /** Both are indexed by `nameOf`. */
  readonly #waiting = new Map<string, { selection: WatchSelection; requests: ProofRequest[] }>();
  readonly #scans = new Map<string, Scan>();
  #isRunning = false;

  constructor(context: Context, reads: { readonly isPaused: boolean }, batches: WatchBatches) {
    this.#context = context;
    this.#reads = reads;
    this.#batches = batches;
  }

  request(selection: WatchSelection, request: ProofRequest): void {
    const name = nameOf(selection);
    const waiting = this.#waiting.get(name) ?? { selection, requests: [] };
    waiting.requests.push(request);
    this.#waiting.set(name, waiting);
    if (this.#isRunning) return;
    this.#isRunning = true;
    this.#context.scheduler.runSoon('watchProofs', this.#serve());
  }

  sweep(now: number): void {
    for (const [name, { endedAt }] of this.#scans)
      if (now - endedAt > SCAN_TTL_MS || this.#reads.isPaused) this.#scans.delete(name);
  }

  *#serve(): Work<void> {
    for (const [name, { selection, requests }] of this.#waiting) {
      this.#waiting.delete(name);
      for (const { from, isAbandoned, onDone } of requests) {
        if (!isAbandoned()) onDone(yield* this.#prove(name, selection, from));
        yield;
      }
    }
    this.#isRunning = false;
  }

  *#prove(name: string, selection: WatchSelection, from: number): Work<Resumption | undefined> {
    const { store } = this.#context;
    for (let count = 0; count < MAX_SCANS_PER_WATCH && !this.#reads.isPaused; count += 1) {
      const scan = this.#keptScan(name) ?? (yield* this.#scan(name, selection));
      if (scan === undefined) continue;
      if (scan.quiet === undefined || from < scan.quiet.firstRev) return undefined;
      const { firstRev, writes, nextRev } = scan.quiet;
      const hasWrites = from === firstRev && writes.length > 0;
      if (hasWrites && scan.batch === undefined) {
        const batch = yield* this.#batches.build(new WatchGroup(selection), from, writes, from);
        scan.batch = { ...batch, nextRev };
      }
      // A `compact` request may have been applied since the scan began.
      if (from <= store.deletions.completeAfter) return undefined;
      if (nextRev > store.history.compacted) return { nextRev, batch: hasWrites ? scan.batch : undefined };
    }
    return undefined;
  }

  #keptScan(name: string): Scan | undefined {
    const scan = this.#scans.get(name);
    const isOutdated =
      scan?.quiet !== undefined && scan.quiet.nextRev <= this.#context.store.history.compacted;
    return isOutdated ? undefined : scan;
  }

  /** Scans a copy of the store. Undefined if the node needed the copy's memory first. */
  *#scan(name: string, selection: WatchSelection): Work<Scan | undefined> {
    const { store, memory, clock } = this.#context;
    let steps: Work<QuietRange | undefined> | undefined = proveQuiet(new Store(store), selection);
    const dropCopy = (): void => {
      steps = undefined;
    };
    memory.readers.add(dropCopy);
    let step = steps.next();
    while (!step.done) {
      yield;
      if (steps === undefined || this.#reads.isPaused) break;
      step = steps.next();
    }
    memory.readers.delete(dropCopy);
    if (!step.done) return undefined;
    if (this.#scans.size >= MAX_KEPT_SCANS) this.#scans.clear();
    const scan = { quiet: step.value, endedAt: clock.now() };
    this.#scans.set(name, scan);
    return scan;
  }
}

function nameOf({ key, prefix, prev = false, who = false }: WatchSelection): string {
  return JSON.stringify([key, prefix, prev, who]);
}
