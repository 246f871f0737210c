import type { Frame } from '../ports/transport.ts';

/** The most lines that one message may have after its header. */
const MAX_FRAME_LINES = 65_536;
/** The most characters of one message. A leader's batches are far smaller, unless an entry has the maximum length. */
const MAX_FRAME_CHARS = 8_388_608;

/** A frame as lines, without the last newline. The first line is the header, which says how many lines follow. */
export function frameText({ header, lines, text }: Frame): string {
  if (lines.length === 0) return JSON.stringify(header);
  return `${headerText(header, lines.length)}\n${text ?? lines.join('\n')}`;
}

function headerText(header: Frame['header'], lines: number): string {
  return JSON.stringify({ lines, ...header });
}

/** A frame as it is written to a socket: as text without the last newline, or in pieces if it has long lines. */
export type EncodedFrame = string | readonly (string | Uint8Array)[];

export function encodeFrame(frame: Frame): EncodedFrame {
  const { bytes } = frame;
  return bytes === undefined ? frameText(frame) : [`${headerText(frame.header, bytes.length)}\n`, ...bytes];
}

/** A frame that has arrived. */
export interface ReceivedFrame extends Pick<Frame, 'header' | 'lines'> {
  /** The lines with their newlines, where they are long and have only ASCII. */
  readonly received?: readonly (Buffer | undefined)[];
}

/** Reads frames from lines. */
export class FrameReader {
  #header: Frame['header'] | undefined;
  #expectedLines = 0;
  #lines: string[] = [];
  #bytes: (Buffer | undefined)[] | undefined;
  #size = 0;

  /**
   * Adds a line. `bytes`: the same line with its newline, if it is long and has only ASCII. Returns the frame if this was its
   * last line, otherwise undefined. Throws if the line is invalid.
   */
  add(line: string, bytes?: Buffer): ReceivedFrame | undefined {
    if (this.#header === undefined) this.#readHeader(line);
    else {
      if (bytes !== undefined) {
        this.#bytes ??= [];
        this.#bytes[this.#lines.length] = bytes;
      }
      this.#lines.push(line);
    }
    this.#size += line.length;
    if (this.#size > MAX_FRAME_CHARS) throw new Error('too large for one message');
    if (this.#header === undefined || this.#lines.length < this.#expectedLines) return undefined;
    const frame = { header: this.#header, lines: this.#lines, ...(this.#bytes && { received: this.#bytes }) };
    this.#header = undefined;
    this.#lines = [];
    this.#bytes = undefined;
    this.#size = 0;
    return frame;
  }

  #readHeader(line: string): void {
    const parsed: unknown = JSON.parse(line);
    if (typeof parsed !== 'object' || parsed === null) throw new Error('a header is an object');
    const { lines = 0, ...fields } = parsed as Readonly<Record<string, unknown>>;
    this.#expectedLines = Number(lines);
    if (!(this.#expectedLines >= 0 && this.#expectedLines <= MAX_FRAME_LINES))
      throw new Error('too many lines for one message');
    this.#header = fields;
  }
}
