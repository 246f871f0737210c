import { isAscii, isUtf8 } from 'node:buffer';
import { Transform, type TransformCallback } from 'node:stream';
import { LONG_TEXT } from '../wire/text.ts';
import type { Reservable } from './client-limits.ts';

const NEWLINE = 0x0a;
const NOTHING = Buffer.alloc(0);
/**
 * Bytes of each half-received line that do not count into the budget. So only long lines are refused when the budget is
 * used up.
 */
const FREE = 16_384;

/** Why no more input of a sender is handled. */
export type Fault = 'LINE_TOO_LONG' | 'BAD_ENCODING' | 'BUSY';

/**
 * Collects bytes, and passes on whole lines only. So the code that splits the lines sees each byte once, however small
 * the packets are, and never half a character.
 *
 * A line that is too long, is not UTF-8, or exceeds the budget is a fault. The lines before it are passed on. It and
 * everything after it are dropped.
 */
export class LineBuffer {
  readonly #handOn: (lines: Buffer) => void;
  #limit: number;
  #budget: Reservable | undefined;
  #taken = 0;
  #held = NOTHING;
  /** Bytes of the half-received line. */
  partial = 0;
  /** Set when no more input is accepted. */
  fault: Fault | undefined;

  /** `limit`: the most bytes of a line, without its newline. `budget`: the memory that half-received lines share. */
  constructor(handOn: (lines: Buffer) => void, limit: number, budget?: Reservable) {
    this.#handOn = handOn;
    this.#limit = limit;
    this.#budget = budget;
  }

  /** The size of the buffer for the half-received line. */
  get capacity(): number {
    return this.#held.length;
  }

  /** Allows lines of `limit` bytes from now on, outside the budget: the sender is another node. */
  trust(limit: number): void {
    this.#budget?.release(this.#taken);
    this.#budget = undefined;
    this.#limit = limit;
  }

  receive(chunk: Buffer): void {
    if (this.fault !== undefined) return;
    const first = chunk.indexOf(NEWLINE) + 1;
    if (first === 0) {
      this.#hold(chunk);
      return;
    }
    // Only the half-received line is copied. The lines after it are passed on without a copy.
    const start = this.partial > 0 ? first : 0;
    if (start > 0) this.#check(Buffer.concat([this.clear(), chunk.subarray(0, first)]));
    const end = chunk.lastIndexOf(NEWLINE) + 1;
    if (end > start && this.fault === undefined) this.#check(chunk.subarray(start, end));
    if (end < chunk.length && this.fault === undefined) this.#hold(chunk.subarray(end));
  }

  /** The input has ended. A last line without a newline counts, too. */
  end(): void {
    if (this.fault === undefined && this.partial > 0) this.#check(this.clear());
  }

  #hold(bytes: Buffer): void {
    const length = this.partial + bytes.length;
    if (length > this.#limit) this.#fail('LINE_TOO_LONG');
    else if (length > this.#held.length && !this.#grow(length)) this.#fail('BUSY');
    else {
      bytes.copy(this.#held, this.partial);
      this.partial = length;
    }
  }

  /** Makes room for a line of this length. The buffer doubles, so that each byte is copied only a few times. */
  #grow(length: number): boolean {
    const size = Math.max(length, Math.min(this.#held.length * 2, this.#limit));
    const taken = Math.max(0, size - FREE);
    if (this.#budget?.reserve(taken - this.#taken) === false) return false;
    this.#taken = taken;
    const larger = Buffer.allocUnsafe(size);
    this.#held.copy(larger, 0, 0, this.partial);
    this.#held = larger;
    return true;
  }

  /** Removes the half-received line, and returns it. */
  clear(): Buffer {
    const bytes = this.#held.subarray(0, this.partial);
    this.#budget?.release(this.#taken);
    this.#taken = 0;
    this.#held = NOTHING;
    this.partial = 0;
    return bytes;
  }

  #check(lines: Buffer): void {
    if (lines.length <= this.#limit && isUtf8(lines)) this.#handOn(lines);
    else this.#handOnGood(lines);
  }

  /** Passes on the lines before the first bad one. */
  #handOnGood(lines: Buffer): void {
    for (let start = 0; start < lines.length; ) {
      const newline = lines.indexOf(NEWLINE, start);
      const end = newline === -1 ? lines.length : newline;
      const isLong = end - start > this.#limit;
      if (isLong || !isUtf8(lines.subarray(start, end))) {
        this.#fail(isLong ? 'LINE_TOO_LONG' : 'BAD_ENCODING');
        return;
      }
      this.#handOn(lines.subarray(start, end + 1));
      start = end + 1;
    }
  }

  #fail(fault: Fault): void {
    this.fault = fault;
    this.clear();
  }
}

/** The part of a socket that a `LineInput` uses. */
interface Source {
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
 * Splits the input of a connection into lines, and can be paused between any two of them. `WholeLines` and split2 would
 * do the same in less code, but streams cost a sixth of the time of a read when each client has one pending request.
 */
export class LineInput {
  readonly #source: Source;
  readonly #handler: LineHandler;
  readonly #buffer: LineBuffer;
  /** Whole lines that were received. */
  #text = '';
  /** The same lines as bytes, if the sender is trusted and each character is one byte. */
  #bytes: Buffer | undefined;
  #isTrusted = false;
  /** The index in `#text` of the first line that was not handled. */
  #at = 0;
  /** No line is handled until `resume`. */
  isPaused = false;
  /** No more input comes. */
  #isEnding = false;
  #isEnded = false;

  /** `limit`: the most bytes of a line, without its newline. `budget`: the memory that half-received lines share. */
  constructor(source: Source, handler: LineHandler, limit: number, budget: Reservable) {
    this.#source = source;
    this.#handler = handler;
    this.#buffer = new LineBuffer(this.#add, limit, budget);
  }

  get fault(): Fault | undefined {
    return this.#buffer.fault;
  }

  /** Bytes of the half-received line. */
  get partial(): number {
    return this.#buffer.partial;
  }

  /** The memory of the input that was not handled. */
  get heldBytes(): number {
    return this.#buffer.capacity + this.#text.length;
  }

  /** Allows lines of `limit` bytes from now on, outside the budget: the sender is another node. */
  trust(limit: number): void {
    this.#isTrusted = true;
    this.#buffer.trust(limit);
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
      this.#handOn();
      this.#endIfDone();
      if (!this.isPaused) this.#source.resume();
    });
  }

  /** Drops all lines that were not handled. */
  destroy(): void {
    this.#buffer.clear();
    this.#text = '';
    this.#bytes = undefined;
    this.#at = 0;
    this.#isEnded = true;
  }

  /** Lines are handled before more are added, so `#text` never holds more than the rest of one packet. */
  readonly #add = (lines: Buffer): void => {
    if (this.#isEnded) return;
    // Most lines are ASCII, and Node decodes that faster as latin1 than as UTF-8.
    const isPlain = isAscii(lines);
    const text = lines.toString(isPlain ? 'latin1' : 'utf8');
    const rest = this.#text.slice(this.#at);
    this.#text = rest + text;
    this.#bytes = this.#isTrusted && isPlain && rest === '' ? lines : undefined;
    this.#at = 0;
    this.#handOn();
  };

  #handOn(): void {
    while (!this.isPaused && this.#at < this.#text.length) {
      const newline = this.#text.indexOf('\n', this.#at);
      const end = newline === -1 ? this.#text.length : newline;
      const line = this.#text.slice(this.#at, end);
      const isLong = line.length >= LONG_TEXT && newline !== -1;
      const bytes = isLong ? this.#bytes?.subarray(this.#at, end + 1) : undefined;
      this.#at = end + 1;
      this.#handler.onLine(line, bytes);
    }
    if (this.#at < this.#text.length) return;
    this.#text = '';
    this.#bytes = undefined;
    this.#at = 0;
  }

  #endIfDone(): void {
    if (!this.#isEnding || this.#isEnded || this.isPaused || this.#text !== '') return;
    this.#isEnded = true;
    this.#handler.onEnd();
  }
}

/** A `LineBuffer` as a stream, to be piped into split2. It ends after the last line before a fault. */
export class WholeLines extends Transform {
  readonly #buffer: LineBuffer;

  /** `limit`: the most bytes of a line, without its newline. */
  constructor(limit: number) {
    super();
    this.#buffer = new LineBuffer(lines => this.push(lines), limit);
  }

  get fault(): Fault | undefined {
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
