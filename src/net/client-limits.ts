import { readdirSync, readFileSync } from 'node:fs';
import type { Socket } from 'node:net';
import { type Failure, failure } from '../wire/errors.ts';
import type { OpName } from '../wire/ops.ts';

/** Backpressure: a connection is not read while this many of its requests are pending. */
export const MAX_PENDING_REQUESTS = 1_024;
/** The same limit for `list` requests, since their replies are large. */
export const MAX_PENDING_LISTS = 8;
/** The same limit for the characters of all pending request lines. */
export const MAX_PENDING_CHARS = 2_097_152;

/**
 * New connections that wait until the node accepts them. Node.js would queue 511, and a client beyond that tries again only
 * after a second. The kernel has a limit of its own (`net.core.somaxconn`).
 */
export const LISTEN_BACKLOG = 65_535;

/** The most connections that a node accepts, for a moment, beyond its limit for clients. */
export const MAX_OVERFLOW_CONNECTIONS = 16;
/** Milliseconds after which such a client is told to disconnect, and after which its connection is closed. */
const OVERFLOW_GRACE_MS = 1_000;
const OVERFLOW_TIMEOUT_MS = 3_000;

/** Operations that a node answers even beyond its limit, so that an operator can find out what is wrong. */
export const ALWAYS_SERVED_OPS: ReadonlySet<string> = new Set<OpName>([
  'status',
  'hello',
  'help',
  'ping',
  'quit',
]);

/** Reads the requests of a connection. */
interface OverflowHandler {
  /** Tells the client that the limit is reached, where the protocol allows it, and handles no further request. */
  rejectOverLimit(): void;
}

/**
 * The connections beyond the limit for clients. They are accepted because they may come from another node, or from an
 * operator who asks for the status. A client is turned away when it sends any other request, or stays too long. A new
 * connection replaces the oldest, so that idle clients cannot fill these places.
 */
export class OverflowConnections {
  /** The error for a client that is turned away. */
  readonly rejection: Failure;
  readonly #connections = new Map<Socket, { readonly since: number; readonly handler: OverflowHandler }>();

  /** `most`: the limit for clients. */
  constructor(maxClients: number) {
    const hint =
      'ask another node, close connections that are not needed, or let it open more files (ulimit -n)';
    const message = `this node has as many connections as it can hold (${maxClients}), and closes this one: ${hint}`;
    this.rejection = failure('BUSY', message, { connections: maxClients });
  }

  has(socket: Socket): boolean {
    return this.#connections.size > 0 && this.#connections.has(socket);
  }

  /** Adds a connection, or changes the reader of a known one. */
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

  /** Removes the connection of another node, which does not count as a client. */
  release(socket: Socket): void {
    this.#connections.delete(socket);
  }

  /** Turns away connections that stay too long. `isBelowLimit`: enough clients have disconnected, so all may stay. */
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
  /** Reserves memory; false if not enough is left. */
  reserve(bytes: number): boolean;
  release(bytes: number): void;
}

/** Limits the memory that all connections of a server take together, in bytes. */
export class MemoryBudget implements Reservable {
  readonly #capacity: number;
  #reserved = 0;

  constructor(capacity: number) {
    this.#capacity = capacity;
  }

  get reserved(): number {
    return this.#reserved;
  }

  reserve(bytes: number): boolean {
    if (this.#reserved + bytes > this.#capacity) return false;
    this.#reserved += bytes;
    return true;
  }

  release(bytes: number): void {
    this.#reserved -= bytes;
  }
}

/** How many files this process may still open; undefined if the system does not say. */
export function availableDescriptors(): number | undefined {
  try {
    const limits = readFileSync('/proc/self/limits', 'utf8');
    const softLimit = /^Max open files\s+(\d+)/m.exec(limits)?.[1];
    return softLimit === undefined ? undefined : Number(softLimit) - readdirSync('/proc/self/fd').length;
  } catch {
    return undefined;
  }
}
