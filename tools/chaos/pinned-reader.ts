import type { ClientOptions } from './clients.ts';
import type { WorkloadClient } from './failover-connection.ts';
import { NodeConnection } from './node-connection.ts';

const READ_INTERVAL_MS = 40;
const READ_TIMEOUT_MS = 5_000;
/** Bounds the pending reads at a node that does not respond. */
const MAX_IN_FLIGHT = 100;

/**
 * Reads continuously at one node without waiting for replies, so that some reads reach a deposed leader that has not
 * noticed yet. Each reply carries the store revision, which must not be lower than a revision that
 * any client saw before the read began.
 */
export function pinnedReader({ name, history }: ClientOptions, address: string): WorkloadClient {
  const connection = new NodeConnection(address);
  const inFlight = new Set<Promise<void>>();

  const read = async () => {
    const invoked = history.now();
    const reply = await connection.request({ op: 'get', key: '/seen', timeout: READ_TIMEOUT_MS });
    history.countOutcome('look', reply);
    history.observeRevision('read', invoked, reply, `${name} reads at ${address}`);
  };

  const timer = setInterval(() => {
    if (inFlight.size >= MAX_IN_FLIGHT) return;
    const pendingRead: Promise<void> = read().finally(() => inFlight.delete(pendingRead));
    inFlight.add(pendingRead);
  }, READ_INTERVAL_MS);

  return {
    async stop() {
      clearInterval(timer);
      await Promise.all(inFlight);
      connection.close();
    },
  };
}
