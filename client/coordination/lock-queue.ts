import { sleep } from '../../src/ports/clock.ts';
import { excerpt } from '../../src/wire/text.ts';
import { captureScope, inBackground } from '../connection/background.ts';
import { warn } from '../connection/notifications.ts';
import { onAbort, withAnySignal } from '../connection/signals.ts';
import { type ClientContext, interruptedError, retryUntilAborted } from '../context/context.ts';
import { type ClientError, closedError, hasCode, isQuotaExceeded } from '../errors.ts';
import type { CallOptions, LockOptions } from '../options.ts';
import type { Entry } from '../results.ts';
import { type WatchHooks, watch } from '../views/watch.ts';
import { Doubt } from './doubt.ts';
import { Lease, renewalIntervalMs } from './lease.ts';

/** A waiter reads its position again once its watch has not been current for this fraction of its TTL. */
const STALE_WATCH_TTL_FRACTION = 0.25;
const MAX_READ_TIMEOUT_MS = 60_000;

interface Enqueued {
  readonly queueEntry: QueueEntry;
  readonly lease: Lease;
  /** Whether the queue had no other key when this one was written. */
  readonly isAlone: boolean;
}

/**
 * A queue of clients for one lock or election. Each client has a key with a lease. The client whose key was created
 * first is the holder, and the others follow in order of creation. A key's create revision is greater than that of
 * every earlier holder's key, so it is the fencing token.
 */
export class LockQueue {
  readonly #context: ClientContext;
  readonly #directory: string;
  readonly #subject: string;
  #hasEnqueued = false;
  /** Whether this client has left the queue, and no read has succeeded since. */
  #hasLeft = false;

  /** `directory`: the prefix of its keys, which ends in `/`. `subject` names the lock or election in warnings. */
  constructor(context: ClientContext, directory: string, subject = excerpt(directory)) {
    this.#subject = subject;
    this.#context = context;
    this.#directory = directory;
  }

  get hasEnqueued(): boolean {
    return this.#hasEnqueued;
  }

  /** Waits until this client is the holder. If it loses its place in the queue, it starts again at the end. */
  async acquire(
    value: string,
    { ttl, signal, onWait }: Pick<LockOptions, 'signal' | 'onWait'> & { readonly ttl: number },
  ): Promise<QueueEntry> {
    /** The entry that this client is giving up. The next one takes over its lease. */
    let leaving: QueueEntry | undefined;
    for (;;) {
      const probe = new ReadProbe(this.#context, this.#directory);
      let enqueued: Enqueued | undefined;
      try {
        const lease =
          leaving?.handOverLease() ?? (await Lease.grant(this.#context, ttl, signal && { signal }));
        enqueued = await this.#enqueue(lease, value, signal, leaving?.key);
      } finally {
        probe.end();
      }
      leaving = undefined;
      if (enqueued === undefined) continue;
      this.#hasEnqueued = true;
      const { queueEntry, lease, isAlone } = enqueued;
      const position =
        isAlone && probe.hasSucceeded
          ? 'first'
          : await this.#waitOrRelease(queueEntry, lease.ttl * 1_000, signal, onWait);
      // The entry may have been released or lost while the reply was on its way.
      if (position === 'first' && queueEntry.isHeld) return queueEntry;
      if (position === 'unconfirmed' && queueEntry.isHeld) leaving = queueEntry;
      else void queueEntry.release();
      if (this.#context.closing.aborted) throw closedError('lock');
    }
  }

  /** The holder's entry; undefined if the queue is empty. */
  async currentHolder(options: CallOptions): Promise<Entry | undefined> {
    return (await this.#listNeighbours({ since: 0 }, options)).queued[0];
  }

  /**
   * Adds a key at the end of the queue, in place of `oldKey`; undefined when its lease was lost meanwhile. The same
   * transaction tells whether it is the only key, so a free lock needs no further round trip.
   */
  async #enqueue(
    lease: Lease,
    value: string,
    signal: AbortSignal | undefined,
    oldKey: string | undefined,
  ): Promise<Enqueued | undefined> {
    // The random key is unique even across clusters, so a guard that names it is valid only for this entry.
    const key = `${this.#directory}${Math.floor(this.#context.random() * 2 ** 47)}`;
    try {
      const { results } = await withAnySignal([signal, lease.lost], async stopSignal => {
        if (oldKey !== undefined) await this.#leave(oldKey, lease, stopSignal);
        if (this.#hasLeft) await this.#waitUntilReadable(lease, stopSignal);
        const then = [
          { op: 'set', key, value, lease: lease.id, if: { absent: true } },
          { op: 'list', prefix: this.#directory, limit: 2 },
        ] as const;
        return this.#context.request('txn', { then }, { signal: stopSignal });
      });
      const [{ mod }, { keys }] = results as [{ mod: number }, { keys: string[] }];
      return {
        queueEntry: new QueueEntry(this.#context, lease, key, mod),
        lease,
        isAlone: keys.length === 1,
      };
    } catch (error) {
      if (lease.lost.aborted) Lease.revokeLost(lease);
      else revokeInBackground(lease);
      if (signal?.aborted) throw interruptedError('lock', signal);
      // After a pause, the node can report the expiry before the timer of the lease does.
      const hasExpired = hasCode(error, 'LEASE_NOT_FOUND');
      if (!lease.lost.aborted && !hasExpired) throw error;
      return undefined;
    }
  }

  /**
   * A node with a full disk forwards writes and renewals, but serves no reads. A waiter there would never learn of its
   * turn, and block the queue. It keeps its lease outside the queue, because losing that is how it notices an outage.
   */
  async #leave(key: string, { ttl }: Lease, signal: AbortSignal): Promise<void> {
    this.#hasLeft = true;
    warn(
      `a waiter for ${this.#subject} leaves the queue, because its node has not confirmed its position for ${ttl} s; it will join again when a node serves reads: check the cluster (raftline status)`,
    );
    await retryUntilAborted(this.#context, signal, () =>
      this.#context.request('remove', { key }, { signal }),
    );
  }

  async #waitUntilReadable({ ttl }: Lease, signal: AbortSignal): Promise<void> {
    const options = this.#readOptions(ttl * 1_000, signal);
    await retryUntilAborted(this.#context, signal, () => this.currentHolder(options));
    this.#hasLeft = false;
    warn(`a waiter for ${this.#subject} joins the queue again`);
  }

  /** On slow disks a read can outlast the client's timeout, and a late reply confirms the position all the same. */
  #readOptions(ttlMs: number, signal: AbortSignal): CallOptions {
    return { signal, timeout: Math.max(this.#context.timeout, Math.min(ttlMs, MAX_READ_TIMEOUT_MS)) };
  }

  /** Waits until the entry is first in the queue, lost, or unconfirmed for one TTL. Releases the entry before throwing. */
  async #waitOrRelease(
    queueEntry: QueueEntry,
    ttlMs: number,
    signal: AbortSignal | undefined,
    onWait: LockOptions['onWait'],
  ): Promise<'first' | 'lost' | 'unconfirmed'> {
    const doubt = new Doubt(this.#context.awakeClock, ttlMs);
    try {
      const isFirst = await withAnySignal([signal, queueEntry.lost, doubt.expired], stopSignal =>
        this.#waitUntilFirst(queueEntry, doubt, stopSignal, onWait),
      );
      return isFirst ? 'first' : 'lost';
    } catch (error) {
      if (!signal?.aborted && queueEntry.lost.aborted) return 'lost';
      if (!signal?.aborted && doubt.expired.aborted) return 'unconfirmed';
      void queueEntry.release();
      throw signal?.aborted ? interruptedError('lock', signal) : error;
    } finally {
      doubt.end();
    }
  }

  /** The position is confirmed by each read that succeeds, and for as long as the watch is current. */
  async #waitUntilFirst(
    { key, create }: QueueEntry,
    doubt: Doubt,
    signal: AbortSignal,
    onWait: LockOptions['onWait'],
  ): Promise<boolean> {
    const options = this.#readOptions(doubt.limitMs, signal);
    const read = async <Result>(work: () => Promise<Result>): Promise<Result> => {
      doubt.start();
      const result = await retryUntilAborted(this.#context, signal, work);
      doubt.end();
      return result;
    };
    let previous: Entry | undefined;
    for (;;) {
      const { queued, rev } = await read(() => this.#listNeighbours({ before: create + 1 }, options));
      const [ownEntry, predecessor] = queued;
      if (ownEntry?.key !== key || ownEntry.create !== create) return false;
      if (predecessor === undefined) return true;
      if (onWait !== undefined && predecessor.create !== previous?.create) {
        const holder = await read(() => this.currentHolder(options));
        if (holder === undefined || holder.create >= create) continue;
        onWait(holderOf(holder));
      }
      const isRemoved = await this.#watchPredecessor(predecessor, rev, doubt, signal, previous !== undefined);
      previous = isRemoved ? undefined : predecessor;
    }
  }

  /**
   * Resolves with true when the predecessor is removed, and with false when the watch has not been current for a while.
   * Watching only the predecessor avoids a thundering herd when the holder leaves.
   */
  async #watchPredecessor(
    predecessor: Entry,
    rev: number,
    doubt: Doubt,
    signal: AbortSignal,
    isResumed: boolean,
  ): Promise<boolean> {
    const staleness = new Doubt(this.#context.awakeClock, doubt.limitMs * STALE_WATCH_TTL_FRACTION);
    const onCurrent = (isCurrent: boolean): void => {
      for (const each of [doubt, staleness]) {
        if (isCurrent) each.end();
        else each.start();
      }
    };
    // As for any running watch: the node may still count the streams of a lost connection.
    const isRetryable = (error: ClientError) => error.retry || (isResumed && isQuotaExceeded(error));
    onCurrent(false);
    try {
      await withAnySignal([signal, staleness.expired], stopSignal =>
        retryUntilAborted(
          this.#context,
          stopSignal,
          () => waitForRemoval(this.#context, predecessor, rev, stopSignal, { onCurrent }),
          undefined,
          isRetryable,
        ),
      );
      return true;
    } catch (error) {
      if (signal.aborted || !staleness.expired.aborted) throw error;
      return false;
    } finally {
      staleness.end();
    }
  }

  /**
   * Lists the entries created `before` a revision, newest first, or `since` a revision, oldest first. Callers need only
   * two entries, so listing stops after two. `rev` is the revision of the first page.
   */
  async #listNeighbours(
    bound: { readonly since: number } | { readonly before: number },
    options: CallOptions,
  ): Promise<{ queued: Entry[]; rev: number }> {
    const queued: Entry[] = [];
    let firstRev: number | undefined;
    for (let from = bound; ;) {
      const fields = { prefix: this.#directory, depth: 1, values: true, limit: 2, ...from };
      const page = await this.#context.request('list', fields, options);
      firstRev ??= page.rev;
      const { entries = [] } = page;
      queued.push(...entries.filter(isQueueEntry));
      const last = entries.at(-1);
      if (queued.length >= 2 || page.next === null || last === undefined) return { queued, rev: firstRev };
      from = 'since' in from ? { since: last.create + 1 } : { before: last.create };
    }
  }
}

/**
 * A read that nobody waits for. A client whose node takes writes, but serves no reads, must not become the holder, since
 * it may be unable to do its work.
 */
class ReadProbe {
  hasSucceeded = false;
  readonly #controller = new AbortController();

  constructor(context: ClientContext, key: string) {
    context.request('get', { key }, { signal: this.#controller.signal }).then(
      () => {
        this.hasSucceeded = true;
      },
      () => {},
    );
  }

  end(): void {
    this.#controller.abort();
  }
}

/**
 * Whether a listed key is part of the queue. A directory (null value) belongs to other locks. A key without a lease was
 * set manually or copied, and is ignored because it would never expire.
 */
function isQueueEntry({ value, lease }: Entry): boolean {
  return value !== null && lease !== undefined;
}

export function holderOf({ value, key, create }: Entry): { value: string; key: string; fence: number } {
  return { value: value ?? '', key, fence: create };
}

/** Resolves when a key that existed at a revision is removed, or no longer has a lease. */
async function waitForRemoval(
  context: ClientContext,
  { key, create }: Entry,
  rev: number,
  signal: AbortSignal,
  hooks?: WatchHooks,
): Promise<void> {
  for await (const update of watch(context, { key }, { from: rev + 1, signal }, hooks)) {
    const isRemoved =
      update.type === 'reset'
        ? !update.entries.some(entry => entry.create === create && isQueueEntry(entry))
        : update.events.some(event => event.type === 'remove' || event.lease === undefined);
    if (isRemoved) return;
  }
}

/** Errors are ignored: the lease retries the revocation itself, or else expires. */
function revokeInBackground(lease: Lease): void {
  lease.revoke().catch(() => {});
}

/**
 * A client's key in a lock queue, while the client waits for or holds the lock. The key is watched, so that the client
 * notices at once if another client removes the key or revokes its lease.
 */
export class QueueEntry {
  readonly key: string;
  /** The revision that created the key. */
  readonly create: number;
  readonly #lease: Lease;
  readonly #closing: AbortSignal;
  readonly #lostController = new AbortController();
  readonly #inOwnerScope = captureScope();
  readonly #stopController = new AbortController();
  readonly #unregister: () => void;
  readonly #stopListening: () => void;
  #isReleased = false;
  #isWatchRefused = false;
  #isPolling = false;

  constructor(context: ClientContext, lease: Lease, key: string, create: number) {
    this.key = key;
    this.create = create;
    this.#lease = lease;
    this.#closing = context.closing;
    // Release the entry before its lease on close. Otherwise the revocation would count as a loss.
    this.#unregister = context.endOnClose(() => this.release());
    this.#stopListening = onAbort(lease.lost, () => this.markLost(lease.lost.reason));
    if (lease.lost.aborted) this.markLost(lease.lost.reason);
    else void inBackground(() => this.#watchOwnKey(context));
  }

  async #watchOwnKey(context: ClientContext): Promise<void> {
    const { key, create } = this;
    const { signal } = this.#stopController;
    let hasStarted = false;
    const onCurrent = (isCurrent: boolean): void => {
      hasStarted ||= isCurrent;
      if (isCurrent) this.#isWatchRefused = false;
    };
    const onRetry = (error: ClientError): void => {
      if (!isQuotaExceeded(error)) return;
      // A running watch keeps trying, since the node may still count the stream that it has lost.
      if (!hasStarted) throw error;
      void this.#pollOwnKey(context);
    };
    try {
      await waitForRemoval(context, { key, create } as Entry, create, signal, { onCurrent, onRetry });
    } catch {
      return this.#pollOwnKey(context);
    }
    this.#markRemoved();
  }

  /**
   * Reads the key once per renewal for as long as its watch is refused. A new watch would compete with the application
   * for its quota. A read that fails says nothing about the key, and an outage is noticed by the lease.
   */
  async #pollOwnKey(context: ClientContext): Promise<void> {
    this.#isWatchRefused = true;
    if (this.#isPolling) return;
    this.#isPolling = true;
    const { signal } = this.#stopController;
    while (!signal.aborted) {
      await sleep(context.clock, renewalIntervalMs(this.#lease.ttl), signal);
      if (signal.aborted || !this.#isWatchRefused) break;
      const entry = await context.request('get', { key: this.key }, { signal }).catch(() => undefined);
      if (entry === undefined || signal.aborted) continue;
      if (entry.create !== this.create || entry.lease === undefined) this.#markRemoved();
    }
    this.#isPolling = false;
  }

  #markRemoved(): void {
    revokeInBackground(this.#lease);
    this.markLost(new Error(`${this.key} was removed, or detached from its lease`));
  }

  markLost(reason: unknown): void {
    if (this.#isReleased || this.#lostController.signal.aborted) return;
    this.#stopController.abort();
    this.#unregister();
    this.#inOwnerScope(() => this.#lostController.abort(reason));
  }

  get lost(): AbortSignal {
    return this.#lostController.signal;
  }

  get isHeld(): boolean {
    return !this.#isReleased && !this.#lostController.signal.aborted && this.#lease.isHeld;
  }

  /**
   * Runs a callback of the holder. If the client closes meanwhile, the entry counts as lost, so that the callback stops.
   * Its key stays until the callback has ended or has had its time.
   */
  async runCallback<T>(callback: () => T | Promise<T>): Promise<T> {
    this.#closing.throwIfAborted();
    const stopListening = onAbort(this.#closing, () => this.markLost(this.#closing.reason));
    try {
      return await Lease.runCallback(this.#lease, callback);
    } finally {
      stopListening();
    }
  }

  /** Ends the entry, but not its lease. The caller must remove the key. */
  handOverLease(): Lease {
    this.#end();
    return this.#lease;
  }

  #end(): void {
    this.#isReleased = true;
    this.#stopController.abort();
    this.#stopListening();
    this.#unregister();
  }

  /** Releases the entry. Rejects like `Lease.revoke`. */
  release(): Promise<void> {
    this.#end();
    if (!this.#lostController.signal.aborted) return this.#lease.revoke();
    // The cluster may still have the lease of a lost entry, which then blocks the queue.
    if (this.#lease.lost.aborted) Lease.revokeLost(this.#lease);
    return Promise.resolve();
  }
}
