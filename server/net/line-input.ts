import { isAscii, isUtf8 } from 'node:buffer';
import { Transform, type TransformCallback } from 'node:stream';
import { LONG_STRING_LENGTH } from '../../src/wire/json.ts';
import { TELNET_TIMING_MARK } from '../../src/wire/telnet.ts';
import type { Account } from '../memory/ledger.ts';
import { stringBytes } from '../memory/sizes.ts';

const NEWLINE = 0x0a;
const TIMING_MARK = Buffer.from(TELNET_TIMING_MARK, 'latin1');
const EMPTY_BUFFER = Buffer.alloc(0);
/** This many bytes of each partial line are exempt from the budget, so an exhausted budget rejects only long lines. */
const UNBUDGETED_BYTES = 16_384;
/** Lines are decoded about this many bytes at a time, so that the input of a paused connection stays outside the heap. */
const DECODED_BYTES = 1_024;

type Reservable = Pick<Account, 'reserve' | 'release'>;
type LinesListener = (lines: Buffer, isAsciiOnly: boolean) => void;

/** Why a connection's input is no longer accepted. */
export type InputFault = 'LINE_TOO_LONG' | 'BAD_ENCODING' | 'BUSY';

/**
 * Buffers bytes and emits only complete lines. The consumer therefore scans each byte once, however small the packets
 * are, and never sees a partial character.
 *
 * A line that is too long, is not UTF-8, or exceeds the budget sets `fault`. Earlier lines are still emitted; that
 * line and everything after it are dropped.
 */
export class LineBuffer {
  readonly #onLines: LinesListener;
  #maxLineBytes: number;
  /** The limit for a line that exceeds `#maxLineBytes`, given its start. */
  maxBytesOfLongLine: ((start: Buffer) => number) | undefined;
  #budget: Reservable | undefined;
  #reservedBytes = 0;
  #partialLine = EMPTY_BUFFER;
  partialBytes = 0;
  fault: InputFault | undefined;
  /** With `LINE_TOO_LONG`, the limit that applied to that line. */
  exceededLimit = 0;

  /** `maxLineBytes` excludes the newline. `budget` is shared by the partial lines of all connections. */
  constructor(onLines: LinesListener, maxLineBytes: number, budget?: Reservable) {
    this.#onLines = onLines;
    this.#maxLineBytes = maxLineBytes;
    this.#budget = budget;
  }

  /** The part of the partial line's memory that is exempt from the budget. */
  get unreservedBytes(): number {
    return this.#partialLine.length - this.#reservedBytes;
  }

  get partialLine(): Buffer {
    return this.#partialLine.subarray(0, this.partialBytes);
  }

  /** For peers: raises the line limit and exempts the connection from the budget. */
  trustSender(maxLineBytes: number): void {
    this.#budget?.release(this.#reservedBytes);
    this.#budget = undefined;
    this.maxBytesOfLongLine = undefined;
    this.#maxLineBytes = maxLineBytes;
  }

  receive(chunk: Buffer): void {
    if (this.fault !== undefined) return;
    // Most packets consist of whole lines.
    if (this.partialBytes === 0 && chunk[chunk.length - 1] === NEWLINE) {
      this.#validateAndEmit(chunk);
      return;
    }
    const firstLineEnd = chunk.indexOf(NEWLINE) + 1;
    if (firstLineEnd === 0) {
      this.#appendPartial(chunk);
      return;
    }
    // Only the buffered partial line is copied; the lines after it are emitted as a slice.
    const start = this.partialBytes > 0 ? firstLineEnd : 0;
    if (start > 0)
      this.#validateAndEmit(Buffer.concat([this.takePartial(), chunk.subarray(0, firstLineEnd)]));
    const end = chunk.lastIndexOf(NEWLINE) + 1;
    if (end > start && this.fault === undefined) this.#validateAndEmit(chunk.subarray(start, end));
    if (end < chunk.length && this.fault === undefined) this.#appendPartial(chunk.subarray(end));
  }

  /** Emits a final line that has no newline. */
  end(): void {
    if (this.fault === undefined && this.partialBytes > 0) this.#validateAndEmit(this.takePartial());
  }

  #appendPartial(bytes: Buffer): void {
    const length = this.partialBytes + bytes.length;
    const start = this.partialBytes > 0 ? this.partialLine : bytes;
    const limit = this.#limitOf(start, length);
    if (length > limit) this.#failAsTooLong(limit);
    else if (bytes.subarray(-TIMING_MARK.length).equals(TIMING_MARK)) this.#fail('BAD_ENCODING');
    else if (length > this.#partialLine.length && !this.#grow(length, limit)) this.#fail('BUSY');
    else {
      bytes.copy(this.#partialLine, this.partialBytes);
      this.partialBytes = length;
    }
  }

  #limitOf(start: Buffer, length: number): number {
    return (length > this.#maxLineBytes && this.maxBytesOfLongLine?.(start)) || this.#maxLineBytes;
  }

  /**
   * Doubles the buffer, so that each byte is copied only a few times. The buffer is allocated outside Node's buffer
   * pool, since a slice would keep the whole pool in memory.
   */
  #grow(length: number, limit: number): boolean {
    const size = Math.max(length, Math.min(this.#partialLine.length * 2, limit));
    const reservedBytes = Math.max(0, size - UNBUDGETED_BYTES);
    if (this.#budget?.reserve(reservedBytes - this.#reservedBytes) === false) return false;
    this.#reservedBytes = reservedBytes;
    const larger = Buffer.allocUnsafeSlow(size);
    this.#partialLine.copy(larger, 0, 0, this.partialBytes);
    this.#partialLine = larger;
    return true;
  }

  takePartial(): Buffer {
    const bytes = this.partialLine;
    this.#budget?.release(this.#reservedBytes);
    this.#reservedBytes = 0;
    this.#partialLine = EMPTY_BUFFER;
    this.partialBytes = 0;
    return bytes;
  }

  #validateAndEmit(lines: Buffer): void {
    const isAsciiOnly = isAscii(lines);
    if (lines.length <= this.#maxLineBytes && (isAsciiOnly || isUtf8(lines)))
      this.#onLines(lines, isAsciiOnly);
    else this.#emitValidLines(lines);
  }

  /** Emits the lines before the first invalid one. */
  #emitValidLines(lines: Buffer): void {
    for (let start = 0; start < lines.length;) {
      const newline = lines.indexOf(NEWLINE, start);
      const end = newline === -1 ? lines.length : newline;
      const limit = this.#limitOf(lines.subarray(start, end), end - start);
      if (end - start > limit) this.#failAsTooLong(limit);
      else if (!isUtf8(lines.subarray(start, end))) this.#fail('BAD_ENCODING');
      if (this.fault !== undefined) return;
      const line = lines.subarray(start, end + 1);
      this.#onLines(line, isAscii(line));
      start = end + 1;
    }
  }

  #failAsTooLong(limit: number): void {
    this.exceededLimit = limit;
    this.#fail('LINE_TOO_LONG');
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

export interface LineHandler {
  /** `bytes` is the raw line with its newline. It is only passed for long ASCII lines from a trusted sender. */
  onLine(line: string, bytes?: Buffer): void;
  /** Called when the input has ended or has a `fault`, after all earlier lines were handled. */
  onEnd(): void;
}

/**
 * Splits a connection's input into lines, and can pause between any two of them. Piping `WholeLineStream` into split2
 * would take less code, but would cost a sixth of the time per read when clients do not pipeline their requests.
 */
export class LineInput {
  readonly #source: PausableSource;
  #handler: LineHandler;
  readonly #buffer: LineBuffer;
  /** Complete lines that have yet to be decoded: the rest of one packet, since a paused source sends no more. */
  readonly #undecoded: { readonly lines: Buffer; readonly isAsciiOnly: boolean; start: number }[] = [];
  /** The decoded lines, which precede those in `#undecoded`. */
  #text = '';
  /** The same lines as bytes, if the sender is trusted and each character is one byte. */
  #bytes: Buffer | undefined;
  #isTrusted = false;
  /** The index in `#text` of the first line that was not handled. */
  #offset = 0;
  /** No line is handled until `resume`. */
  isPaused = false;
  #isSourceEnded = false;
  #isEnded = false;
  /** When `hasTimedOut` first found a partial line that has not grown since. */
  #silentSince: number | undefined;

  /** `maxLineBytes` excludes the newline. `budget` is shared by the partial lines of all connections. */
  constructor(source: PausableSource, handler: LineHandler, maxLineBytes: number, budget: Reservable) {
    this.#source = source;
    this.#handler = handler;
    this.#buffer = new LineBuffer(this.#onLines, maxLineBytes, budget);
  }

  /** Lets lines exceed `maxLineBytes`, up to a limit that depends on how they start. */
  allowLongLines(maxBytesOf: (start: Buffer) => number): void {
    this.#buffer.maxBytesOfLongLine = maxBytesOf;
  }

  get fault(): InputFault | undefined {
    return this.#buffer.fault;
  }

  get exceededLimit(): number {
    return this.#buffer.exceededLimit;
  }

  /** The memory of unprocessed input that is not reserved in the budget. */
  get unreservedBytes(): number {
    let bytes = this.#buffer.unreservedBytes + (this.#text === '' ? 0 : stringBytes(this.#text));
    for (const { lines } of this.#undecoded) bytes += lines.length;
    return bytes;
  }

  /** Called periodically. Whether the sender has stopped in the middle of a line. Time spent paused does not count. */
  hasTimedOut(now: number, timeoutMs: number): boolean {
    this.#silentSince =
      this.#buffer.partialBytes === 0 || this.isPaused ? undefined : (this.#silentSince ?? now);
    return now - (this.#silentSince ?? now) >= timeoutMs;
  }

  /** For peers: raises the line limit, exempts the connection from the budget, and passes later lines to `handler`. */
  trustSender(maxLineBytes: number, handler = this.#handler): void {
    this.#handler = handler;
    this.#isTrusted = true;
    this.#buffer.trustSender(maxLineBytes);
  }

  receive(chunk: Buffer): void {
    this.#silentSince = undefined;
    this.#buffer.receive(chunk);
    if (this.#buffer.fault === undefined) return;
    this.#isSourceEnded = true;
    this.#endIfDone();
  }

  end(): void {
    // A client may omit its last newline. A peer never does, so its connection was cut within the line.
    if (this.#isTrusted) this.#buffer.takePartial();
    else this.#buffer.end();
    this.#isSourceEnded = true;
    this.#endIfDone();
  }

  /** Takes effect immediately, even for lines that have already been received. */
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
    this.#undecoded.length = 0;
    this.#dropText();
    this.#isEnded = true;
  }

  readonly #onLines = (lines: Buffer, isAsciiOnly: boolean): void => {
    if (this.#isEnded) return;
    this.#undecoded.push({ lines, isAsciiOnly, start: 0 });
    this.#dispatchLines();
  };

  /** Returns false if there are no more lines. */
  #decodeLines(): boolean {
    const [next] = this.#undecoded;
    if (next === undefined) return false;
    const { lines, isAsciiOnly, start } = next;
    const end = endOfLinesToDecode(lines, start);
    // Most lines are ASCII, and Node decodes that faster as latin1 than as UTF-8.
    this.#text = lines.toString(isAsciiOnly ? 'latin1' : 'utf8', start, end);
    this.#bytes = this.#isTrusted && isAsciiOnly ? lines.subarray(start, end) : undefined;
    next.start = end;
    if (end === lines.length) this.#undecoded.shift();
    return true;
  }

  #dispatchLines(): void {
    while (!this.isPaused && (this.#text !== '' || this.#decodeLines())) {
      const newline = this.#text.indexOf('\n', this.#offset);
      const end = newline === -1 ? this.#text.length : newline;
      const line = this.#text.slice(this.#offset, end);
      const isLong = line.length >= LONG_STRING_LENGTH && newline !== -1;
      const bytes = isLong ? this.#bytes?.subarray(this.#offset, end + 1) : undefined;
      this.#offset = end + 1;
      if (this.#offset >= this.#text.length) this.#dropText();
      this.#handler.onLine(line, bytes);
    }
  }

  #dropText(): void {
    this.#text = '';
    this.#bytes = undefined;
    this.#offset = 0;
  }

  #endIfDone(): void {
    if (!this.#isSourceEnded || this.#isEnded || this.isPaused) return;
    if (this.#text !== '' || this.#undecoded.length > 0) return;
    this.#isEnded = true;
    this.#handler.onEnd();
  }
}

/**
 * Where the next batch of lines ends. A line longer than `DECODED_BYTES` is a batch of its own. Otherwise it would wait
 * on the heap if an earlier line of its batch paused the connection.
 */
function endOfLinesToDecode(lines: Buffer, start: number): number {
  if (lines.length - start <= DECODED_BYTES) return lines.length;
  const end = lines.lastIndexOf(NEWLINE, start + DECODED_BYTES) + 1;
  return end > start ? end : lines.indexOf(NEWLINE, start + DECODED_BYTES) + 1 || lines.length;
}

/** A `LineBuffer` as a stream, to be piped into split2. It ends after the last line before a fault. */
export class WholeLineStream extends Transform {
  readonly #buffer: LineBuffer;

  /** `maxLineBytes` excludes the newline. */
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
