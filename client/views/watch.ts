import type { Success } from '../../src/wire/reply.ts';
import type { ExactFieldsOf } from '../../src/wire/request-fields.ts';
import { excerpt } from '../../src/wire/text.ts';
import type { Push, StreamListener } from '../connection/link.ts';
import { notifyListeners, warn } from '../connection/notifications.ts';
import { onAbort } from '../connection/signals.ts';
import {
  backOff,
  type ClientContext,
  interruptedError,
  SlowStartWarning,
  type WithEvery,
} from '../context/context.ts';
import { ClientError, isDenial, isQuotaExceeded, localError, withCurrentStack } from '../errors.ts';
import type { WatchOptions } from '../options.ts';
import type {
  Attribution,
  ClusterEvent,
  Entry,
  EventsUpdate,
  GetReply,
  ResetUpdate,
  WatchEvent,
  WatchUpdate,
} from '../results.ts';
import { type DenialOptions, DenialRetries, DenialWarning, isPassingDenial, ON_DENIAL } from './denials.ts';

/** The backlog allowed for a slow reader. Beyond it, the stream is closed and resumed later. */
const MAX_BUFFERED_CHARS = 4_194_304;

/** A stream that lasted this long resets the backoff. */
const STABLE_STREAM_MS = 1_000;

/** The options of a watch, without those that the client carries out itself. */
type SentWatchOptions = Omit<WatchOptions, 'initial' | 'progress' | 'onCurrent'>;

/** How a watch reports to the recipe that uses it. */
export interface WatchHooks {
  /**
   * Called with true after each message, once the reader has reached the stream's start revision, and with false when
   * the stream ends or its node is behind. `requestProgress` makes the watch report the node's current revision soon.
   */
  readonly onCurrent?: (isCurrent: boolean, requestProgress?: () => void) => void;
  /** Called before a reset is yielded, with the revision of its last page. */
  readonly onRead?: (lastPageRev: number) => void;
  /** Called before retrying a watch that no node accepted. With this hook, retryable errors never end the watch. */
  readonly onRetry?: (error: ClientError) => void;
  /** Whether to throw, instead of retrying, when no node has accepted the watch within the timeout of the client. */
  readonly timesOut?: () => boolean;
  /** Whether a watch that has started keeps trying after this DENIED or UNAUTHENTICATED. Default: it does not. */
  readonly outlastsDenial?: (denial: ClientError) => boolean;
  /** Called with each such error, and with undefined whenever a node accepts the watch. Default: warn of both, once. */
  readonly onDenial?: (denial: ClientError | undefined) => void;
}

/**
 * Yields each revision that changes the target, once, complete and in order. When the connection, the node or the
 * leader is lost, a new stream continues after the last revision.
 *
 * If the cluster no longer has the next revision, a `reset` with all current entries comes instead. The same happens
 * when the cluster has been replaced, since its revisions are invalid in the new one.
 */
export async function* watch(
  context: ClientContext,
  target: WatchTarget,
  {
    from,
    initial = false,
    prev,
    who,
    progress,
    signal,
    onCurrent: listener,
    [ON_DENIAL]: denialListener,
  }: WatchOptions & DenialOptions = {},
  hooks: WatchHooks = {},
): AsyncGenerator<WatchUpdate, void, void> {
  const isEnding = () => signal?.aborted === true || context.closing.aborted;
  const { onCurrent = listener && reportChanges(listener, isEnding), onRead } = hooks;
  if (initial && from !== undefined) {
    const message = '"initial" and "from" are mutually exclusive';
    throw localError('BAD_REQUEST', message, { op: 'watch' });
  }
  let nextRev = from;
  let mustReset = initial;
  let { clusterReplaced } = context;
  const retries = new WatchRetries(context, excerpt(nameOfTarget(target)), hooks, denialListener);
  const resetFilter = new ResetFilter();
  for (;;) {
    try {
      if (signal?.aborted) throw interruptedError('watch', signal);
      if (clusterReplaced.aborted) {
        clusterReplaced = context.clusterReplaced;
        mustReset ||= nextRev !== undefined;
      }
      if (mustReset) {
        const { reset, lastPageRev } = await readState(context, target, signal);
        if (clusterReplaced.aborted) continue;
        mustReset = false;
        nextRev = reset.rev + 1;
        resetFilter.recordReset(reset);
        retries.recordStart();
        onRead?.(lastPageRev);
        yield reset;
      }
      let nodeRev = 0;
      let requestProgress: (() => void) | undefined;
      let isReopening = false;
      let isBehind = false;
      let streamRev = 0;
      const fields = { ...target, from: nextRev, prev, who } satisfies WithEvery<SentWatchOptions>;
      for await (const push of streamWatch(context, fields, signal)) {
        if (push.isReply) {
          retries.recordStart();
          // This is the node's current revision, which may be far ahead of the next event.
          nodeRev = push.rev;
          requestProgress = () =>
            push.requestProgress?.(() => {
              isReopening = true;
            });
        }
        // A requested progress report is about the connection's slowest watch, and says nothing about a watch that is
        // further ahead.
        if (push.isReply || (push.progress && push.rev >= streamRev)) isBehind = push.behind === true;
        if (!push.isReply) streamRev = Math.max(streamRev, push.rev);
        // Report this before the update, which the reader would otherwise take as proof that its values are current.
        if (isBehind) onCurrent?.(false);
        nextRev ??= push.rev + 1;
        if (!push.isReply && push.rev >= nextRev) {
          nextRev = push.rev + 1;
          const events = resetFilter.filterNew(push.rev, push.events ?? []);
          if (events.length > 0 || progress)
            yield { type: 'events', rev: push.rev, ...attributionOf(push), events } satisfies EventsUpdate;
        }
        if (nextRev > nodeRev) onCurrent?.(!isBehind, requestProgress);
      }
      if (!isReopening) onCurrent?.(false);
    } catch (error) {
      onCurrent?.(false);
      if (clusterReplaced.aborted && !signal?.aborted) continue;
      mustReset = (await retries.waitAfterError(error, signal)) || mustReset;
    }
  }
}

/**
 * Calls the listener only when `isCurrent` changes, and not when the application itself ends the watch. An exception in
 * the listener does not end the watch.
 */
function reportChanges(
  listener: (isCurrent: boolean) => void,
  isEnding: () => boolean,
): NonNullable<WatchHooks['onCurrent']> {
  let wasCurrent: boolean | undefined;
  return isCurrent => {
    if (isCurrent !== wasCurrent && !isEnding()) notifyListeners([listener], isCurrent);
    wasCurrent = isCurrent;
  };
}

/** Yields the leader and the members, and each change of them, as the connected node knows them. */
export async function* watchCluster(
  context: ClientContext,
  signal: AbortSignal | undefined,
  failsOnTimeout = false,
): AsyncGenerator<ClusterEvent, void, void> {
  const retries = new WatchRetries(context, 'the cluster', {
    timesOut: () => failsOnTimeout,
    outlastsDenial: isPassingDenial,
  });
  /** The last event of each type, for deduplication: each new stream starts by repeating the current state. */
  const lastEventByType = new Map<string, string>();
  for (;;) {
    const { clusterReplaced } = context;
    try {
      if (signal?.aborted) throw interruptedError('watch', signal);
      for await (const push of streamWatch(context, { cluster: true }, signal)) {
        if (push.isReply) retries.recordStart();
        for (const event of (push.events ?? []) as unknown as readonly ClusterEvent[]) {
          const text = JSON.stringify(event);
          if (lastEventByType.get(event.type) === text) continue;
          lastEventByType.set(event.type, text);
          yield event;
        }
      }
    } catch (error) {
      if (clusterReplaced.aborted && !signal?.aborted) continue;
      await retries.waitAfterError(error, signal);
    }
  }
}

/** Notifies the listener of the current leader and each new one, until the signal is aborted. */
export async function followLeader(
  context: ClientContext,
  listener: (leader: Extract<ClusterEvent, { readonly type: 'leader' }>) => void,
  signal: AbortSignal,
): Promise<void> {
  try {
    for await (const event of watchCluster(context, signal))
      if (event.type === 'leader') notifyListeners([listener], event);
  } catch (error) {
    if (!signal.aborted) warn(`the client no longer reports leader changes: ${(error as Error).message}`);
  }
}

/**
 * The reply to a watch, or a later message of its stream. A message without events reports progress. It has a time and
 * a user if the watch has asked for them, and if they are known.
 */
interface WatchMessage extends Attribution {
  readonly isReply?: true;
  /**
   * Set only on the reply. gRPC has no `progress` operation. There, this calls `onReopen` and
   * ends the stream, because a resumed watch reports its progress when it has caught up.
   */
  readonly requestProgress?: (onReopen: () => void) => void;
  readonly progress?: true;
  /** Set on the reply or a progress notification, if the node may lack changes. */
  readonly behind?: unknown;
  readonly rev: number;
  readonly events?: readonly WatchEvent[];
}

function attributionOf({ time, user }: Attribution): Attribution {
  return { ...(time !== undefined && { time }), ...(user !== undefined && { user }) };
}

/** Yields the reply and the messages of one stream. Returns if the caller must resume it, as after an overflow. */
export async function* streamWatch<Given extends string>(
  context: ClientContext,
  fields: ExactFieldsOf<'watch', Given>,
  signal: AbortSignal | undefined,
): AsyncGenerator<WatchMessage, void, void> {
  const buffer: StreamBuffer = new StreamBuffer(MAX_BUFFERED_CHARS, () => stream.close());
  const stream = context.open<Given>('watch', fields, buffer);
  try {
    const { rev, behind } = await buffer.waitForReply(signal);
    const requestProgress = (onReopen: () => void): void =>
      stream.requestProgress(() => {
        onReopen();
        buffer.cutOff();
      });
    yield { isReply: true, rev, behind, requestProgress };
    for (;;) {
      const push: Push | undefined = await buffer.nextPush(signal);
      if (push === undefined) return;
      yield push as unknown as WatchMessage;
    }
  } finally {
    stream.close();
  }
}

/**
 * Decides whether a watch continues after an error. Retryable errors never end a running watch. They end one that has
 * not started yet only if the client fails fast or has an explicit timeout.
 */
class WatchRetries {
  readonly #context: ClientContext;
  readonly #hooks: WatchHooks;
  readonly #slowStartWarning: SlowStartWarning;
  readonly #denials: DenialRetries;
  /** Whether a node has ever accepted the watch. Always true with `onRetry`, which handles a failed start. */
  #hasStarted: boolean;
  /** When a node accepted the current stream. Undefined once the stream has failed. */
  #streamStartedAt: number | undefined;
  #failures = 0;
  /** When nodes started to reply with FUTURE_REV. */
  #futureRevSince: number | undefined;

  constructor(
    context: ClientContext,
    subject: string,
    hooks: WatchHooks,
    denialListener?: WatchHooks['onDenial'],
  ) {
    this.#context = context;
    this.#hooks = hooks;
    this.#hasStarted = hooks.onRetry !== undefined;
    this.#slowStartWarning = new SlowStartWarning(context, `the watch of ${subject}`);
    const denialWarning = new DenialWarning(`the watch of ${subject}`);
    const report = hooks.onDenial ?? (denial => denialWarning.update(denial));
    this.#denials = new DenialRetries(context, {
      update: denial => {
        report(denial);
        denialListener?.(denial);
      },
    });
  }

  recordStart(): void {
    this.#streamStartedAt = this.#context.clock.now();
    this.#hasStarted = true;
    this.#futureRevSince = undefined;
    this.#denials.recordSuccess();
  }

  /** Backs off, and resolves with whether the next attempt must start with a reset. Rethrows a permanent error. */
  async waitAfterError(error: unknown, signal: AbortSignal | undefined): Promise<boolean> {
    if (!(error instanceof ClientError)) throw error;
    if (error.code === 'COMPACTED') return true;
    if (isDenial(error) && this.#hasStarted && this.#hooks.outlastsDenial?.(error)) {
      this.#streamStartedAt = undefined;
      await this.#denials.backOff(error, signal);
      return false;
    }
    const now = this.#context.clock.now();
    if (error.code === 'FUTURE_REV') {
      this.#futureRevSince ??= now;
      // A node that is behind the last delivered revision gets one request timeout to catch up.
      if (now - this.#futureRevSince > this.#context.timeout) {
        if (this.#hasStarted) return true;
        throw withCurrentStack(error);
      }
    } else if (error.name === 'AbortError' || !this.#mayRetry(error)) {
      throw withCurrentStack(error);
    } else if (!this.#hasStarted) this.#slowStartWarning.recordFailure(error);
    else if (this.#streamStartedAt === undefined) this.#hooks.onRetry?.(error);
    this.#failures = now - (this.#streamStartedAt ?? now) > STABLE_STREAM_MS ? 1 : this.#failures + 1;
    this.#streamStartedAt = undefined;
    // Resume at once after the first failure, and back off after later ones.
    if (this.#failures > 1 || error.code === 'FUTURE_REV')
      await backOff(this.#context, this.#failures, signal);
    return false;
  }

  /**
   * A running watch also retries on an exceeded watch quota: the node may still count the lost connection, or may have
   * taken over the clients of a failed node.
   */
  #mayRetry(error: ClientError): boolean {
    if (this.#hasStarted) return error.retry || isQuotaExceeded(error);
    return error.retry && !this.#context.failFast && !this.#hooks.timesOut?.();
  }
}

/**
 * Drops events that a reset already contains. The pages of a reset are read one after the other, so later pages may
 * show changes after the revision from which the events continue. Without this filter, a key would seem to go back to
 * an earlier value.
 */
class ResetFilter {
  #newerModByKey = new Map<string, number>();
  #maxMod = 0;

  recordReset({ rev, entries }: ResetUpdate): void {
    this.#newerModByKey = new Map(
      entries.filter(({ mod }) => mod > rev).map(({ key, mod }: Entry) => [key, mod]),
    );
    this.#maxMod = rev;
    for (const mod of this.#newerModByKey.values()) this.#maxMod = Math.max(this.#maxMod, mod);
  }

  filterNew(rev: number, events: readonly WatchEvent[]): readonly WatchEvent[] {
    if (this.#newerModByKey.size === 0) return events;
    if (rev > this.#maxMod) {
      this.#newerModByKey.clear();
      return events;
    }
    return events.filter(({ key }) => (this.#newerModByKey.get(key) ?? 0) < rev);
  }
}

/**
 * Buffers the messages of a stream until the reader takes them, up to a limit. Beyond that, the stream is closed. When
 * the reader has caught up, a new stream continues where this one ended. So a slow reader needs little memory, and does
 * not delay the other requests of the client.
 */
class StreamBuffer implements StreamListener {
  readonly #maxChars: number;
  readonly #closeStream: () => void;
  #reply: Success | undefined;
  #pushes: { push: Push; size: number }[] = [];
  #size = 0;
  #isCutOff = false;
  #error: ClientError | undefined;
  #wake: (() => void) | undefined;

  /** A single message may exceed `maxChars`. */
  constructor(maxChars: number, closeStream: () => void) {
    this.#maxChars = maxChars;
    this.#closeStream = closeStream;
  }

  onOpen(reply: Success): void {
    this.#reply = reply;
    this.#wake?.();
  }

  onPush(push: Push, size: number): void {
    if (this.#isCutOff) return;
    if (this.#pushes.length > 0 && this.#size + size > this.#maxChars) {
      this.cutOff();
      return;
    }
    // Replace a buffered progress notification with the newer one.
    if (push.progress === true && this.#pushes.at(-1)?.push.progress === true)
      this.#size -= this.#pushes.pop()?.size ?? 0;
    this.#size += size;
    this.#pushes.push({ push, size });
    this.#wake?.();
  }

  /** Closes the stream. The reader still gets the buffered messages. */
  cutOff(): void {
    this.#isCutOff = true;
    this.#closeStream();
    this.#wake?.();
  }

  onEnd(error: ClientError): void {
    this.#error = error;
    this.#wake?.();
  }

  async waitForReply(signal: AbortSignal | undefined): Promise<Success> {
    while (this.#reply === undefined) {
      if (this.#error !== undefined) throw this.#error;
      await this.#waitForActivity(signal);
    }
    return this.#reply;
  }

  /**
   * The next message. Undefined once the buffer has been cut off and drained. If the stream has ended, rejects with its
   * error after the last message.
   */
  async nextPush(signal: AbortSignal | undefined): Promise<Push | undefined> {
    for (;;) {
      if (signal?.aborted) throw interruptedError('watch', signal);
      const next = this.#pushes.shift();
      if (next !== undefined) {
        this.#size -= next.size;
        return next.push;
      }
      if (this.#isCutOff) return undefined;
      if (this.#error !== undefined) throw this.#error;
      await this.#waitForActivity(signal);
    }
  }

  async #waitForActivity(signal: AbortSignal | undefined): Promise<void> {
    if (signal?.aborted) throw interruptedError('watch', signal);
    const stopListening = signal && onAbort(signal, () => this.#wake?.());
    await new Promise<void>(resolve => {
      this.#wake = resolve;
    });
    this.#wake = undefined;
    stopListening?.();
    if (signal?.aborted) throw interruptedError('watch', signal);
  }
}

/** One key, or all that begin with a prefix. */
export type WatchTarget = { readonly key: string } | { readonly prefix: string };

export function idOfTarget(target: WatchTarget): string {
  return 'key' in target ? `key ${target.key}` : `prefix ${target.prefix}`;
}

export function nameOfTarget(target: WatchTarget): string {
  return 'key' in target ? target.key : target.prefix;
}

/** A key without the prefix of its target. */
export function pathIn(target: WatchTarget, key: string): string {
  return 'prefix' in target ? key.slice(target.prefix.length) : key;
}

/**
 * Reads all current entries. `rev` is the revision of the first page. Later pages may be newer, so the watch must
 * resume after `rev` and drop the events that they already contain (see `ResetFilter`).
 */
async function readState(
  context: ClientContext,
  target: WatchTarget,
  signal: AbortSignal | undefined,
): Promise<{ readonly reset: ResetUpdate; readonly lastPageRev: number }> {
  const options = signal === undefined ? {} : { signal };
  if ('key' in target) {
    const { rev, ...reply } = await context.request('get', { key: target.key }, options);
    const entries = reply.value === null ? [] : [entryOf(reply)];
    return { reset: { type: 'reset', rev, entries }, lastPageRev: rev };
  }
  const entries: Entry[] = [];
  let rev: number | undefined;
  let lastPageRev = 0;
  let after: string | undefined;
  do {
    const fields = { prefix: target.prefix, values: true, after };
    const page = await context.request('list', fields, options);
    rev ??= page.rev;
    lastPageRev = page.rev;
    for (const entry of page.entries ?? []) entries.push(entry);
    after = page.next ?? undefined;
  } while (after !== undefined);
  return { reset: { type: 'reset', rev, entries }, lastPageRev };
}

export function entryOf({ key, value, create, mod, version, lease }: Omit<GetReply, 'rev'>): Entry {
  return { key, value, create, mod, version, ...(lease !== undefined && { lease }) } as Entry;
}
