import { type Failure, failure } from '../../src/wire/errors.ts';
import {
  type Client,
  type ClientListener,
  NATIVE_WATCH_TERMS,
  type Notification,
} from '../ports/requests.ts';
import type { Work } from '../state/work.ts';

/** Why the node has closed a watch; undefined if the notification carries events or reports progress. */
export function closeReasonOf(notification: Notification): Failure | undefined {
  // The `fields` of a revision are built on demand, and can be large.
  if (notification.revision !== undefined) return undefined;
  const closed = notification.fields.closed as Pick<Failure, 'code' | 'message'> | undefined;
  return closed && failure(closed.code, closed.message, closed);
}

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

  protected get isReplaying(): boolean {
    return this.#listener?.isReplaying?.() === true;
  }

  protected drain(): void {
    this.#listener?.onDrain();
  }

  /** Lets the watches send a final notification. */
  announceShutDown(): void {
    this.#listener?.onShutDown();
  }

  /** Ends its watches without a notification. It can open others. */
  protected closeWatches(): void {
    const listener = this.#listener;
    this.#listener = undefined;
    listener?.onClose();
  }

  close(): void {
    this.#isClosed = true;
    this.#receivers.delete(this);
    this.closeWatches();
  }
}
