import { isAscii, isUtf8 } from 'node:buffer';
import { Transform, type TransformCallback } from 'node:stream';
import { LONG_STRING_LENGTH } from '../wire/text.ts';
import type { Reservable } from './client-limits.ts';

const NEWLINE = 0x0a;
const EMPTY_BUFFER = Buffer.alloc(0);
/**
 * Bytes of each half-received line that do not count into the budget. So only long lines are refused when the budget is
 * used up.
 */
const UNBUDGETED_BYTES = 16_384;

/** Why no more input of a sender is handled. */
export type InputFault = 'LINE_TOO_LONG' | 'BAD_ENCODING' | 'BUSY';

/**
 * Collects bytes, and passes on whole lines only. So the code that splits the lines sees each byte once, however small
 * the packets are, and never half a character.
 *
 * A line that is too long, is not UTF-8, or exceeds the budget is a fault. The lines before it are passed on. It and
 * everything after it are dropped.
 */
export class LineBuffer {
  readonly #onLines: (lines: Buffer) => void;
  #maxLineBytes: number;
  #budget: Reservable | undefined;
  #reservedBytes = 0;
  #partialLine = EMPTY_BUFFER;
  /** Bytes of the half-received line. */
  partialBytes = 0;
  /** Set when no more input is accepted. */
  fault: InputFault | undefined;

  /** `limit`: the most bytes of a line, without its newline. `budget`: the memory that half-received lines share. */
  constructor(onLines: (lines: Buffer) => void, maxLineBytes: number, budget?: Reservable) {
    this.#onLines = onLines;
    this.#maxLineBytes = maxLineBytes;
    this.#budget = budget;
  }

  /** The size of the buffer for the half-received line. */
  get capacity(): number {
    return this.#partialLine.length;
  }

  /** Allows lines of `limit` bytes from now on, outside the budget: the sender is another node. */
  trustSender(maxLineBytes: number): void {
    this.#budget?.release(this.#reservedBytes);
    this.#budget = undefined;
    this.#maxLineBytes = maxLineBytes;
  }

  receive(chunk: Buffer): void {
    if (this.fault !== undefined) return;
    const firstLineEnd = chunk.indexOf(NEWLINE) + 1;
    if (firstLineEnd === 0) {
      this.#appendPartial(chunk);
      return;
    }
    // Only the half-received line is copied. The lines after it are passed on without a copy.
    const start = this.partialBytes > 0 ? firstLineEnd : 0;
    if (start > 0)
      this.#validateAndEmit(Buffer.concat([this.takePartial(), chunk.subarray(0, firstLineEnd)]));
    const end = chunk.lastIndexOf(NEWLINE) + 1;
    if (end > start && this.fault === undefined) this.#validateAndEmit(chunk.subarray(start, end));
    if (end < chunk.length && this.fault === undefined) this.#appendPartial(chunk.subarray(end));
  }

  /** The input has ended. A last line without a newline counts, too. */
  end(): void {
    if (this.fault === undefined && this.partialBytes > 0) this.#validateAndEmit(this.takePartial());
  }

  #appendPartial(bytes: Buffer): void {
    const length = this.partialBytes + bytes.length;
    if (length > this.#maxLineBytes) this.#fail('LINE_TOO_LONG');
    else if (length > this.#partialLine.length && !this.#grow(length)) this.#fail('BUSY');
    else {
      bytes.copy(this.#partialLine, this.partialBytes);
      this.partialBytes = length;
    }
  }

  /** Makes room for a line of this length. The buffer doubles, so that each byte is copied only a few times. */
  #grow(length: number): boolean {
    const size = Math.max(length, Math.min(this.#partialLine.length * 2, this.#maxLineBytes));
    const reservedBytes = Math.max(0, size - UNBUDGETED_BYTES);
    if (this.#budget?.reserve(reservedBytes - this.#reservedBytes) === false) return false;
    this.#reservedBytes = reservedBytes;
    const larger = Buffer.allocUnsafe(size);
    this.#partialLine.copy(larger, 0, 0, this.partialBytes);
    this.#partialLine = larger;
    return true;
  }

  /** Removes the half-received line, and returns it. */
  takePartial(): Buffer {
    const bytes = this.#partialLine.subarray(0, this.partialBytes);
    this.#budget?.release(this.#reservedBytes);
    this.#reservedBytes = 0;
    this.#partialLine = EMPTY_BUFFER;
    this.partialBytes = 0;
    return bytes;
  }

  #validateAndEmit(lines: Buffer): void {
    if (lines.length <= this.#maxLineBytes && isUtf8(lines)) this.#onLines(lines);
    else this.#emitValidLines(lines);
  }

  /** Passes on the lines before the first bad one. */
  #emitValidLines(lines: Buffer): void {
    for (let start = 0; start < lines.length; ) {
      const newline = lines.indexOf(NEWLINE, start);
      const end = newline === -1 ? lines.length : newline;
      const isLong = end - start > this.#maxLineBytes;
      if (isLong || !isUtf8(lines.subarray(start, end))) {
        this.#fail(isLong ? 'LINE_TOO_LONG' : 'BAD_ENCODING');
        return;
      }
      this.#onLines(lines.subarray(start, end + 1));
      start = end + 1;
    }
  }

  #fail(fault: InputFault): void {
    this.fault = fault;
    this.takePartial();
  }
}

/** The part of a socket that a `LineInput` uses. */
interface PausableSource {
  pause(): void;
  resume(): void;
}

/** Handles the lines of a `LineInput`. */
export interface LineHandler {
  /** `bytes`: the line with its newline, if it is long, has only ASCII, and comes from a trusted sender. */
  onLine(line: string, bytes?: Buffer): void;
  /** The input has ended, or has a `fault`. All lines before were handled. */
  onEnd(): void;
}

/**
 * Splits the input of a connection into lines, and can be paused between any two of them. `WholeLineStream` and split2 would
 * do the same in less code, but streams cost a sixth of the time of a read when each client has one pending request.
 */
export class LineInput {
  readonly #source: PausableSource;
  readonly #handler: LineHandler;
  readonly #buffer: LineBuffer;
  /** Whole lines that were received. */
  #text = '';
  /** The same lines as bytes, if the sender is trusted and each character is one byte. */
  #bytes: Buffer | undefined;
  #isTrusted = false;
  /** The index in `#text` of the first line that was not handled. */
  #offset = 0;
  /** No line is handled until `resume`. */
  isPaused = false;
  /** No more input comes. */
  #isEnding = false;
  #isEnded = false;

  /** `limit`: the most bytes of a line, without its newline. `budget`: the memory that half-received lines share. */
  constructor(source: PausableSource, handler: LineHandler, maxLineBytes: number, budget: Reservable) {
    this.#source = source;
    this.#handler = handler;
    this.#buffer = new LineBuffer(this.#onLines, maxLineBytes, budget);
  }

  get fault(): InputFault | undefined {
    return this.#buffer.fault;
  }

  /** Bytes of the half-received line. */
  get partialBytes(): number {
    return this.#buffer.partialBytes;
  }

  /** The memory of the input that was not handled. */
  get heldBytes(): number {
    return this.#buffer.capacity + this.#text.length;
  }

  /** Allows lines of `limit` bytes from now on, outside the budget: the sender is another node. */
  trustSender(maxLineBytes: number): void {
    this.#isTrusted = true;
    this.#buffer.trustSender(maxLineBytes);
  }

  receive(chunk: Buffer): void {
    this.#buffer.receive(chunk);
    if (this.#buffer.fault === undefined) return;
    this.#isEnding = true;
    this.#endIfDone();
  }

  /** The input has ended. */
  end(): void {
    this.#buffer.end();
    this.#isEnding = true;
    this.#endIfDone();
  }

  /** Handles no further line until `resume`, not even one that was received. */
  pause(): void {
    if (this.isPaused) return;
    this.isPaused = true;
    this.#source.pause();
  }

  /** Continues in the next tick, so that the caller can finish first. */
  resume(): void {
    if (!this.isPaused) return;
    this.isPaused = false;
    process.nextTick(() => {
      this.#dispatchLines();
      this.#endIfDone();
      if (!this.isPaused) this.#source.resume();
    });
  }

  /** Drops all lines that were not handled. */
  destroy(): void {
    this.#buffer.takePartial();
    this.#text = '';
    this.#bytes = undefined;
    this.#offset = 0;
    this.#isEnded = true;
  }

  /** Lines are handled before more are added, so `#text` never holds more than the rest of one packet. */
  readonly #onLines = (lines: Buffer): void => {
    if (this.#isEnded) return;
    // Most lines are ASCII, and Node decodes that faster as latin1 than as UTF-8.
    const isAsciiOnly = isAscii(lines);
    const text = lines.toString(isAsciiOnly ? 'latin1' : 'utf8');
    const rest = this.#text.slice(this.#offset);
    this.#text = rest + text;
    this.#bytes = this.#isTrusted && isAsciiOnly && rest === '' ? lines : undefined;
    this.#offset = 0;
    this.#dispatchLines();
  };

  #dispatchLines(): void {
    while (!this.isPaused && this.#offset < this.#text.length) {
      const newline = this.#text.indexOf('\n', this.#offset);
      const end = newline === -1 ? this.#text.length : newline;
      const line = this.#text.slice(this.#offset, end);
      const isLong = line.length >= LONG_STRING_LENGTH && newline !== -1;
      const bytes = isLong ? this.#bytes?.subarray(this.#offset, end + 1) : undefined;
      this.#offset = end + 1;
      this.#handler.onLine(line, bytes);
    }
    if (this.#offset < this.#text.length) return;
    this.#text = '';
    this.#bytes = undefined;
    this.#offset = 0;
  }

  #endIfDone(): void {
    if (!this.#isEnding || this.#isEnded || this.isPaused || this.#text !== '') return;
    this.#isEnded = true;
    this.#handler.onEnd();
  }
}

/** A `LineBuffer` as a stream, to be piped into split2. It ends after the last line before a fault. */
export class WholeLineStream extends Transform {
  readonly #buffer: LineBuffer;

  /** `limit`: the most bytes of a line, without its newline. */
  constructor(maxLineBytes: number) {
    super();
    this.#buffer = new LineBuffer(lines => this.push(lines), maxLineBytes);
  }

  get fault(): InputFault | undefined {
    return this.#buffer.fault;
  }

  override _transform(chunk: Buffer, _encoding: BufferEncoding, done: TransformCallback): void {
    this.#buffer.receive(chunk);
    if (this.fault !== undefined) this.push(null);
    done();
  }

  override _flush(done: TransformCallback): void {
    this.#buffer.end();
    done();
  }
}
