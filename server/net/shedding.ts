/*
 * Open connections and calls may use any memory that the state leaves free. Committed entries cannot be rejected, so when
 * they or a long removal need that memory, clients have to give it back.
 */

import { hasRoom } from '../../src/ports/room.ts';
import { CONNECTION_BYTES } from '../memory/connection-flow.ts';
import type { Ledger } from '../memory/ledger.ts';
import type { ClientConnection } from './client-connection.ts';

/** A connection that is this new, and has at most one call, may be from a peer that has yet to finish its handshake. */
const HANDSHAKE_MS = 1_000;
const MAX_HANDSHAKE_BYTES = 16_384;
/** Calls and connections that are charged no more than this are not why the heap is short. */
const FEW_CLIENTS_BYTES = 2_000_000;
/** Each round closes connections that are charged this fraction of the heap. They take a few times as much. */
const SHED_RATIO = 0.01;

function mayBeClosed({ role, socket, flow, clock }: ClientConnection): boolean {
  if (role === 'peer' || socket.destroyed) return false;
  return clock.now() - flow.openedAt >= HANDSHAKE_MS || flow.calls.bytes > MAX_HANDSHAKE_BYTES;
}

function bytesOf({ flow }: ClientConnection): number {
  return CONNECTION_BYTES + flow.calls.bytes;
}

export class Shedder {
  readonly #connections: ReadonlySet<ClientConnection>;
  readonly #ledger: Ledger;
  /** Until the last connection of a round has closed, the heap does not show what the round has freed. */
  #closing: ClientConnection | undefined;

  constructor(connections: ReadonlySet<ClientConnection>, ledger: Ledger) {
    this.#connections = connections;
    this.#ledger = ledger;
  }

  /**
   * Closes the connections with the most calls, and of equal ones the newest, if the heap lacks room for `bytes` more.
   * Returns whether any are closing. Their memory is free by the next iteration of the event loop.
   */
  shed(bytes = 0): boolean {
    const connections = this.#connections;
    const { heap, accounts } = this.#ledger;
    if (this.#closing !== undefined) {
      if (connections.has(this.#closing)) return true;
      this.#closing = undefined;
      heap.collect?.();
    }
    const isCrowd = CONNECTION_BYTES * connections.size + accounts.calls.bytes > FEW_CLIENTS_BYTES;
    if (!isCrowd || hasRoom(bytes)) return false;
    const clients = [...connections].filter(mayBeClosed);
    const excessBytes = clients.reduce((sum, client) => sum + bytesOf(client), 0) - FEW_CLIENTS_BYTES;
    let leftBytes = Math.min(excessBytes, SHED_RATIO * heap.capacityBytes);
    for (const client of clients.reverse().sort((a, b) => bytesOf(b) - bytesOf(a))) {
      if (leftBytes <= 0) break;
      leftBytes -= bytesOf(client);
      client.flow.disconnect('crowded');
      this.#closing = client;
    }
    return this.#closing !== undefined;
  }
}
