import { TIME_SLICE_MS } from '../ports/clock.ts';
import { type Client, type ClientListener, Notification, type Responder } from '../ports/requests.ts';
import { type Access, limitReached } from '../state/access.ts';
import { EVENT_CHARACTERS, type KeyEvent, type Revision } from '../state/history.ts';
import type { Work } from '../state/store.ts';
import { type Failure, failure } from '../wire/errors.ts';
import type { RequestOf, WatchRequest } from '../wire/ops.ts';
import { failed } from '../wire/reply.ts';
import type { ClusterStatus } from './cluster-status.ts';
import type { ReplicaContext } from './context.ts';
import { EventSerializer, MAX_NOTIFICATION_CHARACTERS } from './event-serializer.ts';
import { noLeader } from './leadership.ts';
import type { Reads } from './reads.ts';
import { PAUSE_CHECK_INTERVAL_MS, WatchPacing } from './watch-pacing.ts';
import {
  type ClusterWatcher,
  SharedNotification,
  Watcher,
  type WatchGroup,
  WatchGroups,
  type WatchSelection,
} from './watcher.ts';

const MAX_WATCHES_PER_CONNECTION = 10_000;

/** A client that is behind and has read nothing for this long is stalled: the history retains nothing extra for it. */
const STALL_TIMEOUT_MS = 3_000;
/** A stalled watcher is closed once this many characters of events wait for it. */
const MAX_BACKLOG_CHARACTERS = 8_388_608;
/** Characters of applied revisions that may wait for dispatch before the next entry is applied. */
const MAX_UNDISPATCHED_CHARACTERS = 262_144;
/** Characters of revisions that a reading client may be behind before the node pauses for it (see `WatchPacing`). */
const MAX_LAG_CHARACTERS = 2_097_152;
/** An idle watcher gets a progress notification after this long. */
const PROGRESS_INTERVAL_MS = 10_000;
const PROGRESS_CHECK_INTERVAL_MS = 500;
/** Revisions that one slow watcher reads before the next one has its turn. */
const CATCH_UP_REVISIONS_PER_STEP = 64;
const NOTIFICATION_CACHE_TTL_MS = 5_000;

type Context = Pick<ReplicaContext, 'store' | 'core' | 'clock' | 'hasHeartbeats' | 'scheduleReadyCycle'>;

/** The watches of one connection. */
interface ClientWatches extends ClientListener {
  readonly watchers: Map<number, Watcher | ClusterWatcher>;
  /** The user of each watch, including those that have an id but have not started yet. */
  readonly userByWatchId: Map<number, number>;
  lastWatchId: number;
}

/** A `progress` request. It completes when all watches of its client have been sent everything up to `rev`. */
interface ProgressRequest {
  readonly client: Client;
  readonly rev: number;
  readonly responder: Responder;
}

/**
 * Serves watches from the locally applied revisions, so uncommitted changes are never sent.
 *
 * Events are dispatched in their own time slices, so that they do not delay applying entries; if they pile up, the
 * next entry waits (see `dispatchBeforeApply`). Up-to-date watchers get each revision in turn, serialised once per
 * group of watchers on the same keys.
 *
 * A watcher lags if its client reads slowly or if it starts at a past revision. It then reads the shared history at
 * its client's pace, so it needs no buffer of its own. As long as its client keeps reading, the history retains more
 * for it and the node may pause for it. A watcher that stalls, or whose next revision is compacted, is closed with
 * the revision to resume from.
 */
export class Watches {
  readonly #context: Context;
  readonly #reads: Pick<Reads, 'confirm' | 'isWaiting'>;
  readonly #cluster: Pick<ClusterStatus, 'events'>;
  readonly #watchesByClient = new Map<Client, ClientWatches>();
  readonly #groups = new WatchGroups();
  readonly #serializer = new EventSerializer();
  readonly #clusterWatchers = new Set<ClusterWatcher>();
  readonly #laggingWatchers = new Set<Watcher>();
  readonly #pacing = new WatchPacing();
  /** The revision that the slowest watcher with pause credit has reached. */
  #pacedRev = Number.POSITIVE_INFINITY;
  #isPauseCheckDue = false;
  /** The end of this cycle's time slice for `dispatchBeforeApply`; undefined until it dispatches. */
  #dispatchDeadline: number | undefined;
  #progressRequests: ProgressRequest[] = [];
  #count = 0;
  /** How many watches each user has. */
  readonly #countByUser = new Map<number, number>();
  /** The last revision that was sent to the watchers that are up to date, or is being sent by `#currentDispatch`. */
  #dispatchedRev: number;
  #currentDispatch: Work<void> | undefined;
  /** The latest long notification of each group, for slow watchers. */
  readonly #sharedNotifications = new Map<WatchGroup, SharedNotification>();
  /** The current round through the lagging watchers, and whether any may have gained capacity since it started. */
  #catchUpRound: Iterator<Watcher> | undefined;
  #mayCatchUp = false;
  /** The watcher whose client is encoding a large revision, and the remaining steps (see `#prepare`). */
  #preparing: { readonly watcher: Watcher; readonly steps: Work<void> } | undefined;
  #isScheduled = false;
  #progressCheckedAt = 0;
  /** The users and permissions with which the watches were last checked. */
  #access: Access;

  constructor(
    context: Context,
    reads: Pick<Reads, 'confirm' | 'isWaiting'>,
    cluster: Pick<ClusterStatus, 'events'>,
  ) {
    this.#context = context;
    this.#reads = reads;
    this.#cluster = cluster;
    this.#access = context.store.access;
    this.#dispatchedRev = context.store.rev;
  }

  /** The error for all watches when this node was removed from its cluster. */
  get #removalFailure(): Failure | undefined {
    const { core } = this.#context;
    return core.membership.isRemoved ? noLeader(core) : undefined;
  }

  get count(): number {
    return this.#count;
  }

  countOf(client: Client): number {
    return this.#watchesByClient.get(client)?.watchers.size ?? 0;
  }

  /** Handles `watch`, `unwatch` and `progress`. */
  watch(request: WatchRequest, responder: Responder): void {
    const { client } = responder;
    const removalFailure = this.#removalFailure;
    if (client === undefined) {
      responder.reply(
        failed(failure('BAD_REQUEST', `${request.op} must be sent to a node directly, not forwarded`)),
      );
    } else if (request.op === 'unwatch') this.#unwatch(client, request.watch, responder);
    else if (request.op === 'progress') {
      this.#progressRequests.push({ client, rev: this.#context.store.rev, responder });
      this.#replyToProgressRequests();
    } else if ((this.#watchesByClient.get(client)?.watchers.size ?? 0) >= MAX_WATCHES_PER_CONNECTION) {
      const message = `this connection has reached its limit of ${MAX_WATCHES_PER_CONNECTION} watches; cancel some, or open another connection`;
      responder.reply(failed(failure('BUSY', message)));
    } else if (removalFailure !== undefined) responder.reply(failed(removalFailure));
    else if (request.cluster) this.#watchCluster(client, responder);
    else this.#watchKeys(client, request, responder);
  }

  #unwatch(client: Client, watchId: number, responder: Responder): void {
    const watcher = this.#watchesByClient.get(client)?.watchers.get(watchId);
    if (watcher === undefined) {
      const message = `there is no watch ${watchId} on this connection; it may have been closed`;
      responder.reply(failed(failure('BAD_REQUEST', message, { field: 'watch' })));
      return;
    }
    this.#remove(watcher);
    responder.reply({ ok: true, rev: this.#context.store.rev });
  }

  #watchKeys(client: Client, request: RequestOf<'watch'>, responder: Responder): void {
    const { store } = this.#context;
    // A watch from now, or from a revision that this node has not applied, needs a read barrier. With access control
    // on, every watch does, since this node may not know yet that a user was removed.
    if (request.from === undefined || request.from > store.rev + 1 || store.access.isOn) {
      this.#reads.confirm(responder, () => this.#openWatch(client, request, responder));
    } else this.#openWatch(client, request, responder);
  }

  #openWatch(
    client: Client,
    { key, prefix = '', from, prev = false, who = false }: RequestOf<'watch'>,
    responder: Responder,
  ): void {
    const { store, clock, core, hasHeartbeats } = this.#context;
    const { rev, history, access } = store;
    const { login } = responder;
    const nextRev = Math.max(1, from ?? rev + 1);
    const compactedRev = Math.max(history.compacted, history.inherited);
    const denial = access.checkPermission(login, toWatchRequest({ key, prefix }));
    if (denial !== undefined) responder.reply(failed(denial));
    else if (nextRev <= compactedRev) responder.reply(failed(compactedFailure(compactedRev)));
    else if (nextRev > rev + 1) {
      // Before stage 5 a follower cannot ask the leader, so more may be committed.
      const mayLag = !hasHeartbeats && core.state.role !== 'leader';
      responder.reply(failed(futureRevisionFailure(rev, mayLag)));
    } else {
      const watchId = this.#allocateWatchId(client, responder);
      if (watchId === undefined) return;
      responder.reply({ ok: true, rev, watch: watchId }, () => {
        const clientWatches = this.#watchesByClient.get(client);
        if (clientWatches === undefined) return; // the client has disconnected
        const group = this.#groups.getOrCreate({ key, prefix, prev, who });
        const watcher = new Watcher(client, watchId, login, group, nextRev, clock.now());
        if (nextRev <= rev) watcher.replayEndRev = rev;
        this.#add(clientWatches, watcher);
        group.watchers.add(watcher);
        this.#markLagging(watcher);
        this.#wake();
      });
    }
  }

  #watchCluster(client: Client, responder: Responder): void {
    const { store, clock } = this.#context;
    const { login } = responder;
    const denial = store.access.checkPermission(login, CLUSTER_WATCH);
    if (denial !== undefined) {
      responder.reply(failed(denial));
      return;
    }
    const watchId = this.#allocateWatchId(client, responder);
    if (watchId === undefined) return;
    responder.reply({ ok: true, rev: store.rev, watch: watchId }, () => {
      const clientWatches = this.#watchesByClient.get(client);
      if (clientWatches === undefined) return;
      const watcher: ClusterWatcher = { client, id: watchId, login, notifiedAt: clock.now() };
      this.#add(clientWatches, watcher);
      this.#clusterWatchers.add(watcher);
      client.push(new Notification({ events: this.#cluster.events }), watchId);
    });
  }

  /** If the user's quota is exhausted, replies with the error and returns undefined. */
  #allocateWatchId(client: Client, responder: Responder): number | undefined {
    const { access } = this.#context.store;
    const { login } = responder;
    const user = access.idOf(login);
    const { most: maxWatches = Number.POSITIVE_INFINITY } = access.limitsOf(login)?.watches ?? {};
    const userWatchCount = user === undefined ? 0 : (this.#countByUser.get(user) ?? 0);
    if (userWatchCount >= maxWatches) {
      responder.reply(failed(limitReached(access, login, 'watches')));
      return undefined;
    }
    let clientWatches = this.#watchesByClient.get(client);
    if (clientWatches === undefined) {
      clientWatches = {
        watchers: new Map(),
        userByWatchId: new Map(),
        lastWatchId: 0,
        onDrain: () => this.#wake(),
        onClose: () => this.#removeClient(client),
        onShutDown: () =>
          this.#closeAllOf(
            client,
            failure('SHUTTING_DOWN', 'this node is shutting down; resume the watch at another node'),
          ),
      };
      this.#watchesByClient.set(client, clientWatches);
      client.setListener(clientWatches);
    }
    clientWatches.lastWatchId += 1;
    // `setListener` may have removed a client that has already disconnected.
    if (user !== undefined && this.#watchesByClient.has(client)) {
      clientWatches.userByWatchId.set(clientWatches.lastWatchId, user);
      this.#countByUser.set(user, userWatchCount + 1);
    }
    return clientWatches.lastWatchId;
  }

  #releaseQuota({ userByWatchId }: ClientWatches, watchId: number): void {
    const user = userByWatchId.get(watchId);
    if (user === undefined) return;
    userByWatchId.delete(watchId);
    const remaining = (this.#countByUser.get(user) ?? 0) - 1;
    if (remaining > 0) this.#countByUser.set(user, remaining);
    else this.#countByUser.delete(user);
  }

  #add({ watchers }: ClientWatches, watcher: Watcher | ClusterWatcher): void {
    watchers.set(watcher.id, watcher);
    this.#count += 1;
  }

  #remove(watcher: Watcher | ClusterWatcher): void {
    const clientWatches = this.#watchesByClient.get(watcher.client);
    if (!clientWatches?.watchers.delete(watcher.id)) return;
    this.#releaseQuota(clientWatches, watcher.id);
    this.#count -= 1;
    if (!(watcher instanceof Watcher)) {
      this.#clusterWatchers.delete(watcher);
      return;
    }
    this.#laggingWatchers.delete(watcher);
    if (this.#preparing?.watcher === watcher) this.#endPreparation();
    watcher.group.watchers.delete(watcher);
    this.#groups.release(watcher.group);
  }

  #removeClient(client: Client): void {
    const clientWatches = this.#watchesByClient.get(client);
    if (clientWatches === undefined) return;
    for (const watcher of [...clientWatches.watchers.values()]) this.#remove(watcher);
    for (const watchId of [...clientWatches.userByWatchId.keys()]) this.#releaseQuota(clientWatches, watchId);
    this.#watchesByClient.delete(client);
  }

  afterReadyCycle(): void {
    const { store } = this.#context;
    this.#dispatchDeadline = undefined;
    if (this.#count === 0) this.#skipToLatest();
    else if (this.#dispatchedRev < store.rev) this.#wake();
  }

  /** Without watches there is nothing to dispatch or retain. */
  #skipToLatest(): void {
    const { store } = this.#context;
    this.#access = store.access;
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
    if (this.#count === 0) {
      this.#skipToLatest();
      return true;
    }
    if (this.#isLagging(this.#dispatchedRev, MAX_UNDISPATCHED_CHARACTERS)) {
      this.#dispatchDeadline ??= clock.now() + TIME_SLICE_MS;
      if (!this.#withinTimeSlice(() => this.#dispatchStep(), this.#dispatchDeadline)) {
        this.#dispatchDeadline = undefined;
        scheduleReadyCycle();
        return false;
      }
      if (this.#laggingWatchers.size === 0) store.history.setWatchProgress(this.#dispatchedRev);
      else this.#wake();
    }
    return !this.#pauseForReaders();
  }

  /** Whether the revisions after this one exceed `maxCharacters`, or a quarter of the history's limits. */
  #isLagging(rev: number, maxCharacters: number): boolean {
    const { history } = this.#context.store;
    const { revisions, characters } = history.bounds;
    if (history.lastRev - rev > revisions / 4) return true;
    return history.charactersAfter(rev) > Math.min(maxCharacters, characters / 4);
  }

  /** Pauses the applying of entries if a client that reads is far behind. Returns whether it has. */
  #pauseForReaders(): boolean {
    if (!this.#isLagging(this.#pacedRev, MAX_LAG_CHARACTERS)) return false;
    const { core, store, clock, scheduleReadyCycle } = this.#context;
    const { role, commitIndex: commit, lastApplied: applied } = core.state;
    const isAwaited = role === 'leader' || this.#reads.isWaiting;
    if (!this.#pacing.pause({ commit, applied, isAwaited }, store.history.addedCharacters, clock.now()))
      return false;
    if (!this.#isPauseCheckDue) {
      this.#isPauseCheckDue = true;
      // A timer, since spinning would take the processor from a client on the same machine.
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
    this.#pacedRev = Number.POSITIVE_INFINITY;
    for (const watcher of this.#laggingWatchers) {
      const rev = watcher.nextRev - 1;
      if (rev < store.history.compacted || this.#isStalled(watcher, now)) continue;
      deliveredRev = Math.min(deliveredRev, rev);
      // Replaying history on request does not count as lag.
      if (this.#pacing.hasCredit(watcher.client))
        this.#pacedRev = Math.min(this.#pacedRev, Math.max(rev, watcher.replayEndRev));
    }
    store.history.setWatchProgress(this.#dispatchedRev, deliveredRev);
  }

  #isStalled({ client, behindSince }: Watcher, now: number): boolean {
    return now - Math.max(behindSince, this.#pacing.lastReadAt(client)) > STALL_TIMEOUT_MS && client.isFull;
  }

  /** Sends events to all watches of the cluster. */
  onClusterChange(events: readonly object[]): void {
    if (this.#clusterWatchers.size === 0) return;
    const notification = new Notification({ events });
    for (const watcher of this.#clusterWatchers) {
      watcher.notifiedAt = this.#context.clock.now();
      if (watcher.client.isFull) this.#close(watcher, slowConsumerFailure());
      else watcher.client.push(notification, watcher.id);
    }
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
    this.#checkPermissions();
    const { clock } = this.#context;
    while (step()) if (clock.now() >= deadline) return false;
    return true;
  }

  /** Closes the watches whose users have lost permission. Runs before any later revision is sent. */
  #checkPermissions(): void {
    const { access } = this.#context.store;
    if (access === this.#access) return;
    this.#access = access;
    for (const { watchers } of [...this.#watchesByClient.values()]) {
      for (const watcher of [...watchers.values()]) {
        const isKeyWatch = watcher instanceof Watcher;
        const request = isKeyWatch ? toWatchRequest(watcher.group.selection) : CLUSTER_WATCH;
        const denial = access.checkPermission(watcher.login, request);
        if (denial !== undefined) this.#close(watcher, denial);
      }
    }
  }

  /** One step of sending the next revision to the watchers that are up to date; false when nothing is left to send. */
  #dispatchStep(): boolean {
    const { store } = this.#context;
    if (this.#currentDispatch === undefined) {
      if (this.#dispatchedRev >= store.rev) return false;
      this.#currentDispatch = this.#dispatchRevision(this.#dispatchedRev + 1);
      this.#dispatchedRev += 1;
      this.#mayCatchUp = true; // slow watchers may have it now, too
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
    for (const [group, events] of yield* this.#groups.matchRevision(revision)) {
      const characters = charactersOf(events, group.selection.prev);
      const notification = new SharedNotification(rev, this.#notificationFor(group, rev, events));
      for (const watcher of group.watchers) {
        // A revision is serialised only once a watcher can take it.
        if (this.#isReadyFor(watcher, rev)) while (!notification.advance()) yield;
        const { result } = notification;
        if (result !== undefined && group.watchers.has(watcher) && this.#isReadyFor(watcher, rev)) {
          if (needsPreparation(watcher, result)) {
            // The encoding is left to `#catchUp`, because the next entry may be waiting for this loop.
            watcher.nextRev = rev;
            watcher.notification = notification;
            this.#markLagging(watcher);
            this.#wake();
          } else if (result instanceof Notification) watcher.notify(result, this.#context.clock.now());
          else this.#close(watcher, result);
        } else if (watcher.nextRev <= rev && !watcher.isReplaying) watcher.backlogCharacters += characters;
        yield;
      }
    }
  }

  /** Whether a watcher is up to date and can take this revision. If its client is full, it falls behind. */
  #isReadyFor(watcher: Watcher, rev: number): boolean {
    if (watcher.isBehind || watcher.nextRev > rev) return false;
    if (!watcher.client.isFull) return true;
    watcher.nextRev = rev;
    this.#markLagging(watcher);
    return false;
  }

  #markLagging(watcher: Watcher): void {
    watcher.isBehind = true;
    watcher.behindSince = this.#context.clock.now();
    this.#laggingWatchers.add(watcher);
  }

  /** Sends some revisions to the next slow watcher. False when none of them could take any in a whole round. */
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
      // Other watches of its connection go first next time. Otherwise this one could take all the capacity.
      if (this.#laggingWatchers.delete(value)) this.#laggingWatchers.add(value);
    }
    return true;
  }

  /** Sends a watcher some revisions from the history. False when it could take none. */
  #catchUp(watcher: Watcher): boolean {
    const { store, clock } = this.#context;
    for (let steps = 0; watcher.nextRev <= this.#dispatchedRev; steps += 1) {
      // A preparation is completed even if its client fills up meanwhile, since other watchers wait for it.
      if (watcher.client.isFull && this.#preparing?.watcher !== watcher) return steps > 0;
      if (steps === CATCH_UP_REVISIONS_PER_STEP) return true;
      if (watcher.notification === undefined) {
        const revision = store.history.at(watcher.nextRev);
        if (revision === undefined) {
          this.#close(watcher, slowConsumerFailure(watcher.nextRev));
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
      if (
        result instanceof Notification &&
        needsPreparation(watcher, result) &&
        !this.#prepare(watcher, result)
      )
        return steps > 0 || this.#preparing?.watcher === watcher;
      watcher.notification = undefined;
      watcher.nextRev += 1;
      if (result === undefined) continue;
      watcher.backlogCharacters = 0;
      if (result instanceof Notification) {
        const now = clock.now();
        watcher.lastNotifiedRev = watcher.nextRev - 1;
        watcher.notify(result, now);
        this.#pacing.recordRead(watcher.client, result.size, now);
      } else {
        this.#close(watcher, result);
        return true;
      }
    }
    if (watcher.isReplaying && watcher.replayEndRev > 0) {
      if (this.#dispatchedRev < watcher.replayEndRev) return false;
      // The client may want to know when it has got all earlier revisions.
      if (watcher.lastNotifiedRev < watcher.replayEndRev)
        watcher.notify(this.#progressNotification(), clock.now());
    }
    watcher.isBehind = false;
    watcher.isReplaying = false;
    watcher.backlogCharacters = 0;
    this.#laggingWatchers.delete(watcher);
    return true;
  }

  /**
   * Runs one step of encoding a large revision for a watcher's client, and returns true when it can be pushed. Only one
   * watcher encodes at a time, because no budget covers the chunks until they are pushed. The others wait, and then
   * find the chunks in their protocol's cache, or their client full.
   */
  #prepare(watcher: Watcher, notification: Notification): boolean {
    if (this.#preparing === undefined) {
      const steps = watcher.client.prepare?.(notification, watcher.id);
      if (steps === undefined || steps.next().done) return true;
      this.#preparing = { watcher, steps };
      return false;
    }
    if (this.#preparing.watcher !== watcher || !this.#preparing.steps.next().done) return false;
    this.#endPreparation();
    return true;
  }

  /** Restarts the round, so that the watcher that has waited longest encodes next. */
  #endPreparation(): void {
    this.#preparing = undefined;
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

  /** The events of a revision for a group, or why they cannot be sent; undefined when there are none. */
  *#buildNotification(
    group: WatchGroup,
    rev: number,
    revision: Revision,
  ): Work<Notification | Failure | undefined> {
    const events = yield* group.select(revision);
    if (events.length === 0) return undefined;
    return yield* this.#notificationFor(group, rev, events);
  }

  *#notificationFor(
    { selection: { prev, who } }: WatchGroup,
    rev: number,
    events: readonly KeyEvent[],
  ): Work<Notification | Failure> {
    const { history } = this.#context.store;
    const attribution = who ? history.attributionOf(rev) : undefined;
    return (yield* this.#serializer.notificationOf(rev, events, prev, attribution)) ?? tooLargeFailure(rev);
  }

  /** A revision was compacted before the up-to-date watchers were sent it. */
  #closeCompacted(rev: number): void {
    const { history } = this.#context.store;
    for (const { watchers } of [...this.#watchesByClient.values()]) {
      for (const watcher of [...watchers.values()]) {
        const missedRevision = watcher instanceof Watcher && !watcher.isBehind && watcher.nextRev <= rev;
        if (missedRevision) this.#close(watcher, compactedFailure(history.compacted));
      }
    }
    this.#dispatchedRev = Math.max(this.#dispatchedRev, history.compacted);
  }

  #close(watcher: Watcher | ClusterWatcher, reason: Failure): void {
    this.#remove(watcher);
    const { definite, retry, ...closed } = reason;
    watcher.client.push(new Notification({ closed }), watcher.id);
  }

  /** Closes all watches of a client, each with the revision to resume from. */
  #closeAllOf(client: Client, reason: Failure): void {
    while (this.#currentDispatch !== undefined) this.#dispatchStep();
    for (const watcher of [...(this.#watchesByClient.get(client)?.watchers.values() ?? [])]) {
      const resume = watcher instanceof Watcher ? { resume: this.#resumeRevOf(watcher) } : {};
      this.#close(watcher, { ...reason, ...resume });
    }
  }

  /** The first revision that has not been delivered to a watcher. */
  #resumeRevOf({ isBehind, nextRev }: Watcher): number {
    return isBehind ? nextRev : Math.max(nextRev, this.#dispatchedRev + 1);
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
    for (const watcher of this.#watchesByClient.get(client)?.watchers.values() ?? [])
      if (watcher instanceof Watcher && watcher.isBehind) return true;
    return false;
  }

  /** Closes stalled watchers, and sends progress notifications to idle ones. Called periodically. */
  sweep(): void {
    this.#replyToProgressRequests();
    const removalFailure = this.#removalFailure;
    if (removalFailure !== undefined)
      for (const client of [...this.#watchesByClient.keys()]) this.#closeAllOf(client, removalFailure);
    const now = this.#context.clock.now();
    for (const watcher of this.#laggingWatchers) {
      if (watcher.backlogCharacters > MAX_BACKLOG_CHARACTERS && this.#isStalled(watcher, now))
        this.#close(watcher, slowConsumerFailure(watcher.nextRev));
    }
    if (this.#count > 0) this.#updateWatchProgress();
    for (const [group, { lastUsedAt }] of this.#sharedNotifications)
      if (now - lastUsedAt > NOTIFICATION_CACHE_TTL_MS) this.#sharedNotifications.delete(group);
    if (now - this.#progressCheckedAt < PROGRESS_CHECK_INTERVAL_MS || this.#currentDispatch !== undefined)
      return;
    this.#progressCheckedAt = now;
    const notification = this.#progressNotification();
    for (const { watchers } of this.#watchesByClient.values()) {
      for (const watcher of watchers.values()) {
        if (now - watcher.notifiedAt < PROGRESS_INTERVAL_MS || watcher.client.isFull) continue;
        if (watcher instanceof Watcher && watcher.isBehind) continue;
        watcher.notifiedAt = now;
        watcher.client.push(notification, watcher.id);
      }
    }
  }
}

const CLUSTER_WATCH: RequestOf<'watch'> = { op: 'watch', cluster: true };

/** The part of a watch request that names the keys. */
function toWatchRequest({ key, prefix }: Pick<WatchSelection, 'key' | 'prefix'>): RequestOf<'watch'> {
  return key === undefined ? { op: 'watch', prefix } : { op: 'watch', key };
}

function compactedFailure(rev: number): Failure {
  const message = `revisions up to ${rev} are compacted; list again, then watch from its rev + 1`;
  return failure('COMPACTED', message, { compacted: rev });
}

/** Whether a watcher's client must encode a notification in steps before it can be pushed. */
function needsPreparation({ client }: Watcher, result: Notification | Failure): boolean {
  return result instanceof Notification && result.isLarge && client.prepare !== undefined;
}

/** How much these events add to a watcher's backlog. Capped, so that one revision alone never exceeds the limit. */
function charactersOf(events: readonly KeyEvent[], withPrev: boolean): number {
  let characters = 0;
  for (const { key, entry, prev } of events) {
    characters += EVENT_CHARACTERS + key.length + (entry?.value.length ?? 0);
    if (withPrev) characters += prev?.value.length ?? 0;
    if (characters >= MAX_BACKLOG_CHARACTERS / 2) return MAX_BACKLOG_CHARACTERS / 2;
  }
  return characters;
}

/** Uses COMPACTED, since the client recovers in the same way. */
function tooLargeFailure(rev: number): Failure {
  const message = `revision ${rev} exceeds ${MAX_NOTIFICATION_CHARACTERS} characters, too many to send; list again, then watch from its rev + 1`;
  return failure('COMPACTED', message, { compacted: rev, limit: MAX_NOTIFICATION_CHARACTERS });
}

/** `isRetryable`: this node may be behind, so the revision may exist at the next attempt. */
function futureRevisionFailure(rev: number, isRetryable: boolean): Failure {
  const message = `the store is at revision ${rev}; watch from ${rev + 1} at most`;
  if (!isRetryable) return failure('FUTURE_REV', message, { rev });
  return failure('FUTURE_REV', `${message}, or try again: this node may be behind`, { rev, retry: true });
}

function slowConsumerFailure(resume?: number): Failure {
  const message = 'this watch was cancelled because it was not read fast enough';
  if (resume === undefined) return failure('SLOW_CONSUMER', `${message}; watch again`);
  return failure('SLOW_CONSUMER', `${message}; read faster, and watch from ${resume}`, { resume });
}
