import { once } from 'node:events';
import type { Socket } from 'node:net';
import split2 from 'split2';
import { currentPlatform } from '../../client/connection/platform.ts';

/** A request that a scripted server received. */
export interface ReceivedRequest {
  readonly id: number;
  readonly op: string;
  readonly timeout: number;
  readonly [field: string]: unknown;
}

/** A server whose replies come from the test. It records all requests. */
export interface ScriptedServer {
  readonly address: string;
  readonly received: ReceivedRequest[];
  readonly sockets: Set<Socket>;
  /** Resolves when it has received this many requests. */
  waitForRequests(count: number): Promise<void>;
  close(): Promise<void>;
}

export const OK = { ok: true, rev: 1, key: '/k', value: 'v', create: 1, mod: 1, version: 1 };

export function reply(socket: Socket, id: number, body: object = OK): void {
  socket.write(`${JSON.stringify({ id, ...body })}\n`);
}

export function rejection(code: string, definite: boolean, retry: boolean, details: object = {}): object {
  return { ok: false, error: { code, message: `${code} it is`, definite, retry, ...details } };
}

/**
 * Listens on a free port and calls `handler` for each request; if `handler` is null, nothing is read. The server
 * answers the ping before a login itself, and a client's greeting unless `greets` is false. Without `hasSessions` it also rejects session
 * requests itself, as the first stages do. None of these is recorded.
 */
export async function startScriptedServer(
  handler: ((request: ReceivedRequest, socket: Socket, requestNumber: number) => void) | null,
  { hasSessions = false, greets = true } = {},
): Promise<ScriptedServer> {
  const received: ReceivedRequest[] = [];
  const sockets = new Set<Socket>();
  const waiters: { count: number; resolve: () => void }[] = [];
  const { network } = currentPlatform();
  const server = network.createServer({ pauseOnConnect: handler === null, noDelay: true }, socket => {
    sockets.add(socket);
    socket.on('error', () => {});
    socket.on('close', () => sockets.delete(socket));
    if (handler === null) return;
    socket.pipe(split2('\n')).on('data', (line: string) => {
      const request = JSON.parse(line) as ReceivedRequest;
      if (greets && request.id < 0 && request.op === 'status') {
        reply(socket, request.id, { ok: true, rev: 0, cluster: null, stage: 0, role: 'single' });
        return;
      }
      if (String(request.id) === 'first') return reply(socket, request.id);
      if (request.op === 'session' && !hasSessions) {
        reply(socket, request.id, rejection('WRONG_STAGE', true, false));
        return;
      }
      received.push(request);
      handler(request, socket, received.length);
      for (const waiter of waiters) if (received.length >= waiter.count) waiter.resolve();
    });
  });
  server.listen(0, '127.0.0.1');
  await once(server, 'listening');
  const bound = server.address();
  const port = typeof bound === 'object' && bound !== null ? bound.port : 0;
  return {
    address: `127.0.0.1:${port}`,
    received,
    sockets,
    waitForRequests: count =>
      new Promise(resolve => {
        if (received.length >= count) resolve();
        else waiters.push({ count, resolve });
      }),
    close: () =>
      new Promise(resolve => {
        server.close(() => resolve());
        for (const socket of sockets) socket.destroy();
      }),
  };
}

/** The error that a promise rejects with. */
export async function failureOf<E = Error>(promise: Promise<unknown>): Promise<E> {
  const value = await promise.then(
    result => ({ result }),
    (error: E) => ({ error }),
  );
  if ('error' in value) return value.error;
  throw new Error(`expected a failure, but got ${JSON.stringify(value.result)}`);
}

/** All items of an iterator. */
export async function collect<T>(items: AsyncIterable<T>): Promise<T[]> {
  const collected: T[] = [];
  for await (const item of items) collected.push(item);
  return collected;
}
