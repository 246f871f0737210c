import { sleep, yieldToEventLoop } from '../../../src/ports/clock.ts';
import { ERRORS, type Failure } from '../../../src/wire/errors.ts';
import type { RequestOf } from '../../../src/wire/ops.ts';
import type { Success } from '../../../src/wire/reply.ts';
import { closeReasonOf, Receiver } from '../../net/receiver.ts';
import type { Notification, WatchTerms } from '../../ports/requests.ts';
import type { Work } from '../../state/work.ts';
import type { EtcdNode, StreamCall } from './call.ts';
import { EtcdError, errorFromFailure, errorFromThrown, etcdErrorOf } from './errors.ts';
import type { Writable } from './key-ops.ts';
import { sendLargeRevision } from './large-revisions.ts';
import { hidesOutlines } from './ranges.ts';
import {
  FILTER,
  type Int64,
  type ResponseHeader,
  type WatchCreateRequest,
  type WatchRequest,
  type WatchResponse,
} from './schema.ts';
import { createEventFilter, type EventFilter, splitIntoFragments, toEtcdEvents } from './watch-events.ts';
import { toWatchedRange, type WatchedRange } from './watched-range.ts';

/** The watch id of a response that concerns no watch, or all watches of the stream. */
const NO_WATCH_ID = -1;
/** The memory of a `Watch` with its slots in the maps. */
const WATCH_BYTES = 160;
/** The memory of the functions that filter a watch's events, by their keys or their types. */
const FILTER_FUNCTION_BYTES = 400;
/** One change of a role can close all watches of a stream. The client is told in batches, at the pace at which it reads. */
const CANCELLATIONS_PER_BATCH = 512;
const CANCELLATION_RETRY_MS = 50;

/**
 * A watch is acknowledged without waiting for the leader to confirm its permission. etcd's clients create thousands of
 * watches, and wait for each `created` response before they request the next. They resume a watch after its last event,
 * however old that is, and many of them give up if it is compacted.
 */
const ETCD_WATCH_TERMS: WatchTerms = {
  ack: 'before barrier',
  maxRevisionCharacters: Number.POSITIVE_INFINITY,
  skipsCompacted: true,
};

/** etcd's Watch service. A stream multiplexes any number of watches. */
export function createWatchService(node: EtcdNode) {
  return {
    Watch: (call: StreamCall<WatchRequest, WatchResponse>) => void new WatchStream(node, call),
  };
}

interface Watch {
  readonly id: Int64;
  /** The node's id for this watch, which its notifications carry. */
  readonly number: number;
  /** The start revision that the client requested; 0 if it named none. */
  readonly from: number;
  readonly wantsProgress: boolean;
  readonly wantsFragments: boolean;
  /** Not part of `filter`, so that the watches of a prefix still share their encoded events. */
  readonly hidesOutlines: boolean;
  /** Undefined if the client gets all events unchanged. */
  readonly filter: EventFilter | undefined;
  /** The memory that it takes besides the node's watch. */
  readonly bytes: number;
}

type Cancellation = Pick<WatchResponse, 'watchId' | 'cancelReason'>;

/**
 * One Watch stream, whose watches map one-to-one to watches of the node. Requests are handled sequentially, since
 * clients match `created` responses to them by order.
 */
class WatchStream extends Receiver {
  override readonly watchTerms = ETCD_WATCH_TERMS;
  readonly #node: EtcdNode;
  readonly #call: StreamCall<WatchRequest, WatchResponse>;
  readonly #watches = new Map<Int64, Watch>();
  readonly #watchesByNumber = new Map<number, Watch>();
  /** The watches that the node has closed, until the client is told. */
  readonly #cancellations: Cancellation[] = [];
  #nextId = 0;
  #requestChain: Promise<void> = Promise.resolve();
  #progress: 'idle' | 'requested' | 'reporting' = 'idle';

  constructor(node: EtcdNode, call: StreamCall<WatchRequest, WatchResponse>) {
    super(call.connection);
    this.#node = node;
    this.#call = call;
    call.onMessage(request => this.#receive(request));
    call.onDrain(() => this.drain());
    call.onCancelled(() => this.close());
  }

  get isFull(): boolean {
    return this.#call.isFull;
  }

  get isStalled(): boolean {
    return this.#call.isStalled;
  }

  #receive(request: WatchRequest): Promise<void> {
    // The list may have millions of items, and is kept for as long as the watch.
    const { createRequest } = request;
    if (createRequest !== null)
      createRequest.filters = Object.values(FILTER).filter(type => createRequest.filters.includes(type));
    this.#requestChain = this.#requestChain
      .then(() => this.#handleRequest(request))
      .catch(error => this.#end(errorFromThrown(error)));
    return this.#requestChain;
  }

  async #handleRequest({ createRequest, cancelRequest, progressRequest }: WatchRequest): Promise<void> {
    if (this.isClosed) return;
    if (createRequest !== null) await this.#create(createRequest);
    else if (cancelRequest !== null) await this.#cancel(cancelRequest.watchId);
    else if (progressRequest !== null) void this.#reportProgress();
  }

  async #create(request: WatchCreateRequest): Promise<void> {
    const { key, rangeEnd, startRevision, prevKv, filters } = request;
    const id = request.watchId === 0 ? this.#firstFreeId() : request.watchId;
    const from = Math.min(Number(startRevision), Number.MAX_SAFE_INTEGER);
    try {
      if (from < 0) throw etcdErrorOf('COMPACTED');
      const { watched, includes, filterBytes = 0 } = toWatchedRange(key, rangeEnd);
      if (this.#watches.has(id))
        throw new EtcdError('INVALID_ARGUMENT', 'mvcc: duplicate watch ID provided on the WatchStream');
      // As in etcd, an invalid request uses up no id.
      if (request.watchId === 0) this.#nextId = Number(id) + 1;
      const startRev = from === 0 ? this.#defaultStartRev : from;
      const { rev, watch: number } = await this.#startWatch(watched, prevKv, startRev);
      if (this.isClosed) return;
      const filter = createEventFilter(
        filters,
        includes,
        this.#isCompactionRev(from, rev) ? from : undefined,
      );
      const watch = {
        id,
        number: Number(number),
        from,
        wantsProgress: request.progressNotify,
        wantsFragments: request.fragment,
        filter,
        hidesOutlines: hidesOutlines(request),
        bytes: WATCH_BYTES + (filter === undefined ? 0 : FILTER_FUNCTION_BYTES + filterBytes),
      };
      this.#watches.set(id, watch);
      this.#watchesByNumber.set(watch.number, watch);
      this.#node.server.ledger.accounts.watchers.charge(watch.bytes);
      this.#call.send({ header: this.#node.header(rev), watchId: id, created: true });
    } catch (error) {
      await this.#rejectWatch(id, errorFromThrown(error));
    }
  }

  /**
   * The start revision for a watch that specifies none. A stream's first watch uses 0, which makes the node consult the
   * leader, so that no client stays on a lagging node. Later watches start at this node's next revision, as in etcd:
   * clients create thousands of watches sequentially, and a round trip to the leader for each would take seconds.
   */
  get #defaultStartRev(): number {
    return this.#watches.size === 0 ? 0 : (this.#node.nextRevision ?? 0);
  }

  /** Whether `from` is the oldest retained revision of a compacted history, whose latest revision is `rev`. */
  #isCompactionRev(from: number, rev: number): boolean {
    const compactedRev = this.#node.server.service.store.history.compacted;
    return compactedRev > 0 && from === compactedRev + 1 && from <= rev;
  }

  #firstFreeId(): number {
    let id = this.#nextId;
    while (this.#watches.has(id)) id += 1;
    return id;
  }

  /** If `startRev` is in the future, watches from the next revision instead. If rate-limited, waits and retries. */
  async #startWatch(watched: WatchedRange['watched'], prev: boolean, startRev: number): Promise<Success> {
    for (let from = startRev; ;) {
      try {
        // Built incrementally: V8 would create a hidden class for each object that starts with a spread.
        const request: Writable<RequestOf<'watch'>> = { op: 'watch', prev, ...watched };
        if (from !== 0) request.from = from;
        return await this.#node.send(request, this.#call, this);
      } catch (error) {
        const { code, rev, wait }: Partial<Failure> = (error as EtcdError).failure ?? {};
        if (code === 'FUTURE_REV') from = Number(rev) + 1;
        else if (code === 'LIMIT_REACHED' && wait !== undefined) await sleep(this.#node.clock, Number(wait));
        else throw error;
      }
    }
  }

  async #rejectWatch(id: Int64, error: EtcdError): Promise<void> {
    if (this.isClosed) return;
    const { code, retry, compacted }: Partial<Failure> = error.failure ?? {};
    // End the stream on a retryable error: clients then fail over, whereas they give up on a rejected watch.
    if (retry === true && code !== 'BUSY') {
      this.#end(new EtcdError('UNAVAILABLE', error.failure?.message ?? ''));
      return;
    }
    const header = await this.#fetchHeader();
    if (code === 'COMPACTED') {
      this.#call.send({ header, watchId: id, created: true });
      this.#call.send({ header, watchId: id, canceled: true, compactRevision: Number(compacted) + 1 });
    } else {
      const reason = { canceled: true, cancelReason: error.message };
      this.#call.send({ header, watchId: NO_WATCH_ID, created: true, ...reason });
    }
    // An unauthenticated stream can never create a watch, so end it. Otherwise the npm client etcd3 would hang: after
    // one watch is rejected, it waits for a new stream before it requests its other watches.
    if (code === 'UNAUTHENTICATED') this.#end(new EtcdError('UNAVAILABLE', error.message));
  }

  async #fetchHeader(): Promise<ResponseHeader> {
    const { rev } = await this.#node.send({ op: 'ping' }, this.#call);
    return this.#node.header(rev);
  }

  async #cancel(id: Int64): Promise<void> {
    const watch = this.#watches.get(id);
    if (watch === undefined) return;
    this.#removeWatch(watch);
    // Ignore errors, since the node may have closed the watch concurrently.
    this.#node.send({ op: 'unwatch', watch: watch.number }, this.#call, this).catch(() => {});
    this.#call.send({ header: await this.#fetchHeader(), watchId: id, canceled: true });
  }

  #removeWatch({ id, number, bytes }: Watch): void {
    this.#node.server.ledger.accounts.watchers.release(bytes);
    this.#watches.delete(id);
    this.#watchesByNumber.delete(number);
  }

  /**
   * Reports the revision up to which every watch of this stream has received all events. The report is delayed while
   * the client is behind on reading. One response covers all progress requests that arrive meanwhile.
   */
  async #reportProgress(): Promise<void> {
    const wasIdle = this.#progress === 'idle';
    this.#progress = 'requested';
    if (!wasIdle) return;
    while (this.#progress === 'requested' && this.#watches.size > 0) {
      this.#progress = 'reporting';
      const reply = await this.#node.send({ op: 'progress' }, this.#call, this).catch(() => undefined);
      if (reply === undefined) continue; // the client reads too slowly, and can repeat its request
      // Clients resume all watches from the reported revision, so skip the report if any watch starts after it.
      const haveAllWatchesStarted = [...this.#watches.values()].every(({ from }) => from <= reply.rev);
      if (this.#cancellations.length > 0) {
        // They would also resume a watch that has been closed, so they must learn of that first.
        this.#progress = 'requested';
        await sleep(this.#node.clock, CANCELLATION_RETRY_MS);
      } else if (haveAllWatchesStarted)
        this.#call.send({ header: this.#node.header(reply.rev), watchId: NO_WATCH_ID });
    }
    this.#progress = 'idle';
  }

  push(notifications: readonly Notification[], number = 0): Work<void> | undefined {
    const watch = this.#watchesByNumber.get(number);
    const first = notifications[0];
    if (watch === undefined || first === undefined) return undefined;
    if (first.revision === undefined) {
      const closed = closeReasonOf(first);
      const rev = Number(first.fields.rev ?? 0);
      if (closed !== undefined) this.#onWatchClosed(watch, closed);
      // Send progress only to watches that asked for it, since other clients expect an event in every message.
      else if (watch.wantsProgress && rev >= watch.from)
        this.#call.send({ header: this.#node.header(rev), watchId: watch.id });
    } else if (first.revision.rev < watch.from) {
      // The node cannot start a watch in the future, so it sends revisions that the client did not request.
      const requested = notifications.filter(({ revision }) => Number(revision?.rev) >= watch.from);
      return this.push(requested, number);
    } else if (first.revision.isLarge) {
      const message = { header: this.#node.header(first.revision.rev), watchId: watch.id };
      return sendLargeRevision(this.#call, message, first.revision, watch);
    } else this.#sendEvents(watch, this.#batchOf(notifications, watch));
    return undefined;
  }

  /** As in etcd, one message can carry several revisions. */
  #batchOf(notifications: readonly Notification[], { hidesOutlines }: Watch): EventBatch {
    const batchCache = hidesOutlines ? batchesWithoutOutlines : wholeBatches;
    let batch = batchCache.get(notifications);
    if (batch === undefined) {
      const events = notifications.flatMap(({ fields }) => toEtcdEvents(fields, hidesOutlines));
      batch = { header: this.#node.header(Number(notifications.at(-1)?.revision?.rev)), events };
      batchCache.set(notifications, batch);
    }
    return batch;
  }

  #sendEvents(watch: Watch, batch: EventBatch): void {
    const { id, filter, wantsFragments } = watch;
    const { header } = batch;
    const filtered = filter === undefined ? batch : { header, events: filter(batch.events) };
    if (filtered.events.length === 0) return;
    const fragments = wantsFragments ? splitIntoFragments(filtered.events) : [];
    if (fragments.length <= 1) this.#call.send({ watchId: id }, filtered);
    else {
      for (const [index, events] of fragments.entries())
        this.#call.send({ header, watchId: id, fragment: index < fragments.length - 1, events });
    }
  }

  #onWatchClosed(watch: Watch, closed: Failure): void {
    const { code, message } = closed;
    this.#removeWatch(watch);
    if (ERRORS[code].retry || code === 'UNAUTHENTICATED' || code === 'COMPACTED') {
      // End the whole stream: clients then resume each of its watches after the last revision received, and clientv3
      // logs in again first. If only this watch were cancelled, clientv3 would close it without reporting an error.
      // A watch that a snapshot has overtaken is cancelled when it resumes, unless it has missed nothing.
      this.#end(new EtcdError('UNAVAILABLE', message));
      return;
    }
    this.#cancellations.push({ watchId: watch.id, cancelReason: errorFromFailure(closed).message });
    // `#sendCancellations` runs for exactly as long as the list is not empty.
    if (this.#cancellations.length === 1)
      this.#sendCancellations().catch(error => this.#end(errorFromThrown(error)));
  }

  async #sendCancellations(): Promise<void> {
    const { clock } = this.#node;
    while (!this.isClosed) {
      const header = await this.#fetchHeader();
      for (const cancellation of this.#cancellations.splice(0, CANCELLATIONS_PER_BATCH))
        this.#call.send({ header, canceled: true, ...cancellation });
      if (this.#cancellations.length === 0) return;
      await yieldToEventLoop(clock);
      while (this.isFull && !this.isClosed) await sleep(clock, CANCELLATION_RETRY_MS);
    }
  }

  #end(error: EtcdError): void {
    if (this.isClosed) return;
    this.close();
    this.#call.end(error);
  }

  override close(): void {
    for (const watch of this.#watches.values()) this.#removeWatch(watch);
    super.close();
  }
}

/** The events of one or more revisions, shared by all watches on the same keys. */
type EventBatch = Required<Pick<WatchResponse, 'header' | 'events'>>;

/** Converted once, and shared by all streams. */
const wholeBatches = new WeakMap<readonly Notification[], EventBatch>();
const batchesWithoutOutlines = new WeakMap<readonly Notification[], EventBatch>();
