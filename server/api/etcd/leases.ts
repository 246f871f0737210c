import { LIMITS, MAX_LEASE_TTL_SECONDS, MIN_ETCD_TTL_SECONDS } from '../../../src/wire/limits.ts';
import { hasForbiddenKeys } from '../../state/lease-permissions.ts';
import {
  type Call,
  catchUp,
  type EtcdNode,
  type StreamingMethod,
  type UnaryMethod,
  withNodeIdentity,
  withReplyLimit,
} from './call.ts';
import { EtcdError, errorFromThrown, etcdErrorOf, failureCodeOf } from './errors.ts';
import { Listings } from './listings.ts';
import type { Bytes, Empty, Int64, WithHeader } from './schema.ts';

type LeaseTtl = WithHeader<{ ID: Int64; TTL: number }>;

interface Renewal {
  readonly rev: number;
  /** 0 if the lease has expired. */
  readonly ttl: number;
}

type LeaseService = {
  /** With an `ID` of 0, the server chooses the id. */
  LeaseGrant: UnaryMethod<{ ID: Int64; TTL: Int64 }, LeaseTtl>;
  LeaseRevoke: UnaryMethod<{ ID: Int64 }, WithHeader>;
  LeaseTimeToLive: UnaryMethod<
    { ID: Int64; keys: boolean },
    LeaseTtl & { grantedTTL?: number; keys?: readonly Bytes[] }
  >;
  LeaseLeases: UnaryMethod<Empty, WithHeader<{ leases: readonly { ID: Int64 }[] }>>;
  LeaseKeepAlive: StreamingMethod<{ ID: Int64 }, LeaseTtl>;
};

export function createLeaseService(node: EtcdNode): LeaseService {
  const listings = new Listings();
  const { service } = node.server;

  const loginOf = ({ identity }: Call) => service.store.access.loginOf(identity);
  const isForbidden = (lease: Int64, call: Call) =>
    hasForbiddenKeys(service.store, loginOf(call), lease, 'write');
  const mayRead = (key: string, call: Call) =>
    service.store.access.checkPermission(loginOf(call), { op: 'get', key }) === undefined;

  /**
   * As in etcd, renewing or revoking a lease needs write permission for all its keys. The state machine enforces that,
   * but reports a missing lease, so this check gives etcd's error. It uses this node's state, so it catches up with the leader first.
   */
  async function requireWritableKeys(lease: Int64, call: Call): Promise<void> {
    await catchUp(node);
    if (isForbidden(lease, call)) throw etcdErrorOf('DENIED');
  }

  /**
   * Renewals are frequent, so the node catches up with the leader first only if its own state denies the permission.
   */
  async function renew(lease: Int64, call: Call): Promise<Renewal> {
    if (isForbidden(lease, call)) await requireWritableKeys(lease, call);
    if (lease === 0) return { rev: (await node.send({ op: 'ping' }, call)).rev, ttl: 0 };
    const { rev, ttls } = await node.send({ op: 'renew', leases: [lease] }, call);
    const ttl = ttls?.[0] ?? 0;
    // With `leases`, a lease without permission gets a TTL of 0, which the client would mistake for an expiry.
    if (ttl === 0 && service.isAccessControlOn) await requireWritableKeys(lease, call);
    return { rev, ttl };
  }

  return {
    LeaseGrant: async ({ TTL, ID }, call) => {
      if (Number(TTL) > MAX_LEASE_TTL_SECONDS)
        throw new EtcdError('OUT_OF_RANGE', 'etcdserver: too large lease TTL');
      const ttl = Math.max(MIN_ETCD_TTL_SECONDS, Number(TTL));
      const { rev, lease } = await (ID === 0
        ? node.leaseIds.grant(ttl, request => node.send(request, call))
        : node.send({ op: 'grant', ttl, lease: ID }, call));
      return { header: node.header(rev), ID: lease, TTL: ttl };
    },

    LeaseRevoke: async ({ ID }, call) => {
      if (ID === 0) throw etcdErrorOf('LEASE_NOT_FOUND');
      if (service.isAccessControlOn && !call.connection.isAnonymous) await requireWritableKeys(ID, call);
      const { rev } = await node.send({ op: 'revoke', lease: ID }, call);
      return { header: node.header(rev) };
    },

    /** As in etcd, every user may see the TTL of any lease, but its keys only with read permission for all of them. */
    LeaseTimeToLive: async (request, call) => {
      const { ID } = request;
      if (ID === 0) return { header: node.header((await node.send({ op: 'ping' }, call)).rev), ID, TTL: -1 };
      const query = { op: 'leases', lease: ID } as const;
      if (request.keys) await call.beforeServing(query);
      // The reply has the names of the lease's keys, as far as they fit.
      const ask = (caller: Call) => node.send(query, request.keys ? caller : withReplyLimit(caller, 0));
      // Ask as the caller first, which checks its login. raftline hides a lease that belongs to another user or has keys
      // that the caller may not read. In that case, ask again with all permissions.
      const visible = await ask(call).catch(error => {
        if (failureCodeOf(error) === 'DENIED') return undefined;
        throw error;
      });
      const mayBeHidden = visible === undefined || (service.isAccessControlOn && visible.leases.length === 0);
      const found = mayBeHidden ? await ask(withNodeIdentity(call)) : visible;
      const { rev, leases, keys = [] } = found;
      // Check the keys in this reply, not those in the store, which may have changed since.
      if (mayBeHidden && request.keys && !keys.every(key => mayRead(key, call))) throw etcdErrorOf('DENIED');
      const [lease] = leases;
      const header = node.header(rev);
      if (lease === undefined) return { header, ID, TTL: -1 };
      const reply = { header, ID, TTL: lease.left, grantedTTL: lease.ttl };
      return request.keys ? { ...reply, keys } : reply;
    },

    LeaseLeases: async (_request, call) => {
      const { rev, items } = await listings.read(call, async (from: Int64 | null, caller) => {
        const page = await node.send(
          { op: 'leases', ...(from !== null && { from }), limit: LIMITS.list },
          caller,
        );
        return { rev: page.rev, items: page.leases.map(({ lease }) => ({ ID: lease })), next: page.next };
      });
      return { header: node.header(rev), leases: items };
    },

    /** Responds in request order. An expired lease gets a TTL of 0. */
    LeaseKeepAlive: call => {
      let lastReply: Promise<void> = Promise.resolve();
      call.onMessage(({ ID }) => {
        // An error waits for the earlier replies, so that a forbidden lease does not cost the client its other leases.
        lastReply = Promise.allSettled([renew(ID, call), lastReply]).then(([result]) => {
          if (result.status === 'rejected') call.end(errorFromThrown(result.reason));
          else call.send({ header: node.header(result.value.rev), ID, TTL: result.value.ttl });
        });
        return lastReply;
      });
      call.onEnd(() => void lastReply.then(() => call.end()));
    },
  };
}
