import { LineRequest, Pipeline } from '../../server/api/lines/pipeline.ts';
import { type Client, NATIVE_WATCH_TERMS, timeoutOf } from '../../server/ports/requests.ts';
import { OWNER_LOGIN } from '../../server/state/access.ts';
import type { Clock, Timer } from '../../src/ports/clock.ts';
import type { Request } from '../../src/wire/ops.ts';
import { type Outcome, outcomeOfError } from '../../src/wire/reply.ts';

export interface SimConnectionOptions {
  readonly clock: Clock;
  readonly execute: (request: Request, pending: LineRequest) => void;
  /** Called when a reply leaves the node. */
  readonly onReply: (outcome: Outcome) => void;
}

/**
 * The server side of a client connection, for requests without ids. It uses the production request pipeline, and buffers
 * incoming lines while the pipeline applies backpressure.
 */
export class SimConnection implements Client {
  readonly watchTerms = NATIVE_WATCH_TERMS;
  readonly pipeline: Pipeline;
  readonly isFull = false;
  readonly isStalled = false;
  readonly isClosed = false;
  readonly #options: SimConnectionOptions;
  readonly #unread: Request[] = [];
  readonly #sweepTimer: Timer;
  #isClosed = false;

  constructor(options: SimConnectionOptions) {
    this.#options = options;
    this.pipeline = new Pipeline({
      execute: pending => this.#execute(pending),
      send: reply => options.onReply(JSON.parse(reply.toString()) as Outcome),
    });
    this.#sweepTimer = options.clock.every(50, () => this.#sweep());
  }

  /** Called when the client has closed the connection. Lines that were not read yet are dropped. */
  close(): void {
    this.#isClosed = true;
    this.#sweepTimer.stop();
    this.#unread.length = 0;
    this.pipeline.dropBlocked();
  }

  /** Called when a request line arrives. If the process was paused, the connection may already be closed. */
  receive(request: Request): void {
    if (this.#isClosed) return;
    this.#unread.push(request);
    this.#read();
  }

  #read(): void {
    while (this.pipeline.blocked === undefined) {
      const request = this.#unread.shift();
      if (request === undefined) return;
      const deadline = this.#options.clock.now() + timeoutOf(request);
      this.pipeline.add(new LineRequest(this, request, deadline));
    }
  }

  #execute(pending: LineRequest): void {
    pending.login = OWNER_LOGIN;
    try {
      this.#options.execute(pending.request, pending);
    } catch (error) {
      pending.reply(outcomeOfError(error));
    }
  }

  onReplied(): void {
    this.pipeline.advance();
    this.#options.clock.soon(() => this.#read());
  }

  #sweep(): void {
    this.pipeline.timeOut(this.#options.clock.now());
    this.#read();
  }

  push(): void {}

  setListener(): void {}
}
