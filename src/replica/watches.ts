import { TIME_SLICE_MS } from '../ports/clock.ts';
import { type Client, MAX_NOTIFICATION_CHARACTERS, Notification, type Responder } from '../ports/requests.ts';
import type { KeyEvent, Revision } from '../state/history.ts';
import type { Work } from '../state/store.ts';
import { type Failure, failure } from '../wire/errors.ts';
import type { WatchRequest } from '../wire/ops.ts';
import { failed } from '../wire/reply.ts';
import type { ClusterStatus } from './cluster-status.ts';
import type { ReplicaContext } from './context.ts';
import { EventSerializer } from './event-serializer.ts';
import type { Reads } from './reads.ts';
import { type WatchBatch, WatchBatches } from './watch-batches.ts';
import { PAUSE_CHECK_INTERVAL_MS, WatchPacing } from './watch-pacing.ts';
import { compactedFailure, slowConsumerFailure, WatchRegistry } from './watch-registry.ts';
import {
  charactersOf,
  MAX_BACKLOG_CHARACTERS,
  SharedNotification,
  Watcher,
  type WatchGroup,
} from './watcher.ts';

/** A lagging client that reads nothing for this long is stalled, and the history stops retaining revisions for it. */
const STALL_TIMEOUT_MS = 3_000;
/** Characters of applied revisions that may wait for dispatch before the next entry is applied. */
const MAX_UNDISPATCHED_CHARACTERS = 262_144;
/** How far, in characters, a client that is still reading may lag before the node pauses (see `WatchPacing`). */
const MAX_LAG_CHARACTERS = 2_097_152;
/** An idle watcher gets a progress notification after this long. */
const PROGRESS_INTERVAL_MS = 10_000;
const PROGRESS_CHECK_INTERVAL_MS = 500;
/** Revisions that one slow watcher reads before the next one has its turn. */
const CATCH_UP_REVISIONS_PER_STEP = 64;
/** When revisions wait for dispatch, a group with this many watchers gets them in batches. */
const MIN_BATCHED_GROUP_WATCHERS = 64;
/** Skipping a lagging watcher takes less time than the clock read that follows each step. */
const SKIPPED_WATCHERS_PER_STEP = 256;
const NOTIFICATION_CACHE_TTL_MS = 5_000;

type Context = Pick<ReplicaContext, 'store' | 'core' | 'clock' | 'hasHeartbeats' | 'scheduleReadyCycle'>;

/** A `progress` request. It completes when all watches of its client have been sent everything up to `rev`. */
interface ProgressRequest {
  readonly client: Client;
  readonly rev: number;
  readonly responder: Responder;
}

/**
 * Delivers the locally applied revisions to the watches in a `WatchRegistry`, so uncommitted changes are never sent.
 *
 * Events are dispatched in their own time slices, so that they do not delay applying entries; if they pile up, the
 * next entry waits (see `dispatchBeforeApply`). Up-to-date watchers get each revision in turn, serialised once per
 * group of watchers on the same keys.
 *
 * A watcher lags if its client reads slowly or if the watch starts at a past revision. A lagging watcher reads the
 * shared history at its client's pace, and so needs no buffer. While the client keeps reading, the history retains
 * extra revisions and the node may pause applying entries. A watcher that stalls, or whose next revision is compacted,
 * is closed with the revision to resume from.
 */
export class Watches {
  readonly #context: Context;
  readonly #reads: Pick<Reads, 'isWaiting'>;
  readonly #registry: WatchRegistry;
  readonly #serializer = new EventSerializer();
  readonly #batches = new WatchBatches((group, rev, events) => this.#notificationFor(group, rev, events));
  readonly #laggingWatchers = new Set<Watcher>();
  readonly #pacing = new WatchPacing();
  /** The revision that the slowest watcher with pause credit has reached. */
  #pacedRev = Number.POSITIVE_INFINITY;
  #isPauseCheckDue = false;
  /** The end of this cycle's time slice for `dispatchBeforeApply`; undefined until it dispatches. */
  #dispatchDeadline: number | undefined;
  #progressRequests: ProgressRequest[] = [];
  /** The last revision that was sent to the watchers that are up to date, or is being sent by `#currentDispatch`. */
  #dispatchedRev: number;
  #currentDispatch: Work<void> | undefined;
  /** Each group's latest notification that takes several steps to serialise. Lagging watchers share it. */
  readonly #sharedNotifications = new Map<WatchGroup, SharedNotification>();
  /** The current round through the lagging watchers, and whether any may have gained capacity since it started. */
  #catchUpRound: Iterator<Watcher> | undefined;
  #mayCatchUp = false;
  /** The watcher whose client is encoding a large revision, and the remaining steps (see `#prepare`). */
  #activeEncoding: { readonly watcher: Watcher; readonly steps: Work<void> } | undefined;
  #isScheduled = false;
  #progressCheckedAt = 0;

  constructor(
    context: Context,
    reads: Pick<Reads, 'confirm' | 'isPaused' | 'isWaiting'>,
    cluster: Pick<ClusterStatus, 'events'>,
  ) {
    this.#context = context;
    this.#reads = reads;
    this.#registry = new WatchRegistry(context, reads, cluster, {
      onAdd: watcher => this.#start(watcher),
      onConfirm: () => this.#wake(),
      onRemove: watcher => {
        this.#laggingWatchers.delete(watcher);
        if (this.#activeEncoding?.watcher === watcher) this.#endPreparation();
      },
      onDrain: () => this.#wake(),
      finishRevision: () => {
        while (this.#currentDispatch !== undefined) this.#dispatchStep();
        return this.#dispatchedRev;
      },
    });
    this.#dispatchedRev = context.store.rev;
  }

  get count(): number {
    return this.#registry.count;
  }

  countOf(client: Client): number {
    return this.#registry.watchersOf(client).size;
  }

  #start(watcher: Watcher): void {
    if (watcher.isUnconfirmed) this.#markLagging(watcher);
    else if (watcher.replayEndRev === 0 && watcher.nextRev > this.#dispatchedRev) this.#markUpToDate(watcher);
    else {
      this.#markLagging(watcher);
      this.#wake();
    }
  }

  /** Handles `watch`, `unwatch` and `progress`. */
  watch(request: WatchRequest, responder: Responder): void {
    const { client } = responder;
    if (client === undefined) {
      const message = `${request.op} must be sent to a node directly, not forwarded`;
      responder.reply(failed(failure('BAD_REQUEST', message)));
    } else if (request.op === 'progress') {
      this.#progressRequests.push({ client, rev: this.#context.store.rev, responder });
      this.#replyToProgressRequests();
    } else if (request.op === 'unwatch') this.#registry.unwatch(client, request.watch, responder);
    else this.#registry.watch(client, request, responder);
  }

  onClusterChange(events: readonly object[]): void {
    this.#registry.onClusterChange(events);
  }

  afterReadyCycle(): void {
    const { store } = this.#context;
    this.#dispatchDeadline = undefined;
    if (this.#registry.count === 0) this.#skipToLatest();
    else if (this.#dispatchedRev < store.rev) this.#wake();
  }

  /** Without watches there is nothing to dispatch or retain. */
  #skipToLatest(): void {
    const { store } = this.#context;
    this.#registry.checkPermissions();
    this.#dispatchedRev = store.rev;
    this.#currentDispatch = undefined;
    store.history.setWatchProgress(store.rev);
  }

  /**
   * Called before each entry is applied, so that applying does not outrun the watches. Returns false if the entry has
   * to wait, in which case another Ready cycle is scheduled.
   */
  dispatchBeforeApply(): boolean {
    const { store, clock, scheduleReadyCycle } = this.#context;
    if (this.#pacing.isPaused) this.#pacing.resume(clock.now());
    if (this.#registry.count === 0) {
      this.#skipToLatest();
      return true;
    }
    if (store.history.isFarBehind(this.#dispatchedRev, MAX_UNDISPATCHED_CHARACTERS)) {
      this.#dispatchDeadline ??= clock.now() + TIME_SLICE_MS;
      if (!this.#withinTimeSlice(() => this.#dispatchStep(), this.#dispatchDeadline)) {
        this.#dispatchDeadline = undefined;
        // If this was the last revision, and the entry creates none, nothing else would finish the dispatch.
        this.#wake();
        scheduleReadyCycle();
        return false;
      }
      if (this.#laggingWatchers.size === 0) store.history.setWatchProgress(this.#dispatchedRev);
      else this.#wake();
    }
    return !this.#pauseForReaders();
  }

  /** Pauses applying entries if a client that is still reading is far behind. Returns true if it paused. */
  #pauseForReaders(): boolean {
    if (!this.#context.store.history.isFarBehind(this.#pacedRev, MAX_LAG_CHARACTERS)) return false;
    const { core, store, clock, scheduleReadyCycle } = this.#context;
    const { role, commitIndex: commit, lastApplied: applied } = core.state;
    const isAwaited = role === 'leader' || this.#reads.isWaiting;
    if (!this.#pacing.pause({ commit, applied, isAwaited }, store.history.addedCharacters, clock.now()))
      return false;
    if (!this.#isPauseCheckDue) {
      this.#isPauseCheckDue = true;
      // Use a timer, since busy-waiting would take CPU time from a client on the same machine.
      clock.after(PAUSE_CHECK_INTERVAL_MS, () => {
        this.#isPauseCheckDue = false;
        this.#updateWatchProgress();
        scheduleReadyCycle();
      });
    }
    return true;
  }

  /** Recomputes the lagging watchers' progress, for history retention and pacing. */
  #updateWatchProgress(): void {
    const { store, clock } = this.#context;
    const now = clock.now();
    let deliveredRev = this.#dispatchedRev - (this.#currentDispatch === undefined ? 0 : 1);
    let compactableRev = this.#dispatchedRev;
    this.#pacedRev = Number.POSITIVE_INFINITY;
    for (const watcher of this.#laggingWatchers) {
      const rev = watcher.nextRev - 1;
      if (rev < store.history.compacted || this.#isStalled(watcher, now)) continue;
      deliveredRev = Math.min(deliveredRev, rev);
      if (isWaitingForNode(watcher)) compactableRev = Math.min(compactableRev, rev);
      // Replaying history on request does not count as lag.
      if (this.#pacing.hasCredit(watcher.client))
        this.#pacedRev = Math.min(this.#pacedRev, Math.max(rev, watcher.replayEndRev));
    }
    store.history.setWatchProgress(compactableRev, deliveredRev);
  }

  #isStalled({ client, behindSince }: Watcher, now: number): boolean {
    if (client.isReceivingLargeRevision === true) return false;
    return now - Math.max(behindSince, this.#pacing.lastReadAt(client)) > STALL_TIMEOUT_MS && client.isFull;
  }

  /** Called when there is something to send, or a lagging watcher may have capacity. */
  #wake(): void {
    this.#mayCatchUp = true;
    this.#scheduleDispatch();
  }

  /** Does not set `#mayCatchUp`, or a round that spans several time slices would restart forever. */
  #scheduleDispatch(): void {
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    this.#context.clock.soon(() => {
      this.#isScheduled = false;
      this.#dispatchSlice();
    });
  }

  #dispatchSlice(): void {
    const isDispatchDone = this.#withinTimeSlice(() => this.#dispatchStep());
    const isCatchUpDone = this.#withinTimeSlice(() => this.#catchUpNext());
    this.#updateWatchProgress();
    this.#replyToProgressRequests();
    if (!isDispatchDone || !isCatchUpDone) this.#scheduleDispatch();
  }

  /** Repeats a step until it returns false. Returns false if the time slice ran out first. */
  #withinTimeSlice(step: () => boolean, deadline = this.#context.clock.now() + TIME_SLICE_MS): boolean {
    this.#registry.checkPermissions();
    const { clock } = this.#context;
    while (step()) if (clock.now() >= deadline) return false;
    return true;
  }

  /** One step of sending the next revision to the watchers that are up to date; false when nothing is left to send. */
  #dispatchStep(): boolean {
    const { store } = this.#context;
    if (this.#currentDispatch === undefined) {
      if (this.#dispatchedRev >= store.rev) return false;
      this.#currentDispatch = this.#dispatchRevision(this.#dispatchedRev + 1);
      this.#dispatchedRev += 1;
      this.#mayCatchUp = true; // lagging watchers may now receive this revision too
    }
    if (this.#currentDispatch.next().done) this.#currentDispatch = undefined;
    return true;
  }

  /** Sends a revision to all watchers that are up to date. */
  *#dispatchRevision(rev: number): Work<void> {
    const { history } = this.#context.store;
    const revision = history.at(rev);
    if (revision === undefined) {
      this.#closeCompacted(rev);
      return;
    }
    let skippedCount = 0;
    for (const [group, events] of yield* this.#registry.groups.matchRevision(revision)) {
      const characters = charactersOf(events, group.selection.prev);
      const notification = new SharedNotification(rev, this.#notificationFor(group, rev, events));
      for (const watcher of group.watchers) {
        if (watcher.isBehind) {
          watcher.addToBacklog(rev, characters);
          skippedCount += 1;
          if (skippedCount % SKIPPED_WATCHERS_PER_STEP === 0) yield;
          continue;
        }
        // A revision is serialised only once a watcher can take it.
        if (this.#isReadyFor(watcher, rev)) while (!notification.advance()) yield;
        const { result } = notification;
        if (result !== undefined && group.watchers.has(watcher) && this.#isReadyFor(watcher, rev)) {
          if (isTooLargeFor(watcher, result)) this.#registry.close(watcher, tooLargeFailure(rev));
          else if (needsPreparation(watcher, result)) {
            // The encoding is left to `#catchUp`, because the next entry may be waiting for this loop.
            watcher.nextRev = rev;
            watcher.notification = notification;
            this.#markLagging(watcher);
            this.#wake();
          } else watcher.notify(result, this.#context.clock.now());
        } else watcher.addToBacklog(rev, characters);
        yield;
      }
    }
  }

  /** Whether a watcher is up to date and can take this revision. If it cannot, marks it as lagging. */
  #isReadyFor(watcher: Watcher, rev: number): boolean {
    if (watcher.isBehind || watcher.nextRev > rev) return false;
    if (!watcher.client.isFull && !this.#prefersBatch(watcher, rev)) return true;
    watcher.nextRev = rev;
    this.#markLagging(watcher);
    return false;
  }

  /** A large group cannot keep up with one message per watcher and revision, so it catches up in batches instead. */
  #prefersBatch({ client, group }: Watcher, rev: number): boolean {
    const isLargeGroup = group.watchers.size >= MIN_BATCHED_GROUP_WATCHERS;
    const { rev: lastRev, history } = this.#context.store;
    // A revision may be compacted while it is being dispatched, and batches are read from the history.
    return isLargeGroup && rev < lastRev && rev > history.compacted && client.pushBatch !== undefined;
  }

  #markUpToDate(watcher: Watcher): void {
    watcher.isBehind = false;
    watcher.isReplaying = false;
    watcher.backlogCharacters = 0;
    this.#laggingWatchers.delete(watcher);
  }

  #markLagging(watcher: Watcher): void {
    watcher.isBehind = true;
    watcher.behindSince = this.#context.clock.now();
    this.#laggingWatchers.add(watcher);
  }

  /** Gives the next lagging watcher its turn. Returns false once a whole round has made no progress. */
  #catchUpNext(): boolean {
    if (this.#catchUpRound === undefined) {
      if (!this.#mayCatchUp) return false;
      this.#mayCatchUp = false;
      this.#catchUpRound = this.#laggingWatchers.values();
    }
    const { done, value } = this.#catchUpRound.next();
    if (done === true) this.#catchUpRound = undefined;
    else if (this.#catchUp(value)) {
      this.#mayCatchUp = true;
      // Move this watcher to the back, so that it cannot starve the other watches of its connection.
      if (this.#laggingWatchers.delete(value)) this.#laggingWatchers.add(value);
    }
    return true;
  }

  /** Sends a watcher some revisions from the history. Returns false if it made no progress. */
  #catchUp(watcher: Watcher): boolean {
    const { store, clock } = this.#context;
    if (watcher.isUnconfirmed) return false;
    for (let steps = 0; watcher.nextRev <= this.#dispatchedRev; steps += 1) {
      // Finish an encoding in progress even if the client has filled up, since other watchers are waiting for it.
      if (watcher.client.isFull && this.#activeEncoding?.watcher !== watcher) return steps > 0;
      if (steps === CATCH_UP_REVISIONS_PER_STEP) return true;
      const batch = this.#nextBatchOf(watcher);
      if (batch !== undefined) {
        this.#sendBatch(watcher, batch);
        // One batch per turn, so that more revisions accumulate for the next.
        if (watcher.nextRev <= this.#dispatchedRev) return true;
        break;
      }
      if (watcher.notification === undefined) {
        const revision = store.history.at(watcher.nextRev);
        if (revision === undefined) {
          this.#registry.close(watcher, slowConsumerFailure(watcher.nextRev));
          return true;
        }
        watcher.notification = this.#sharedNotificationFor(watcher.group, watcher.nextRev, revision);
      }
      const { notification } = watcher;
      if (!notification.advance()) {
        notification.lastUsedAt = clock.now();
        this.#sharedNotifications.set(watcher.group, notification);
        return true; // the other watchers have their turn first
      }
      const { result } = notification;
      if (result !== undefined && isTooLargeFor(watcher, result)) {
        this.#registry.close(watcher, tooLargeFailure(watcher.nextRev));
        return true;
      }
      const isEncoding = result !== undefined && needsPreparation(watcher, result);
      if (isEncoding && !this.#prepare(watcher, result))
        return steps > 0 || this.#activeEncoding?.watcher === watcher;
      watcher.notification = undefined;
      watcher.nextRev += 1;
      if (result === undefined) continue;
      watcher.backlogCharacters = 0;
      const now = clock.now();
      watcher.lastNotifiedRev = watcher.nextRev - 1;
      watcher.notify(result, now);
      this.#pacing.recordRead(watcher.client, result.revision?.characters ?? result.size, now);
    }
    if (watcher.isReplaying && watcher.replayEndRev > 0) {
      if (this.#dispatchedRev < watcher.replayEndRev) return false;
      // Notify the client once the replay of past revisions is complete.
      if (watcher.lastNotifiedRev < watcher.replayEndRev)
        watcher.notify(this.#progressNotification(), clock.now());
    }
    this.#markUpToDate(watcher);
    return true;
  }

  /** Undefined if the watcher's next revision has to be sent on its own. */
  #nextBatchOf({ client, group, nextRev, notification }: Watcher): WatchBatch | undefined {
    if (client.pushBatch === undefined || notification !== undefined) return undefined;
    return this.#batches.get(this.#context.store.history, group, nextRev, this.#dispatchedRev);
  }

  #sendBatch(watcher: Watcher, { notifications, nextRev, characters }: WatchBatch): void {
    watcher.nextRev = nextRev;
    const lastRev = notifications.at(-1)?.revision?.rev;
    if (lastRev === undefined) return;
    const now = this.#context.clock.now();
    watcher.backlogCharacters = 0;
    watcher.lastNotifiedRev = lastRev;
    watcher.notifiedAt = now;
    watcher.client.pushBatch?.(notifications, watcher.id);
    this.#pacing.recordRead(watcher.client, characters, now);
  }

  /**
   * Runs one step of encoding a large revision for a watcher's client, and returns true when it can be pushed. Only one
   * watcher encodes at a time, because encoded chunks count against no memory limit until they are pushed. The others
   * wait, and then either reuse the chunks from their protocol's cache or find their client full.
   */
  #prepare(watcher: Watcher, notification: Notification): boolean {
    if (this.#activeEncoding === undefined) {
      const steps = watcher.client.prepare?.(notification, watcher.id);
      if (steps === undefined || steps.next().done) return true;
      this.#activeEncoding = { watcher, steps };
      return false;
    }
    if (this.#activeEncoding.watcher !== watcher || !this.#activeEncoding.steps.next().done) return false;
    this.#endPreparation();
    return true;
  }

  /** Restarts the round, so that the watcher that has waited longest encodes next. */
  #endPreparation(): void {
    this.#activeEncoding = undefined;
    this.#catchUpRound = undefined;
    this.#wake();
  }

  #sharedNotificationFor(group: WatchGroup, rev: number, revision: Revision): SharedNotification {
    const cached = this.#sharedNotifications.get(group);
    if (cached?.rev !== rev)
      return new SharedNotification(rev, this.#buildNotification(group, rev, revision));
    cached.lastUsedAt = this.#context.clock.now();
    return cached;
  }

  *#buildNotification(group: WatchGroup, rev: number, revision: Revision): Work<Notification | undefined> {
    const events = yield* group.select(revision);
    if (events.length === 0) return undefined;
    return yield* this.#notificationFor(group, rev, events);
  }

  #notificationFor(
    { selection: { prev, who } }: WatchGroup,
    rev: number,
    events: readonly KeyEvent[],
  ): Work<Notification> {
    const { history } = this.#context.store;
    const attribution = who ? history.attributionOf(rev) : undefined;
    return this.#serializer.notificationOf(rev, events, prev, attribution);
  }

  /** Closes the up-to-date watchers when a revision was compacted before it could be sent to them. */
  #closeCompacted(rev: number): void {
    const { history } = this.#context.store;
    for (const watcher of [...this.#registry.allWatchers()]) {
      const missedRevision = watcher instanceof Watcher && !watcher.isBehind && watcher.nextRev <= rev;
      if (missedRevision) this.#registry.close(watcher, compactedFailure(history.compacted));
    }
    this.#dispatchedRev = Math.max(this.#dispatchedRev, history.compacted);
  }

  #progressNotification(): Notification {
    return new Notification({ rev: this.#dispatchedRev, progress: true });
  }

  #replyToProgressRequests(): void {
    if (this.#progressRequests.length === 0 || this.#currentDispatch !== undefined) return;
    const progressRequests = this.#progressRequests;
    this.#progressRequests = []; // a reply can trigger the client's next request
    const now = this.#context.clock.now();
    for (const progressRequest of progressRequests) {
      const { client, rev, responder } = progressRequest;
      if (responder.deadline <= now) continue; // the connection has sent a timeout
      if (this.#dispatchedRev < rev || this.#hasLaggingWatcher(client))
        this.#progressRequests.push(progressRequest);
      else responder.reply({ ok: true, rev: this.#dispatchedRev });
    }
  }

  #hasLaggingWatcher(client: Client): boolean {
    for (const watcher of this.#registry.watchersOf(client).values())
      if (watcher instanceof Watcher && watcher.isBehind) return true;
    return false;
  }

  /** Closes stalled watchers, and sends progress notifications to idle ones. Called periodically. */
  sweep(): void {
    this.#replyToProgressRequests();
    this.#registry.closeAllIfRemoved();
    this.#batches.clear();
    const now = this.#context.clock.now();
    for (const watcher of this.#laggingWatchers) {
      if (watcher.backlogCharacters > MAX_BACKLOG_CHARACTERS && this.#isStalled(watcher, now))
        this.#registry.close(watcher, slowConsumerFailure(watcher.nextRev));
    }
    if (this.#registry.count > 0) this.#updateWatchProgress();
    for (const [group, { lastUsedAt }] of this.#sharedNotifications)
      if (now - lastUsedAt > NOTIFICATION_CACHE_TTL_MS) this.#sharedNotifications.delete(group);
    if (now - this.#progressCheckedAt < PROGRESS_CHECK_INTERVAL_MS || this.#currentDispatch !== undefined)
      return;
    this.#progressCheckedAt = now;
    const notification = this.#progressNotification();
    for (const watcher of this.#registry.allWatchers()) {
      if (now - watcher.notifiedAt < PROGRESS_INTERVAL_MS || watcher.client.isFull) continue;
      if (watcher instanceof Watcher && watcher.isBehind) continue;
      watcher.notifiedAt = now;
      watcher.client.push(notification, watcher.id);
    }
  }
}

/** Whether a lagging watcher only waits for its batch or its read barrier. A requested compaction then waits for it. */
function isWaitingForNode({ client, isReplaying, replayEndRev }: Watcher): boolean {
  return client.pushBatch !== undefined && !client.isFull && !(isReplaying && replayEndRev > 0);
}

/** Whether a watcher's client must encode a notification in steps before it can be pushed. */
function needsPreparation({ client }: Watcher, notification: Notification): boolean {
  return notification.isLarge && client.prepare !== undefined;
}

function isTooLargeFor({ client }: Watcher, notification: Notification): boolean {
  return notification.isOversized && client.acceptsAnyRevisionSize !== true;
}

/** Uses COMPACTED, since the client recovers in the same way. */
function tooLargeFailure(rev: number): Failure {
  const message = `revision ${rev} exceeds ${MAX_NOTIFICATION_CHARACTERS} characters, too many to send; list again, then watch from its rev + 1`;
  return failure('COMPACTED', message, { compacted: rev, limit: MAX_NOTIFICATION_CHARACTERS });
}
