import { type Clock, yieldToEventLoop } from '../../../src/ports/clock.ts';
import type { Backlog } from '../../memory/backlog.ts';
import { type CallError, callErrorOf } from './call-error.ts';

/** Writes one chunk or message. Returns true if it must be called again. */
type Step = () => unknown;

/**
 * The last scheduled step of each node, by its clock. A node runs one step per event-loop iteration across all its
 * streams, so that they cannot block it.
 */
const lastTurns = new WeakMap<Clock, Promise<void>>();

/** Writes a very large message only as fast as the client reads it, and then the messages queued behind it. */
export class PacedOutput {
  readonly #output: Pick<Backlog, 'isFull'>;
  readonly #clock: Clock;
  readonly #steps: Step[] = [];
  #resume: (() => void) | undefined;

  constructor(output: Pick<Backlog, 'isFull'>, clock: Clock, onDone: (error?: CallError) => void) {
    this.#output = output;
    this.#clock = clock;
    this.#run().then(
      () => onDone(),
      error => onDone(callErrorOf(error)),
    );
  }

  get size(): number {
    return this.#steps.length;
  }

  add(step: Step): void {
    this.#steps.push(step);
  }

  /** Called when the client has read enough for more output to be written. */
  resume(): void {
    this.#resume?.();
  }

  stop(): void {
    this.#steps.length = 0;
    this.resume();
  }

  async #run(): Promise<void> {
    do {
      const turn = Promise.resolve(lastTurns.get(this.#clock)).then(() => yieldToEventLoop(this.#clock));
      lastTurns.set(this.#clock, turn);
      await turn;
      while (this.size > 0 && this.#steps[0]?.() !== true) this.#steps.shift();
      if (this.size > 0 && this.#output.isFull) {
        await new Promise<void>(resolve => {
          this.#resume = resolve;
        });
      }
    } while (this.size > 0);
  }
}
