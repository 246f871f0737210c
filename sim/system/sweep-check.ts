import type { ClientConnection } from '../../server/net/client-connection.ts';
import type { Frontend } from '../../server/net/frontend.ts';
import { Http2Session } from '../../server/net/http2.ts';
import { EVERY_SWEEP } from '../../server/net/sweep-schedule.ts';

/**
 * A node's sweep visits only the connections that are due. After each one, this scans them all, and throws if one was
 * left out. Replies are flushed after the sweep, and may still schedule their connection, so it must be left out twice.
 */
export function checkSweeps(frontend: Frontend): void {
  let suspects = new Set<ClientConnection>();
  const sweep = (): void => {
    const previous = suspects;
    suspects = new Set();
    for (const connection of frontend.allConnections) {
      const omission = findOmission(frontend, connection);
      if (omission === undefined) continue;
      if (previous.has(connection))
        throw new Error(`the sweep skips a ${connection.protocol} connection ${omission}`);
      suspects.add(connection);
    }
  };
  frontend.listeners.push({ sweep });
}

function findOmission({ sweeps }: Frontend, connection: ClientConnection): string | undefined {
  const { handler, socket, flow, role, protocol } = connection;
  if (socket.destroyed || role === 'peer') return undefined;
  if (sweeps.isLate(connection)) return 'that is due';
  if (flow.isAnonymous !== connection.isAnonymous) return 'for which access control has changed';
  if (handler instanceof Http2Session && handler.skipsPendingStream) return 'with a stream that may time out';
  if (role !== 'client' || protocol !== 'lines' || connection.sweepDueAt === EVERY_SWEEP) return undefined;
  if (handler?.pending !== 0) return 'with pending requests';
  return socket.writableLength > 0 ? 'with unread replies' : undefined;
}
