import { GRPC_STATUS } from '../../wire/grpc-status.ts';
import type { Request } from '../../wire/ops.ts';
import type { Success } from '../../wire/reply.ts';
import { type Call, type EtcdNode, withoutCancellation } from './call.ts';
import type { Entry } from './entries.ts';
import { EtcdError } from './errors.ts';
import { KeyEvents } from './key-events.ts';
import type { Int64 } from './schema.ts';

/** Seconds that a place lasts if its client has no lease of its own. As in etcd, nobody renews that lease. */
const DEFAULT_TTL_SECONDS = 60;
/** The most attempts to leave a queue, and the milliseconds between them. If all fail, the lease ends the place. */
const MAX_LEAVE_ATTEMPTS = 50;
const RETRY_DELAY_MS = 200;

/** Errors of reads while a cluster elects a leader. */
const LEADERLESS_CODES: ReadonlySet<string | undefined> = new Set([
  'NO_LEADER',
  'NO_QUORUM',
  'LEADER_LOST',
  'TIMEOUT',
]);

/** The place of a client in a queue. */
export interface QueueEntry {
  readonly key: string;
  readonly lease: Int64;
  /** The revision that created the key. Whoever has the lowest is the first. */
  readonly create: number;
  /** The revision of the store when the client came first. */
  readonly rev: number;
}

/**
 * The clients that wait for a lock, or to win an election. Each has a key `NAME/LEASE`, with the number of its lease in
 * hexadecimal digits. They come first in the order in which their keys were created.
 */
export class WaitQueue {
  readonly #node: EtcdNode;
  /** The range of all keys of the queue. The character after a slash is 0. */
  readonly #keys: { readonly key: string; readonly to: string };
  readonly #keyLostMessage: string;

  /** `lost`: the error for a client whose key was removed while it waited, for example since its lease has ended. */
  constructor(node: EtcdNode, name: string, keyLostMessage: string) {
    this.#node = node;
    this.#keys = { key: `${name}/`, to: `${name}0` };
    this.#keyLostMessage = keyLostMessage;
  }

  /** What all its keys begin with. */
  get prefix(): string {
    return this.#keys.key;
  }

  /**
   * Enters the queue, and resolves when all who came before have left. A client that is in the queue already keeps its place.
   * It leaves the queue if the call is cancelled or fails. A `lease` of 0 stands for a new one.
   */
  async enter(lease: Int64, value: string, call: Call): Promise<QueueEntry> {
    const events = new KeyEvents(this.#node, call);
    const send = (request: Request) => this.#node.send(request, withoutCancellation(call));
    // What leaves the queue. Undefined until it is sure that this call has entered it: a client whose call has failed before
    // may come again with the same lease, and finds its place.
    let leaveRequest: Request | undefined;
    try {
      let leaseId = lease;
      if (leaseId === 0) {
        leaseId = (await send({ op: 'grant', ttl: DEFAULT_TTL_SECONDS })).lease as Int64;
        leaveRequest = { op: 'revoke', lease: leaseId };
      }
      const key = `${this.#keys.key}${BigInt(leaseId).toString(16)}`;
      // The key is written even if it is there. So if an earlier call for the same lease is cancelled later, it sees that
      // the key has been taken over, and leaves it.
      const { rev, results } = await send({
        op: 'txn',
        // biome-ignore lint/suspicious/noThenProperty: a field of the protocol
        then: [
          { op: 'get', key },
          { op: 'set', key, value, lease: leaseId },
          { op: 'range', ...this.#keys, by: 'create', limit: 1, only: 'keys' },
        ],
      });
      const [
        existing,
        ,
        {
          entries: [first],
        },
      ] = results as [Entry, object, { entries: [Entry] }];
      const isFirst = first.key === key;
      // Who was the first before this call stays the first, whatever becomes of the call.
      if (!isFirst || existing.create === 0) leaveRequest ??= { op: 'remove', key, if: [{ mod: rev }] };
      const queueEntry = { key, lease: leaseId, create: existing.create || rev };
      const acquiredRev = isFirst ? rev : await this.#waitUntilFirst(queueEntry, events, send);
      events.throwIfFailed();
      return { ...queueEntry, rev: acquiredRev };
    } catch (error) {
      if (leaveRequest !== undefined) void leaveWithRetries(() => send(leaveRequest as Request));
      // The same text as from the service KV, but there is no code of its own for it here.
      const isUnknownLease = error instanceof EtcdError && error.failure?.code === 'LEASE_NOT_FOUND';
      throw isUnknownLease ? new EtcdError('UNKNOWN', error.message) : error;
    } finally {
      events.end();
    }
  }

  /**
   * Waits until nobody is before a place, and resolves with the revision at that time. The place outlasts an election, and so
   * does the wait.
   */
  async #waitUntilFirst(
    { key, create }: Pick<QueueEntry, 'key' | 'create'>,
    events: KeyEvents,
    send: (request: Request) => Promise<Success>,
  ): Promise<number> {
    for (let isWatchingOwnKey = false; ; isWatchingOwnKey = true) {
      const predecessorQuery = {
        ...this.#keys,
        by: 'create',
        desc: true,
        limit: 1,
        only: 'keys',
        maxCreate: create - 1,
      } as const;
      const [ownKey, { rev, entries }] = await retryWhileLeaderless(events, () =>
        Promise.all([send({ op: 'get', key }), send({ op: 'range', ...predecessorQuery })]),
      );
      if (ownKey.create !== create) throw new EtcdError('UNKNOWN', this.#keyLostMessage);
      const [predecessor] = entries as readonly Entry[];
      if (predecessor === undefined) return ownKey.rev;
      if (!isWatchingOwnKey) await retryWhileLeaderless(events, () => events.watch({ key }, ownKey.rev + 1));
      await retryWhileLeaderless(events, () => events.watch({ key: predecessor.key }, rev + 1));
      while ((await events.next()).type !== 'remove');
    }
  }

  /** The first client in the queue; undefined if it is empty. */
  async first(call: Call): Promise<{ readonly rev: number; readonly entry: Entry | undefined }> {
    const request = { op: 'range', ...this.#keys, by: 'create', limit: 1 } as const;
    const { rev, entries } = await this.#node.send(request, call);
    return { rev, entry: (entries as readonly Entry[])[0] };
  }
}

/** Repeats reads while no node leads, until the call is cancelled. */
async function retryWhileLeaderless<Result>(events: KeyEvents, read: () => Promise<Result>): Promise<Result> {
  for (;;) {
    try {
      return await read();
    } catch (error) {
      if (!(error instanceof EtcdError) || !LEADERLESS_CODES.has(error.failure?.code)) throw error;
    }
    await new Promise(resolve => setTimeout(resolve, RETRY_DELAY_MS).unref());
    events.throwIfFailed();
  }
}

/** Tries to leave a queue, also while no node leads. */
async function leaveWithRetries(attempt: () => Promise<unknown>): Promise<void> {
  for (let count = 1; count <= MAX_LEAVE_ATTEMPTS; count += 1) {
    try {
      await attempt();
      return;
    } catch (error) {
      if (!(error instanceof EtcdError) || error.code !== GRPC_STATUS.UNAVAILABLE) return;
    }
    await new Promise(resolve => setTimeout(resolve, RETRY_DELAY_MS).unref());
  }
}
