import { sleep } from '../../src/ports/clock.ts';
import type { Condition } from '../../src/wire/key-ops.ts';
import { excerpt } from '../../src/wire/text.ts';
import { withAnySignal } from '../connection/signals.ts';
import { type ClientContext, interruptedError, startWithRetry } from '../context/context.ts';
import { anchor } from '../context/guards.ts';
import { ClientError, localError } from '../errors.ts';
import type { CallOptions, KeepOptions, LockOptions } from '../options.ts';
import { DenialRetries, DenialWarning } from '../views/denials.ts';
import { holderOf, LockQueue, type QueueEntry } from './lock-queue.ts';

export const DEFAULT_TTL_SECONDS = 10;
const LOCKS_PREFIX = '/locks/';
const ELECTIONS_PREFIX = '/elections/';
const OUTAGE_POLL_INTERVAL_MS = 250;

/** What locks and leaderships have in common. */
export interface HeldEntry {
  /** The holder's key, under `/locks/` or `/elections/`. Keys without a lease are ignored there. */
  readonly key: string;
  /** The fencing token, which increases with each holder. */
  readonly fence: number;
  /**
   * Pass it as `if`, and the write fails with CONFLICT once this client is no longer the holder. In another namespace,
   * pass this very object and not a copy.
   */
  readonly guard: Condition & { readonly key: string; readonly create: number };
  /**
   * Aborted when the lock or leadership is lost, but not by `release` or `resign`. `close` aborts it only in
   * `withLock`.
   */
  readonly lost: AbortSignal;
  /** Whether this client is still the holder, according to this process's clock. */
  readonly isHeld: boolean;
  /** Supports `await using`. Never rejects. */
  [Symbol.asyncDispose](): Promise<void>;
}

export interface Lock extends HeldEntry {
  readonly name: string;
  /**
   * Releases the lock, and rejects like `revoke` of a lease. For a lost lock it resolves at once, and the client frees
   * the lock in the background, no sooner than a tenth of the TTL after the loss.
   */
  release(): Promise<void>;
}

export interface Leadership extends HeldEntry {
  readonly name: string;
  readonly value: string;
  /** Hands over to the next candidate. Rejects like `revoke` of a lease. */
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

export async function waitForLock(
  context: ClientContext,
  name: string,
  options: LockOptions,
): Promise<QueueEntry> {
  const { value = context.processName(), ...rest } = options;
  const subject = `the lock ${excerpt(name)}`;
  const queue = new LockQueue(context, queuePrefix(LOCKS_PREFIX, name), subject);
  if ((options as CallOptions).timeout !== undefined && options.wait === undefined) {
    const message = 'lock cannot honour the option "timeout": to limit the wait, use "wait", in seconds';
    throw localError('BAD_REQUEST', message, { op: 'lock' }, { field: 'timeout' });
  }
  return waitForTurn(context, queue, subject, value, rest);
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
  try {
    return await queueEntry.runCallback(() => work(acquired));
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
  const queueEntry = await createCandidate(context, name, value, options, failsOnTimeout)();
  return Object.assign(toHandle(context, queueEntry), { name, value, resign: () => queueEntry.release() });
}

/**
 * Returns a function that campaigns until it is elected. Once the candidate has joined the queue, it keeps retrying
 * through outages and denials, also in later campaigns.
 */
export function createCandidate(
  context: ClientContext,
  name: string,
  value: string,
  options: KeepOptions,
  failsOnTimeout = false,
): () => Promise<QueueEntry> {
  const subject = `the election ${excerpt(name)}`;
  const candidate = `a candidate in ${subject}`;
  const queue = new LockQueue(context, queuePrefix(ELECTIONS_PREFIX, name), subject);
  const denials = new DenialRetries(context, new DenialWarning(candidate));
  // A candidate waits indefinitely, so ignore `wait` in options that are shared with a lock.
  const { wait: _, signal, ...rest }: LockOptions = options;
  const onWait = (first: Leader): void => {
    denials.recordSuccess();
    rest.onWait?.(first);
  };
  const wait = () => waitForTurn(context, queue, subject, value, { ...rest, signal, onWait });
  const campaign = () => denials.outlast(signal, wait, () => queue.hasEnqueued);
  const mayTimeOut = (): boolean => failsOnTimeout && !queue.hasEnqueued;
  return () => startWithRetry(context, candidate, signal, campaign, mayTimeOut);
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
  const { signal, ttl = DEFAULT_TTL_SECONDS } = options;
  try {
    return await withAnySignal([signal, waitController.signal], stopSignal =>
      queue.acquire(value, { ttl, onWait, signal: stopSignal }),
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

function queuePrefix(root: string, name: string): string {
  if (name !== '') return `${root}${name}/`;
  throw localError('BAD_REQUEST', 'a lock or an election needs a name', { op: 'lock' });
}

export function toHandle(context: ClientContext, queueEntry: QueueEntry): HeldEntry {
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
