import type { Rng } from '../core/rng.ts';
import type { SimFile } from './sim-file.ts';

/** A change to the entries of a directory. A removed entry maps to undefined. */
type DirectoryChange = ReadonlyMap<string, SimFile | SimDirectory | undefined>;

/** A directory of a simulated disk: its current entries, and those that would survive a power loss. */
export class SimDirectory {
  readonly names = new Map<string, SimFile | SimDirectory>();
  /** The directory entries that survive a power loss, in order. */
  readonly durable = new Map<string, SimFile | SimDirectory>();
  /** The changes since the last sync, in order. */
  #unsynced: DirectoryChange[] = [];
  /** A failed sync marks the directory clean, so no later one writes it until it changes again. */
  #isDirty = false;
  /** Incremented when entries become durable. */
  version = 0;

  change(...changes: [string, SimFile | SimDirectory | undefined][]): void {
    const change = new Map(changes);
    apply(this.names, change);
    this.#unsynced.push(change);
    this.#isDirty = true;
  }

  failSync(): void {
    this.#isDirty = false;
  }

  sync(): void {
    if (!this.#isDirty) return;
    if (this.#unsynced.length > 0) this.version += 1;
    for (const change of this.#unsynced) apply(this.durable, change);
    this.#unsynced = [];
  }

  wipe(): void {
    this.names.clear();
    this.durable.clear();
    this.#unsynced = [];
    this.version += 1;
  }

  /** Simulates a power loss: only a random prefix of the unsynced changes survives. */
  losePower(rng: Rng): void {
    for (const change of this.#unsynced.slice(0, rng.below(this.#unsynced.length + 1))) {
      apply(this.durable, change);
    }
    this.#unsynced = [];
    this.names.clear();
    for (const [name, item] of this.durable) {
      this.names.set(name, item);
      item.losePower(rng);
    }
  }
}

function apply(names: Map<string, SimFile | SimDirectory>, change: DirectoryChange): void {
  for (const [name, item] of change) {
    if (item === undefined) names.delete(name);
    else names.set(name, item);
  }
}
