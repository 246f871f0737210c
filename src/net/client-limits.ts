import { readdirSync, readFileSync } from 'node:fs';
import type { Socket } from 'node:net';
import { type Failure, failure } from '../wire/errors.ts';
import type { OpName } from '../wire/ops.ts';

/** Backpressure: a connection is not read while this many of its requests are pending. */
export const MAX_PENDING_REQUESTS = 1_024;
/** Backpressure: a connection is not read while this many `list` requests are pending, as their replies are large. */
export const MAX_PENDING_LISTS = 8;
/** Backpressure: a connection is not read while its pending request lines total this many characters. */
export const MAX_PENDING_CHARS = 2_097_152;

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

/** Served even over the connection limit, so that an operator can diagnose the problem. */
export const ALWAYS_SERVED_OPS: ReadonlySet<string> = new Set<OpName>([
  'status',
  'hello',
  'help',
  'ping',
  'quit',
]);

interface OverflowHandler {
  /** Reports the limit to the client if the protocol allows it, and serves no further requests. */
  rejectOverLimit(): void;
}

/**
 * Connections beyond the client limit. They are accepted because they may come from a peer, or from an operator who
 * needs the status. A client is rejected when it sends a request outside `ALWAYS_SERVED_OPS`, or stays too long. When
 * these slots are full, a new connection replaces the oldest, so that idle clients cannot occupy them.
 */
export class OverflowConnections {
  readonly rejection: Failure;
  readonly #connections = new Map<Socket, { readonly since: number; readonly handler: OverflowHandler }>();

  constructor(maxClients: number) {
    const hint = 'use another node, close unused connections, or raise the open file limit (ulimit -n)';
    const message = `too many connections (limit ${maxClients}), closing this one: ${hint}`;
    this.rejection = failure('BUSY', message, { connections: maxClients });
  }

  has(socket: Socket): boolean {
    return this.#connections.size > 0 && this.#connections.has(socket);
  }

  /** Adds a connection, or replaces the handler of a known one. */
  add(socket: Socket, now: number, handler: OverflowHandler): void {
    const since = this.#connections.get(socket)?.since;
    if (since === undefined) {
      this.#evictOldest();
      socket.once('close', () => this.#connections.delete(socket));
    }
    this.#connections.set(socket, { since: since ?? now, handler });
  }

  #evictOldest(): void {
    for (const [socket, { handler }] of this.#connections) {
      if (this.#connections.size < MAX_OVERFLOW_CONNECTIONS) return;
      this.#connections.delete(socket);
      handler.rejectOverLimit();
      socket.destroy();
    }
  }

  /** Stops tracking a socket, for example because it belongs to a peer. */
  release(socket: Socket): void {
    this.#connections.delete(socket);
  }

  /** Rejects connections that stay too long. Once the node is below its limit, all of them become regular clients. */
  sweep(now: number, isBelowLimit: boolean): void {
    if (isBelowLimit) this.#connections.clear();
    for (const [socket, { since, handler }] of this.#connections) {
      if (now - since <= OVERFLOW_GRACE_MS) return;
      handler.rejectOverLimit();
      if (now - since > OVERFLOW_TIMEOUT_MS) socket.destroy();
    }
  }
}

/** Memory that has to be reserved before it is used, in bytes. */
export interface Reservable {
  /** Returns false if the budget is exhausted. */
  reserve(bytes: number): boolean;
  release(bytes: number): void;
}

/** A memory budget in bytes, shared by all connections. */
export class MemoryBudget implements Reservable {
  readonly #capacity: number;
  #reservedBytes = 0;

  constructor(capacity: number) {
    this.#capacity = capacity;
  }

  get reserved(): number {
    return this.#reservedBytes;
  }

  reserve(bytes: number): boolean {
    if (this.#reservedBytes + bytes > this.#capacity) return false;
    this.#reservedBytes += bytes;
    return true;
  }

  release(bytes: number): void {
    this.#reservedBytes -= bytes;
  }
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
