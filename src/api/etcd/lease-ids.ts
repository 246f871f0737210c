/**
 * The ids of leases that etcd clients are granted. The store numbers leases from 1, so a cluster that was wiped, or
 * restored twice from one backup, repeats its predecessor's ids. A native client notices the new cluster by its origin,
 * but an etcd client would renew the lease of another client, and both would hold its lock.
 *
 * So, as in etcd, the node that receives a request chooses the id. Each process counts up from a random point among
 * 2^52 ids. They are far above the store's own, and below 2^53, so that native clients see them as numbers.
 */
import { randomBytes } from 'node:crypto';
import type { RequestOf } from '../../wire/ops.ts';
import type { Success } from '../../wire/reply.ts';
import { EtcdError } from './errors.ts';

const MIN_ID = 2 ** 52;

let lastId: number | undefined;

function nextId(): number {
  if (lastId === undefined || lastId === Number.MAX_SAFE_INTEGER)
    lastId = MIN_ID + Number(randomBytes(8).readBigUInt64BE() >> 12n);
  else lastId += 1;
  return lastId;
}

export async function grantWithUniqueId(
  ttl: number,
  send: (request: RequestOf<'grant'>) => Promise<Success>,
): Promise<Success> {
  for (;;) {
    try {
      return await send({ op: 'grant', ttl, lease: nextId() });
    } catch (error) {
      const code = error instanceof EtcdError ? error.failure?.code : undefined;
      // The feature level is too low for chosen ids. It is then also too low for etcd clients to renew any lease.
      if (code === 'CHANGE_IN_PROGRESS') return send({ op: 'grant', ttl });
      if (code !== 'LEASE_EXISTS') throw error;
      // A client has chosen this id, and possibly the following ones.
      lastId = undefined;
    }
  }
}
