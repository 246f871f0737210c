import type { Random } from '../shared/random.ts';
import { type Answer, type Line, Wire } from './wire.ts';

/** The most milliseconds that a client pauses before it changes the node. */
const REST = 30;

export const pause = (milliseconds: number) =>
  new Promise<void>(resolve => setTimeout(resolve, milliseconds));

/** The connection of a client to the cluster. It uses one node until a request fails there, and then another node. */
export class Caller {
  readonly #addresses: () => readonly string[];
  readonly #dice: Random;
  #wire: Wire | undefined;

  constructor(addresses: () => readonly string[], dice: Random) {
    this.#addresses = addresses;
    this.#dice = dice;
  }

  /** Sends a request once, without retries. */
  async ask(request: Line): Promise<Answer> {
    this.#wire ??= new Wire(this.#dice.pick(this.#addresses()));
    const wire = this.#wire;
    const answer = await wire.ask(request);
    const isOver = shouldChangeNode(answer) || this.#dice.chance(0.01);
    if (isOver && this.#wire === wire) this.#wire = undefined;
    if (this.#wire !== wire && !wire.isBusy) wire.close();
    if (isOver) await pause(this.#dice.below(REST));
    return answer;
  }

  close(): void {
    this.#wire?.close();
  }
}

/** Whether to try another node: the request was not answered, or failed for another reason than its condition. */
function shouldChangeNode(answer: Answer): boolean {
  return typeof answer === 'string' || (!answer.ok && answer.error?.code !== 'CONFLICT');
}

/** A client that works until it is stopped. */
export interface Client {
  stop(): Promise<void>;
}

/** Repeats `step` until it is stopped, `depth` times in parallel. Then it calls `end`. */
export function looping(step: () => Promise<void>, depth = 1, end: () => void = () => {}): Client {
  let isStopped = false;
  const run = async () => {
    while (!isStopped) await step();
  };
  const runs = Promise.all(Array.from({ length: depth }, run)).then(end);
  return {
    stop: () => {
      isStopped = true;
      return runs;
    },
  };
}
