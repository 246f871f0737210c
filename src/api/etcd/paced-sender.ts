import { type Clock, yieldToEventLoop } from '../../ports/clock.ts';
import type { Work } from '../../state/store.ts';
import type { StreamCall } from './call.ts';
import { EtcdError, errorFromThrown } from './errors.ts';

/** A paced message keeps its source data in memory, so a client must read each chunk within this time. */
const STALL_TIMEOUT_MS = 30_000;

type Output<Reply> = Pick<StreamCall<unknown, Reply>, 'send' | 'end' | 'isFull' | 'onDrain' | 'onCancelled'>;

/** All streams of a node share one step per event-loop iteration, so that many of them cannot block it. */
export class Pacer {
  readonly clock: Clock;
  #lastStep: Promise<void> = Promise.resolve();

  constructor(clock: Clock) {
    this.clock = clock;
  }

  waitForStep(): Promise<void> {
    this.#lastStep = this.#lastStep.then(() => yieldToEventLoop(this.clock));
    return this.#lastStep;
  }
}

interface PacedSenderListener {
  /** `isFull` may have become false. */
  onDrain(): void;
  /** The call was cancelled or aborted. */
  onClose(): void;
}

/**
 * The output of a stream whose messages may not fit in memory when encoded. Such a message is written only as fast as
 * the client reads it, and everything that is sent meanwhile waits behind it.
 */
export class PacedSender<Reply> {
  readonly #call: Output<Reply>;
  readonly #listener: PacedSenderListener;
  readonly #pacer: Pacer;
  #pending: Promise<void> | undefined;
  #resume: (() => void) | undefined;
  #isClosed = false;

  constructor(call: Output<Reply>, listener: PacedSenderListener, pacer: Pacer) {
    this.#call = call;
    this.#listener = listener;
    this.#pacer = pacer;
    call.onDrain(() => (this.#pending === undefined ? listener.onDrain() : this.#resume?.()));
    call.onCancelled(() => this.#close());
  }

  /** Resolves when everything that was sent so far has been written. Undefined if nothing is waiting. */
  get pending(): Promise<void> | undefined {
    return this.#pending;
  }

  get isFull(): boolean {
    return this.#pending !== undefined || this.#call.isFull;
  }

  send(message: Reply, shared?: Partial<Reply>): void {
    if (this.#pending === undefined) this.#call.send(message, shared);
    else this.#enqueue(() => this.#call.send(message, shared));
  }

  /** Runs steps that write to the call, each once the client has capacity for it. */
  sendPaced(steps: Work<void>): void {
    this.#enqueue(async () => {
      for (;;) {
        await this.#pacer.waitForStep();
        if (this.#isClosed || steps.next().done) return;
        if (!this.#isClosed && this.#call.isFull) await this.#waitForDrain();
      }
    });
  }

  /** Ends the call after everything that was sent. */
  end(error: EtcdError): void {
    if (this.#pending === undefined) this.#call.end(error);
    else this.#enqueue(() => this.#call.end(error));
  }

  /** Ends the call at once, even in the middle of a message. */
  abort(error: EtcdError): void {
    this.#call.end(error);
    this.#close();
  }

  #enqueue(write: () => Promise<void> | void): void {
    const pending = Promise.resolve(this.#pending)
      .then(write)
      .catch(error => this.abort(errorFromThrown(error)))
      .then(() => {
        if (this.#pending !== pending) return;
        this.#pending = undefined;
        this.#listener.onDrain();
      });
    this.#pending = pending;
  }

  async #waitForDrain(): Promise<void> {
    const message = `the client has not read a large message for ${STALL_TIMEOUT_MS} ms`;
    const timer = this.#pacer.clock.after(STALL_TIMEOUT_MS, () =>
      this.abort(new EtcdError('UNAVAILABLE', message)),
    );
    await new Promise<void>(resolve => {
      this.#resume = resolve;
    });
    timer.stop();
  }

  #close(): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#resume?.();
    this.#listener.onClose();
  }
}
