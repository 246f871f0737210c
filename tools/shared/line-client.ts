import { once } from 'node:events';
import type { Socket } from 'node:net';
import { currentPlatform } from '../../client/platform.ts';
import { parseAddress } from '../../src/wire/address.ts';

export interface Reply {
  readonly ok: boolean;
  readonly id?: unknown;
  readonly rev?: number;
  readonly error?: { readonly code: string; readonly message: string; readonly [detail: string]: unknown };
  // biome-ignore lint/suspicious/noExplicitAny: a test says what it expects of each field
  readonly [field: string]: any;
}

/** How the peer ended the connection. */
export type CloseReason = 'closed' | 'reset';

/** Only turns a hang into an error that says what was awaited, before Mocha's own timeout ends the test. */
const DEFAULT_TIMEOUT_MS = 45_000;

/**
 * A client of the line protocol for tests. It sends exactly the given bytes, and returns the received lines one by one, each
 * within a deadline.
 */
export class LineClient {
  readonly socket: Socket;
  readonly #clock = currentPlatform().clock;
  readonly #lines: string[] = [];
  readonly #waiters: ((line: string | Error) => void)[] = [];
  readonly #closed: Promise<CloseReason>;
  #partialLine: Buffer[] = [];
  #closeReason: CloseReason | undefined;

  constructor(socket: Socket) {
    this.socket = socket;
    socket.setNoDelay(true);
    socket.on('data', chunk => this.#onData(chunk));
    this.#closed = new Promise(resolve => {
      let reason: CloseReason = 'closed';
      socket.on('error', () => {
        reason = 'reset';
      });
      socket.on('close', () => {
        this.#closeReason = reason;
        for (const waiter of this.#waiters.splice(0)) waiter(this.#closedError());
        resolve(reason);
      });
    });
  }

  /** Connects. A half-open client keeps sending after the server has closed its side. */
  static async connect(address: string, { halfOpen = false } = {}): Promise<LineClient> {
    const socket = currentPlatform().network.connect({ ...parseAddress(address), allowHalfOpen: halfOpen });
    await once(socket, 'connect');
    return new LineClient(socket);
  }

  /** Sends one request over a connection of its own, and resolves with the reply. */
  static async request(
    address: string,
    request: string | object,
    timeoutMs = DEFAULT_TIMEOUT_MS,
  ): Promise<Reply> {
    const client = await LineClient.connect(address);
    try {
      return await client.request(request, timeoutMs);
    } finally {
      await client.close();
    }
  }

  /** Sends lines in a single write, each with its newline. Objects are sent as JSON. */
  send(...lines: readonly (string | object)[]): void {
    const texts = lines.map(line => (typeof line === 'string' ? line : JSON.stringify(line)));
    this.socket.write(`${texts.join('\n')}\n`);
  }

  sendBytes(bytes: string | Uint8Array): void {
    this.socket.write(bytes);
  }

  /** The next line that comes back, without its newline. */
  readLine(timeoutMs = DEFAULT_TIMEOUT_MS): Promise<string> {
    const line = this.#lines.shift();
    if (line !== undefined) return Promise.resolve(line);
    if (this.#closeReason !== undefined) return Promise.reject(this.#closedError());
    return new Promise((resolve, reject) => {
      const waiter = (received: string | Error) => {
        timer.stop();
        if (typeof received === 'string') resolve(received);
        else reject(received);
      };
      const timer = this.#clock.after(timeoutMs, () => {
        this.#waiters.splice(this.#waiters.indexOf(waiter), 1);
        reject(new Error(`no line received within ${timeoutMs} ms`));
      });
      this.#waiters.push(waiter);
    });
  }

  async readReply(timeoutMs = DEFAULT_TIMEOUT_MS): Promise<Reply> {
    return JSON.parse(await this.readLine(timeoutMs)) as Reply;
  }

  async readReplies(count: number, timeoutMs = DEFAULT_TIMEOUT_MS): Promise<Reply[]> {
    const replies: Reply[] = [];
    while (replies.length < count) replies.push(await this.readReply(timeoutMs));
    return replies;
  }

  /** Sends one request and waits for the next reply. */
  request(request: string | object, timeoutMs = DEFAULT_TIMEOUT_MS): Promise<Reply> {
    this.send(request);
    return this.readReply(timeoutMs);
  }

  /** Ends this side only, as `nc -N` does at the end of its input. */
  end(): void {
    this.socket.end();
  }

  /** Reads all remaining lines until the peer closes the connection. Rejects on a reset. */
  async readUntilClosed(timeoutMs = DEFAULT_TIMEOUT_MS): Promise<string[]> {
    if ((await this.waitForClose(timeoutMs)) === 'reset') throw new Error('the connection was reset');
    return this.#lines.splice(0);
  }

  /** Resolves with how the connection was closed. */
  waitForClose(timeoutMs = DEFAULT_TIMEOUT_MS): Promise<CloseReason> {
    return new Promise((resolve, reject) => {
      const timer = this.#clock.after(timeoutMs, () => reject(new Error(`still open after ${timeoutMs} ms`)));
      void this.#closed.then(reason => {
        timer.stop();
        resolve(reason);
      });
    });
  }

  reset(): void {
    this.socket.resetAndDestroy();
  }

  /** Closes the connection, and waits for the close event. */
  async close(): Promise<void> {
    this.socket.destroy();
    await this.#closed;
  }

  #onData(chunk: Buffer): void {
    for (let start = 0; ; ) {
      const newline = chunk.indexOf(0x0a, start);
      if (newline === -1) {
        this.#partialLine.push(chunk.subarray(start));
        return;
      }
      const line = Buffer.concat([...this.#partialLine, chunk.subarray(start, newline)]).toString();
      this.#partialLine = [];
      start = newline + 1;
      const waiter = this.#waiters.shift();
      if (waiter) waiter(line);
      else this.#lines.push(line);
    }
  }

  #closedError(): Error {
    return new Error(`the connection was ${this.#closeReason} before a line was received`);
  }
}
