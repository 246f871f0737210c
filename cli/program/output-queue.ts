import { write } from 'node:fs';
import { setImmediate as nextTurn, setTimeout as sleep } from 'node:timers/promises';
import { promisify } from 'node:util';
import { IndexedQueue } from '../../src/collections/indexed-queue.ts';

/** Beyond this backlog, the oldest log lines are dropped. */
const MAX_LOG_BYTES = 1_048_576;
/** Beyond this backlog, the writer of data waits. */
const MAX_DATA_BYTES = 65_536;
/** Linux's PIPE_BUF. A write of up to this size is not mixed with the output of another process. */
const MAX_BATCH_BYTES = 4_096;
/** The reader counts as stalled if one write takes this long. */
const STALL_MS = 200;
const EAGAIN_DELAY_MS = 10;

const writeAsync = promisify(write);

/** Where one kind of output goes. */
export interface Channel {
  readonly fd: number;
  /** Data is never dropped. Everything else is a log line. */
  readonly isData: boolean;
  onError(error: NodeJS.ErrnoException): void;
}

interface Chunk {
  readonly channel: Channel;
  readonly bytes: Buffer;
  /** Orders the chunks of both backlogs. */
  readonly sequence: number;
}

class Backlog {
  bytes = 0;
  readonly #chunks = new IndexedQueue<Chunk>();

  get first(): Chunk | undefined {
    return this.#chunks.first;
  }

  push(chunk: Chunk): void {
    this.#chunks.push(chunk);
    this.bytes += chunk.bytes.length;
  }

  dropFirst(): void {
    this.bytes -= this.#chunks.shift()?.bytes.length ?? 0;
  }
}

interface PendingWrite {
  /** That of its first chunk. */
  readonly sequence: number;
  readonly done: Promise<void>;
  isStalled: boolean;
}

/**
 * The output for one pipe, socket or terminal. It is written in order, with one `fs.write` in flight. If the reader
 * stalls, that blocks a thread of libuv's pool, and not the event loop.
 */
export class OutputQueue {
  readonly #data = new Backlog();
  readonly #log = new Backlog();
  readonly #onDropped: (lineCount: number) => void;
  #nextSequence = 0;
  #droppedLines = 0;
  #write: PendingWrite | undefined;

  /** `onDropped` is called when the reader has caught up after a loss. */
  constructor(onDropped: (lineCount: number) => void) {
    this.#onDropped = onDropped;
  }

  get isEmpty(): boolean {
    return this.#write === undefined;
  }

  get hasRoomForData(): boolean {
    return this.#data.bytes <= MAX_DATA_BYTES;
  }

  push(channel: Channel, bytes: Buffer): void {
    const chunk = { channel, bytes, sequence: this.#nextSequence++ };
    this.#backlogOf(channel).push(chunk);
    while (this.#log.bytes > MAX_LOG_BYTES && this.#log.first !== chunk && !channel.isData) {
      this.#log.dropFirst();
      this.#droppedLines += 1;
    }
    if (this.#write === undefined) this.#startWrite();
  }

  /** Resolves when the write in flight has ended. */
  async waitForProgress(): Promise<void> {
    await this.#write?.done;
  }

  /** Resolves when what is queued at present has been written, or when the reader has stalled. */
  async flushUnlessStalled(): Promise<void> {
    const end = this.#nextSequence;
    for (let write = this.#write; write && write.sequence < end && !write.isStalled; write = this.#write) {
      // After a blocked event loop, timers run before the callback of a write that has long ended.
      const timeout = sleep(STALL_MS, undefined, { ref: false }).then(() => nextTurn(true));
      write.isStalled = (await Promise.race([write.done, timeout])) === true;
    }
  }

  #backlogOf({ isData }: Channel): Backlog {
    return isData ? this.#data : this.#log;
  }

  get #oldest(): Chunk | undefined {
    const [data, line] = [this.#data.first, this.#log.first];
    return data === undefined || (line !== undefined && line.sequence < data.sequence) ? line : data;
  }

  #startWrite(): void {
    const oldest = this.#oldest;
    if (oldest === undefined) {
      this.#write = undefined;
      this.#reportDropped();
      return;
    }
    const { channel, sequence } = oldest;
    const done = writeAll(channel.fd, this.#takeBatch(channel))
      .catch(channel.onError)
      .then(() => this.#startWrite());
    this.#write = { sequence, done, isStalled: false };
  }

  /** Removes the oldest chunk, and those after it that fit in the same write. */
  #takeBatch(channel: Channel): Buffer {
    const parts: Buffer[] = [];
    let size = 0;
    for (let chunk = this.#oldest; chunk?.channel === channel; chunk = this.#oldest) {
      size += chunk.bytes.length;
      if (size > MAX_BATCH_BYTES && parts.length > 0) break;
      parts.push(chunk.bytes);
      this.#backlogOf(channel).dropFirst();
    }
    return Buffer.concat(parts);
  }

  #reportDropped(): void {
    const lineCount = this.#droppedLines;
    this.#droppedLines = 0;
    if (lineCount > 0) this.#onDropped(lineCount);
  }
}

async function writeAll(fd: number, bytes: Buffer): Promise<void> {
  for (let offset = 0; offset < bytes.length;) {
    try {
      offset += (await writeAsync(fd, bytes, offset)).bytesWritten;
    } catch (error) {
      // The pipe is full, and another process that shares it has made it non-blocking.
      if ((error as NodeJS.ErrnoException).code !== 'EAGAIN') throw error;
      await sleep(EAGAIN_DELAY_MS);
    }
  }
}
