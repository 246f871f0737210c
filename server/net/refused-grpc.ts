/*
 * A gRPC client at a port without gRPC has its connection closed at once, and the node's log says why.
 *
 * Answering its calls with an error would tell it more. But a client with several addresses skips only those to which it
 * cannot connect, so its calls would then fail although another address works.
 */
import type { Socket } from 'node:net';
import { emitEvent } from '../ports/events.ts';

/** The first line of the HTTP/2 preface. */
export const PREFACE_LINE = 'PRI * HTTP/2.0';

/** A gRPC client keeps reconnecting. */
const WARNING_INTERVAL_MS = 600_000;

interface Server {
  readonly port: number | undefined;
  now(): number;
}

const warnedAt = new WeakMap<Server, number>();

export function warnOfGrpcClient(server: Server, { remoteAddress }: Socket): void {
  const now = server.now();
  if (now - (warnedAt.get(server) ?? Number.NEGATIVE_INFINITY) < WARNING_INTERVAL_MS) return;
  warnedAt.set(server, now);
  const problem = `refused a gRPC client from ${remoteAddress}, because port ${server.port} serves only the line protocol`;
  const advice =
    "use the port that --etcd opens for etcd's clients, or --grpc-listen for others; nodes need the same --transport";
  emitEvent({ event: 'attention', level: 'warn', message: `${problem}: ${advice}` });
}
