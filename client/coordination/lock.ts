import { sleep } from '../../src/ports/clock.ts';
import { FEATURE_LEVEL } from '../../src/wire/feature-levels.ts';
import type { Condition } from '../../src/wire/key-ops.ts';
import { excerpt } from '../../src/wire/text.ts';
import { captureScope, inBackground } from '../connection/background.ts';
import { onAbort, withAnySignal } from '../connection/signals.ts';
import {
  type ClientContext,
  interruptedError,
  retryUntilAborted,
  startWithRetry,
} from '../context/context.ts';
import { anchor } from '../context/guards.ts';
import { ClientError, closedError, hasCode, localError } from '../errors.ts';
import type { CallOptions, KeepOptions, LockOptions } from '../options.ts';
import type { Entry } from '../results.ts';
import { watch } from '../views/watch.ts';
import { Lease } from './lease.ts';

const LOCKS_PREFIX = '/locks/';
const ELECTIONS_PREFIX = '/elections/';
const OUTAGE_POLL_INTERVAL_MS = 250;

/** What locks and leaderships have in common. */
interface HeldEntry {
  /** The key of the holder. It is removed when the lock or leadership ends. */
  readonly key: string;
  /** The fencing token: a number that is greater than that of every earlier holder. */
  readonly fence: number;
  /**
   * A condition for writes (`if: lock.guard`), which then fail with CONFLICT once this client is no longer the holder.
   */
  readonly guard: Condition & { readonly key: string; readonly create: number };
  /**
   * Aborted, with the reason, when the lock or leadership is lost. Not aborted by `release` or `resign`. Closing the
   * client aborts it only while a callback of `withLock` runs.
   */
  readonly lost: AbortSignal;
  /** Whether the lock or leadership is still held, according to this process's clock. */
  readonly isHeld: boolean;
  /**
   * Supports `await using`. Never rejects, so that it cannot mask an error from the block; an unconfirmed release is
   * retried in the background.
   */
  [Symbol.asyncDispose](): Promise<void>;
}

/**
 * A lock that this client holds. If it is lost, `lost` is aborted before another client acquires it, unless this
 * process was paused. Even after a pause, a write with `guard` is rejected once the lock is lost.
 */
export interface Lock extends HeldEntry {
  readonly name: string;
  /**
   * Releases the lock to the next waiter. Rejects if no node confirms it in time; the client then retries in the
   * background, and the error's `failure.until` is the time (ISO 8601) at which the lock expires.
   */
  release(): Promise<void>;
}

/** An election that this client has won. */
export interface Leadership extends HeldEntry {
  readonly name: string;
  readonly value: string;
  /** Gives up the leadership; the next client in the queue leads at once. Rejects like `release` of a lock. */
  resign(): Promise<void>;
}

/** The leader of an election, or the holder of a lock. */
export interface Leader {
  readonly value: string;
  readonly key: string;
  readonly fence: number;
}

export async function lock(context: ClientContext, name: string, options: LockOptions = {}): Promise<Lock> {
  return toLock(context, name, await waitForLock(context, name, options));
}

function waitForLock(context: ClientContext, name: string, options: LockOptions): Promise<QueueEntry> {
  const { value = context.processName(), ...rest } = options;
  const queue = new LockQueue(context, queuePrefix(LOCKS_PREFIX, name));
  return waitForTurn(context, queue, `the lock ${excerpt(name)}`, value, rest);
}

function toLock(context: ClientContext, name: string, queueEntry: QueueEntry): Lock {
  return Object.assign(toHandle(context, queueEntry), { name, release: () => queueEntry.release() });
}

/** Runs `work` under the lock. A failed release does not affect the result; it is retried in the background. */
export async function withLock<T>(
  context: ClientContext,
  name: string,
  work: (lock: Lock) => T | Promise<T>,
  options: LockOptions,
): Promise<T> {
  const queueEntry = await waitForLock(context, name, options);
  const acquired = toLock(context, name, queueEntry);
  // Closing the client releases the lock while `work` still runs, so report the lock as lost.
  const stopListening = onAbort(context.closing, () => queueEntry.markLost(context.closing.reason));
  try {
    context.closing.throwIfAborted();
    return await work(acquired);
  } finally {
    stopListening();
    await acquired[Symbol.asyncDispose]();
  }
}

export async function elect(
  context: ClientContext,
  name: string,
  value: string,
  options: KeepOptions = {},
  failsOnTimeout = false,
): Promise<Leadership> {
  const queue = new LockQueue(context, queuePrefix(ELECTIONS_PREFIX, name));
  const subject = `the election ${excerpt(name)}`;
  // A candidate waits indefinitely, so ignore `wait` in options that are shared with a lock.
  const { wait: _, ...rest }: LockOptions = options;
  const campaign = () => waitForTurn(context, queue, subject, value, rest);
  // Once a candidate has reached the cluster, it keeps retrying through later outages.
  const mayTimeOut = (): boolean => failsOnTimeout && !queue.hasEnqueued;
  const candidate = `a candidate in ${subject}`;
  const queueEntry = await startWithRetry(context, candidate, rest.signal, campaign, mayTimeOut);
  return Object.assign(toHandle(context, queueEntry), { name, value, resign: () => queueEntry.release() });
}

/**
 * Waits until this client is first in the queue. If the wait ends earlier, the error names the holder.
 *
 * `wait` limits the wait for a holder, not for the network. If no holder is known by then, the lock may be free, so the
 * attempt gets one more request timeout to find out, unless the cluster proves unavailable first.
 */
async function waitForTurn(
  context: ClientContext,
  queue: LockQueue,
  subject: string,
  value: string,
  { wait, ...options }: Omit<LockOptions, 'value'>,
): Promise<QueueEntry> {
  if (wait !== undefined && !(wait >= 0))
    throw localError('BAD_REQUEST', `"wait" must be a non-negative number of seconds`, { op: 'lock' });
  const { awakeClock, timeout } = context;
  const waitController = new AbortController();
  const stopWaiting = () => waitController.abort();
  const pollController = new AbortController();
  let holder: string | undefined;
  let isWaitOver = wait === 0;
  const onWaitOver = () => {
    isWaitOver = true;
    if (holder !== undefined || context.isUnreachable) return stopWaiting();
    timer = awakeClock.after(timeout, stopWaiting);
    for (const waitForOutage of [waitUntilUnreachable, waitUntilLeaderless])
      waitForOutage(context, pollController.signal).then(stopWaiting, () => {});
  };
  let timer = wait ? awakeClock.after(wait * 1_000, onWaitOver) : undefined;
  const onWait = (first: Leader) => {
    holder = first.value;
    options.onWait?.(first);
    if (isWaitOver) stopWaiting();
  };
  const { signal } = options;
  try {
    return await withAnySignal([signal, waitController.signal], stopSignal =>
      queue.acquire(value, { ...options, onWait, signal: stopSignal }),
    );
  } catch (error) {
    const holderNote = holder === undefined ? '' : `: ${excerpt(holder)} has it`;
    if (signal?.aborted)
      throw interruptedError('lock', signal, `the wait for ${subject} was interrupted${holderNote}`);
    const isUnanswered = wait !== 0 && isWaitOver && error instanceof ClientError && error.retry;
    if (!waitController.signal.aborted && !isUnanswered) throw error;
    const details = { definite: true, retry: true, holder };
    if (holder === undefined)
      throw localError('TIMEOUT', `no node granted ${subject} within ${wait} s`, { op: 'lock' }, details);
    const message = `${subject} is not free${wait === 0 ? '' : `, and was not within ${wait} s`}${holderNote}`;
    throw localError('CONFLICT', message, { op: 'lock' }, details);
  } finally {
    timer?.stop();
    pollController.abort();
  }
}

/** Resolves when no node is reachable. */
async function waitUntilUnreachable(context: ClientContext, signal: AbortSignal): Promise<void> {
  while (!context.isUnreachable) {
    await sleep(context.clock, OUTAGE_POLL_INTERVAL_MS, signal);
    signal.throwIfAborted();
  }
}

/**
 * Resolves when the connected node has no leader. It asks for the status, since a node holds a write for seconds before
 * it answers NO_LEADER.
 */
async function waitUntilLeaderless(context: ClientContext, signal: AbortSignal): Promise<void> {
  while ((await context.request('status', {}, { signal })).leader !== null)
    await sleep(context.clock, OUTAGE_POLL_INTERVAL_MS, signal);
}

export async function leader(
  context: ClientContext,
  name: string,
  options: CallOptions = {},
): Promise<Leader | null> {
  const head = await new LockQueue(context, queuePrefix(ELECTIONS_PREFIX, name)).currentHolder(options);
  return head === undefined ? null : holderOf(head);
}

function holderOf({ value, key, create }: Entry): Leader {
  return { value: value ?? '', key, fence: create };
}

function queuePrefix(root: string, name: string): string {
  if (name !== '') return `${root}${name}/`;
  throw localError('BAD_REQUEST', 'a lock or an election needs a name', { op: 'lock' });
}

function toHandle(context: ClientContext, queueEntry: QueueEntry): HeldEntry {
  const { key, create } = queueEntry;
  return {
    key,
    fence: create,
    guard: anchor({ key, create }, context.absoluteKey(key)),
    lost: queueEntry.lost,
    get isHeld() {
      return queueEntry.isHeld;
    },
    [Symbol.asyncDispose]: () => queueEntry.release().catch(() => {}),
  };
}

export const DEFAULT_TTL_SECONDS = 10;

/**
 * A queue of clients for one lock or election. Each client has a key with a lease. The client whose key was created
 * first is the holder, and the others follow in order of creation. A key's create revision is greater than that of
 * every earlier holder's key, so it is the fencing token.
 */
export class LockQueue {
  readonly #context: ClientContext;
  readonly #directory: string;
  #hasEnqueued = false;

  /** `directory`: the prefix of its keys, which ends in `/`. */
  constructor(context: ClientContext, directory: string) {
    this.#context = context;
    this.#directory = directory;
  }

  get hasEnqueued(): boolean {
    return this.#hasEnqueued;
  }

  /** Waits until this client is the holder. If it loses its place in the queue, it starts again at the end. */
  async acquire(
    value: string,
    { ttl = DEFAULT_TTL_SECONDS, signal, onWait }: Omit<LockOptions, 'value'>,
  ): Promise<QueueEntry> {
    for (;;) {
      const queueEntry = await this.#enqueue(value, ttl, signal);
      if (queueEntry === undefined) continue;
      this.#hasEnqueued = true;
      const isFirst = await this.#waitOrRelease(queueEntry, signal, onWait);
      // The entry may have been released or lost while the reply was on its way.
      if (isFirst && queueEntry.isHeld) return queueEntry;
      void queueEntry.release();
      if (this.#context.closing.aborted) throw closedError('lock');
    }
  }

  /** The holder's entry; undefined if the queue is empty. */
  async currentHolder(options: CallOptions): Promise<Entry | undefined> {
    return (await this.#listNeighbours({ since: 0 }, options)).queued[0];
  }

  /** Adds a key at the end of the queue; undefined when its lease was lost meanwhile. */
  async #enqueue(
    value: string,
    ttl: number,
    signal: AbortSignal | undefined,
  ): Promise<QueueEntry | undefined> {
    const lease = await Lease.grant(this.#context, ttl, signal && { signal });
    // The random key is unique even across clusters, so a guard that names it is valid only for this entry.
    const key = `${this.#directory}${Math.floor(this.#context.random() * 2 ** 47)}`;
    try {
      const { mod } = await withAnySignal([signal, lease.lost], stopSignal =>
        this.#context.request(
          'set',
          { key, value, lease: lease.id, if: { absent: true } },
          { signal: stopSignal },
        ),
      );
      return new QueueEntry(this.#context, lease, key, mod);
    } catch (error) {
      revokeInBackground(lease);
      if (signal?.aborted) throw interruptedError('lock', signal);
      // After a pause, the node can report the expiry before the timer of the lease does.
      const hasExpired = hasCode(error, 'LEASE_NOT_FOUND');
      if (!lease.lost.aborted && !hasExpired) throw error;
      return undefined;
    }
  }

  /** Waits until the entry is first in the queue; false if it is lost. Releases the entry before throwing. */
  async #waitOrRelease(
    queueEntry: QueueEntry,
    signal: AbortSignal | undefined,
    onWait: LockOptions['onWait'],
  ): Promise<boolean> {
    try {
      return await withAnySignal([signal, queueEntry.lost], stopSignal =>
        this.#waitUntilFirst(queueEntry, stopSignal, onWait),
      );
    } catch (error) {
      if (!signal?.aborted && queueEntry.lost.aborted) return false;
      void queueEntry.release();
      throw signal?.aborted ? interruptedError('lock', signal) : error;
    }
  }

  async #waitUntilFirst(
    { key, create }: QueueEntry,
    signal: AbortSignal,
    onWait: LockOptions['onWait'],
  ): Promise<boolean> {
    for (;;) {
      const upToOwnEntry = { before: create + 1 };
      const { queued, rev } = await retryUntilAborted(this.#context, signal, () =>
        this.#listNeighbours(upToOwnEntry, { signal }),
      );
      const [ownEntry, predecessor] = queued;
      if (ownEntry?.key !== key || ownEntry.create !== create) return false;
      if (predecessor === undefined) return true;
      if (onWait !== undefined) {
        const holder = await retryUntilAborted(this.#context, signal, () => this.currentHolder({ signal }));
        if (holder === undefined || holder.create >= create) continue;
        onWait(holderOf(holder));
      }
      // Watching only the predecessor avoids a thundering herd when the holder leaves.
      await retryUntilAborted(this.#context, signal, () =>
        waitForRemoval(this.#context, predecessor, rev, signal),
      );
    }
  }

  /**
   * Lists the entries created `before` a revision, newest first, or `since` a revision, oldest first. Callers need only
   * two entries, so listing stops after two if the cluster can sort by create revision. `rev` is the revision of the
   * first page.
   */
  async #listNeighbours(
    bound: { readonly since: number } | { readonly before: number },
    options: CallOptions,
  ): Promise<{ queued: Entry[]; rev: number }> {
    if (this.#context.clusterLevel < FEATURE_LEVEL.listByAge) {
      const { entries, rev } = await this.#listAll(options);
      if ('since' in bound) return { queued: entries.sort(byCreation), rev };
      const earlier = entries.filter(({ create }) => create < bound.before);
      return { queued: earlier.sort(byCreation).reverse(), rev };
    }
    const queued: Entry[] = [];
    let firstRev: number | undefined;
    for (let from = bound; ; ) {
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

  /** All entries of the queue. `rev` is the revision of the first page. */
  async #listAll(options: CallOptions): Promise<{ entries: Entry[]; rev: number }> {
    const entries: Entry[] = [];
    let rev: number | undefined;
    let after: string | undefined;
    do {
      const fields = { prefix: this.#directory, depth: 1, values: true, after };
      const page = await this.#context.request('list', fields, options);
      rev ??= page.rev;
      for (const entry of page.entries ?? []) if (isQueueEntry(entry)) entries.push(entry);
      after = page.next ?? undefined;
    } while (after !== undefined);
    return { entries, rev };
  }
}

/**
 * Whether a listed key is part of the queue. A directory (null value) belongs to other locks. A key without a lease was
 * set manually or copied, and is ignored because it would never expire.
 */
function isQueueEntry({ value, lease }: Entry): boolean {
  return value !== null && lease !== undefined;
}

function byCreation(a: Entry, b: Entry): number {
  return a.create - b.create;
}

/** Resolves when a key that existed at a revision is removed, or no longer has a lease. */
async function waitForRemoval(
  context: ClientContext,
  { key, create }: Entry,
  rev: number,
  signal: AbortSignal,
): Promise<void> {
  for await (const update of watch(context, { key }, { from: rev + 1, signal })) {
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
  readonly #lostController = new AbortController();
  readonly #inOwnerScope = captureScope();
  readonly #stopController = new AbortController();
  readonly #unregister: () => void;
  #isReleased = false;

  constructor(context: ClientContext, lease: Lease, key: string, create: number) {
    this.key = key;
    this.create = create;
    this.#lease = lease;
    // Release the entry before its lease on close. Otherwise the revocation would count as a loss.
    this.#unregister = context.endOnClose(() => this.release());
    lease.lost.addEventListener('abort', () => this.markLost(lease.lost.reason));
    if (lease.lost.aborted) this.markLost(lease.lost.reason);
    else void inBackground(() => this.#watchOwnKey(context));
  }

  async #watchOwnKey(context: ClientContext): Promise<void> {
    const { key, create } = this;
    const { signal } = this.#stopController;
    try {
      await retryUntilAborted(context, signal, () =>
        waitForRemoval(context, { key, create } as Entry, create, signal),
      );
    } catch {
      // The watch was stopped or has failed permanently. A loss is then detected only through the lease.
      return;
    }
    revokeInBackground(this.#lease);
    this.markLost(new Error(`${key} was removed, or detached from its lease`));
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

  /** Releases the entry. Rejects like `Lease.revoke`. */
  release(): Promise<void> {
    this.#isReleased = true;
    this.#stopController.abort();
    this.#unregister();
    // A lost entry need not be released.
    return this.#lostController.signal.aborted ? Promise.resolve() : this.#lease.revoke();
  }
}
