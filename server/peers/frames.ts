import type { Account } from '../memory/ledger.ts';
import type { Frame } from '../ports/transport.ts';

const MAX_FRAME_LINES = 65_536;
/**
 * The only limit on the size of a message between nodes. It admits every entry that a log may contain: with their
 * schema violations, those of version 0.5.0 reach 25 MB.
 */
export const MAX_PEER_MESSAGE_BYTES = 33_554_432;

/** Serialises a frame without the final newline. The first line is the header, which counts the lines that follow. */
export function frameText({ header, lines, text }: Frame): string {
  if (lines.length === 0) return JSON.stringify(header);
  return `${headerText(header, lines.length)}\n${text ?? lines.join('\n')}`;
}

function headerText(header: Frame['header'], lines: number): string {
  return JSON.stringify({ lines, ...header });
}

/** A string without the final newline, or a list of chunks if the frame has long lines. */
export type EncodedFrame = string | readonly (string | Uint8Array)[];

export function encodeFrame(frame: Frame): EncodedFrame {
  const { header, bytes } = frame;
  return bytes === undefined ? frameText(frame) : [`${headerText(header, bytes.length)}\n`, ...bytes];
}

export interface ReceivedFrame extends Pick<Frame, 'header' | 'lines'> {
  /** The raw bytes of long ASCII lines, including their newlines. */
  readonly received?: readonly (Buffer | undefined)[];
}

export class FrameReader {
  readonly #account: Account | undefined;
  #header: Frame['header'] | undefined;
  #expectedLines = 0;
  #lines: string[] = [];
  #bytes: (Buffer | undefined)[] | undefined;
  #frameBytes = 0;

  /** The lines of an incomplete frame are charged to `account`. */
  constructor(account?: Account) {
    this.#account = account;
  }

  /**
   * Returns the frame if this line completes it, and throws if the line is invalid. `bytes` is the raw line with its
   * newline, passed only for long ASCII lines.
   */
  add(line: string, bytes?: Buffer): ReceivedFrame | undefined {
    if (this.#header === undefined) this.#readHeader(line);
    else {
      if (bytes !== undefined) {
        this.#bytes ??= [];
        this.#bytes[this.#lines.length] = bytes;
      }
      this.#lines.push(line);
      const size = bytes?.length ?? Buffer.byteLength(line);
      this.#frameBytes += size;
      this.#account?.charge(size);
      if (this.#frameBytes > MAX_PEER_MESSAGE_BYTES) throw new Error('frame too large');
    }
    if (this.#header === undefined || this.#lines.length < this.#expectedLines) return undefined;
    const frame = { header: this.#header, lines: this.#lines, ...(this.#bytes && { received: this.#bytes }) };
    this.clear();
    return frame;
  }

  clear(): void {
    this.#account?.release(this.#frameBytes);
    this.#header = undefined;
    this.#lines = [];
    this.#bytes = undefined;
    this.#frameBytes = 0;
  }

  #readHeader(line: string): void {
    const parsed: unknown = JSON.parse(line);
    if (typeof parsed !== 'object' || parsed === null) throw new Error('frame header must be an object');
    // Most frames are only a header, which then needs no copy.
    if (!('lines' in parsed)) {
      this.#expectedLines = 0;
      this.#header = parsed as Frame['header'];
      return;
    }
    const { lines, ...fields } = parsed;
    this.#expectedLines = Number(lines);
    if (!(this.#expectedLines >= 0 && this.#expectedLines <= MAX_FRAME_LINES))
      throw new Error('too many lines in frame');
    this.#header = fields;
  }
}
