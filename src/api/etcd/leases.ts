import type { Identity } from '../../ports/requests.ts';
import { LIMITS } from '../../wire/limits.ts';
import type { RequestOf } from '../../wire/ops.ts';
import { type Call, type EtcdNode, type StreamCall, withoutCancellation } from './call.ts';
import { EtcdError, errorFromThrown } from './errors.ts';
import type {
  Empty,
  HeaderOnly,
  Int64,
  LeaseGrantRequest,
  LeaseGrantResponse,
  LeaseKeepAliveResponse,
  LeaseLeasesResponse,
  LeaseRequest,
  LeaseTimeToLiveRequest,
  LeaseTimeToLiveResponse,
} from './schema.ts';

/** etcd's minimum TTL. Its clients rely on it: on a busy machine, they would renew a one-second lease too late. */
const MIN_TTL_SECONDS = 2;

/** A lease in the reply to the `leases` operation. */
interface Lease {
  readonly lease: Int64;
  readonly ttl: number;
  /** The remaining TTL in seconds. */
  readonly left: number;
}

export function createLeaseService(node: EtcdNode) {
  const renewals = new RenewalBatcher(node);

  const LeaseGrant = async ({ TTL, ID }: LeaseGrantRequest, call: Call): Promise<LeaseGrantResponse> => {
    if (Number(TTL) > LIMITS.ttl) throw new EtcdError('OUT_OF_RANGE', 'etcdserver: too large lease TTL');
    const ttl = Math.max(MIN_TTL_SECONDS, Number(TTL));
    const { rev, lease } = await node.send({ op: 'grant', ttl, ...(ID !== 0 && { lease: ID }) }, call);
    return { header: node.header(rev), ID: lease as Int64, TTL: ttl };
  };

  const LeaseRevoke = async ({ ID }: LeaseRequest, call: Call): Promise<HeaderOnly> => {
    if (!isValidLeaseId(ID)) throw new EtcdError('NOT_FOUND', 'etcdserver: requested lease not found');
    const { rev } = await node.send({ op: 'revoke', lease: ID }, call);
    return { header: node.header(rev) };
  };

  const LeaseTimeToLive = async (
    request: LeaseTimeToLiveRequest,
    call: Call,
  ): Promise<LeaseTimeToLiveResponse> => {
    const { ID } = request;
    const query = isValidLeaseId(ID) ? ({ op: 'leases', lease: ID } as const) : ({ op: 'ping' } as const);
    const { rev, leases = [], keys = [] } = await node.send(query, call);
    const [lease] = leases as readonly Lease[];
    const header = node.header(rev);
    if (lease === undefined) return { header, ID, TTL: -1 };
    const reply = { header, ID, TTL: lease.left, grantedTTL: lease.ttl };
    return request.keys ? { ...reply, keys: keys as readonly string[] } : reply;
  };

  const LeaseLeases = async (_request: Empty, call: Call): Promise<LeaseLeasesResponse> => {
    const leases: { ID: Int64 }[] = [];
    for (let from: Int64 | null = 1; ; ) {
      const page = await node.send({ op: 'leases', from, limit: LIMITS.list }, call);
      for (const { lease } of page.leases as readonly Lease[]) leases.push({ ID: lease });
      from = page.next as Int64 | null;
      if (from === null) return { header: node.header(page.rev), leases };
    }
  };

  /** Responds in request order. An expired lease gets a TTL of 0. */
  const LeaseKeepAlive = (call: StreamCall<LeaseRequest, LeaseKeepAliveResponse>): void => {
    let lastReply: Promise<void> = Promise.resolve();
    call.onMessage(({ ID }) => {
      lastReply = Promise.all([renewals.renew(ID, call), lastReply]).then(
        ([{ rev, ttl }]) => call.send({ header: node.header(rev), ID, TTL: ttl }),
        error => call.end(errorFromThrown(error)),
      );
    });
    call.onEnd(() => void lastReply.then(() => call.end()));
  };

  return { LeaseGrant, LeaseRevoke, LeaseTimeToLive, LeaseLeases, LeaseKeepAlive };
}

/** Unlike etcd, raftline has no negative lease ids. */
function isValidLeaseId(id: Int64): boolean {
  return typeof id === 'number' ? id > 0 : !id.startsWith('-');
}

const RENEWAL_BATCH_WINDOW_MS = 20;
/** The maximum number of leases in one `renew` request. */
const MAX_RENEWALS_PER_BATCH = 1_000;

interface Renewal {
  readonly rev: number;
  /** 0 if the lease has expired. */
  readonly ttl: number;
}

/** The leases that one user renews together. */
interface RenewalBatch {
  readonly leases: Map<Int64, number>;
  readonly outcome: Promise<{ readonly rev: number; readonly ttls: readonly number[] }>;
}

/**
 * Batches the renewals of many clients into one log entry. Otherwise thousands of clients that each renew every few
 * seconds would keep all disks busy.
 */
class RenewalBatcher {
  readonly #node: EtcdNode;
  /** The open batch of each user. */
  readonly #batches = new Map<string, RenewalBatch>();

  constructor(node: EtcdNode) {
    this.#node = node;
  }

  async renew(lease: Int64, call: Call): Promise<Renewal> {
    // One invalid id would fail the whole batch.
    if (!isValidLeaseId(lease)) return { rev: (await this.#node.send({ op: 'ping' }, call)).rev, ttl: 0 };
    // An anonymous request will be rejected. Send it unbatched, since a batch would retain the call after a disconnect.
    if (call.connection.account.isAnonymous) await this.#node.send({ op: 'renew', leases: [lease] }, call);
    const batchKey = batchKeyOf(call.identity);
    let batch = this.#batches.get(batchKey);
    if (batch === undefined || batch.leases.size === MAX_RENEWALS_PER_BATCH) {
      batch = this.#startBatch(batchKey, call);
      this.#batches.set(batchKey, batch);
    }
    const { leases, outcome } = batch;
    const index = leases.get(lease) ?? leases.size;
    leases.set(lease, index);
    const { rev, ttls } = await outcome;
    return { rev, ttl: ttls[index] ?? 0 };
  }

  #startBatch(batchKey: string, call: Call): RenewalBatch {
    const leases = new Map<Int64, number>();
    const outcome = new Promise(resolve => setTimeout(resolve, RENEWAL_BATCH_WINDOW_MS)).then(async () => {
      if (this.#batches.get(batchKey)?.leases === leases) this.#batches.delete(batchKey);
      const request: RequestOf<'renew'> = { op: 'renew', leases: [...leases.keys()] };
      const { rev, ttls } = await this.#node.send(request, withoutCancellation(call));
      return { rev, ttls: ttls as readonly number[] };
    });
    return { leases, outcome };
  }
}

/** A batch is sent with the identity of its first caller, so only callers with the same identity may share it. */
function batchKeyOf({ login, user, node, isRemote }: Identity): string {
  return JSON.stringify([login, user, node, isRemote]);
}
