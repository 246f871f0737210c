import { type Clock, sleep } from '../../../src/ports/clock.ts';
import { GRPC_STATUS } from '../../../src/wire/grpc-status.ts';
import type { Request } from '../../../src/wire/ops.ts';
import type { ReplyOf } from '../../../src/wire/replies.ts';
import { asFollowUp, type Call, type EtcdNode, withNodeIdentity, withoutCancellation } from './call.ts';
import type { Entry } from './entries.ts';
import { EtcdError, etcdErrorOf, failureCodeOf } from './errors.ts';
import { KeyEvents } from './key-events.ts';
import type { Int64 } from './schema.ts';
import { LEADERLESS_CODES, WaitLimit } from './wait-limit.ts';

/** The TTL of the lease granted to a client that supplies none. As in etcd, this lease is never renewed. */
const DEFAULT_TTL_SECONDS = 60;
/** If every attempt to leave the queue fails, the entry is removed when its lease expires. */
const MAX_LEAVE_ATTEMPTS = 50;
const RETRY_DELAY_MS = 200;

type Send = <Sent extends Request>(request: Sent) => Promise<ReplyOf<Sent['op']>>;

export interface QueueEntry {
  readonly key: string;
  readonly lease: Int64;
  /** The key's create revision. The lowest is first in the queue. */
  readonly create: number;
  /** The store's revision when the client reached the front. */
  readonly rev: number;
}

/**
 * The clients waiting for a lock or an election, ordered by create revision. Each owns a key `NAME/LEASE`, with its
 * lease id in hexadecimal.
 */
export class WaitQueue {
  readonly #node: EtcdNode;
  /** The range of the queue's keys. It ends at `NAME0`, since `0` follows `/` in ASCII. */
  readonly #keyRange: { readonly key: string; readonly to: string };
  readonly #keyLostMessage: string;

  /** `keyLostMessage`: the error for a waiter whose key is deleted, for example because its lease expired. */
  constructor(node: EtcdNode, name: string, keyLostMessage: string) {
    this.#node = node;
    this.#keyRange = { key: `${name}/`, to: `${name}0` };
    this.#keyLostMessage = keyLostMessage;
  }

  get prefix(): string {
    return this.#keyRange.key;
  }

  /**
   * Joins the queue and resolves on reaching the front. A client that is already queued keeps its position. If the call
   * fails or is cancelled, the client leaves the queue. A `lease` of 0 grants a new lease.
   */
  async enter(lease: Int64, value: string, call: Call): Promise<QueueEntry> {
    const events = new KeyEvents(this.#node, call);
    // Only the first request counts against the rate limit. A client that could join the queue but not leave it would
    // become the holder without knowing.
    let caller = withoutCancellation(call);
    const send: Send = request => {
      const reply = this.#node.send(request, caller);
      caller = asFollowUp(call);
      return reply;
    };
    // Undefined until this call has definitely joined the queue. A call that fails sooner must not remove the key of an
    // earlier call with the same lease, since the client may retry and expects to keep its position.
    let leaveRequest: Request | undefined;
    try {
      let leaseId = lease;
      if (leaseId === 0) {
        leaseId = (await this.#node.leaseIds.grant(DEFAULT_TTL_SECONDS, send)).lease;
        leaveRequest = { op: 'revoke', lease: leaseId };
      }
      const key = `${this.#keyRange.key}${BigInt(leaseId).toString(16)}`;
      const { rev, isFirst, earlierCreate } = await this.#join(key, value, leaseId, send);
      // A client that was already at the front stays there, even if this call fails.
      if (!isFirst || earlierCreate === 0) leaveRequest ??= { op: 'remove', key, if: [{ mod: rev }] };
      const queueEntry = { key, lease: leaseId, create: earlierCreate || rev };
      const acquiredRev = isFirst ? rev : await this.#waitWithinLimit(queueEntry, events, send, call);
      events.throwIfFailed();
      return { ...queueEntry, rev: acquiredRev };
    } catch (error) {
      if (leaveRequest !== undefined) void this.#leave(leaveRequest, call);
      // For a missing lease, etcd's Lock and Election services send the usual message with the status UNKNOWN.
      if (failureCodeOf(error) !== 'LEASE_NOT_FOUND') throw error;
      throw new EtcdError('UNKNOWN', (error as Error).message);
    } finally {
      events.close();
    }
  }

  /** Writes the client's key. `earlierCreate` is 0 if it is new. Its earlier value is not kept during the wait. */
  async #join(
    key: string,
    value: string,
    lease: Int64,
    send: Send,
  ): Promise<{ rev: number; isFirst: boolean; earlierCreate: number }> {
    // The key is rewritten even if it exists. If an earlier call with the same lease is cancelled afterwards, its
    // conditional remove then fails on the new mod revision, and leaves the key in place.
    const { rev, results } = await send({
      op: 'txn',
      then: [
        { op: 'get', key },
        { op: 'set', key, value, lease },
        { op: 'range', ...this.#keyRange, by: 'create', limit: 1, only: 'keys' },
      ],
    });
    const [existing, , { entries }] = results as [ReplyOf<'get'>, ReplyOf<'set'>, ReplyOf<'range'>];
    return { rev, isFirst: entries[0]?.key === key, earlierCreate: existing.create };
  }

  /**
   * Leaves the queue, with the node's own identity if the client's login has become invalid. The client could log in
   * again and renew its lease, so its key would otherwise stay in the queue.
   */
  #leave(request: Request, call: Call): Promise<void> {
    // The retries keep only these copies alive, and not the stream of the call.
    const asClient: Call = { ...asFollowUp(call), isUrgent: true };
    const asNode: Call = { ...withNodeIdentity(call), isUrgent: true };
    return leaveWithRetries(this.#node.clock, () =>
      this.#node.send(request, asClient).catch(error => {
        if (failureCodeOf(error) !== 'UNAUTHENTICATED') throw error;
        return this.#node.send(request, asNode);
      }),
    );
  }

  /** Like `#waitUntilFirst`. A call that requires a leader ends if this node cannot tell it of its turn. */
  async #waitWithinLimit(
    entry: Omit<QueueEntry, 'rev'>,
    events: KeyEvents,
    send: Send,
    call: Call,
  ): Promise<number> {
    const waiting = this.#waitUntilFirst(entry, events, send);
    if (call.needsLeader !== true) return waiting;
    const limit = new WaitLimit(this.#node, call, entry);
    const limited = limit.run().then(isExceeded => {
      if (!isExceeded) return waiting;
      const error = etcdErrorOf('NO_LEADER');
      events.fail(error);
      throw error;
    });
    return Promise.race([waiting, limited]).finally(() => limit.stop());
  }

  /** Resolves with the revision at which the entry reached the front. The wait survives Raft elections and snapshots. */
  async #waitUntilFirst(
    { key, create }: Pick<QueueEntry, 'key' | 'create'>,
    events: KeyEvents,
    send: Send,
  ): Promise<number> {
    for (let isWatchingOwnKey = false; ;) {
      const newestKeyOptions = { by: 'create', desc: true, limit: 1, only: 'keys' } as const;
      const predecessorQuery = { ...this.#keyRange, ...newestKeyOptions, maxCreate: create - 1 };
      const [ownKey, { rev, entries }] = await retryWhileLeaderless(this.#node.clock, events, () =>
        Promise.all([send({ op: 'get', key }), send({ op: 'range', ...predecessorQuery })]),
      );
      if (ownKey.create !== create) throw new EtcdError('UNKNOWN', this.#keyLostMessage);
      const [predecessor] = entries;
      if (predecessor === undefined) return ownKey.rev;
      if (!isWatchingOwnKey)
        await retryWhileLeaderless(this.#node.clock, events, () => events.watch({ key }, ownKey.rev + 1));
      await retryWhileLeaderless(this.#node.clock, events, () =>
        events.watch({ key: predecessor.key }, rev + 1),
      );
      isWatchingOwnKey = (await events.next()).type !== 'gap';
      if (!isWatchingOwnKey) events.reset();
    }
  }

  /** The first client in the queue; undefined if it is empty. */
  async first(call: Call): Promise<{ readonly rev: number; readonly entry: Entry | undefined }> {
    const request = { op: 'range', ...this.#keyRange, by: 'create', limit: 1 } as const;
    const { rev, entries } = await this.#node.send(request, call);
    return { rev, entry: entries[0] };
  }
}

/** Retries a read while the cluster has no leader, until the call is cancelled. */
async function retryWhileLeaderless<Result>(
  clock: Clock,
  events: KeyEvents,
  read: () => Promise<Result>,
): Promise<Result> {
  for (;;) {
    try {
      return await read();
    } catch (error) {
      if (!LEADERLESS_CODES.has(failureCodeOf(error))) throw error;
    }
    await sleep(clock, RETRY_DELAY_MS);
    events.throwIfFailed();
  }
}

function isTemporary({ code, failure }: EtcdError): boolean {
  return code === GRPC_STATUS.UNAVAILABLE || failure?.code === 'BUSY';
}

async function leaveWithRetries(clock: Clock, attempt: () => Promise<unknown>): Promise<void> {
  for (let count = 1; count <= MAX_LEAVE_ATTEMPTS; count += 1) {
    try {
      await attempt();
      return;
    } catch (error) {
      if (!(error instanceof EtcdError) || !isTemporary(error)) return;
    }
    await sleep(clock, RETRY_DELAY_MS);
  }
}
