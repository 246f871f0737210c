/**
 * Linearizable reads at any node (ReadIndex, thesis §6.4). A read needs no log entry and no disk: it only waits until this
 * node has applied every write that was acknowledged before the read arrived.
 */
import { randomInt } from 'node:crypto';
import type { Chapters, LogCore } from '../../src/raft/core.ts';
import type { ReadGrant } from '../../src/raft/messages.ts';
import { rejectRequest } from '../../src/wire/errors.ts';
import { REQUEST_TIMEOUT_MS } from '../2-naive-replication/clients.ts';
import type { ReadyLoop } from '../4-log-replication/ready-loop.ts';

/** A request for the read index can be lost, or find no leader, so it is repeated at this interval. */
const RETRY_INTERVAL_MS = 250;

type Core = LogCore & Pick<Chapters, 'heartbeats'>;

export class Reads {
  readonly #raft: Core;
  readonly #loop: ReadyLoop;
  /** Requests are numbered from a random start, since the answer to one from before a restart may still arrive. */
  #lastNumber = randomInt(2 ** 47);
  /** The answer to the latest request that has one. */
  #grant: ReadGrant = { number: 0, index: 0 };

  constructor(raft: Core, loop: ReadyLoop) {
    this.#raft = raft;
    this.#loop = loop;
  }

  /** Resolves when this node's keys are at least as new as the cluster's were at the time of the call. */
  async catchUp(): Promise<void> {
    const index = await this.#readIndex();
    const isApplied = () => this.#raft.state.lastApplied >= index;
    await this.#loop.runUntil(isApplied);
    if (!isApplied())
      rejectRequest('TIMEOUT', 'this node is behind the leader; try another', { definite: true });
  }

  /** The leader's commit index, once a majority has confirmed that it still is the leader. */
  async #readIndex(): Promise<number> {
    // Any request that is made from now on will do. The answer to an earlier one might miss a write.
    const firstNumber = this.#lastNumber + 1;
    const isGranted = () => this.#grant.number >= firstNumber;
    for (let waitedMs = 0; waitedMs < REQUEST_TIMEOUT_MS; waitedMs += RETRY_INTERVAL_MS) {
      this.#lastNumber += 1;
      this.#raft.heartbeats.requestReadIndex(this.#lastNumber);
      await this.#loop.runUntil(isGranted, RETRY_INTERVAL_MS);
      if (isGranted()) return this.#grant.index;
    }
    return rejectRequest('NO_QUORUM', 'no leader with a majority has confirmed the read; try again');
  }

  /** Takes the answers in `Ready.reads`. */
  onGranted(grants: readonly ReadGrant[]): void {
    for (const grant of grants) {
      if (this.#grant.number < grant.number && grant.number <= this.#lastNumber) this.#grant = grant;
    }
  }
}
