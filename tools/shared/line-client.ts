import { once } from 'node:events';
import { dial, LineConnection } from '../../lab/cluster/line-connection.ts';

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

/** A `LineConnection` for tests, which parses replies, and throws if an expected line does not arrive. */
export class LineClient extends LineConnection {
  /** Connects. A half-open client keeps sending after the server has closed its side. */
  static async connect(address: string, { halfOpen = false } = {}): Promise<LineClient> {
    const socket = dial(address, { halfOpen });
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

  /** The next line that comes back, without its newline. */
  async readLine(timeoutMs = DEFAULT_TIMEOUT_MS): Promise<string> {
    const line = await this.nextLine(timeoutMs);
    if (line !== undefined) return line;
    if (!this.isClosed) throw new Error(`no line received within ${timeoutMs} ms`);
    throw new Error(`the connection was ${this.#closeReason} before a line was received`);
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
    const lines: string[] = [];
    for (let line = await this.nextLine(); line !== undefined; line = await this.nextLine()) lines.push(line);
    return lines;
  }

  /** Resolves with how the connection was closed. */
  waitForClose(timeoutMs = DEFAULT_TIMEOUT_MS): Promise<CloseReason> {
    return new Promise((resolve, reject) => {
      const timer = this.clock.after(timeoutMs, () => reject(new Error(`still open after ${timeoutMs} ms`)));
      void this.closed.then(() => {
        timer.stop();
        resolve(this.#closeReason);
      });
    });
  }

  reset(): void {
    this.socket.resetAndDestroy();
  }

  get #closeReason(): CloseReason {
    return this.error === undefined ? 'closed' : 'reset';
  }
}
