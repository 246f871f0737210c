import type { Socket } from 'node:net';

/** A client that may be slow to read its replies. */
export interface Recipient {
  /** Closes the connection, which frees the memory of its unread replies. */
  disconnectSlowClient(): void;
}

/** A client counts as reading each time it has taken this many characters, or all. */
const MIN_PROGRESS = 65_536;
/**
 * A client is stalled after this many sweeps without progress, which take two seconds. They are counted, not timed, so
 * that a pause of this process is not blamed on its clients.
 */
const STALL_SWEEPS = 40;

/** What one client has not read. */
interface Unread {
  size: number;
  /** The sweep at which the client last made progress, and what it has read since. */
  readonly since: number;
  read: number;
}

/**
 * The unread replies of all connections of a server. When they take too much memory, the client that has made no
 * progress for the longest time is cut off.
 */
export class ReplyBacklog {
  readonly maxBytes: number;
  #total = 0;
  #sweeps = 0;
  /** The client that has made no progress for the longest time comes first. */
  readonly #unreadByClient = new Map<Recipient, Unread>();

  constructor(maxBytes: number) {
    this.maxBytes = maxBytes;
  }

  /** The unread characters of all clients. */
  get total(): number {
    return this.#total;
  }

  /** Updates how many characters a client has not read. */
  setUnread(recipient: Recipient, size: number): void {
    const unread = this.#unreadByClient.get(recipient);
    this.#total += size - (unread?.size ?? 0);
    if (unread !== undefined) {
      unread.read += Math.max(0, unread.size - size);
      unread.size = size;
    }
    if (unread === undefined || size === 0 || unread.read >= MIN_PROGRESS) {
      this.#unreadByClient.delete(recipient);
      if (size > 0) this.#unreadByClient.set(recipient, { size, since: this.#sweeps, read: 0 });
    }
    // The loop would be slow at each call: to find its first item, a `Map` walks over all items deleted before it.
    if (this.#total <= this.maxBytes) return;
    for (const [slowest] of this.#unreadByClient) {
      if (this.#total <= this.maxBytes) return;
      this.setUnread(slowest, 0);
      slowest.disconnectSlowClient();
    }
  }

  /** Whether a client has unread replies, and has stopped reading them. */
  isStalled(recipient: Recipient): boolean {
    return this.#sweeps - (this.#unreadByClient.get(recipient)?.since ?? this.#sweeps) >= STALL_SWEEPS;
  }

  /** Called regularly. */
  sweep(): void {
    this.#sweeps += 1;
  }
}

/** Backpressure: a connection is not read while its client has this many characters unread. */
const MAX_UNSENT_CHARS = 1_048_576;
/**
 * A connection is not read any further in a turn of the event loop that has produced this many characters for it, so
 * that other clients get their turn.
 */
const MAX_CHARS_PER_TICK = 65_536;
/**
 * Replies of this many characters are written before the end of the turn, so that the client can already process them.
 */
const FLUSH_THRESHOLD_CHARS = 16_384;
/** The most characters of a long line that are written in one turn. */
const LONG_LINE_CHARS_PER_TICK = 524_288;
/** The size of the first piece of a turn, over all clients. It is smaller, since every client waits until then. */
const FIRST_FLUSH_THRESHOLD_CHARS = 8_192;

/** Decides for all connections of a server when replies are written before the end of the turn. */
export class FlushThreshold {
  #size = FIRST_FLUSH_THRESHOLD_CHARS;

  /** Whether waiting replies of this many characters should be written now. */
  shouldFlush(size: number): boolean {
    if (size < this.#size) return false;
    this.#size = FLUSH_THRESHOLD_CHARS;
    return true;
  }

  /** Called at the end of a turn. */
  reset(): void {
    this.#size = FIRST_FLUSH_THRESHOLD_CHARS;
  }
}

/** Writes the replies to one client. All replies of one turn of the event loop leave in a few writes. */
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
  /** The parts of a long line that have not been written, the next one last, and the replies behind that line. */
  #longLineParts: string[] = [];
  #afterLongLine = '';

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

  /** True while a part of a long line waits until the client has read the parts before it. */
  get isInLongLine(): boolean {
    return this.#longLineParts.length > 0;
  }

  /** How many parts of a long line wait. */
  get waitingParts(): number {
    return this.#longLineParts.length;
  }

  /** True when everything has been written. */
  get isFlushed(): boolean {
    return this.#buffered === '' && !this.isInLongLine;
  }

  /**
   * Adds a long line as parts, which other clients may share. Each part is written when the client has read enough of
   * the earlier ones. So the line takes little memory, and no turn takes long.
   */
  addLongLine(parts: readonly string[]): boolean {
    if (this.isInLongLine) return this.add(parts.join(''));
    const isFirst = this.#charsThisTick === 0;
    this.#charsThisTick += 1;
    this.#longLineParts = [...parts, '\n'].reverse();
    return isFirst;
  }

  /**
   * Adds a line. True if it is the first of this turn: then the caller must arrange a `flush` at the end of the turn.
   */
  add(line: string): boolean {
    const isFirst = this.#charsThisTick === 0;
    if (this.isInLongLine) {
      this.#afterLongLine += line;
      this.#afterLongLine += '\n';
      this.#charsThisTick += line.length + 1;
      return isFirst;
    }
    this.#buffered += line;
    this.#buffered += '\n';
    this.#charsThisTick += line.length + 1;
    if (this.#flushThreshold.shouldFlush(this.#buffered.length)) this.#write();
    return isFirst;
  }

  /** Writes the replies at the end of a turn. True if `flush` must be called again in the next turn. */
  flush(): boolean {
    this.#charsThisTick = 0;
    this.#flushThreshold.reset();
    this.#write();
    return this.isInLongLine && this.#writeLongLine();
  }

  /**
   * Writes some parts of a long line, and the replies behind it after the last part. True if more can be written in the
   * next turn.
   */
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
    this.#buffered = this.#afterLongLine;
    this.#afterLongLine = '';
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

  /** Updates how much the client has not read. */
  updateBacklog(): void {
    this.#unsentChars = this.#socket.writableLength;
    this.#backlog.setUnread(this.#recipient, this.#unsentChars);
  }
}
