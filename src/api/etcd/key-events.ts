import { closeReasonOf, Receiver } from '../../net/receiver.ts';
import type { Notification } from '../../ports/requests.ts';
import { asFollowUp, type Call, type EtcdNode, type StreamCall } from './call.ts';
import type { Entry } from './entries.ts';
import { cancelledError, type EtcdError, errorFromFailure, loginError } from './errors.ts';

/** An event of a watch. A `remove` event has no value or metadata, only the key. */
export interface KeyEvent extends Entry {
  readonly type: 'set' | 'remove';
}

/** The stream to which the events are passed on. */
type Output = Pick<StreamCall<object, object>, 'isFull' | 'isStalled' | 'onDrain'>;

/**
 * A queue of the events on a few keys, for a call that waits on them. It takes one batch at a time, and only while its
 * output has room. A backlog thus stays in the history, which the memory ledger counts.
 */
export class KeyEvents extends Receiver {
  readonly #node: EtcdNode;
  readonly #call: Call;
  readonly #output: Output | undefined;
  readonly #events: KeyEvent[] = [];
  /** It has a default, since the listener runs within the constructor if the call is already cancelled. */
  readonly #removeCancelListener: () => void = () => {};
  #error: EtcdError | undefined;
  #wakeReader: (() => void) | undefined;

  constructor(node: EtcdNode, call: Call, output?: Output) {
    // These watches are internal, so they are not registered with the client's connection.
    super({ receivers: new Set() });
    this.#node = node;
    this.#call = asFollowUp(call);
    this.#output = output;
    output?.onDrain(() => this.drain());
    this.#removeCancelListener = call.onCancelled(() => {
      this.#fail(cancelledError());
      this.close();
    });
  }

  /** Adds a watch from the given revision. */
  async watch(keys: { readonly key: string } | { readonly prefix: string }, from: number): Promise<void> {
    await this.#node.send({ op: 'watch', ...keys, from }, this.#call, this);
  }

  /** Throws if the call was cancelled or a watch was closed. */
  throwIfFailed(): void {
    if (this.#error !== undefined) throw this.#error;
  }

  /** Resolves with the next event, or rejects like `throwIfFailed`. */
  async next(): Promise<KeyEvent> {
    for (;;) {
      this.throwIfFailed();
      const event = this.#events.shift();
      if (event !== undefined) return event;
      if (!this.isFull) this.drain();
      await new Promise<void>(resolve => {
        this.#wakeReader = resolve;
      });
    }
  }

  push(notifications: readonly Notification[]): void {
    for (const notification of notifications) {
      const { events = [] } = notification.fields as { events?: readonly KeyEvent[] };
      const closed = closeReasonOf(notification);
      for (const event of events) this.#events.push(event); // `push(...events)` could overflow the stack
      if (closed === undefined) this.#wakeReader?.();
      else if (closed.code === 'UNAUTHENTICATED') this.#fail(loginError(closed, this.#call.identity));
      else this.#fail(errorFromFailure(closed));
    }
  }

  #fail(error: EtcdError): void {
    this.#error ??= error;
    this.#wakeReader?.();
  }

  get isFull(): boolean {
    return this.#events.length > 0 || this.#output?.isFull === true;
  }

  get isStalled(): boolean {
    return this.#output?.isStalled === true;
  }

  override close(): void {
    this.#removeCancelListener();
    super.close();
  }
}
