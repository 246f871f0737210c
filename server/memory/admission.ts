/*
 * How a node copes with overload. A request of any protocol passes these steps:
 *
 * 1. `receive` reserves its bytes as they arrive. If the account `requests` is full, it gets BUSY.
 * 2. `beforeDecoding` keeps it encoded while pending requests have many parts (decoded-parts.ts), or while this iteration
 *    of the event loop has decompressed enough (decompression-budget.ts).
 * 3. `beforeServing` charges its parts, and makes it wait until a large reply is reserved (reply-reservations.ts).
 * 4. `release` returns the memory of the request once it has an outcome, and `close` that of its reply.
 *
 * Three rules surround these steps. A connection is not read while it has too many pending requests (connection-flow.ts).
 * A request gets BUSY if the heap is full, whatever the accounts say (heap-guard.ts). And a client that neither reads
 * nor logs in is disconnected when its memory is needed (flow-control.ts).
 */

import { MAX_LARGE_RESULT_CHARACTERS } from '../../src/wire/limits.ts';
import type { Request } from '../../src/wire/ops.ts';
import { type ConnectionFlow, PENDING_LINE_BYTES, type Share } from './connection-flow.ts';
import { countParts, isLight, PART_BYTES, type PartWeights } from './decoded-parts.ts';
import { ABANDONED_CALL_BYTES } from './flow-control.ts';
import { LARGE_REPLY_BYTES, type Release } from './reply-reservations.ts';

/** All that admission knows about a protocol. */
export interface ProtocolCosts extends PartWeights {
  /** Whether a client can read its replies in any order, and send further requests while one waits. */
  readonly isMultiplexed: boolean;
  /** The size of an encoded reply, relative to its keys and values. */
  readonly replyRatio: number;
  /** Replaces the size limit of the line protocol. */
  readonly maxReplyBytes: number | undefined;
}

const NATIVE: ProtocolCosts = {
  isMultiplexed: true,
  partsPerOperation: 1,
  partsPerCondition: 1,
  replyRatio: 1,
  maxReplyBytes: undefined,
};
/** A transaction is held in etcd's form and in raftline's, and so is its result. */
const ETCD: ProtocolCosts = {
  ...NATIVE,
  partsPerOperation: 5,
  partsPerCondition: 3,
  maxReplyBytes: MAX_LARGE_RESULT_CHARACTERS,
};

export const COSTS = {
  lines: { ...NATIVE, isMultiplexed: false },
  http: NATIVE,
  /** An operation is two nested messages. */
  grpc: { ...NATIVE, partsPerOperation: 2 },
  etcd: ETCD,
  /** Keys and values are sent as base64, which is a third longer. */
  etcdJson: { ...ETCD, replyRatio: 4 / 3 },
} satisfies Record<string, ProtocolCosts>;

/** Decoded, such a request takes about as much memory as its connection. */
const MAX_SMALL_MESSAGE_BYTES = 512;
const MAX_SMALL_LINE_LENGTH = 2_048;
/** A renewal of up to this size has too few lease ids to wait. */
const MAX_SHORT_RENEWAL_BYTES = 128;
/** Operations and conditions are objects in a list. No string can contain this, since its quote would be escaped. */
const LIST_OF_OBJECTS = /\w"\s*:\s*\[\s*\{/;
/** A list of more than 16 short items, such as the lease ids of a renewal. */
const LONG_LIST = /\w"\s*:\s*\[(?:[^,\]{]{1,40},){16}/;

/** What is known about a message before it is decoded. */
export interface EncodedMessage {
  /** What the lists of its type hold. Conditions count as operations. */
  readonly lists: 'operations' | 'leases' | undefined;
  readonly isCompressed: boolean;
}

/** A step that cannot simply go ahead returns this. It calls `proceed` in the request's turn, unless that closes first. */
export type Wait = (proceed: () => void) => void;

interface Queue {
  /** Returns a function that stops waiting. */
  wait(proceed: () => void, holder?: ConnectionFlow): () => void;
}

/** The memory of one request, or of the requests of one stream. */
export class Admission {
  readonly #flow: ConnectionFlow;
  readonly #costs: ProtocolCosts;
  #bytes = 0;
  #partBytes = 0;
  /** The share that holds those parts. */
  #parts: Share | undefined;
  #stopWaiting: (() => void) | undefined;
  #releaseReply: Release | undefined;
  #isClosed = false;

  constructor(flow: ConnectionFlow, costs: ProtocolCosts) {
    this.#flow = flow;
    this.#costs = costs;
  }

  /** What has been received and not yet released. */
  get bytes(): number {
    return this.#bytes;
  }

  /** Returns false if the node has no memory for these bytes. A request of up to `guaranteedBytes` always fits. */
  receive(bytes: number, guaranteedBytes = 0): boolean {
    if (this.#isClosed) return false;
    const { requests } = this.#flow;
    if (this.#bytes + bytes <= guaranteedBytes) requests.add(bytes);
    else if (!requests.reserve(bytes)) return false;
    this.#bytes += bytes;
    return true;
  }

  /** Takes a line or a message. Its `beforeServing` must follow in the same tick as its decoding. */
  beforeDecoding(encoded: string | EncodedMessage): Wait | undefined {
    const queue = this.#queueFor(encoded, undefined);
    return queue && this.#waitIn(queue, encoded);
  }

  /** Where a request must wait, apart from the queue that it has just passed. */
  #queueFor(encoded: string | EncodedMessage, passed: Queue | undefined): Queue | undefined {
    const flow = this.#flow;
    const { parts, renewalParts, decompression } = flow.control;
    if (typeof encoded !== 'string' && encoded.isCompressed && decompression.isSpent) return decompression;
    if (passed === parts || passed === renewalParts) return undefined;
    if (!parts.isAvailable(this.#cappedFlow) && mayHaveOperations(encoded)) {
      // A connection with only a few small transactions never waits, since the renewals behind them would wait too.
      if (!this.#isSmall(encoded) || !isLight(flow)) return parts;
    }
    if (renewalParts.isAvailable() || !this.#mayHaveManyLeases(encoded)) return undefined;
    // Leases can expire while their renewal waits. So a connection's only renewal waits only if the heap is short.
    return flow.renewalParts.bytes === 0 && renewalParts.hasRoomToExceedLimit() ? undefined : renewalParts;
  }

  /** A multiplexed connection may hold only a fraction of the node's parts. */
  get #cappedFlow(): ConnectionFlow | undefined {
    return this.#costs.isMultiplexed ? this.#flow : undefined;
  }

  #isSmall(encoded: string | EncodedMessage): boolean {
    if (typeof encoded === 'string') return encoded.length <= MAX_SMALL_LINE_LENGTH;
    return !encoded.isCompressed && this.#bytes <= MAX_SMALL_MESSAGE_BYTES;
  }

  #mayHaveManyLeases(encoded: string | EncodedMessage): boolean {
    if (typeof encoded === 'string') return LONG_LIST.test(encoded);
    return encoded.lists === 'leases' && (encoded.isCompressed || this.#bytes > MAX_SHORT_RENEWAL_BYTES);
  }

  #waitIn(queue: Queue, encoded: string | EncodedMessage): Wait {
    return proceed => {
      const onTurn = (): void => {
        this.#stopWaiting = undefined;
        const next = this.#queueFor(encoded, queue);
        if (next === undefined) proceed();
        else this.#waitIn(next, encoded)(proceed);
      };
      const holder = queue === this.#flow.control.parts ? this.#cappedFlow : undefined;
      if (!this.#isClosed) this.#stopWaiting = queue.wait(onTurn, holder);
    };
  }

  /** Takes the decoded request. If there is memory for its large reply, the result calls `proceed` at once. */
  beforeServing(request: Request): Wait | undefined {
    if (this.#isClosed) return undefined;
    const flow = this.#flow;
    const { maxReplyBytes, replyRatio } = this.#costs;
    const partBytes = PART_BYTES * countParts(request, this.#costs);
    if (partBytes > 0) {
      this.#partBytes += partBytes;
      this.#parts = request.op === 'renew' ? flow.renewalParts : flow.parts;
      this.#parts.add(partBytes);
    }
    const bytes = flow.estimateReply(request, maxReplyBytes);
    if (bytes < LARGE_REPLY_BYTES) return undefined;
    return this.#waitForReply(Math.ceil(replyRatio * Math.min(bytes, maxReplyBytes ?? bytes)));
  }

  #waitForReply(bytes: number): Wait {
    return proceed => {
      const running = this.#parts;
      this.#moveParts(this.#flow.stalledParts);
      this.#releaseReply = this.#flow.reserveReply(bytes, this.#costs.isMultiplexed, release => {
        if (this.#isClosed) return;
        this.#releaseReply = release; // `proceed` may close this before `reserveReply` returns
        if (running !== undefined) this.#moveParts(running);
        proceed();
      });
    };
  }

  #moveParts(to: Share): void {
    this.#parts?.transfer(this.#partBytes, to);
    this.#parts = to;
  }

  /** Called before a request ends early, since its work may go on. */
  abandon(): void {
    if (this.#isClosed) return;
    // A line is measured as a string. The text of a call may take two bytes for each one received.
    const bytes = this.#costs.isMultiplexed
      ? ABANDONED_CALL_BYTES + 2 * this.#bytes
      : PENDING_LINE_BYTES + this.#bytes;
    this.#flow.control.addAbandoned(bytes + this.#partBytes);
  }

  /** Releases the request, or these bytes of a stream. */
  release(bytes = this.#bytes): void {
    if (this.#isClosed) return;
    this.#bytes -= bytes;
    this.#flow.requests.release(bytes);
    this.#parts?.release(this.#partBytes);
    this.#partBytes = 0;
  }

  /** Stops waiting, and releases everything. Called once the reply has been written, or never will be. */
  close(): void {
    if (this.#isClosed) return;
    this.release();
    this.#isClosed = true;
    this.#stopWaiting?.();
    if (this.#releaseReply !== undefined) this.#flow.afterWrites(this.#releaseReply);
  }
}

function mayHaveOperations(encoded: string | EncodedMessage): boolean {
  return typeof encoded === 'string' ? LIST_OF_OBJECTS.test(encoded) : encoded.lists === 'operations';
}
