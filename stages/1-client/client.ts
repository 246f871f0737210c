/**
 * A complete client for the server of stage 0, or for any raftline node.
 *
 *     node stages/1-client/client.ts 7001 '{"op":"get","key":"/app/db"}'
 *
 * It adds three things to `nc`: ids that match replies to requests, a deadline, and retries where they are safe.
 */
import { once } from 'node:events';
import { connect, type Socket } from 'node:net';
import { pipeline } from 'node:stream';
import { setTimeout as sleep } from 'node:timers/promises';
import ndjson from 'ndjson';
import { failure, RaftlineError } from '../../src/wire/errors.ts';
import type { Condition } from '../../src/wire/key-ops.ts';
import { failed, type Outcome, type Success } from '../../src/wire/reply.ts';
import { stop, stopForHelp } from '../0-kv/stop.ts';

export interface Request {
  readonly op: string;
  readonly [field: string]: unknown;
}

/** Sending one of these twice does no harm. Any other operation is treated as a write. */
const READ_OPS = new Set(['get', 'list', 'ping', 'status', 'hello', 'help']);
const MIN_BACKOFF_MS = 20;
const MAX_BACKOFF_MS = 1_000;

export class KvClient {
  readonly #options: { readonly port: number; readonly host: string; readonly timeoutMs: number };
  #connection: Connection | undefined;

  constructor({ port = 7001, host = '127.0.0.1', timeoutMs = 5_000 } = {}) {
    this.#options = { port, host, timeoutMs };
  }

  get(key: string): Promise<Success> {
    return this.#call({ op: 'get', key });
  }

  set(key: string, value: string, condition?: Condition): Promise<Success> {
    return this.#call({ op: 'set', key, value, if: condition });
  }

  remove(key: string, condition?: Condition): Promise<Success> {
    return this.#call({ op: 'remove', key, if: condition });
  }

  /** Returns one page. For the following page, pass the reply's `next` as `after`. */
  list(prefix: string, after?: string): Promise<Success> {
    return this.#call({ op: 'list', prefix, after });
  }

  async #call(request: Request): Promise<Success> {
    const reply = await this.request(request);
    if (!reply.ok) throw new RaftlineError(reply.error);
    return reply;
  }

  /** Retries until the deadline, but only if the last attempt certainly changed nothing (`definite`). */
  async request(request: Request): Promise<Outcome> {
    const deadline = AbortSignal.timeout(this.#options.timeoutMs);
    for (let backoffMs = MIN_BACKOFF_MS; ; backoffMs = Math.min(2 * backoffMs, MAX_BACKOFF_MS)) {
      const reply = await this.#attempt(request, deadline);
      if (reply.ok || !reply.error.definite || !reply.error.retry) return reply;
      // Jitter keeps clients that lost the server together from all returning together.
      await sleep(Math.random() * backoffMs, undefined, { signal: deadline }).catch(() => {});
      if (deadline.aborted) return reply;
    }
  }

  async #attempt(request: Request, deadline: AbortSignal): Promise<Outcome> {
    const { port, host, timeoutMs } = this.#options;
    if (!this.#connection?.isOpen) this.#connection = new Connection(connect({ port, host, noDelay: true }));
    const connection = this.#connection;
    // A server that misses a deadline may be hung, so the connection is given up, and all its requests fail.
    const giveUp = () => connection.close(new Error(`timed out after ${timeoutMs} ms`));
    deadline.addEventListener('abort', giveUp);
    let wasSent = false;
    try {
      await connection.ready;
      wasSent = true;
      return await connection.send(request);
    } catch (error) {
      // Was the request lost, or its reply? Both look the same from here, so a write that was sent may have been applied.
      const definite = !wasSent || READ_OPS.has(request.op);
      const message = `${(error as Error).message}${definite ? '' : '; the write may or may not have been applied'}`;
      return failed(failure(deadline.aborted ? 'TIMEOUT' : 'NODE_UNREACHABLE', message, { definite }));
    } finally {
      deadline.removeEventListener('abort', giveUp);
    }
  }

  /** Call this once all requests have settled. A later request opens a new connection. */
  close(): void {
    this.#connection?.close(new Error('the client was closed'));
  }
}

/** One TCP connection. Each reply repeats the id of its request, so many requests can be in flight at once. */
class Connection {
  readonly ready: Promise<unknown>;
  readonly #socket: Socket;
  readonly #requests = ndjson.stringify();
  readonly #pending = new Map<number, { resolve(reply: Outcome): void; reject(error: Error): void }>();
  #lastId = 0;

  constructor(socket: Socket) {
    this.#socket = socket;
    this.ready = once(socket, 'connect');
    const replies = ndjson.parse().on('data', reply => this.#receive(reply));
    pipeline(this.#requests, socket, () => {});
    pipeline(socket, replies, error => this.close(error ?? new Error('the server closed the connection')));
  }

  get isOpen(): boolean {
    return !this.#socket.destroyed;
  }

  send(request: Request): Promise<Outcome> {
    return new Promise((resolve, reject) => {
      this.#lastId += 1;
      this.#requests.write({ ...request, id: this.#lastId });
      this.#pending.set(this.#lastId, { resolve, reject });
    });
  }

  #receive({ id, ...reply }: { readonly id: number | null }): void {
    const outcome = reply as Outcome;
    if (id === null) {
      // The server could not read a line, and there is no telling which.
      if (!outcome.ok) this.close(new Error(outcome.error.message));
      return;
    }
    this.#pending.get(id)?.resolve(outcome);
    this.#pending.delete(id);
  }

  close(reason: Error): void {
    this.#socket.destroy(reason);
    for (const { reject } of this.#pending.values()) reject(reason);
    this.#pending.clear();
  }
}

const USAGE = `usage: client.ts PORT REQUEST…, as in client.ts 7001 '{"op":"get","key":"/app/db"}'`;

function parseRequest(line: string, offset: number): Request {
  try {
    return JSON.parse(line);
  } catch {
    return stop(`request ${offset + 1} is not valid JSON, so nothing was sent\n${USAGE}`);
  }
}

async function main([port = '', ...lines]: readonly string[]): Promise<void> {
  stopForHelp(USAGE);
  if (!/^\d+$/.test(port) || Number(port) > 65_535 || lines.length === 0) stop(USAGE, 2);
  const client = new KvClient({ port: Number(port) });
  for (const request of lines.map(parseRequest)) {
    const reply = await client.request(request);
    process.stdout.write(`${JSON.stringify(reply)}\n`);
    if (!reply.ok) process.exitCode = 1;
  }
  client.close();
}

// With a top-level `await`, `require` could not load this file.
if (import.meta.main) void main(process.argv.slice(2));
