import { readdirSync, readFileSync } from 'node:fs';
import type { Socket } from 'node:net';
import { type Failure, failure } from '../wire/errors.ts';
import type { OpName } from '../wire/ops.ts';

/** Backpressure: a connection is not read while this many of its requests are pending. */
export const MOST_PENDING = 1_024;
/** The same limit for `list` requests, since their replies are large. */
export const MOST_PENDING_LISTS = 8;
/** The same limit for the characters of all pending request lines. */
export const MOST_PENDING_TEXT = 2_097_152;

/**
 * New connections that wait until the node accepts them. Node.js would queue 511, and a client beyond that tries again only
 * after a second. The kernel has a limit of its own (`net.core.somaxconn`).
 */
export const MOST_UNACCEPTED = 65_535;

/** The most connections that a node accepts, for a moment, beyond its limit for clients. */
export const MOST_EXTRA = 16;
/** Milliseconds after which such a client is told to disconnect, and after which its connection is closed. */
const STAY = 1_000;
const MOST_STAY = 3_000;

/** Operations that a node answers even beyond its limit, so that an operator can find out what is wrong. */
export const ALWAYS_ANSWERED: ReadonlySet<string> = new Set<OpName>([
  'status',
  'hello',
  'help',
  'ping',
  'quit',
]);

/** Reads the requests of a connection. */
interface Reader {
  /** Tells the client that the limit is reached, where the protocol allows it, and handles no further request. */
  turnAway(): void;
}

/**
 * The connections beyond the limit for clients. They are accepted because they may come from another node, or from an
 * operator who asks for the status. A client is turned away when it sends any other request, or stays too long. A new
 * connection replaces the oldest, so that idle clients cannot fill these places.
 */
export class ExtraConnections {
  /** The error for a client that is turned away. */
  readonly refusal: Failure;
  readonly #places = new Map<Socket, { readonly since: number; readonly reader: Reader }>();

  /** `most`: the limit for clients. */
  constructor(most: number) {
    const remedy =
      'ask another node, close connections that are not needed, or let it open more files (ulimit -n)';
    const words = `this node has as many connections as it can hold (${most}), and closes this one: ${remedy}`;
    this.refusal = failure('BUSY', words, { connections: most });
  }

  has(socket: Socket): boolean {
    return this.#places.size > 0 && this.#places.has(socket);
  }

  /** Adds a connection, or changes the reader of a known one. */
  add(socket: Socket, now: number, reader: Reader): void {
    const since = this.#places.get(socket)?.since;
    if (since === undefined) {
      this.#makeRoom();
      socket.once('close', () => this.#places.delete(socket));
    }
    this.#places.set(socket, { since: since ?? now, reader });
  }

  #makeRoom(): void {
    for (const [socket, { reader }] of this.#places) {
      if (this.#places.size < MOST_EXTRA) return;
      this.#places.delete(socket);
      reader.turnAway();
      socket.destroy();
    }
  }

  /** Removes the connection of another node, which does not count as a client. */
  release(socket: Socket): void {
    this.#places.delete(socket);
  }

  /** Turns away connections that stay too long. `hasRoom`: enough clients have disconnected, so all may stay. */
  sweep(now: number, hasRoom: boolean): void {
    if (hasRoom) this.#places.clear();
    for (const [socket, { since, reader }] of this.#places) {
      if (now - since <= STAY) return;
      reader.turnAway();
      if (now - since > MOST_STAY) socket.destroy();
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
export class Budget implements Reservable {
  readonly #total: number;
  #taken = 0;

  constructor(total: number) {
    this.#total = total;
  }

  get taken(): number {
    return this.#taken;
  }

  reserve(bytes: number): boolean {
    if (this.#taken + bytes > this.#total) return false;
    this.#taken += bytes;
    return true;
  }

  release(bytes: number): void {
    this.#taken -= bytes;
  }
}

/** How many files this process may still open; undefined if the system does not say. */
export function descriptorsLeft(): number | undefined {
  try {
    const limits = readFileSync('/proc/self/limits', 'utf8');
    const soft = /^Max open files\s+(\d+)/m.exec(limits)?.[1];
    return soft === undefined ? undefined : Number(soft) - readdirSync('/proc/self/fd').length;
  } catch {
    return undefined;
  }
}
