import { currentPlatform } from '../../client/connection/platform.ts';
import { dial, LineConnection } from '../../lab/cluster/line-connection.ts';
import { parseJson } from '../../src/wire/json.ts';
import type { Reply } from '../shared/line-client.ts';

/** The outcome of a request: a reply; `unknown` if it was sent and not answered; `unsent` if it certainly had no effect. */
export type RequestOutcome = Reply | 'unknown' | 'unsent';

export function isOk(outcome: RequestOutcome): outcome is Reply & { readonly ok: true } {
  return typeof outcome !== 'string' && outcome.ok;
}

/** How much longer than the request's own timeout the client waits. */
const TIMEOUT_MARGIN_MS = 1_000;
const DEFAULT_TIMEOUT_MS = 5_000;

/** The error code of a line from a node that is not a JSON object. */
export const GARBLED = 'GARBLED';

/** A line protocol request. `NodeConnection` assigns an id if it is missing. */
export interface LineRequest {
  readonly op: string;
  readonly id?: string;
  readonly timeout?: number;
  readonly [field: string]: unknown;
}

/**
 * The connection of one client to one node. It reconnects when the connection is lost, but never repeats a request. If a
 * request was pending when the connection broke, its outcome is unknown. The client library would retry, and so hide
 * the outcomes that the checks need.
 */
export class NodeConnection {
  readonly #address: string;
  readonly #pending = new Map<unknown, (outcome: RequestOutcome) => void>();
  /** Receives the lines that are not replies, such as events of a watch. */
  readonly #onPush: (line: Reply) => void;
  #connection: LineConnection | undefined;
  readonly #clock = currentPlatform().clock;
  #lastId = 0;

  constructor(address: string, onPush: (line: Reply) => void = () => {}) {
    this.#address = address;
    this.#onPush = onPush;
  }

  get isUp(): boolean {
    return this.#connection?.socket.connecting === false;
  }

  /** Whether a request is pending, or waits for the connection. */
  get isBusy(): boolean {
    return this.#pending.size > 0;
  }

  /** Sends a request, and resolves with its outcome. Never rejects. */
  request(request: LineRequest): Promise<RequestOutcome> {
    if (this.#connection === undefined) void this.#connectAndRead();
    this.#lastId += 1;
    const { id = this.#lastId, timeout = DEFAULT_TIMEOUT_MS } = request;
    return new Promise(resolve => {
      // If the node does not reply in time, the connection is dropped, and all pending requests have an unknown outcome.
      const timer = this.#clock.after(timeout + TIMEOUT_MARGIN_MS, () => this.close());
      this.#pending.set(id, outcome => {
        timer.stop();
        this.#pending.delete(id);
        resolve(outcome);
      });
      this.#connection?.send({ ...request, id });
    });
  }

  close(): void {
    void this.#connection?.close();
  }

  async #connectAndRead(): Promise<void> {
    const connection = new LineConnection(dial(this.#address));
    this.#connection = connection;
    let outcome: RequestOutcome = 'unsent';
    const connectTimer = this.#clock.after(TIMEOUT_MARGIN_MS, () => this.close());
    connection.socket.once('connect', () => {
      connectTimer.stop();
      outcome = 'unknown';
    });
    for (let line = await connection.nextLine(); line !== undefined; line = await connection.nextLine())
      this.#onLine(line);
    connectTimer.stop();
    this.#connection = undefined;
    for (const settle of [...this.#pending.values()]) settle(outcome);
  }

  #onLine(line: string): void {
    const reply = parseReply(line);
    if (reply.error?.code === GARBLED) {
      // A garbled line cannot be matched to a request, so fail all pending requests.
      if (this.#pending.size === 0) this.#onPush(reply);
      for (const [id, settle] of [...this.#pending]) settle({ ...reply, id });
      this.close();
    } else if (reply.id === undefined) this.#onPush(reply);
    else this.#pending.get(reply.id)?.(reply);
  }
}

/** Parses a line from a node. If it is not a JSON object, returns a reply with the code `GARBLED`. */
export function parseReply(line: string): Reply {
  const reply = parseJson(line);
  if (typeof reply === 'object' && reply !== null) return reply as Reply;
  return { ok: false, error: { code: GARBLED, message: line.slice(0, 200), definite: false, retry: false } };
}
