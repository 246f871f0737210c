/* A node that is behind or leaderless cannot tell a waiter of its turn. If it still forwards renewals, as one with a full
 * disk does, that waiter blocks its queue for everybody. Linearizable reads decide this, and not the node's status: on
 * slow disks a node may be behind all the time, and its waiters still get their turns. */
import { sleep } from '../../../src/ports/clock.ts';
import { ETCD_NO_LEADER_TIMEOUT_MS } from '../../../src/wire/limits.ts';
import { type Call, type EtcdNode, withNodeIdentity } from './call.ts';
import { failureCodeOf } from './errors.ts';
import type { Int64 } from './schema.ts';

const CHECKS_PER_TTL = 3;
const MAX_READ_TIMEOUT_MS = 60_000;
/** The limit at a node that has neither the lease nor a leader to ask for its TTL. */
const UNKNOWN_TTL_LIMIT_MS = 60_000;
const RETRY_DELAY_MS = 200;

/** The errors with which a read fails while its node has no leader, or cannot catch up with it. */
export const LEADERLESS_CODES: ReadonlySet<string | undefined> = new Set([
  'NO_LEADER',
  'NO_QUORUM',
  'LEADER_LOST',
  'TIMEOUT',
]);

/** Limits the wait of a Lock or Campaign call that requires a leader. */
export class WaitLimit {
  readonly #node: EtcdNode;
  readonly #call: Call;
  readonly #key: string;
  readonly #lease: Int64;
  readonly #stopController = new AbortController();
  #ttlSeconds: number | undefined;

  constructor(node: EtcdNode, call: Call, { key, lease }: { readonly key: string; readonly lease: Int64 }) {
    this.#node = node;
    this.#call = withNodeIdentity(call);
    this.#key = key;
    this.#lease = lease;
  }

  stop(): void {
    this.#stopController.abort();
  }

  /** Resolves with true once this node has served no read for one TTL of the lease, and with false after `stop`. */
  async run(): Promise<boolean> {
    const { clock } = this.#node;
    const { signal } = this.#stopController;
    let failingSince: number | undefined;
    for (;;) {
      await sleep(
        clock,
        failingSince === undefined ? this.#limitMs / CHECKS_PER_TTL : RETRY_DELAY_MS,
        signal,
      );
      if (signal.aborted) return false;
      failingSince ??= clock.now();
      if (await this.#canRead(failingSince + this.#limitMs - clock.now())) failingSince = undefined;
      else {
        const limitMs = (await this.#learnTtl()) ? this.#limitMs : UNKNOWN_TTL_LIMIT_MS;
        if (clock.now() - failingSince >= limitMs) return !signal.aborted;
      }
    }
  }

  /** Never shorter than an election. */
  get #limitMs(): number {
    this.#ttlSeconds ??= this.#node.server.service.store.leases.get(this.#lease)?.ttl;
    return Math.max(ETCD_NO_LEADER_TIMEOUT_MS, (this.#ttlSeconds ?? 0) * 1_000);
  }

  #canRead(remainingMs: number): Promise<boolean> {
    const timeout = Math.ceil(Math.min(Math.max(remainingMs, RETRY_DELAY_MS), MAX_READ_TIMEOUT_MS));
    return this.#node.send({ op: 'range', key: this.#key, only: 'keys', timeout }, this.#call).then(
      () => true,
      error => !LEADERLESS_CODES.has(failureCodeOf(error)),
    );
  }

  /** A node that is behind may not have applied the grant. Of the requests that tell a TTL, only a renewal is forwarded. */
  async #learnTtl(): Promise<boolean> {
    if (this.#ttlSeconds === undefined && !this.#stopController.signal.aborted)
      this.#ttlSeconds = await this.#node.send({ op: 'renew', lease: this.#lease }, this.#call).then(
        ({ ttl }) => ttl,
        error => (failureCodeOf(error) === 'LEASE_NOT_FOUND' ? 0 : undefined),
      );
    return this.#ttlSeconds !== undefined;
  }
}
