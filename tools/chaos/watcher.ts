import { setTimeout as pause } from 'node:timers/promises';
import { poll } from '../../lab/cluster/poll.ts';
import type { Reply } from '../shared/line-client.ts';
import type { ClientOptions } from './clients.ts';
import type { WorkloadClient } from './failover-connection.ts';
import { NodeConnection } from './node-connection.ts';

const RETRY_INTERVAL_MS = 50;

/** Longer values are truncated, since the checks need only their prefix. */
const MAX_KEPT_VALUE_CHARS = 50_000;

const CATCH_UP_TIMEOUT_MS = 20_000;

/**
 * Watches all keys. When the connection to a node is lost, it resumes at another node from the last revision. Whatever
 * happens to the cluster, the watcher must receive every revision once, complete, and in order.
 */
export class Watcher implements WorkloadClient {
  readonly name: string;
  readonly #options: ClientOptions;
  readonly #running: Promise<void>;
  /** The received events, by revision and key. */
  readonly events = new Map<number, Map<string, { readonly type: string; readonly value: unknown }>>();
  #startRev: number | undefined;
  #lastRev = 0;
  #isOpen = false;
  #isStopped = false;
  #watchId: unknown;
  /** Events that arrive before the reply to `watch` is handled; undefined after that. */
  #earlyPushes: Reply[] | undefined;

  constructor(options: ClientOptions) {
    this.name = options.name;
    this.#options = options;
    this.#running = this.#run();
  }

  /** The revisions received so far: `after` is exclusive, and `last` is inclusive. */
  get range(): readonly [after: number, last: number] {
    return [this.#startRev ?? this.#lastRev, this.#lastRev];
  }

  /** Waits until a revision is received. Returns false if that takes too long. */
  waitForRevision(rev: number): Promise<boolean> {
    return poll(() => this.#lastRev >= rev, CATCH_UP_TIMEOUT_MS);
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    await this.#running;
  }

  async #run(): Promise<void> {
    const { rng, history } = this.#options;
    while (!this.#isStopped) {
      const connection = new NodeConnection(rng.pick(this.#options.addresses()), push => this.#onPush(push));
      // The first watch starts at the current revision, and later watches resume after the last received revision.
      const from = this.#startRev === undefined ? {} : { from: this.#lastRev + 1 };
      this.#isOpen = true;
      this.#earlyPushes = [];
      const reply = await connection.request({ op: 'watch', prefix: '', ...from, timeout: 1_000 });
      history.countOutcome('watch', reply);
      if (typeof reply === 'string' || !reply.ok) this.#isOpen = false;
      else this.#onWatchStarted(reply);
      while (this.#isOpen && connection.isUp && !this.#isStopped) {
        await pause(RETRY_INTERVAL_MS);
        // Occasionally fail over even though the connection is healthy.
        if (rng.chance(0.003)) break;
      }
      connection.close();
      await pause(RETRY_INTERVAL_MS);
    }
  }

  #onWatchStarted(reply: Reply): void {
    this.#watchId = reply.watch;
    if (this.#startRev === undefined) {
      this.#startRev = Number(reply.rev);
      this.#lastRev = this.#startRev;
    }
    const earlyPushes = this.#earlyPushes ?? [];
    this.#earlyPushes = undefined;
    for (const push of earlyPushes) this.#onPush(push);
  }

  #onPush(push: Reply): void {
    const { verdicts } = this.#options;
    if (this.#earlyPushes !== undefined) {
      this.#earlyPushes.push(push);
      return;
    }
    if (push.error !== undefined) {
      this.#isOpen = false;
      verdicts.check(
        'a watch receives only valid JSON',
        false,
        `${this.name}: ${JSON.stringify(push.error)}`,
      );
      return;
    }
    if (push.closed !== undefined) {
      this.#isOpen = false;
      const message = `${this.name}: ${JSON.stringify(push)}`;
      verdicts.check(
        'no watch falls behind the history that nodes keep',
        push.closed.code !== 'COMPACTED',
        message,
      );
      return;
    }
    if (push.progress === true) return;
    const rev = Number(push.rev);
    const message = `${this.name} (watch ${this.#watchId}): revision ${rev} after ${this.#lastRev}`;
    verdicts.check('a watch receives every revision once, in order', rev === this.#lastRev + 1, message);
    this.#lastRev = rev;
    const changes = new Map<string, { readonly type: string; readonly value: unknown }>();
    for (const { type, key, value, mod } of push.events) {
      const isExpected = mod === undefined || type !== 'set' || mod === rev;
      // A push can have thousands of events, so it is only serialised for a failure.
      const message = isExpected ? '' : JSON.stringify(push);
      verdicts.check('an event has the revision of its push', isExpected, message);
      const isLarge = typeof value === 'string' && value.length > MAX_KEPT_VALUE_CHARS;
      changes.set(key, { type, value: isLarge ? value.slice(0, 100) : value });
    }
    this.events.set(rev, changes);
  }
}
