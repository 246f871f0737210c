/* The accepting side of a peer connection over the line protocol. It starts out as a client connection. */

import type { Socket } from 'node:net';
import type { Clock, Timer } from '../../src/ports/clock.ts';

/** A quarter of `PEER_RECEIPT_TIMEOUT_MS`. Receipts are not sent more often, since each one wakes both nodes. */
const RECEIPT_DELAY_MS = 1_000;

/**
 * Acknowledges a peer's data with an occasional blank line (a receipt). Replies travel over this node's own outgoing
 * connection, so the peer would otherwise receive nothing on this one. TCP alone detects a loss too late: after a
 * partition, its retransmission backoff can last as long as the partition did.
 */
export function sendReceipts(socket: Socket, clock: Clock): void {
  let receiptTimer: Timer | undefined;
  socket.on('data', () => {
    receiptTimer ??= clock.after(RECEIPT_DELAY_MS, () => {
      receiptTimer = undefined;
      if (socket.writable) socket.write('\n');
    });
  });
  socket.once('close', () => receiptTimer?.stop());
}

/** Undefined if the line is no handshake, or if `parseJson` rejects it. */
export function parseHandshake(
  line: string,
  parseJson: (line: string) => unknown,
): Readonly<Record<string, unknown>> | undefined {
  if (!line.startsWith('{"op":"peer",')) return undefined;
  try {
    return parseJson(line) as Readonly<Record<string, unknown>>;
  } catch {
    return undefined;
  }
}
