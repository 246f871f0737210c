import type { Socket } from 'node:net';
import { StringDecoder } from 'node:string_decoder';
import { currentPlatform } from '../../client/connection/platform.ts';
import { parseAddress } from '../../src/wire/address.ts';

export function dial(address: string, { halfOpen = false } = {}): Socket {
  return currentPlatform().network.connect({ ...parseAddress(address), allowHalfOpen: halfOpen });
}

/**
 * A raw connection of the line protocol, on which the lab, the judge, the tools and the tests all build. Unlike the
 * client library, it never retries, and it assumes nothing about its peer. Network errors are results, not exceptions.
 */
export class LineConnection {
  readonly socket: Socket;
  readonly closed: Promise<void>;
  /** The error that ended the connection, if there was one. */
  error: NodeJS.ErrnoException | undefined;
  protected readonly clock = currentPlatform().clock;
  readonly #decoder = new StringDecoder();
  readonly #lines: string[] = [];
  readonly #waiters: ((line: string | undefined) => void)[] = [];
  #partialLine = '';
  #isClosed = false;

  /** The socket may still be connecting. */
  constructor(socket: Socket) {
    this.socket = socket;
    socket.setNoDelay(true);
    socket.on('data', chunk => this.#onText(this.#decoder.write(chunk)));
    socket.on('error', error => {
      this.error ??= error;
    });
    this.closed = new Promise(resolve =>
      socket.on('close', () => {
        this.#isClosed = true;
        for (const waiter of this.#waiters.splice(0)) waiter(undefined);
        resolve();
      }),
    );
  }

  get isClosed(): boolean {
    return this.#isClosed;
  }

  /** What has arrived but was not read yet, including an incomplete line. */
  get unread(): string {
    return [...this.#lines, this.#partialLine].join('\n');
  }

  /** Sends lines in a single write, each with its newline. Objects are sent as JSON. */
  send(...lines: readonly (string | object)[]): void {
    const texts = lines.map(line => (typeof line === 'string' ? line : JSON.stringify(line)));
    this.socket.write(`${texts.join('\n')}\n`);
  }

  sendBytes(bytes: string | Uint8Array): void {
    this.socket.write(bytes);
  }

  /** The next complete line, without its newline; undefined at the timeout, or if the connection closes first. */
  nextLine(timeoutMs?: number): Promise<string | undefined> {
    if (this.#lines.length > 0 || this.#isClosed) return Promise.resolve(this.#lines.shift());
    return new Promise(resolve => {
      const waiter = (line: string | undefined) => {
        timer?.stop();
        resolve(line);
      };
      const giveUp = () => {
        if (this.#waiters.includes(waiter)) this.#waiters.splice(this.#waiters.indexOf(waiter), 1);
        resolve(undefined);
      };
      // Timers run before sockets are read, so after a stall of this process the line may be there already.
      const timer =
        timeoutMs === undefined ? undefined : this.clock.after(timeoutMs, () => this.clock.soon(giveUp));
      this.#waiters.push(waiter);
    });
  }

  /** Closes the connection, and waits for the close event. */
  close(): Promise<void> {
    this.socket.destroy();
    return this.closed;
  }

  #onText(text: string): void {
    const [first, ...rest] = text.split('\n');
    const lines = [`${this.#partialLine}${first}`, ...rest];
    this.#partialLine = lines.pop() ?? '';
    for (const line of lines) {
      const waiter = this.#waiters.shift();
      if (waiter === undefined) this.#lines.push(line);
      else waiter(line);
    }
  }
}
