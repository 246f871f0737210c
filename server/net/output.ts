import type { Socket } from 'node:net';
import { MAX_UNREAD_BYTES } from '../../src/wire/limits.ts';
import type { ConnectionFlow } from '../memory/connection-flow.ts';
import { ShortWrites } from './short-writes.ts';

/** For fairness, reading from a connection pauses once it has this much output in one event-loop iteration. */
const MAX_CHARS_PER_TICK = 65_536;
/** Output of this size is written before the iteration ends, so that the client can start processing it. */
const FLUSH_THRESHOLD_CHARS = 16_384;
const LONG_LINE_BYTES_PER_TICK = 524_288;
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

/** A line whose `tail`, which includes the newline, is already encoded. It may be sent to other clients too. */
export interface SplitLine {
  readonly head: string;
  readonly tail: Buffer;
}

/** Batches one client's replies into a few socket writes per event-loop iteration. */
export class ReplyWriter {
  readonly #socket: Socket;
  readonly #flow: ConnectionFlow;
  readonly #flushThreshold: FlushThreshold;
  readonly #shortWrites: ShortWrites;
  /** Replies that have not been written. */
  #buffered = '';
  #charsThisTick = 0;
  /** The unwritten parts of a long line, and the replies queued behind it. */
  #longLineParts: Iterator<string | Buffer> | undefined;
  readonly #repliesAfterLongLine: (string | Buffer)[] = [];

  /** `flushLater` is called when replies that were held back for a slow client can be written. */
  constructor(socket: Socket, flow: ConnectionFlow, flushThreshold: FlushThreshold, flushLater: () => void) {
    this.#shortWrites = new ShortWrites(socket, flushLater);
    this.#socket = socket;
    this.#flow = flow;
    this.#flushThreshold = flushThreshold;
  }

  /** True when the client should read some replies before this node reads more of its requests. */
  get isFull(): boolean {
    return this.#charsThisTick >= MAX_CHARS_PER_TICK || this.isBackedUp;
  }

  /** True when the client should read some replies before this node sends it more notifications. */
  get isBackedUp(): boolean {
    return this.isInLongLine || this.#buffered.length + this.#flow.unreadBytes >= MAX_UNREAD_BYTES;
  }

  /** True while parts of a long line are waiting for the client to read. */
  get isInLongLine(): boolean {
    return this.#longLineParts !== undefined;
  }

  get isFlushed(): boolean {
    return this.#buffered === '' && !this.isInLongLine;
  }

  /**
   * Adds a long line as parts, which are taken and written only as fast as the client reads. So
   * the line needs little memory and never blocks the event loop. Returns true if the caller must schedule a `flush`.
   */
  addLongLine(parts: Iterable<string | Buffer>): boolean {
    if (this.isInLongLine) return this.#addAfterLongLine([...parts, '\n']);
    const isFirst = this.#charsThisTick === 0;
    this.#charsThisTick += 1;
    this.#longLineParts = parts[Symbol.iterator]();
    return isFirst;
  }

  /** Returns true for the first line of this iteration, in which case the caller must schedule a `flush`. */
  add(line: string): boolean {
    if (this.isInLongLine) return this.#addAfterLongLine([`${line}\n`]);
    const isFirst = this.#charsThisTick === 0;
    this.#buffered += line;
    this.#buffered += '\n';
    this.#charsThisTick += line.length + 1;
    if (this.#flushThreshold.shouldFlush(this.#buffered.length)) this.#write();
    return isFirst;
  }

  /** Like `add`, but writes at once, with one system call and without copying the tail. */
  addSplitLine(line: SplitLine): boolean {
    if (this.isInLongLine) return this.#addAfterLongLine([line.head, line.tail]);
    const isFirst = this.#charsThisTick === 0;
    const { head, tail } = line;
    const text = this.#buffered + head;
    this.#buffered = '';
    this.#charsThisTick += head.length + tail.length;
    if (!this.#socket.writable) return isFirst;
    this.#socket.cork();
    this.#socket.write(Buffer.from(text));
    this.#socket.write(tail);
    this.#socket.uncork();
    this.#flow.countSocketOutput();
    return isFirst;
  }

  /** Bytes are not joined with the text, which would bring them onto the heap. */
  #addAfterLongLine(parts: readonly (string | Buffer)[]): boolean {
    const isFirst = this.#charsThisTick === 0;
    for (const part of parts) {
      this.#repliesAfterLongLine.push(part);
      this.#charsThisTick += part.length;
    }
    return isFirst;
  }

  /** Returns true if `flush` must be called again in the next iteration. */
  flush(): boolean {
    this.#charsThisTick = 0;
    this.#flushThreshold.reset();
    if (this.isInLongLine || this.#shortWrites.admit(this.#buffered.length)) this.#write();
    return this.isInLongLine && this.#writeLongLine();
  }

  /** Writes the next parts of a long line, then any queued replies. Returns true if more can be written right away. */
  #writeLongLine(): boolean {
    for (let size = 0; this.#longLineParts !== undefined;) {
      if (size >= LONG_LINE_BYTES_PER_TICK) return true;
      const step = this.#longLineParts.next();
      const part = step.done ? '\n' : step.value;
      size += part.length;
      if (step.done || !this.#socket.writable) this.#longLineParts = undefined;
      if (this.#socket.writable) this.#send(part);
      if (this.#flow.unreadBytes >= LONG_LINE_BYTES_PER_TICK && this.isInLongLine) return false; // the socket will emit `drain`
    }
    for (const part of this.#repliesAfterLongLine.splice(0)) {
      if (typeof part === 'string') this.#buffered += part;
      else {
        this.#write();
        if (this.#socket.writable) this.#send(part);
      }
    }
    this.#write();
    return false;
  }

  #write(): void {
    const text = this.#buffered;
    this.#buffered = '';
    if (text !== '' && this.#socket.writable) this.#send(text);
  }

  /**
   * Output that may queue up is converted to a buffer first. A socket would count a string in characters instead of
   * bytes, and would keep both the string and its encoding in memory.
   */
  #send(text: string | Buffer): void {
    const mayWait = text.length >= MAX_CHARS_PER_TICK || this.#flow.unreadBytes >= MAX_CHARS_PER_TICK;
    this.#socket.write(mayWait && typeof text === 'string' ? Buffer.from(text) : text);
    this.#flow.countSocketOutput();
  }
}
