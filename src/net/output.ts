import type { Socket } from 'node:net';

/** A client that may be slow to read its replies. */
export interface Recipient {
  /** Closes the connection, which frees the memory of its unread replies. */
  disconnectSlowClient(): void;
}

/** A client counts as making progress when it reads this many characters, or all of its unread output. */
const MIN_PROGRESS_CHARS = 65_536;
/**
 * A client is stalled after this many sweeps (two seconds) without progress. Counting sweeps rather than time keeps a
 * pause of this process from being blamed on its clients.
 */
const SWEEPS_UNTIL_STALLED = 40;

/** The output that one client has not read yet. */
interface UnreadOutput {
  size: number;
  /** The sweep at which the client last made progress, and the characters that it has read since. */
  readonly since: number;
  read: number;
}

/**
 * The unread replies of all connections. When they exceed the limit, the client that has been stalled the longest is
 * disconnected.
 */
export class ReplyBacklog {
  readonly maxBytes: number;
  #totalUnreadChars = 0;
  #sweepCount = 0;
  /** The client that has made no progress for the longest time comes first. */
  readonly #unreadByClient = new Map<Recipient, UnreadOutput>();

  constructor(maxBytes: number) {
    this.maxBytes = maxBytes;
  }

  /** The unread characters of all clients. */
  get total(): number {
    return this.#totalUnreadChars;
  }

  /** Updates how many characters a client has not read. */
  setUnread(recipient: Recipient, size: number): void {
    const unread = this.#unreadByClient.get(recipient);
    this.#totalUnreadChars += size - (unread?.size ?? 0);
    if (unread !== undefined) {
      unread.read += Math.max(0, unread.size - size);
      unread.size = size;
    }
    if (unread === undefined || size === 0 || unread.read >= MIN_PROGRESS_CHARS) {
      this.#unreadByClient.delete(recipient);
      if (size > 0) this.#unreadByClient.set(recipient, { size, since: this.#sweepCount, read: 0 });
    }
    // Avoid the loop where possible: to find its first entry, a `Map` scans past all deleted ones.
    if (this.#totalUnreadChars <= this.maxBytes) return;
    for (const [slowest] of this.#unreadByClient) {
      if (this.#totalUnreadChars <= this.maxBytes) return;
      this.setUnread(slowest, 0);
      slowest.disconnectSlowClient();
    }
  }

  /** Whether a client has unread replies, and has stopped reading them. */
  isStalled(recipient: Recipient): boolean {
    return (
      this.#sweepCount - (this.#unreadByClient.get(recipient)?.since ?? this.#sweepCount) >=
      SWEEPS_UNTIL_STALLED
    );
  }

  sweep(): void {
    this.#sweepCount += 1;
  }
}

/** Backpressure: a connection is not read while its client has this many characters unread. */
const MAX_UNSENT_CHARS = 1_048_576;
/** For fairness, reading from a connection pauses once it has this much output in one event-loop iteration. */
const MAX_CHARS_PER_TICK = 65_536;
/** Output of this size is written before the iteration ends, so that the client can start processing it. */
const FLUSH_THRESHOLD_CHARS = 16_384;
const LONG_LINE_CHARS_PER_TICK = 524_288;
/** The first write of an iteration has a lower threshold, since all clients are idle until that write. */
const FIRST_FLUSH_THRESHOLD_CHARS = 8_192;

/** Decides, across all connections, when replies are written before the event-loop iteration ends. */
export class FlushThreshold {
  #thresholdChars = FIRST_FLUSH_THRESHOLD_CHARS;

  shouldFlush(size: number): boolean {
    if (size < this.#thresholdChars) return false;
    this.#thresholdChars = FLUSH_THRESHOLD_CHARS;
    return true;
  }

  /** Called at the end of each iteration. */
  reset(): void {
    this.#thresholdChars = FIRST_FLUSH_THRESHOLD_CHARS;
  }
}

/** Batches one client's replies into a few socket writes per event-loop iteration. */
export class ReplyWriter {
  readonly #socket: Socket;
  readonly #recipient: Recipient;
  readonly #backlog: ReplyBacklog;
  readonly #flushThreshold: FlushThreshold;
  /** Replies that have not been written. */
  #buffered = '';
  /** Characters that were written and that the client has not read. */
  #unsentChars = 0;
  #charsThisTick = 0;
  /** The unwritten parts of a long line, in reverse order, and the replies queued behind it. */
  #longLineParts: string[] = [];
  #repliesAfterLongLine = '';

  constructor(socket: Socket, recipient: Recipient, backlog: ReplyBacklog, flushThreshold: FlushThreshold) {
    this.#socket = socket;
    this.#recipient = recipient;
    this.#backlog = backlog;
    this.#flushThreshold = flushThreshold;
  }

  /** True when the client should read some replies before this node reads more of its requests. */
  get isFull(): boolean {
    return this.#charsThisTick >= MAX_CHARS_PER_TICK || this.isBackedUp;
  }

  /** True when the client should read some replies before this node pushes more to it. */
  get isBackedUp(): boolean {
    return this.isInLongLine || this.#buffered.length + this.#unsentChars >= MAX_UNSENT_CHARS;
  }

  /** True while parts of a long line are waiting for the client to read. */
  get isInLongLine(): boolean {
    return this.#longLineParts.length > 0;
  }

  get waitingParts(): number {
    return this.#longLineParts.length;
  }

  get isFlushed(): boolean {
    return this.#buffered === '' && !this.isInLongLine;
  }

  /**
   * Adds a long line as parts, which other clients may share. Parts are written only as fast as the client reads, so
   * the line needs little memory and never blocks the event loop. Returns true if the caller must schedule a `flush`.
   */
  addLongLine(parts: readonly string[]): boolean {
    if (this.isInLongLine) return this.add(parts.join(''));
    const isFirst = this.#charsThisTick === 0;
    this.#charsThisTick += 1;
    this.#longLineParts = [...parts, '\n'].reverse();
    return isFirst;
  }

  /** Returns true for the first line of this iteration, in which case the caller must schedule a `flush`. */
  add(line: string): boolean {
    const isFirst = this.#charsThisTick === 0;
    if (this.isInLongLine) {
      this.#repliesAfterLongLine += line;
      this.#repliesAfterLongLine += '\n';
      this.#charsThisTick += line.length + 1;
      return isFirst;
    }
    this.#buffered += line;
    this.#buffered += '\n';
    this.#charsThisTick += line.length + 1;
    if (this.#flushThreshold.shouldFlush(this.#buffered.length)) this.#write();
    return isFirst;
  }

  /** Returns true if `flush` must be called again in the next iteration. */
  flush(): boolean {
    this.#charsThisTick = 0;
    this.#flushThreshold.reset();
    this.#write();
    return this.isInLongLine && this.#writeLongLine();
  }

  /** Writes the next parts of a long line, then any queued replies. Returns true if more can be written right away. */
  #writeLongLine(): boolean {
    for (let size = 0; this.isInLongLine; ) {
      if (size >= LONG_LINE_CHARS_PER_TICK) return true;
      const part = this.#longLineParts.pop() ?? '';
      size += part.length;
      if (!this.#socket.writable) this.#longLineParts = [];
      else this.#socket.write(part);
      this.updateBacklog();
      if (this.#unsentChars >= LONG_LINE_CHARS_PER_TICK && this.isInLongLine) return false; // the socket will emit `drain`
    }
    this.#buffered = this.#repliesAfterLongLine;
    this.#repliesAfterLongLine = '';
    this.#write();
    return false;
  }

  #write(): void {
    const text = this.#buffered;
    this.#buffered = '';
    if (text === '' || !this.#socket.writable) return;
    this.#socket.write(text);
    this.updateBacklog();
  }

  updateBacklog(): void {
    this.#unsentChars = this.#socket.writableLength;
    this.#backlog.setUnread(this.#recipient, this.#unsentChars);
  }
}
