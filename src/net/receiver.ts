import {
  type Client,
  type ClientListener,
  NATIVE_WATCH_TERMS,
  type Notification,
} from '../ports/requests.ts';
import type { Work } from '../state/work.ts';

/**
 * A connection or call that receives watch notifications or backup chunks. It tells their sender when its output has
 * drained, and when it closes.
 */
export abstract class Receiver implements Client {
  readonly watchTerms = NATIVE_WATCH_TERMS;
  readonly #receivers: Set<Receiver>;
  #listener: ClientListener | undefined;
  #isClosed = false;

  constructor(connection: { readonly receivers: Set<Receiver> }) {
    this.#receivers = connection.receivers.add(this);
  }

  abstract push(notifications: readonly Notification[], watch?: number): Work<void> | void;
  abstract readonly isFull: boolean;
  abstract readonly isStalled: boolean;

  get isClosed(): boolean {
    return this.#isClosed;
  }

  setListener(listener: ClientListener): void {
    if (this.#isClosed) listener.onClose();
    else this.#listener = listener;
  }

  protected drain(): void {
    this.#listener?.onDrain();
  }

  /** Lets the watches send a final notification. */
  announceShutDown(): void {
    this.#listener?.onShutDown();
  }

  close(): void {
    const listener = this.#listener;
    this.#isClosed = true;
    this.#listener = undefined;
    this.#receivers.delete(this);
    listener?.onClose();
  }
}
