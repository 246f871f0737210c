import type { Clock, Timer } from '../../src/ports/clock.ts';
import { jsonBytesOf } from '../../src/wire/json.ts';
import { utf8Bytes } from '../../src/wire/text.ts';
import type { Account } from '../memory/ledger.ts';
import { logger } from '../ports/events.ts';
import type { Frame } from '../ports/transport.ts';

/** The size limit of one write; only a single larger message exceeds it. Over gRPC, a batch is one message. */
const MAX_BATCH_BYTES = 1_048_576;
/** An upper estimate for the header of a frame that has lines. */
const ESTIMATED_HEADER_BYTES = 256;

/**
 * How long a commit-index update may wait to be piggybacked on the next entries. After a large batch those take longer,
 * since the leader first applies it, replies, and parses the next requests. The wait delays the watches and stale reads
 * of a follower, but not its linearizable reads, whose read index implies the update.
 */
const COMMIT_UPDATE_DELAY_MS = { min: 2, perEntry: 1 / 8, max: 10 };

const log = logger('peers');

/** Writes encoded messages to a connection, and calls `done` when they are flushed. */
export type WriteBatch<Encoded> = (messages: Encoded[], done: () => void) => void;

/**
 * Batches the messages to one peer into one write per event-loop iteration, with two exceptions:
 * - Entries are sent immediately, so that followers write them to disk in parallel with the leader.
 * - While entries follow each other closely, a commit-index update waits for the next ones, which carry it anyway. A
 *   separate message would have to be read and acknowledged by followers that are busy writing.
 */
export class Outbox<Encoded> {
  readonly #encode: (frame: Frame) => Encoded;
  readonly #clock: Clock;
  readonly #account: Account;
  /** Undefined until the connection is ready. */
  #write: WriteBatch<Encoded> | undefined;
  #queue: Encoded[] = [];
  #queuedBytes = 0;
  #frameCount = 0;
  #batchesBeforeOpen: { readonly messages: Encoded[]; readonly size: number }[] = [];
  /** Bytes that are queued, or written but not yet sent. They are charged to the account. */
  #waitingBytes = 0;
  #isClosed = false;
  #isFlushScheduled = false;
  #heldCommitUpdate: Frame | undefined;
  #commitUpdateTimer: Timer | undefined;
  #commitUpdateAt = Number.NEGATIVE_INFINITY;
  #commitUpdateDelayMs = COMMIT_UPDATE_DELAY_MS.min;
  /** The latest entries closely followed a commit-index update, so the next ones probably will too. */
  #expectsMoreEntries = false;

  constructor(encode: (frame: Frame) => Encoded, clock: Clock, account: Account) {
    this.#encode = encode;
    this.#clock = clock;
    this.#account = account;
  }

  /** Whether no message is queued, or written but not yet sent. */
  get isEmpty(): boolean {
    return this.#waitingBytes === 0;
  }

  /** How many frames have been queued for this connection. */
  get frameCount(): number {
    return this.#frameCount;
  }

  /** Called when the connection is ready. Sends whatever was queued before. */
  open(write: WriteBatch<Encoded>): void {
    this.#write = write;
    for (const { messages, size } of this.#batchesBeforeOpen.splice(0))
      this.#writeBatch(write, messages, size);
    this.#flush();
  }

  /** Called when the connection is gone. Whatever is waiting is lost. */
  close(): void {
    this.#heldCommitUpdate = undefined;
    this.#commitUpdateTimer?.stop();
    this.#release(this.#waitingBytes);
    this.#isClosed = true;
  }

  #release(bytes: number): void {
    if (this.#isClosed) return;
    this.#waitingBytes -= bytes;
    this.#account.release(bytes);
  }

  /**
   * All peers share one memory account. A slow peer may queue no more than is still free in it, which leaves room for
   * the others. One batch is always allowed, so that control traffic and a message of any size get through.
   */
  #hasRoomFor({ header }: Frame): boolean {
    const { bytes, maxBytes } = this.#account;
    // Raft retransmits its messages, but nothing retransmits a forwarded request or its reply.
    const isForward = header.type === 'forward' || header.type === 'forwarded';
    return this.#waitingBytes <= Math.max(MAX_BATCH_BYTES, isForward ? maxBytes : maxBytes - bytes);
  }

  /** Queues a frame. Returns false if too much is waiting for the peer, or the transport cannot encode the frame. */
  send(frame: Frame): boolean {
    if (this.#isClosed || !this.#hasRoomFor(frame)) return false;
    if (frame.payloadKind === 'commit') {
      this.#holdCommitUpdate(frame);
      return true;
    }
    const hasEntries = frame.payloadKind === 'entries';
    if (hasEntries) {
      this.#heldCommitUpdate = undefined;
      this.#commitUpdateDelayMs = commitUpdateDelayAfter(frame);
      this.#expectsMoreEntries = this.#clock.now() - this.#commitUpdateAt < this.#commitUpdateDelayMs;
    } else this.#releaseCommitUpdate();
    const isQueued = this.#enqueue(frame);
    if (hasEntries) this.#flush();
    else this.#scheduleFlush();
    return isQueued;
  }

  /** Holds the update only if more entries are likely to follow. An idle cluster sends it immediately. */
  #holdCommitUpdate(commitUpdate: Frame): void {
    this.#heldCommitUpdate = commitUpdate;
    this.#commitUpdateAt = this.#clock.now();
    if (this.#expectsMoreEntries)
      this.#commitUpdateTimer ??= this.#clock.after(this.#commitUpdateDelayMs, this.#releaseCommitUpdate);
    else this.#releaseCommitUpdate();
  }

  readonly #releaseCommitUpdate = (): void => {
    this.#commitUpdateTimer?.stop();
    this.#commitUpdateTimer = undefined;
    const commitUpdate = this.#heldCommitUpdate;
    this.#heldCommitUpdate = undefined;
    if (commitUpdate !== undefined && this.#enqueue(commitUpdate)) this.#scheduleFlush();
  };

  /** Queues a message; false if the transport cannot encode it. */
  #enqueue(frame: Frame): boolean {
    let message: Encoded;
    try {
      message = this.#encode(frame);
    } catch (error) {
      log('cannot encode message: %s', error);
      return false;
    }
    const size = frameBytes(frame, message);
    if (this.#queuedBytes > 0 && this.#queuedBytes + size > MAX_BATCH_BYTES) this.#flush();
    this.#queue.push(message);
    this.#frameCount += 1;
    this.#queuedBytes += size;
    this.#waitingBytes += size;
    this.#account.charge(size);
    return true;
  }

  #scheduleFlush(): void {
    if (this.#isFlushScheduled || this.#write === undefined) return;
    this.#isFlushScheduled = true;
    this.#clock.sendSoon(() => {
      this.#isFlushScheduled = false;
      this.#flush();
    });
  }

  #flush(): void {
    if (this.#queue.length === 0) return;
    const messages = this.#queue;
    const size = this.#queuedBytes;
    this.#queue = [];
    this.#queuedBytes = 0;
    if (this.#write === undefined) this.#batchesBeforeOpen.push({ messages, size });
    else this.#writeBatch(this.#write, messages, size);
  }

  #writeBatch(write: WriteBatch<Encoded>, messages: Encoded[], size: number): void {
    write(messages, () => this.#release(size));
  }
}

function commitUpdateDelayAfter({ entryCount = 1 }: Frame): number {
  const { min, perEntry, max } = COMMIT_UPDATE_DELAY_MS;
  return Math.min(max, min + Math.floor(perEntry * entryCount));
}

/** The size of a frame in bytes. A frame without lines, such as a forwarded request, has its payload in the header. */
function frameBytes(frame: Frame, encoded: unknown): number {
  if (frame.size !== undefined) return ESTIMATED_HEADER_BYTES + frame.size;
  if (typeof encoded === 'string') return utf8Bytes(encoded);
  return frame.lines.reduce((sum, line) => sum + utf8Bytes(line), jsonBytesOf(frame.header));
}
