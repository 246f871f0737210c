/*
 * Open connections and calls may use any memory that the state leaves free. Committed entries cannot be rejected, so when
 * they or a long removal need that memory, clients have to give it back.
 */
import { hasFreeHeapForObjects } from '../document/heap-room.ts';
import { CONNECTION_BYTES } from '../memory/connection-flow.ts';
import type { Account } from '../memory/ledger.ts';
import type { ClientConnection } from './client-connection.ts';

/** Less than `HeapGuard` requires of brief work, so that a burst of it is only rejected. */
const MIN_FREE_BESIDE_CLIENTS_BYTES = 5_000_000;
/** Clients that are charged no more than this are not why the heap is short. */
const ALWAYS_FITTING_BYTES = 2_000_000;
/** Calls take a few times their charge, and closing them takes memory too. So each round frees only part of the need. */
const SHED_RATIO = 1 / 4;
/** A connection that is this new, and has at most one call, may be from a peer that has yet to finish its handshake. */
const HANDSHAKE_MS = 1_000;
const MAX_HANDSHAKE_BYTES = 16_384;

function mayBeClosed({ role, socket, flow, clock }: ClientConnection): boolean {
  if (role === 'peer' || socket.destroyed) return false;
  return clock.now() - flow.openedAt >= HANDSHAKE_MS || flow.calls.bytes > MAX_HANDSHAKE_BYTES;
}

function bytesOf({ flow }: ClientConnection): number {
  return CONNECTION_BYTES + flow.calls.bytes;
}

/**
 * Closes the connections with the most calls, and of equal ones the newest, if the heap lacks room for `bytes` more.
 * Returns whether it has closed any. Their memory is free by the next iteration of the event loop.
 */
export function shedClients(connections: ReadonlySet<ClientConnection>, calls: Account, bytes = 0): boolean {
  const isCrowd = CONNECTION_BYTES * connections.size + calls.bytes > ALWAYS_FITTING_BYTES;
  const freeBytes = MIN_FREE_BESIDE_CLIENTS_BYTES + bytes;
  if (!isCrowd || hasFreeHeapForObjects(freeBytes, true)) return false;
  const clients = [...connections].filter(mayBeClosed);
  const excessBytes = clients.reduce((sum, client) => sum + bytesOf(client), 0) - ALWAYS_FITTING_BYTES;
  let leftBytes = Math.min(excessBytes, SHED_RATIO * freeBytes);
  for (const client of clients.reverse().sort((a, b) => bytesOf(b) - bytesOf(a))) {
    if (leftBytes <= 0) break;
    leftBytes -= bytesOf(client);
    client.flow.disconnect('crowded');
  }
  return excessBytes > 0;
}
