import { connect, type Socket } from 'node:net';
import { onDeadline } from '../../sim/deadline.ts';
import { parseAddress } from '../../src/wire/address.ts';
import { excerpt, Violation } from './violation.ts';

/** Ten times the contract's limit. Beyond it, the program is sending something other than lines. */
const MAX_UNREAD_LENGTH = 1_000_000;

/** A reply of the program, or a stand-in if there was none. */
export interface Reply {
  readonly ok: boolean;
  /** Set if `ok` is false: the rejection, or why there was no reply. */
  readonly problem?: string;
  /** The line as it was received; undefined if there was no reply. */
  readonly line?: string;
  /** Whether the program sent something, but no newline. */
  readonly isIncomplete?: boolean;
  readonly fields: Readonly<Record<string, unknown>>;
}

/** A client connection to a program that may send anything. Network errors are results here, not exceptions. */
export class Connection {
  readonly #node: string;
  readonly #socket: Socket;
  #unread = '';
  #closeReason: string | undefined;
  #onChange = () => {};

  constructor(node: string, address: string) {
    this.#node = node;
    this.#socket = connect({ ...parseAddress(address), noDelay: true }).setEncoding('utf8');
    this.#socket.on('data', (text: string) => {
      this.#unread += text;
      if (this.#unread.length > MAX_UNREAD_LENGTH) this.close();
      this.#onChange();
    });
    this.#socket.on('error', ({ code }: NodeJS.ErrnoException) => {
      this.#closeReason ??= code === 'ECONNREFUSED' ? 'connection refused' : `connection failed with ${code}`;
    });
    this.#socket.on('close', () => {
      this.#closeReason ??= 'connection closed without a reply';
      this.#onChange();
    });
  }

  get isOpen(): boolean {
    return !this.#socket.destroyed;
  }

  send(bytes: string | Uint8Array): void {
    this.#socket.write(bytes);
  }

  /** Sends a line, and waits for its reply. All earlier replies must have been received. */
  request(line: string, timeoutMs: number): Promise<Reply> {
    if (this.#unread.trim() !== '')
      throw this.#violation(
        `sent ${JSON.stringify(excerpt(this.#unread))}, but no request was waiting for a reply`,
      );
    this.send(`${line}\n`);
    return this.receive(line, timeoutMs);
  }

  /** Waits for the next reply. If there is none, the connection is closed. `request` is for error messages. */
  async receive(request: string, timeoutMs: number): Promise<Reply> {
    const hasLine = () => this.#unread.includes('\n');
    let cancelTimeout = () => {};
    await new Promise<void>(resolve => {
      this.#onChange = () => (hasLine() || this.#closeReason !== undefined) && resolve();
      // Timers run before sockets are read, so after a stall of this process the reply may be there already.
      cancelTimeout = onDeadline(timeoutMs, () => setImmediate(resolve));
      this.#onChange();
    });
    cancelTimeout();
    if (hasLine()) {
      const line = this.#unread.slice(0, this.#unread.indexOf('\n'));
      this.#unread = this.#unread.slice(line.length + 1);
      return this.#parse(line, request);
    }
    const problem =
      this.#unread === ''
        ? (this.#closeReason ?? 'no reply')
        : `the reply ${JSON.stringify(excerpt(this.#unread))} does not end with a newline`;
    this.close();
    return { ok: false, problem, isIncomplete: this.#unread !== '', fields: {} };
  }

  close(): void {
    this.#socket.destroy();
  }

  #parse(line: string, request: string): Reply {
    const reject = (reason: string) =>
      this.#violation(
        `replied to ${excerpt(request)} with ${JSON.stringify(excerpt(line))}, which ${reason}`,
      );
    let fields: Record<string, unknown> | null;
    try {
      fields = JSON.parse(line);
    } catch {
      throw reject('is not JSON');
    }
    if (typeof fields?.ok !== 'boolean') throw reject('is not an object with "ok": true or false');
    return fields.ok ? { ok: true, line, fields } : { ok: false, line, fields, problem: excerpt(line) };
  }

  #violation(message: string): Violation {
    const hint =
      'Send exactly one line of JSON for each request, and log to standard output or standard error.';
    return new Violation('protocol', `${this.#node} ${message}`, { hint });
  }
}
