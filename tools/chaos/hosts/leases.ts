import type { Client } from '../../../client/client.ts';
import type { LeaseStatus } from '../../../src/wire/replies.ts';

export async function listLeases(operator: Client): Promise<readonly LeaseStatus[]> {
  return (await operator.request('leases')).leases as LeaseStatus[];
}

/** Tells a key whose owner works from one that is only left over, and has yet to expire. */
export class LeaseObserver {
  readonly #operator: Client;
  readonly #since: number;
  readonly #secondsLeft = new Map<number, number>();
  readonly #renewed = new Set<number>();

  /** What happened up to the revision `since` proves nothing. */
  constructor(operator: Client, since: number) {
    this.#operator = operator;
    this.#since = since;
  }

  /** Whether the key has been written since that revision, or its lease renewed between two calls. */
  async isKeptAlive(key: string): Promise<boolean> {
    const { lease, mod } = await this.#operator.get(key);
    if (lease === undefined) return false;
    if (mod > this.#since || this.#renewed.has(lease)) return true;
    const leases = await listLeases(this.#operator);
    const left = leases.find(status => status.lease === lease)?.left ?? 0;
    if (left > (this.#secondsLeft.get(lease) ?? left)) this.#renewed.add(lease);
    this.#secondsLeft.set(lease, left);
    return this.#renewed.has(lease);
  }
}
