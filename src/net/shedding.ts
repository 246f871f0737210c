/*
 * Open connections and calls may use any memory that the state leaves free. Committed entries cannot be rejected, so when
 * they or a long removal need that memory, clients have to give it back.
 */
import type { Readable } from 'node:stream';
import { hasFreeHeapForObjects } from '../document/heap-room.ts';
import { CONNECTION_BYTES } from '../memory/connection-flow.ts';
import { crowdBytesOf, crowdMarginOf, FEW_CLIENTS_BYTES } from '../memory/crowd.ts';
import type { Ledger } from '../memory/ledger.ts';
import { decodingBytesOf } from '../memory/sizes.ts';
import type { Clock } from '../ports/clock.ts';
import type { ClientConnection } from './client-connection.ts';

/** Less than `HeapGuard` requires of brief work, so that a burst of it is only rejected. */
const MIN_FREE_BESIDE_CLIENTS_BYTES = 5_000_000;
/** Calls take a few times their charge, and closing them takes memory too. So each round frees only part of the need. */
const SHED_RATIO = 1 / 4;
/** A connection that is this new, and has at most one call, may be from a peer that has yet to finish its handshake. */
const HANDSHAKE_MS = 1_000;
const MAX_HANDSHAKE_BYTES = 16_384;
/** The heap is measured each time that the input of a peer has taken this much. */
const CHECK_INTERVAL_BYTES = 131_072;
/** Unlike `soon`, a timer fires only after the sockets that were destroyed have closed. */
const CLOSING_MS = 1;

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
    if (this.#closing !== undefined && connections.has(this.#closing)) return true;
    this.#closing = undefined;
    const isCrowd =
      CONNECTION_BYTES * connections.size + this.#ledger.accounts.calls.bytes > FEW_CLIENTS_BYTES;
    const freeBytes = MIN_FREE_BESIDE_CLIENTS_BYTES + crowdMarginOf(this.#ledger, bytes);
    if (!isCrowd || hasFreeHeapForObjects(freeBytes, true)) return false;
    const clients = [...connections].filter(mayBeClosed);
    const excessBytes = clients.reduce((sum, client) => sum + bytesOf(client), 0) - FEW_CLIENTS_BYTES;
    let leftBytes = Math.min(excessBytes, SHED_RATIO * freeBytes);
    for (const client of clients.reverse().sort((a, b) => bytesOf(b) - bytesOf(a))) {
      if (leftBytes <= 0) break;
      leftBytes -= bytesOf(client);
      client.flow.disconnect('crowded');
      this.#closing = client;
    }
    return this.#closing !== undefined;
  }
}

interface PeerInput {
  /** The bytes that `receive` decodes for this chunk, which may include earlier ones. */
  decodedWith(chunk: Buffer): readonly Buffer[];
  receive(chunk: Buffer): void;
}

/** Reads from a peer, whose messages cannot be rejected. They stay encoded until the clients have made room. */
export function readWithRoom(source: Readable, ledger: Ledger, clock: Clock, input: PeerInput): void {
  let uncheckedBytes = 0;
  source.on('data', (chunk: Buffer) => {
    const bytes = crowdBytesOf(ledger) === 0 ? 0 : uncheckedBytes + decodingBytesOf(input.decodedWith(chunk));
    const isCheckDue = bytes >= CHECK_INTERVAL_BYTES;
    if (isCheckDue && ledger.shedClients?.(bytes)) {
      source.pause().unshift(chunk);
      clock.after(CLOSING_MS, () => source.resume());
      return;
    }
    uncheckedBytes = isCheckDue ? 0 : bytes;
    input.receive(chunk);
  });
}
