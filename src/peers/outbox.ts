import { sendSoon } from '../ports/clock.ts';
import { logger } from '../ports/events.ts';
import type { Frame } from '../ports/transport.ts';
import { jsonBytesOf, utf8Bytes } from '../wire/text.ts';

/** Bytes that may wait for a slow node. Further messages are dropped, and Raft sends again what is missing. */
const MAX_WAITING_BYTES = 16_777_216;
/** Nothing resends a forwarded request or its reply, so these are dropped later. */
const MAX_WAITING_BYTES_FOR_FORWARDS = 134_217_728;
/** Bytes that are sent together, unless a single message is larger. Over gRPC they must fit in one message. */
const MAX_BATCH_BYTES = 1_048_576;
/** An upper estimate for the header of a frame that has lines. */
const HEADER_BYTES = 256;

/** The most milliseconds for which news wait for the next entries. */
const COMMIT_UPDATE_DELAY_MS = 2;

const log = logger('peers');

/** Writes encoded messages to a connection, and calls `done` when they have left. */
export type WriteBatch<Encoded> = (messages: Encoded[], done: () => void) => void;

/**
 * Sends messages to another node. All messages of one turn of the event loop leave together. There are two exceptions:
 * - Entries leave at once, so that the followers write them to their disks while the leader does.
 * - The commit index waits for the next entries while they follow each other closely, since they bring it, too. A message
 *   of its own would have to be read and answered by each follower, while they have the next entries to write.
 */
export class Outbox<Encoded> {
  readonly #encode: (frame: Frame) => Encoded;
  readonly #now: () => number;
  /** Undefined until the connection is ready. */
  #write: WriteBatch<Encoded> | undefined;
  #queue: Encoded[] = [];
  #queuedBytes = 0;
  /** What is to be sent together, while the connection is not ready. */
  #batchesBeforeOpen: { readonly messages: Encoded[]; readonly size: number }[] = [];
  /** Bytes that are queued, or written but not yet sent. */
  #waitingBytes = 0;
  #isFlushScheduled = false;
  /** News that wait for the next entries. */
  #heldCommitUpdate: Frame | undefined;
  #commitUpdateTimer: NodeJS.Timeout | undefined;
  #commitUpdateAt = Number.NEGATIVE_INFINITY;
  /** The latest entries came soon after news. So the next ones probably will, too. */
  #isStreaming = false;

  constructor(encode: (frame: Frame) => Encoded, now = () => performance.now()) {
    this.#encode = encode;
    this.#now = now;
  }

  /** Whether no message is queued, or written but not yet sent. */
  get isEmpty(): boolean {
    return this.#waitingBytes === 0;
  }

  /** Sends the queued messages, and later ones without waiting for a connection. */
  open(write: WriteBatch<Encoded>): void {
    this.#write = write;
    for (const { messages, size } of this.#batchesBeforeOpen.splice(0))
      this.#writeBatch(write, messages, size);
    this.#flush();
  }

  /** Queues a frame; false if the other node reads too slowly, or if the transport cannot encode the frame. */
  send(frame: Frame): boolean {
    const isForward = frame.header.type === 'forward' || frame.header.type === 'forwarded';
    if (this.#waitingBytes > (isForward ? MAX_WAITING_BYTES_FOR_FORWARDS : MAX_WAITING_BYTES)) return false;
    if (frame.brings === 'news') {
      this.#holdCommitUpdate(frame);
      return true;
    }
    const hasEntries = frame.brings === 'entries';
    if (hasEntries) {
      this.#heldCommitUpdate = undefined;
      this.#isStreaming = this.#now() - this.#commitUpdateAt < COMMIT_UPDATE_DELAY_MS;
    } else this.#releaseCommitUpdate();
    const isQueued = this.#enqueue(frame);
    if (hasEntries) this.#flush();
    else this.#scheduleFlush();
    return isQueued;
  }

  /** Keeps news back if entries will probably follow at once. In a quiet cluster they leave without a delay. */
  #holdCommitUpdate(commitUpdate: Frame): void {
    this.#heldCommitUpdate = commitUpdate;
    this.#commitUpdateAt = this.#now();
    if (this.#isStreaming)
      this.#commitUpdateTimer ??= setTimeout(this.#releaseCommitUpdate, COMMIT_UPDATE_DELAY_MS).unref();
    else this.#releaseCommitUpdate();
  }

  readonly #releaseCommitUpdate = (): void => {
    clearTimeout(this.#commitUpdateTimer);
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
      log('a message that the schema has no place for: %s', error);
      return false;
    }
    const size = frameBytes(frame, message);
    if (this.#queuedBytes > 0 && this.#queuedBytes + size > MAX_BATCH_BYTES) this.#flush();
    this.#queue.push(message);
    this.#queuedBytes += size;
    this.#waitingBytes += size;
    return true;
  }

  #scheduleFlush(): void {
    if (this.#isFlushScheduled || this.#write === undefined) return;
    this.#isFlushScheduled = true;
    sendSoon(() => {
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
    write(messages, () => {
      this.#waitingBytes -= size;
    });
  }
}

/** The bytes of a frame. One without lines has its payload in the header, such as a forwarded request. */
function frameBytes(frame: Frame, encoded: unknown): number {
  if (frame.size !== undefined) return HEADER_BYTES + frame.size;
  if (typeof encoded === 'string') return utf8Bytes(encoded);
  return frame.lines.reduce((sum, line) => sum + utf8Bytes(line), jsonBytesOf(frame.header));
}
