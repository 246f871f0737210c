import { hostname } from 'node:os';
import { FEATURE_LEVEL } from '../../src/wire/feature-levels.ts';
import type { Condition } from '../../src/wire/key-ops.ts';
import { MAX_TIMER_MS } from '../../src/wire/limits.ts';
import { excerpt } from '../../src/wire/text.ts';
import { localError } from '../errors.ts';
import type { CallOptions, KeepOptions, LockOptions } from '../options.ts';
import type { Entry, PageReply, SetReply } from '../results.ts';
import { clearTimeout, setTimeout } from '../timers.ts';
import {
  anySignal,
  type ClientContext,
  interruptedError,
  retryUntilAborted,
  startWithRetry,
} from './context.ts';
import { Lease } from './lease.ts';
import { watch } from './watch.ts';

const LOCKS_PREFIX = '/locks/';
const ELECTIONS_PREFIX = '/elections/';

/** What locks and leaderships have in common. */
interface Held {
  /** The key of the holder. It is removed when the lock or leadership ends. */
  readonly key: string;
  /** The fencing token: a number that is greater than that of every earlier holder. */
  readonly fence: number;
  /**
   * A condition for writes (`if: lock.guard`). The write fails with CONFLICT when this client is not the holder any
   * more.
   */
  readonly guard: Condition & { readonly key: string; readonly create: number };
  /** Aborted when it is lost, with the reason. Not aborted by `release` or `resign`. */
  readonly lost: AbortSignal;
  /** Whether it is held now, by the clock of this process. */
  readonly isHeld: boolean;
  /**
   * Gives it up at the end of a block that has it as `await using`. Never rejects, so the error of the block is not
   * replaced: if no node confirms the release in time, the client goes on trying in the background.
   */
  [Symbol.asyncDispose](): Promise<void>;
}

/**
 * A lock that this client holds. If it is lost, `lost` is aborted before another client gets the lock, unless this
 * process stood still. A write with `guard` is refused even then.
 */
export interface Lock extends Held {
  readonly name: string;
  /**
   * Releases the lock; the next client in the queue gets it at once. Rejects when no node confirmed it in time. The
   * client then goes on trying in the background, and `failure.until` of the error is the time (ISO 8601) at which the
   * lock ends by itself.
   */
  release(): Promise<void>;
}

/** An election that this client has won. */
export interface Leadership extends Held {
  readonly name: string;
  readonly value: string;
  /** Gives up the leadership; the next client in the queue leads at once. Rejects like `release` of a lock. */
  resign(): Promise<void>;
}

/** Who leads an election, or holds a lock. */
export interface Leader {
  readonly value: string;
  readonly key: string;
  readonly fence: number;
}

export async function lock(context: ClientContext, name: string, options: LockOptions = {}): Promise<Lock> {
  const { value = `${hostname()} ${process.pid}`, ...rest } = options;
  const queue = new LockQueue(context, queuePrefix(LOCKS_PREFIX, name));
  const queueEntry = await waitForTurn(queue, `the lock ${excerpt(name)}`, value, rest);
  return Object.assign(toHandle(queueEntry), { name, release: () => queueEntry.release() });
}

/**
 * Runs `work` while this client holds the lock, and resolves or rejects as `work` does. A failed release changes nothing
 * about that: the client goes on trying in the background.
 */
export async function withLock<T>(
  context: ClientContext,
  name: string,
  work: (lock: Lock) => T | Promise<T>,
  options: LockOptions,
): Promise<T> {
  const acquired = await lock(context, name, options);
  try {
    return await work(acquired);
  } finally {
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
  // A candidate has no limit for the wait. Options may be shared with those of a lock.
  const { wait: _, ...rest }: LockOptions = options;
  const campaign = () => waitForTurn(queue, subject, value, rest);
  // A standby that has reached the cluster once outlasts later outages.
  const mayTimeOut = (): boolean => failsOnTimeout && !queue.hasEnqueued;
  const queueEntry = await startWithRetry(
    context,
    `a candidate in ${subject}`,
    rest.signal,
    campaign,
    mayTimeOut,
  );
  return Object.assign(toHandle(queueEntry), { name, value, resign: () => queueEntry.release() });
}

/** Waits until this client is the first in the queue. If the wait ends before, the error says who is the first. */
async function waitForTurn(
  queue: LockQueue,
  subject: string,
  value: string,
  { wait, ...options }: Omit<LockOptions, 'value'>,
): Promise<QueueEntry> {
  if (wait !== undefined && !(wait >= 0))
    throw localError('BAD_REQUEST', `"wait" is a number of seconds, 0 or more`, { op: 'lock' });
  const waitController = new AbortController();
  const timer = wait
    ? setTimeout(() => waitController.abort(), Math.min(wait * 1_000, MAX_TIMER_MS))
    : undefined;
  let holder: string | undefined;
  const onWait = (first: Leader) => {
    holder = first.value;
    options.onWait?.(first);
    // Without time to wait, the first answer decides.
    if (wait === 0) waitController.abort();
  };
  const { signal } = options;
  try {
    return await queue.acquire(value, {
      ...options,
      onWait,
      signal: anySignal(signal, waitController.signal),
    });
  } catch (error) {
    const holderNote = holder === undefined ? '' : `: ${excerpt(holder)} has it`;
    if (signal?.aborted)
      throw interruptedError('lock', signal, `the wait for ${subject} was interrupted${holderNote}`);
    if (!waitController.signal.aborted) throw error;
    const details = { definite: true, retry: true, holder };
    if (holder === undefined)
      throw localError('TIMEOUT', `no node granted ${subject} within ${wait} s`, { op: 'lock' }, details);
    const message = `${subject} is not free${wait === 0 ? '' : `, and was not within ${wait} s`}${holderNote}`;
    throw localError('CONFLICT', message, { op: 'lock' }, details);
  } finally {
    clearTimeout(timer);
  }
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

function toHandle(queueEntry: QueueEntry): Held {
  const { key, create } = queueEntry;
  return {
    key,
    fence: create,
    guard: { key, create },
    lost: queueEntry.lost,
    get isHeld() {
      return queueEntry.isHeld;
    },
    [Symbol.asyncDispose]: () => queueEntry.release().catch(() => {}),
  };
}

/** Seconds after which a place in the queue ends when its client is gone. */
export const DEFAULT_TTL_SECONDS = 10;

/**
 * A queue of clients for one lock or election. Each client has a key with a lease. The client whose key was created
 * first is the holder, and the others follow in the order of their keys. The revision that created a key is greater
 * than that of every earlier holder, so it is the fencing token.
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

  /** Whether this client has had a place in the queue. */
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
      if (await this.#waitOrRelease(queueEntry, signal, onWait)) return queueEntry;
      if (queueEntry.isReleased) throw localError('SHUTTING_DOWN', 'this client is closed', { op: 'lock' });
      void queueEntry.release();
    }
  }

  /** The key of the holder. */
  async currentHolder(options: CallOptions): Promise<Entry | undefined> {
    return (await this.#listNeighbours({ since: 0 }, options)).places[0];
  }

  /** Adds a key at the end of the queue; undefined when its lease was lost meanwhile. */
  async #enqueue(
    value: string,
    ttl: number,
    signal: AbortSignal | undefined,
  ): Promise<QueueEntry | undefined> {
    const lease = await Lease.grant(this.#context, ttl, signal && { signal });
    // The random key is unique, even in other clusters, so a guard that names it is valid only for this place. The
    // module is loaded here, since an import at the top would make every command start later.
    const { randomInt } = process.getBuiltinModule('node:crypto');
    const key = `${this.#directory}${randomInt(2 ** 47)}`;
    const fields = { key, value, lease: lease.id, if: { absent: true } };
    try {
      const options = { signal: anySignal(signal, lease.lost) };
      const { mod } = (await this.#context.request('set', fields, options)) as SetReply;
      return new QueueEntry(this.#context, lease, key, mod);
    } catch (error) {
      revokeInBackground(lease);
      if (signal?.aborted) throw interruptedError('lock', signal);
      if (!lease.lost.aborted) throw error;
      return undefined;
    }
  }

  /** Waits until a place is the first; false when the place is lost. */
  async #waitOrRelease(
    queueEntry: QueueEntry,
    signal: AbortSignal | undefined,
    onWait: LockOptions['onWait'],
  ): Promise<boolean> {
    try {
      return await this.#waitUntilFirst(queueEntry, anySignal(signal, queueEntry.lost), onWait);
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
      const { places, rev } = await retryUntilAborted(signal, () =>
        this.#listNeighbours(upToOwnEntry, { signal }),
      );
      const [ownEntry, predecessor] = places;
      if (ownEntry?.key !== key || ownEntry.create !== create) return false;
      if (predecessor === undefined) return true;
      if (onWait !== undefined) {
        const holder = await retryUntilAborted(signal, () => this.currentHolder({ signal }));
        if (holder === undefined || holder.create >= create) continue;
        onWait(holderOf(holder));
      }
      // Each client watches only the place before its own. So when a holder leaves, one client wakes up, and not all.
      await retryUntilAborted(signal, () => waitForRemoval(this.#context, predecessor, rev, signal));
    }
  }

  /**
   * The latest two places before a revision, or the earliest two since then, and a revision that is not later than any of
   * them was read. The replies are as short for a queue of thousands as for one of two.
   */
  async #listNeighbours(
    bound: { readonly since: number } | { readonly before: number },
    options: CallOptions,
  ): Promise<{ places: Entry[]; rev: number }> {
    if (this.#context.clusterLevel < FEATURE_LEVEL.listByAge) {
      const { entries, rev } = await this.#listAll(options);
      if ('since' in bound) return { places: entries.sort(byCreation), rev };
      const earlier = entries.filter(({ create }) => create < bound.before);
      return { places: earlier.sort(byCreation).reverse(), rev };
    }
    const places: Entry[] = [];
    let firstRev: number | undefined;
    for (let from = bound; ; ) {
      const fields = { prefix: this.#directory, depth: 1, values: true, limit: 2, ...from };
      const page = (await this.#context.request('list', fields, options)) as PageReply;
      firstRev ??= page.rev;
      const { entries = [] } = page;
      places.push(...entries.filter(isQueueEntry));
      const last = entries.at(-1);
      if (places.length >= 2 || page.next === null || last === undefined) return { places, rev: firstRev };
      from = 'since' in from ? { since: last.create + 1 } : { before: last.create };
    }
  }

  /** All keys of the queue, and a revision that is not later than any of them was read. */
  async #listAll(options: CallOptions): Promise<{ entries: Entry[]; rev: number }> {
    const entries: Entry[] = [];
    let rev: number | undefined;
    let after: string | undefined;
    do {
      const fields = { prefix: this.#directory, depth: 1, values: true, after };
      const page = (await this.#context.request('list', fields, options)) as PageReply;
      rev ??= page.rev;
      for (const entry of page.entries ?? []) if (isQueueEntry(entry)) entries.push(entry);
      after = page.next ?? undefined;
    } while (after !== undefined);
    return { entries, rev };
  }
}

/**
 * Whether a key is a place in the queue. Deeper keys belong to other locks. Keys without a lease were written by hand
 * or copied, and are ignored, since nothing would ever remove them.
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

/** Revokes a lease without waiting. If that fails, the lease goes on trying, or ends by itself. */
function revokeInBackground(lease: Lease): void {
  lease.revoke().catch(() => {});
}

/**
 * A place in a queue, while the client waits and while it is the holder. It is a key with a lease. Another client may
 * remove the key or revoke the lease. A watch of the key notices that at once.
 */
export class QueueEntry {
  readonly key: string;
  /** The revision that created the key. */
  readonly create: number;
  readonly #lease: Lease;
  readonly #lostController = new AbortController();
  readonly #stopController = new AbortController();
  readonly #unregister: () => void;
  #isReleased = false;

  constructor(context: ClientContext, lease: Lease, key: string, create: number) {
    this.key = key;
    this.create = create;
    this.#lease = lease;
    // The client closes the place itself, before its lease. Otherwise the end of the lease would count as a loss.
    this.#unregister = context.endOnClose(() => this.release());
    lease.lost.addEventListener('abort', () => this.#markLost(lease.lost.reason));
    if (lease.lost.aborted) this.#markLost(lease.lost.reason);
    else void this.#watchOwnKey(context);
  }

  async #watchOwnKey(context: ClientContext): Promise<void> {
    const { key, create } = this;
    const { signal } = this.#stopController;
    try {
      await retryUntilAborted(signal, () =>
        waitForRemoval(context, { key, create } as Entry, create, signal),
      );
    } catch {
      // The watch has ended. A loss is then noticed through the lease.
      return;
    }
    revokeInBackground(this.#lease);
    this.#markLost(new Error(`${key} was removed, or taken out of its lease`));
  }

  #markLost(reason: unknown): void {
    if (this.#isReleased || this.#lostController.signal.aborted) return;
    this.#stopController.abort();
    this.#unregister();
    this.#lostController.abort(reason);
  }

  get lost(): AbortSignal {
    return this.#lostController.signal;
  }

  get isReleased(): boolean {
    return this.#isReleased;
  }

  get isHeld(): boolean {
    return !this.#isReleased && !this.#lostController.signal.aborted && this.#lease.isHeld;
  }

  /** Rejects as the `revoke` of its lease does. */
  release(): Promise<void> {
    this.#isReleased = true;
    this.#stopController.abort();
    this.#unregister();
    // A lost place need not be released.
    return this.#lostController.signal.aborted ? Promise.resolve() : this.#lease.revoke();
  }
}
