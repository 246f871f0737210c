import type { Client, ClientListener, Notification } from '../ports/requests.ts';

/** A connection or a call to which watches and backups push. It tells them when it drains, and when it closes. */
export abstract class Receiver implements Client {
  readonly #receivers: Set<Receiver>;
  #listener: ClientListener | undefined;
  #isClosed = false;

  constructor(connection: { readonly receivers: Set<Receiver> }) {
    this.#receivers = connection.receivers.add(this);
  }

  abstract push(notification: Notification, watch?: number): void;
  abstract readonly isFull: boolean;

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
