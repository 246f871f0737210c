import { setTimeout as pause } from 'node:timers/promises';
import type { ClientOptions } from './clients.ts';
import { FailoverConnection, runInLoop, type WorkloadClient } from './failover-connection.ts';
import { isOk, type LineRequest } from './node-connection.ts';

const REQUEST_TIMEOUT_MS = 1_000;
const SECOND_MS = 1_000;
const POLL_INTERVAL_MS = 40;
/** The maximum tolerated delay of a lease's expiry, and the timeout for waiting for the expiry. */
const MAX_EXPIRY_DELAY_MS = 2_000;
const EXPIRY_TIMEOUT_MS = 60_000;

/**
 * Grants a lease with a key, renews it a few times, and lets it expire. The key must exist for a full TTL after the last
 * renewal was requested. If there was no fault, it must be deleted soon afterwards.
 */
export function leaseHolder(options: ClientOptions): WorkloadClient {
  const { name, rng, history, availability, verdicts } = options;
  const connection = new FailoverConnection(options.addresses, rng);
  let count = 0;
  const request = async (label: string, line: LineRequest) => {
    const reply = await connection.request({ ...line, timeout: REQUEST_TIMEOUT_MS });
    history.countOutcome(label, reply);
    return reply;
  };

  const step = async (isStopping: () => boolean) => {
    const ttl = 1 + rng.below(2);
    let ttlStartedAt = performance.now();
    const grant = await request('grant', { op: 'grant', ttl });
    if (!isOk(grant)) return;
    const { lease } = grant;
    count += 1;
    const key = `/leased/${name}/${count}`;
    if (!isOk(await request('set-leased', { op: 'set', key, value: `${lease}`, lease }))) return;
    /** When the last renewal request completed. No renewal can reach the cluster after this time. */
    let lastRenewalAt = performance.now();
    for (let renewals = rng.below(4); renewals > 0 && !isStopping(); renewals -= 1) {
      await pause(rng.below(ttl * SECOND_MS * 0.6));
      const sentAt = performance.now();
      const renewed = await request('renew', { op: 'renew', lease });
      lastRenewalAt = performance.now();
      if (isOk(renewed)) ttlStartedAt = sentAt;
      else if (typeof renewed !== 'string' && renewed.error?.code === 'LEASE_NOT_FOUND') break;
    }
    const ttlMs = ttl * SECOND_MS;
    const deadline = lastRenewalAt + ttlMs + EXPIRY_TIMEOUT_MS;
    for (; performance.now() < deadline && !isStopping(); await pause(POLL_INTERVAL_MS)) {
      const sentAt = performance.now();
      const reply = await request('get-leased', { op: 'get', key });
      if (!isOk(reply)) continue;
      const now = performance.now();
      const isPresent = reply.value !== null;
      const earlyMessage = `${key} expired ${Math.round(now - ttlStartedAt)} ms after its lease of ${ttlMs} ms was renewed`;
      verdicts.check('no lease expires early', isPresent || now >= ttlStartedAt + ttlMs, earlyMessage);
      const sinceRenewalMs = Math.round(sentAt - lastRenewalAt);
      const isLate =
        isPresent &&
        sinceRenewalMs > ttlMs + MAX_EXPIRY_DELAY_MS &&
        availability.isStableSince(lastRenewalAt);
      verdicts.check(
        'a lease expires on time when there is no fault',
        !isLate,
        `${key} is there ${sinceRenewalMs} ms after its renewal, for ${ttlMs} ms`,
      );
      if (!isPresent || isLate) return;
    }
  };

  return runInLoop(step, connection);
}
