import { connect, type Socket } from 'node:net';
import split2 from 'split2';
import { parseAddress } from '../../src/wire/address.ts';
import type { Reply } from '../shared/line-client.ts';

/** The outcome of a request: a reply; `unknown` if it was sent and not answered; `unsent` if it certainly had no effect. */
export type RequestOutcome = Reply | 'unknown' | 'unsent';

/** Milliseconds that the client waits after the timeout of the request. */
const TIMEOUT_MARGIN_MS = 1_000;
const DEFAULT_TIMEOUT_MS = 5_000;

/** The error code of a line from a node that is not a JSON object. */
export const GARBLED = 'GARBLED';

/** A request. It gets an id if it has none. */
export interface LineRequest {
  readonly op: string;
  readonly id?: string;
  readonly timeout?: number;
  readonly [field: string]: unknown;
}

interface Pending {
  readonly resolve: (reply: RequestOutcome) => void;
  readonly timer: NodeJS.Timeout;
}

/**
 * The connection of one client to one node. It reconnects when the connection is lost, but never repeats a request. If a
 * request was pending when the connection broke, its outcome is unknown.
 */
export class NodeConnection {
  readonly #address: string;
  readonly #pending = new Map<unknown, Pending>();
  /** Receives the lines that are not replies, such as events of a watch. */
  readonly #onPush: (line: Reply) => void;
  #socket: Socket | undefined;
  #isUp = false;
  #connecting: Promise<boolean> | undefined;
  #lastId = 0;

  constructor(address: string, onPush: (line: Reply) => void = () => {}) {
    this.#address = address;
    this.#onPush = onPush;
  }

  get isUp(): boolean {
    return this.#isUp;
  }

  /** Whether a request is pending, or waits for the connection. */
  get isBusy(): boolean {
    return this.#pending.size > 0 || this.#connecting !== undefined;
  }

  /** Sends a request, and resolves with its outcome. Never rejects. */
  async request(request: LineRequest): Promise<RequestOutcome> {
    if (!(await this.#connectOnce())) return 'unsent';
    const socket = this.#socket;
    if (socket === undefined) return 'unsent';
    this.#lastId += 1;
    const { id = this.#lastId, timeout = DEFAULT_TIMEOUT_MS } = request;
    return new Promise(resolve => {
      // A node that does not answer in time gets no more time: all pending requests have an unknown outcome.
      const timer = setTimeout(() => socket.destroy(), timeout + TIMEOUT_MARGIN_MS);
      this.#pending.set(id, { resolve, timer });
      socket.write(`${JSON.stringify({ ...request, id })}\n`);
    });
  }

  close(): void {
    this.#socket?.destroy();
  }

  #connectOnce(): Promise<boolean> {
    if (this.#isUp) return Promise.resolve(true);
    this.#connecting ??= this.#connect().finally(() => {
      this.#connecting = undefined;
    });
    return this.#connecting;
  }

  #connect(): Promise<boolean> {
    const socket = connect({ ...parseAddress(this.#address), noDelay: true });
    this.#socket = socket;
    return new Promise(resolve => {
      const connectTimer = setTimeout(() => socket.destroy(), TIMEOUT_MARGIN_MS);
      socket.on('error', () => {});
      socket.on('connect', () => {
        clearTimeout(connectTimer);
        this.#isUp = true;
        resolve(true);
      });
      socket.on('close', () => {
        clearTimeout(connectTimer);
        if (this.#socket === socket) this.#onDisconnect();
        resolve(false);
      });
      // If the node stops in the middle of a line, the rest without a newline is not a line.
      socket.pipe(split2(), { end: false }).on('data', (line: string) => this.#onLine(line));
    });
  }

  #onLine(line: string): void {
    const reply = parseReply(line);
    if (reply.error?.code === GARBLED) {
      // The line has no id, so it is unknown which request it answers. It fails all pending requests.
      if (this.#pending.size === 0) this.#onPush(reply);
      for (const id of [...this.#pending.keys()]) this.#resolvePending(id, { ...reply, id });
      this.#socket?.destroy();
    } else this.#resolvePending(reply.id, reply);
  }

  #resolvePending(id: unknown, reply: Reply): void {
    const pending = this.#pending.get(id);
    if (pending === undefined) {
      if (id === undefined) this.#onPush(reply);
      return;
    }
    clearTimeout(pending.timer);
    this.#pending.delete(id);
    pending.resolve(reply);
  }

  #onDisconnect(): void {
    this.#isUp = false;
    const pendingRequests = [...this.#pending.values()];
    this.#pending.clear();
    for (const { resolve, timer } of pendingRequests) {
      clearTimeout(timer);
      resolve('unknown');
    }
  }
}

/** Parses a line from a node. If it is not a JSON object, returns a reply with the code `GARBLED`. */
export function parseReply(line: string): Reply {
  try {
    const reply: unknown = JSON.parse(line);
    if (typeof reply === 'object' && reply !== null) return reply as Reply;
  } catch {
    // It is not JSON: reported below.
  }
  return { ok: false, error: { code: GARBLED, message: line.slice(0, 200), definite: false, retry: false } };
}
