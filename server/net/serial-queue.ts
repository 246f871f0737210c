/** Runs asynchronous tasks one at a time, in order. A task that fails does not affect the later ones. */
export class SerialQueue {
  #tail: Promise<void> = Promise.resolve();

  run<Result>(task: () => Promise<Result>): Promise<Result> {
    const result = this.#tail.then(task);
    // The queue must not keep the last result alive.
    this.#tail = result.then(ignore, ignore);
    return result;
  }
}

function ignore(): void {}
