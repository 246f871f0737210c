import { OWNER } from '../src/state/access.ts';
import type { Clock, Timer } from '../src/ports/clock.ts';
import { type Client, timedOut, timeoutOf } from '../src/ports/requests.ts';
import { LineRequest, Pipeline } from '../src/api/lines/pipeline.ts';
import type { Request } from '../src/wire/ops.ts';
import { type Outcome, outcomeOf } from '../src/wire/reply.ts';

export interface SimConnectionOptions {
  readonly clock: Clock;
  readonly execute: (request: Request, pending: LineRequest) => void;
  /** Called when a reply leaves the node. */
  readonly answer: (outcome: Outcome) => void;
}

/**
 * A client's connection at a node, for requests without ids. It uses the pipeline of the production code. While that would not
 * read its socket, lines wait here.
 */
export class SimConnection implements Client {
  readonly pipeline: Pipeline;
  readonly isFull = false;
  readonly isGone = false;
  readonly #options: SimConnectionOptions;
  readonly #unread: Request[] = [];
  readonly #sweeper: Timer;
  #isClosed = false;

  constructor(options: SimConnectionOptions) {
    this.#options = options;
    this.pipeline = new Pipeline({
      carryOut: pending => this.#carryOut(pending),
      send: reply => options.answer(JSON.parse(reply) as Outcome),
    });
    this.#sweeper = options.clock.every(50, () => this.#sweep());
  }

  /** Called when the client has closed the connection. Lines that were not read yet are dropped. */
  close(): void {
    this.#isClosed = true;
    this.#sweeper.stop();
    this.#unread.length = 0;
    this.pipeline.dropNext();
  }

  /** Called when a line arrives. If the process was paused, the connection may have ended before. */
  line(request: Request): void {
    if (this.#isClosed) return;
    this.#unread.push(request);
    this.#read();
  }

  #read(): void {
    while (this.pipeline.next === undefined) {
      const request = this.#unread.shift();
      if (request === undefined) return;
      const deadline = this.#options.clock.now() + timeoutOf(request);
      this.pipeline.add(new LineRequest(this, request, 0, deadline));
    }
  }

  #carryOut(pending: LineRequest): void {
    pending.login = OWNER;
    try {
      this.#options.execute(pending.request, pending);
    } catch (error) {
      pending.answer(outcomeOf(error));
    }
  }

  answered(): void {
    this.pipeline.advance();
    this.#options.clock.soon(() => this.#read());
  }

  #sweep(): void {
    const now = this.#options.clock.now();
    const { next } = this.pipeline;
    if (next !== undefined && next.deadline <= now) this.pipeline.refuseNext(timedOut(next.request, false));
    for (const slot of [...this.pipeline]) {
      if (slot instanceof LineRequest && slot.deadline <= now) slot.answer(timedOut(slot.request, true));
    }
    this.#read();
  }

  push(): void {}

  setListener(): void {}
}
