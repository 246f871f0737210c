import type { Heap } from '../../server/ports/memory.ts';

/** A heap in which a scenario or a fault decides how much memory the runtime takes. */
export class SimHeap implements Heap {
  readonly capacityBytes: number;
  readonly #listeners = new Set<(usedBytes: number) => void>();
  #usedBytes = 0;

  constructor(capacityBytes = 2 ** 32) {
    this.capacityBytes = capacityBytes;
  }

  /** Sets the fraction in use, and runs the two collections that it takes to convince a node. */
  fill(ratio: number): void {
    this.#usedBytes = ratio * this.capacityBytes;
    for (const listener of [...this.#listeners, ...this.#listeners]) listener(this.#usedBytes);
  }

  /** Called when the process ends. */
  reset(): void {
    this.#usedBytes = 0;
    this.#listeners.clear();
  }

  observe(listener: (usedBytes: number) => void): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  measure(done: (usedBytes: number) => void): void {
    done(this.#usedBytes);
  }
}
