import { readdirSync, readFileSync } from 'node:fs';
import { type Failure, failure } from '../wire/errors.ts';
import type { ClientConnection } from './client-connection.ts';

/** How long a client has to close its side after the last reply. */
export const LINGER_MS = 2_000;

/**
 * The TCP accept backlog. With the Node.js default of 511, an excess client waits a second before it retransmits its
 * SYN. The kernel caps this value at `net.core.somaxconn`.
 */
export const LISTEN_BACKLOG = 65_535;

/** How many connections a node temporarily accepts beyond its client limit. */
export const MAX_OVERFLOW_CONNECTIONS = 16;
/** An overflow connection is rejected after the grace period, and destroyed after the timeout. */
const OVERFLOW_GRACE_MS = 1_000;
const OVERFLOW_TIMEOUT_MS = 3_000;

export const TOO_MANY_REQUESTS = failure('BUSY', 'too many requests in flight; try again later');

export function connectionLimitFailure(maxClients: number): Failure {
  return overflowFailure(`(limit ${maxClients})`, 'raise the open file limit (ulimit -n)', maxClients);
}

export function shortHeapFailure(connections: number): Failure {
  const remedy = 'give the node a larger heap (--max-old-space-size)';
  return overflowFailure(`for the heap (${connections} are open)`, remedy, connections);
}

/** Clients recognise this failure by its field `connections`. */
function overflowFailure(cause: string, remedy: string, connections: number): Failure {
  const hint = `use another node, close unused connections, or ${remedy}`;
  return failure('BUSY', `too many connections ${cause}, closing this one: ${hint}`, { connections });
}

/**
 * Connections beyond the client limit. They are accepted because they may come from a peer, or from an operator who
 * needs the status. A client is rejected when it sends a request outside `ALWAYS_SERVED_OPS`, or stays too long. When
 * these slots are full, a new connection replaces the oldest, so that idle clients cannot occupy them.
 */
export class OverflowConnections {
  #connections: ClientConnection[] = [];

  get isEmpty(): boolean {
    return this.#connections.length === 0;
  }

  add(connection: ClientConnection, rejection: Failure): void {
    connection.overflow = { since: connection.clock.now(), rejection };
    const others = this.#connections.filter(({ overflow, socket }) => overflow && !socket.destroyed);
    const [oldest] = others;
    if (oldest !== undefined && others.length >= MAX_OVERFLOW_CONNECTIONS) reject(oldest, true);
    this.#connections = [...others, connection];
  }

  /** Rejects connections that stay too long. Once the node is below its limit, all of them become regular clients. */
  sweep(now: number, isBelowLimit: boolean): void {
    if (isBelowLimit) for (const connection of this.#connections.splice(0)) connection.overflow = undefined;
    for (const connection of this.#connections) {
      const waitedMs = now - (connection.overflow?.since ?? now);
      if (waitedMs > OVERFLOW_GRACE_MS) reject(connection, waitedMs > OVERFLOW_TIMEOUT_MS);
    }
  }
}

function reject({ handler, overflow, socket }: ClientConnection, closesNow: boolean): void {
  if (overflow !== undefined) handler?.rejectOverLimit?.(overflow.rejection);
  if (closesNow || handler?.rejectOverLimit === undefined) socket.destroy();
}

/** How many more files this process may open; undefined without /proc. */
export function availableDescriptors(): number | undefined {
  try {
    const limits = readFileSync('/proc/self/limits', 'utf8');
    const softLimit = /^Max open files\s+(\d+)/m.exec(limits)?.[1];
    return softLimit === undefined ? undefined : Number(softLimit) - readdirSync('/proc/self/fd').length;
  } catch {
    return undefined;
  }
}
