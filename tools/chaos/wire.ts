import { connect, type Socket } from 'node:net';
import split2 from 'split2';
import { parseAddress } from '../../src/wire/address.ts';
import type { Reply } from '../shared/line-client.ts';

/** The outcome of a request: a reply; `unknown` if it was sent and not answered; `unsent` if it certainly had no effect. */
export type Answer = Reply | 'unknown' | 'unsent';

/** Milliseconds that the client waits after the timeout of the request. */
const MARGIN = 1_000;
const PATIENCE = 5_000;

/** The error code of a line from a node that is not a JSON object. */
export const GARBLED = 'GARBLED';

/** A request. It gets an id if it has none. */
export interface Line {
  readonly op: string;
  readonly id?: string;
  readonly timeout?: number;
  readonly [field: string]: unknown;
}

interface Pending {
  readonly resolve: (answer: Answer) => void;
  readonly timer: NodeJS.Timeout;
}

/**
 * The connection of one client to one node. It reconnects when the connection is lost, but never repeats a request. If a
 * request was pending when the connection broke, its outcome is unknown.
 */
export class Wire {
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
  async ask(request: Line): Promise<Answer> {
    if (!(await this.#connectOnce())) return 'unsent';
    const socket = this.#socket;
    if (socket === undefined) return 'unsent';
    this.#lastId += 1;
    const { id = this.#lastId, timeout = PATIENCE } = request;
    return new Promise(resolve => {
      // A node that does not answer in time gets no more time: all pending requests have an unknown outcome.
      const timer = setTimeout(() => socket.destroy(), timeout + MARGIN);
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
      const patience = setTimeout(() => socket.destroy(), MARGIN);
      socket.on('error', () => {});
      socket.on('connect', () => {
        clearTimeout(patience);
        this.#isUp = true;
        resolve(true);
      });
      socket.on('close', () => {
        clearTimeout(patience);
        if (this.#socket === socket) this.#broken();
        resolve(false);
      });
      // If the node stops in the middle of a line, the rest without a newline is not a line.
      socket.pipe(split2(), { end: false }).on('data', (line: string) => this.#take(line));
    });
  }

  #take(line: string): void {
    const reply = replyIn(line);
    if (reply.error?.code === GARBLED) {
      // The line has no id, so it is unknown which request it answers. It fails all pending requests.
      if (this.#pending.size === 0) this.#onPush(reply);
      for (const id of [...this.#pending.keys()]) this.#answer(id, { ...reply, id });
      this.#socket?.destroy();
    } else this.#answer(reply.id, reply);
  }

  #answer(id: unknown, reply: Reply): void {
    const pending = this.#pending.get(id);
    if (pending === undefined) {
      if (id === undefined) this.#onPush(reply);
      return;
    }
    clearTimeout(pending.timer);
    this.#pending.delete(id);
    pending.resolve(reply);
  }

  #broken(): void {
    this.#isUp = false;
    const pendings = [...this.#pending.values()];
    this.#pending.clear();
    for (const { resolve, timer } of pendings) {
      clearTimeout(timer);
      resolve('unknown');
    }
  }
}

/** Parses a line from a node. If it is not a JSON object, returns a reply with the code `GARBLED`. */
export function replyIn(line: string): Reply {
  try {
    const reply: unknown = JSON.parse(line);
    if (typeof reply === 'object' && reply !== null) return reply as Reply;
  } catch {
    // It is not JSON: reported below.
  }
  return { ok: false, error: { code: GARBLED, message: line.slice(0, 200), definite: false, retry: false } };
}
