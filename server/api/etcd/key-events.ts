import type { Ledger } from '../../memory/ledger.ts';
import { valueBytes } from '../../memory/sizes.ts';
import { closeReasonOf, Receiver } from '../../net/receiver.ts';
import type { Notification } from '../../ports/requests.ts';
import { asFollowUp, type Call, type EtcdNode, type StreamCall } from './call.ts';
import type { Entry } from './entries.ts';
import { cancelledError, type EtcdError, errorFromFailure, failureCodeOf, loginError } from './errors.ts';

/** An event of a watch. A `remove` event has no value or metadata, only the key. */
export interface KeyEvent extends Entry {
  readonly type: 'set' | 'remove';
}

/**
 * A watch has ended and may have missed changes, so the caller must read and watch its keys again. That happens when the
 * node catches up from a snapshot, which replaces its history, and for which it may evict its watches.
 */
const GAP = { type: 'gap' } as const;

type EventOrGap = KeyEvent | typeof GAP;

/** The stream to which the events are passed on. */
type Output = Pick<StreamCall<object, object>, 'isFull' | 'isStalled' | 'onDrain'>;

/** Backpressure: the watches pause while this many events are buffered. */
const MAX_BUFFERED_EVENTS = 64;

/** A queue of the events on a few keys, for a call that waits on them. Their values are charged to the account `calls`. */
export class KeyEvents extends Receiver {
  readonly #node: EtcdNode;
  readonly #accounts: Ledger['accounts'];
  readonly #call: Call;
  readonly #output: Output | undefined;
  readonly #events: EventOrGap[] = [];
  /** It has a default, since the listener runs within the constructor if the call is already cancelled. */
  readonly #removeCancelListener: () => void = () => {};
  #error: EtcdError | undefined;
  #wakeReader: (() => void) | undefined;

  /** A call without an `output` waits only for removals, and gets no `set` events. */
  constructor(node: EtcdNode, call: Call, output?: Output) {
    // These watches are internal, so they are not registered with the client's connection.
    super({ receivers: new Set() });
    this.#node = node;
    this.#accounts = node.server.ledger.accounts;
    this.#call = asFollowUp(call);
    this.#output = output;
    // A call has one listener, so this replaces that of its previous queue.
    output?.onDrain(() => {
      this.drain();
      this.#wakeReader?.();
    });
    this.#removeCancelListener = call.onCancelled(() => {
      this.fail(cancelledError());
      this.close();
    });
  }

  /** Adds a watch from the given revision. */
  async watch(keys: { readonly key: string } | { readonly prefix: string }, from: number): Promise<void> {
    try {
      await this.#node.send({ op: 'watch', ...keys, from }, this.#call, this);
    } catch (error) {
      if (failureCodeOf(error) !== 'COMPACTED') throw error;
      this.#buffer(GAP);
    }
  }

  /** Ends all watches, and drops their unread events. */
  reset(): void {
    for (const event of this.#events.splice(0)) this.#accounts.calls.release(valueBytes(event));
    this.closeWatches();
  }

  /** Throws if the call was cancelled or a watch has failed. */
  throwIfFailed(): void {
    if (this.#error !== undefined) throw this.#error;
  }

  /**
   * Resolves with the next event, or rejects like `throwIfFailed`. While the output is full, a value waits if the caller
   * `willSendValue`. Other events wait only if memory is short, since an observer would miss the leaders in between.
   */
  async next({ willSendValue = false } = {}): Promise<EventOrGap> {
    for (;;) {
      this.throwIfFailed();
      const wasFull = this.isFull;
      const isValue = willSendValue && this.#events[0]?.type !== 'remove';
      const mustWait = this.#output?.isFull === true && (isValue || this.#isMemoryShort);
      const event = mustWait ? undefined : this.#events.shift();
      if (event !== undefined) this.#accounts.calls.release(valueBytes(event));
      if (wasFull && !this.isFull) this.drain();
      if (event !== undefined) return event;
      await new Promise<void>(resolve => {
        this.#wakeReader = resolve;
      });
    }
  }

  push(notifications: readonly Notification[]): void {
    for (const notification of notifications) {
      const { events = [] } = notification.fields as { events?: readonly KeyEvent[] };
      const closed = closeReasonOf(notification);
      for (const event of events) this.#buffer(event);
      const isGap = closed?.code === 'COMPACTED' || closed?.code === 'BUSY';
      if (isGap) this.#buffer(GAP);
      if (closed === undefined || isGap) this.#wakeReader?.();
      else if (closed.code === 'UNAUTHENTICATED') this.fail(loginError(closed, this.#call.identity));
      else this.fail(errorFromFailure(closed));
    }
  }

  #buffer(event: EventOrGap): void {
    if (this.isClosed || (event.type === 'set' && this.#output === undefined)) return;
    this.#accounts.calls.charge(valueBytes(event));
    this.#events.push(event);
  }

  /** Makes `next` and `throwIfFailed` throw. The first error counts. */
  fail(error: EtcdError): void {
    this.#error ??= error;
    this.#wakeReader?.();
  }

  get isFull(): boolean {
    return (
      this.#events.length >= MAX_BUFFERED_EVENTS || (this.#output?.isFull === true && this.#isMemoryShort)
    );
  }

  get isStalled(): boolean {
    return this.#output?.isStalled === true && this.#isMemoryShort;
  }

  /** Until then, the buffer and the history keep the backlog of a client that does not read. */
  get #isMemoryShort(): boolean {
    const { calls, watches } = this.#accounts;
    return calls.bytes + watches.bytes > calls.maxBytes / 2;
  }

  override close(): void {
    this.#removeCancelListener();
    super.close();
    this.reset();
  }
}
