/** An event at a simulated time. Cancelling it clears `run`. */
export interface ScheduledEvent {
  readonly at: number;
  readonly order: number;
  run: (() => void) | undefined;
}

/**
 * Simulated time in microseconds, with all future events. Events at the same microsecond run in the order in which they were
 * scheduled, so the history is always the same.
 */
export class Timeline {
  #now = 0;
  #order = 0;
  /** A binary min-heap, ordered by time. */
  readonly #heap: ScheduledEvent[] = [];

  get now(): number {
    return this.#now;
  }

  get isEmpty(): boolean {
    return this.#heap.length === 0;
  }

  after(delayUs: number, run: () => void): ScheduledEvent {
    const event = { at: this.#now + Math.max(0, Math.round(delayUs)), order: this.#order, run };
    this.#order += 1;
    this.#heap.push(event);
    this.#siftUp(event);
    return event;
  }

  /** Runs the next event. If there is none before `until`, sets the time to `until` and returns false. */
  step(until: number): boolean {
    const first = this.#heap[0];
    if (first === undefined || first.at > until) {
      this.#now = until;
      return false;
    }
    const last = this.#heap.pop();
    if (last !== undefined && last !== first) this.#siftDown(last);
    if (first.run === undefined) return true;
    this.#now = first.at;
    first.run();
    return true;
  }

  #siftUp(event: ScheduledEvent): void {
    const heap = this.#heap;
    let index = heap.length - 1;
    while (index > 0) {
      const parentIndex = (index - 1) >> 1;
      const parent = heap[parentIndex];
      if (parent === undefined || !isBefore(event, parent)) break;
      heap[index] = parent;
      index = parentIndex;
    }
    heap[index] = event;
  }

  /** Replaces the root of the heap with `event`, and moves the event down to its place. */
  #siftDown(event: ScheduledEvent): void {
    const heap = this.#heap;
    let index = 0;
    for (;;) {
      const left = 2 * index + 1;
      const right = left + 1;
      let childIndex = left;
      let child = heap[left];
      const rightChild = heap[right];
      if (child === undefined) break;
      if (rightChild !== undefined && isBefore(rightChild, child)) {
        child = rightChild;
        childIndex = right;
      }
      if (!isBefore(child, event)) break;
      heap[index] = child;
      index = childIndex;
    }
    heap[index] = event;
  }
}

function isBefore(a: ScheduledEvent, b: ScheduledEvent): boolean {
  return a.at < b.at || (a.at === b.at && a.order < b.order);
}
