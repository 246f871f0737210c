import type { ClientOptions } from './clients.ts';
import { FailoverConnection, pause, runInLoop, type WorkloadClient } from './failover-connection.ts';
import type { RequestOutcome } from './node-connection.ts';

const REQUEST_TIMEOUT_MS = 1_000;
/** Leases count in seconds, and this client in milliseconds. */
const SECOND_MS = 1_000;
const POLL_INTERVAL_MS = 40;
/** How late a lease may expire, and when this client stops waiting for it. */
const MAX_EXPIRY_DELAY_MS = 2_000;
const EXPIRY_TIMEOUT_MS = 60_000;

const isOk = (reply: RequestOutcome) => typeof reply !== 'string' && reply.ok;

/**
 * Grants a lease with a key, renews it a few times, and lets it expire. The key must exist for a full TTL after the last
 * renewal was requested. If there was no fault, it must be deleted soon afterwards.
 */
export function leaseHolder(options: ClientOptions): WorkloadClient {
  const { name, rng, history, availability, verdicts } = options;
  const connection = new FailoverConnection(options.addresses, rng);
  let count = 0;
  let isStopping = false;

  const step = async () => {
    const ttl = 1 + rng.below(2);
    let invoked = performance.now();
    const grant = await connection.request({ op: 'grant', ttl, timeout: REQUEST_TIMEOUT_MS });
    history.countOutcome('grant', grant);
    if (typeof grant === 'string' || !grant.ok) return;
    const { lease } = grant;
    count += 1;
    const key = `/leased/${name}/${count}`;
    const set = await connection.request({
      op: 'set',
      key,
      value: `${lease}`,
      lease,
      timeout: REQUEST_TIMEOUT_MS,
    });
    history.countOutcome('set-leased', set);
    if (!isOk(set)) return;
    /** The time after which no renewal can arrive. */
    let lastRenewalAt = performance.now();
    for (let renewals = rng.below(4); renewals > 0 && !isStopping; renewals -= 1) {
      await pause(rng.below(ttl * SECOND_MS * 0.6));
      const sentAt = performance.now();
      const renewed = await connection.request({ op: 'renew', lease, timeout: REQUEST_TIMEOUT_MS });
      history.countOutcome('renew', renewed);
      lastRenewalAt = performance.now();
      if (isOk(renewed)) invoked = sentAt;
      else if (typeof renewed !== 'string' && renewed.error?.code === 'LEASE_NOT_FOUND') break;
    }
    await checkExpiry(key, ttl * SECOND_MS, invoked, lastRenewalAt);
  };

  const checkExpiry = async (key: string, ttl: number, invoked: number, lastRenewalAt: number) => {
    for (
      const deadline = lastRenewalAt + ttl + EXPIRY_TIMEOUT_MS;
      performance.now() < deadline && !isStopping;
      await pause(POLL_INTERVAL_MS)
    ) {
      const sentAt = performance.now();
      const reply = await connection.request({ op: 'get', key, timeout: REQUEST_TIMEOUT_MS });
      history.countOutcome('get-leased', reply);
      if (typeof reply === 'string' || !reply.ok) continue;
      const now = performance.now();
      const isPresent = reply.value !== null;
      const earlyMessage = `${key} was gone ${Math.round(now - invoked)} ms after its lease of ${ttl} ms was renewed`;
      verdicts.check('no lease expires early', isPresent || now >= invoked + ttl, earlyMessage);
      const sinceRenewalMs = Math.round(sentAt - lastRenewalAt);
      const isLate =
        isPresent && sinceRenewalMs > ttl + MAX_EXPIRY_DELAY_MS && availability.isStableSince(lastRenewalAt);
      verdicts.check(
        'a lease expires on time when there is no fault',
        !isLate,
        `${key} is there ${sinceRenewalMs} ms after its renewal, for ${ttl} ms`,
      );
      if (!isPresent || isLate) return;
    }
  };

  const client = runInLoop(step, 1, () => connection.close());
  return {
    stop: () => {
      isStopping = true;
      return client.stop();
    },
  };
}
