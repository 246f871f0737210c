import { connect, type Socket } from 'node:net';
import split2 from 'split2';
import { parseAddress } from '../../src/wire/address.ts';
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
 * request was pending when the connection broke, its outcome is unknown.
 */
export class NodeConnection {
  readonly #address: string;
  readonly #pending = new Map<unknown, (outcome: RequestOutcome) => void>();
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
    if (!this.#isUp) this.#connecting ??= this.#connect();
    const isConnected = await (this.#connecting ?? true);
    const socket = this.#socket;
    if (!isConnected || socket === undefined) return 'unsent';
    this.#lastId += 1;
    const { id = this.#lastId, timeout = DEFAULT_TIMEOUT_MS } = request;
    return new Promise(resolve => {
      // If the node does not reply in time, the connection is dropped, and all pending requests have an unknown outcome.
      const timer = setTimeout(() => socket.destroy(), timeout + TIMEOUT_MARGIN_MS);
      this.#pending.set(id, outcome => {
        clearTimeout(timer);
        this.#pending.delete(id);
        resolve(outcome);
      });
      socket.write(`${JSON.stringify({ ...request, id })}\n`);
    });
  }

  close(): void {
    this.#socket?.destroy();
  }

  #connect(): Promise<boolean> {
    const socket = connect({ ...parseAddress(this.#address), noDelay: true });
    this.#socket = socket;
    return new Promise(resolve => {
      const connectTimer = setTimeout(() => socket.destroy(), TIMEOUT_MARGIN_MS);
      socket.on('error', () => {});
      socket.on('connect', () => {
        clearTimeout(connectTimer);
        this.#connecting = undefined;
        this.#isUp = true;
        resolve(true);
      });
      socket.on('close', () => {
        clearTimeout(connectTimer);
        this.#connecting = undefined;
        this.#isUp = false;
        for (const settle of [...this.#pending.values()]) settle('unknown');
        resolve(false);
      });
      // If the node stops in the middle of a line, the partial line is discarded.
      socket.pipe(split2(), { end: false }).on('data', (line: string) => this.#onLine(line));
    });
  }

  #onLine(line: string): void {
    const reply = parseReply(line);
    if (reply.error?.code === GARBLED) {
      // A garbled line cannot be matched to a request, so fail all pending requests.
      if (this.#pending.size === 0) this.#onPush(reply);
      for (const [id, settle] of [...this.#pending]) settle({ ...reply, id });
      this.#socket?.destroy();
    } else if (reply.id === undefined) this.#onPush(reply);
    else this.#pending.get(reply.id)?.(reply);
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
