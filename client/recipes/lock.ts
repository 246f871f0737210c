import { hostname } from 'node:os';
import { FEATURE_LEVEL } from '../../src/wire/feature-levels.ts';
import type { Condition } from '../../src/wire/key-ops.ts';
import { LONGEST_TIMER } from '../../src/wire/limits.ts';
import { excerpt } from '../../src/wire/text.ts';
import { localError } from '../errors.ts';
import type { CallOptions, KeepOptions, LockOptions } from '../options.ts';
import type { Entry, PageReply, SetReply } from '../results.ts';
import { clearTimeout, setTimeout } from '../timers.ts';
import { anyOf, beginning, type ClientContext, interrupted, outlasting } from './context.ts';
import { Lease } from './lease.ts';
import { watch } from './watch.ts';

const LOCKS = '/locks/';
const ELECTIONS = '/elections/';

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
  const queue = new Queue(context, directoryOf(LOCKS, name));
  const place = await turnIn(queue, `the lock ${excerpt(name)}`, value, rest);
  return Object.assign(heldBy(place), { name, release: () => place.release() });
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
  const held = await lock(context, name, options);
  try {
    return await work(held);
  } finally {
    await held[Symbol.asyncDispose]();
  }
}

export async function elect(
  context: ClientContext,
  name: string,
  value: string,
  options: KeepOptions = {},
  timesOut = false,
): Promise<Leadership> {
  const queue = new Queue(context, directoryOf(ELECTIONS, name));
  const what = `the election ${excerpt(name)}`;
  // A candidate has no limit for the wait. Options may be shared with those of a lock.
  const { wait: _, ...rest }: LockOptions = options;
  const campaign = () => turnIn(queue, what, value, rest);
  // A standby that has reached the cluster once outlasts later outages.
  const mayTimeOut = (): boolean => timesOut && !queue.hasEnqueued;
  const place = await beginning(context, `a candidate in ${what}`, rest.signal, campaign, mayTimeOut);
  return Object.assign(heldBy(place), { name, value, resign: () => place.release() });
}

/** Waits until this client is the first in the queue. If the wait ends before, the error says who is the first. */
async function turnIn(
  queue: Queue,
  what: string,
  value: string,
  { wait, ...options }: Omit<LockOptions, 'value'>,
): Promise<Place> {
  if (wait !== undefined && !(wait >= 0))
    throw localError('BAD_REQUEST', `"wait" is a number of seconds, 0 or more`, { op: 'lock' });
  const over = new AbortController();
  const timer = wait ? setTimeout(() => over.abort(), Math.min(wait * 1_000, LONGEST_TIMER)) : undefined;
  let holder: string | undefined;
  const onWait = (first: Leader) => {
    holder = first.value;
    options.onWait?.(first);
    // Without time to wait, the first answer decides.
    if (wait === 0) over.abort();
  };
  const { signal } = options;
  try {
    return await queue.enter(value, { ...options, onWait, signal: anyOf(signal, over.signal) });
  } catch (error) {
    const held = holder === undefined ? '' : `: ${excerpt(holder)} has it`;
    if (signal?.aborted) throw interrupted('lock', signal, `the wait for ${what} was interrupted${held}`);
    if (!over.signal.aborted) throw error;
    const details = { definite: true, retry: true, holder };
    if (holder === undefined)
      throw localError('TIMEOUT', `no node granted ${what} within ${wait} s`, { op: 'lock' }, details);
    const words = `${what} is not free${wait === 0 ? '' : `, and was not within ${wait} s`}${held}`;
    throw localError('CONFLICT', words, { op: 'lock' }, details);
  } finally {
    clearTimeout(timer);
  }
}

export async function leader(
  context: ClientContext,
  name: string,
  options: CallOptions = {},
): Promise<Leader | null> {
  const head = await new Queue(context, directoryOf(ELECTIONS, name)).head(options);
  return head === undefined ? null : holderOf(head);
}

function holderOf({ value, key, create }: Entry): Leader {
  return { value: value ?? '', key, fence: create };
}

function directoryOf(root: string, name: string): string {
  if (name !== '') return `${root}${name}/`;
  throw localError('BAD_REQUEST', 'a lock or an election needs a name', { op: 'lock' });
}

function heldBy(place: Place): Held {
  const { key, create } = place;
  return {
    key,
    fence: create,
    guard: { key, create },
    lost: place.lost,
    get isHeld() {
      return place.isHeld;
    },
    [Symbol.asyncDispose]: () => place.release().catch(() => {}),
  };
}

/** Seconds after which a place in the queue ends when its client is gone. */
export const TTL = 10;

/**
 * A queue of clients for one lock or election. Each client has a key with a lease. The client whose key was created
 * first is the holder, and the others follow in the order of their keys. The revision that created a key is greater
 * than that of every earlier holder, so it is the fencing token.
 */
export class Queue {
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
  async enter(value: string, { ttl = TTL, signal, onWait }: Omit<LockOptions, 'value'>): Promise<Place> {
    for (;;) {
      const place = await this.#enqueue(value, ttl, signal);
      if (place === undefined) continue;
      this.#hasEnqueued = true;
      if (await this.#reaches(place, signal, onWait)) return place;
      if (place.isReleased) throw localError('SHUTTING_DOWN', 'this client is closed', { op: 'lock' });
      void place.release();
    }
  }

  /** The key of the holder. */
  async head(options: CallOptions): Promise<Entry | undefined> {
    return (await this.#neighbours({ since: 0 }, options)).places[0];
  }

  /** Adds a key at the end of the queue; undefined when its lease was lost meanwhile. */
  async #enqueue(value: string, ttl: number, signal: AbortSignal | undefined): Promise<Place | undefined> {
    const lease = await Lease.grant(this.#context, ttl, signal && { signal });
    // The random key is unique, even in other clusters, so a guard that names it is valid only for this place. The
    // module is loaded here, since an import at the top would make every command start later.
    const { randomInt } = process.getBuiltinModule('node:crypto');
    const key = `${this.#directory}${randomInt(2 ** 47)}`;
    const fields = { key, value, lease: lease.id, if: { absent: true } };
    try {
      const options = { signal: anyOf(signal, lease.lost) };
      const { mod } = (await this.#context.request('set', fields, options)) as SetReply;
      return new Place(this.#context, lease, key, mod);
    } catch (error) {
      letGo(lease);
      if (signal?.aborted) throw interrupted('lock', signal);
      if (!lease.lost.aborted) throw error;
      return undefined;
    }
  }

  /** Waits until a place is the first; false when the place is lost. */
  async #reaches(
    place: Place,
    signal: AbortSignal | undefined,
    onWait: LockOptions['onWait'],
  ): Promise<boolean> {
    try {
      return await this.#isTurn(place, anyOf(signal, place.lost), onWait);
    } catch (error) {
      if (!signal?.aborted && place.lost.aborted) return false;
      void place.release();
      throw signal?.aborted ? interrupted('lock', signal) : error;
    }
  }

  async #isTurn(
    { key, create }: Place,
    signal: AbortSignal,
    onWait: LockOptions['onWait'],
  ): Promise<boolean> {
    for (;;) {
      const upToHere = { before: create + 1 };
      const { places, rev } = await outlasting(signal, () => this.#neighbours(upToHere, { signal }));
      const [own, before] = places;
      if (own?.key !== key || own.create !== create) return false;
      if (before === undefined) return true;
      if (onWait !== undefined) {
        const holder = await outlasting(signal, () => this.head({ signal }));
        if (holder === undefined || holder.create >= create) continue;
        onWait(holderOf(holder));
      }
      // Each client watches only the place before its own. So when a holder leaves, one client wakes up, and not all.
      await outlasting(signal, () => gone(this.#context, before, rev, signal));
    }
  }

  /**
   * The latest two places before a revision, or the earliest two since then, and a revision that is not later than any of
   * them was read. The replies are as short for a queue of thousands as for one of two.
   */
  async #neighbours(
    where: { readonly since: number } | { readonly before: number },
    options: CallOptions,
  ): Promise<{ places: Entry[]; rev: number }> {
    if (this.#context.clusterLevel < FEATURE_LEVEL.listByAge) {
      const { entries, rev } = await this.#all(options);
      if ('since' in where) return { places: entries.sort(byCreation), rev };
      const earlier = entries.filter(({ create }) => create < where.before);
      return { places: earlier.sort(byCreation).reverse(), rev };
    }
    const places: Entry[] = [];
    let first: number | undefined;
    for (let from = where; ; ) {
      const fields = { prefix: this.#directory, depth: 1, values: true, limit: 2, ...from };
      const page = (await this.#context.request('list', fields, options)) as PageReply;
      first ??= page.rev;
      const { entries = [] } = page;
      places.push(...entries.filter(isPlace));
      const last = entries.at(-1);
      if (places.length >= 2 || page.next === null || last === undefined) return { places, rev: first };
      from = 'since' in from ? { since: last.create + 1 } : { before: last.create };
    }
  }

  /** All keys of the queue, and a revision that is not later than any of them was read. */
  async #all(options: CallOptions): Promise<{ entries: Entry[]; rev: number }> {
    const entries: Entry[] = [];
    let rev: number | undefined;
    let after: string | undefined;
    do {
      const fields = { prefix: this.#directory, depth: 1, values: true, after };
      const page = (await this.#context.request('list', fields, options)) as PageReply;
      rev ??= page.rev;
      for (const entry of page.entries ?? []) if (isPlace(entry)) entries.push(entry);
      after = page.next ?? undefined;
    } while (after !== undefined);
    return { entries, rev };
  }
}

/**
 * Whether a key is a place in the queue. Deeper keys belong to other locks. Keys without a lease were written by hand
 * or copied, and are ignored, since nothing would ever remove them.
 */
function isPlace({ value, lease }: Entry): boolean {
  return value !== null && lease !== undefined;
}

function byCreation(a: Entry, b: Entry): number {
  return a.create - b.create;
}

/** Resolves when a key that existed at a revision is removed, or no longer has a lease. */
async function gone(
  context: ClientContext,
  { key, create }: Entry,
  rev: number,
  signal: AbortSignal,
): Promise<void> {
  for await (const update of watch(context, { key }, { from: rev + 1, signal })) {
    const isGone =
      update.type === 'reset'
        ? !update.entries.some(entry => entry.create === create && isPlace(entry))
        : update.events.some(event => event.type === 'remove' || event.lease === undefined);
    if (isGone) return;
  }
}

/** Revokes a lease without waiting. If that fails, the lease goes on trying, or ends by itself. */
function letGo(lease: Lease): void {
  lease.revoke().catch(() => {});
}

/**
 * A place in a queue, while the client waits and while it is the holder. It is a key with a lease. Another client may
 * remove the key or revoke the lease. A watch of the key notices that at once.
 */
export class Place {
  readonly key: string;
  /** The revision that created the key. */
  readonly create: number;
  readonly #lease: Lease;
  readonly #lost = new AbortController();
  readonly #stop = new AbortController();
  readonly #forget: () => void;
  #isReleased = false;

  constructor(context: ClientContext, lease: Lease, key: string, create: number) {
    this.key = key;
    this.create = create;
    this.#lease = lease;
    // The client closes the place itself, before its lease. Otherwise the end of the lease would count as a loss.
    this.#forget = context.endOnClose(() => this.release());
    lease.lost.addEventListener('abort', () => this.#lose(lease.lost.reason));
    if (lease.lost.aborted) this.#lose(lease.lost.reason);
    else void this.#guard(context);
  }

  async #guard(context: ClientContext): Promise<void> {
    const { key, create } = this;
    const { signal } = this.#stop;
    try {
      await outlasting(signal, () => gone(context, { key, create } as Entry, create, signal));
    } catch {
      // The watch has ended. A loss is then noticed through the lease.
      return;
    }
    letGo(this.#lease);
    this.#lose(new Error(`${key} was removed, or taken out of its lease`));
  }

  #lose(reason: unknown): void {
    if (this.#isReleased || this.#lost.signal.aborted) return;
    this.#stop.abort();
    this.#forget();
    this.#lost.abort(reason);
  }

  get lost(): AbortSignal {
    return this.#lost.signal;
  }

  get isReleased(): boolean {
    return this.#isReleased;
  }

  get isHeld(): boolean {
    return !this.#isReleased && !this.#lost.signal.aborted && this.#lease.isHeld;
  }

  /** Rejects as the `revoke` of its lease does. */
  release(): Promise<void> {
    this.#isReleased = true;
    this.#stop.abort();
    this.#forget();
    // A lost place need not be released.
    return this.#lost.signal.aborted ? Promise.resolve() : this.#lease.revoke();
  }
}
