/**
 * The ids of leases that etcd clients are granted. The store numbers leases from 1, so a cluster that was wiped, or
 * restored twice from one backup, repeats its predecessor's ids. A native client detects the new cluster by its
 * `origin` id, but an etcd client would renew the lease of another client, and both would hold its lock.
 *
 * So, as in etcd, the node that receives a request chooses the id. Each node counts up from a random point among
 * 2^52 ids. They are far above the store's own, and below 2^53, so that native clients see them as numbers.
 */
import type { Platform } from '../../../src/ports/platform.ts';
import type { RequestOf } from '../../../src/wire/ops.ts';
import type { ReplyOf } from '../../../src/wire/replies.ts';
import { failureCodeOf } from './errors.ts';

const MIN_ID = 2 ** 52;

export class LeaseIds {
  readonly #platform: Platform;
  #lastId: number | undefined;

  constructor(platform: Platform) {
    this.#platform = platform;
  }

  #next(): number {
    if (this.#lastId === undefined || this.#lastId === Number.MAX_SAFE_INTEGER)
      this.#lastId = MIN_ID + Math.floor(this.#platform.random() * MIN_ID);
    else this.#lastId += 1;
    return this.#lastId;
  }

  /** Grants a lease with an unused id. */
  async grant(
    ttl: number,
    send: (request: RequestOf<'grant'>) => Promise<ReplyOf<'grant'>>,
  ): Promise<ReplyOf<'grant'>> {
    for (;;) {
      try {
        return await send({ op: 'grant', ttl, lease: this.#next() });
      } catch (error) {
        if (failureCodeOf(error) !== 'LEASE_EXISTS') throw error;
        // A client has chosen this id, and possibly the following ones.
        this.#lastId = undefined;
      }
    }
  }
}
