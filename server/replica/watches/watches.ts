import type { Timing } from '../../../src/raft/core.ts';
import { THRESHOLDS } from '../../../src/tuning/thresholds.ts';
import { type Failure, failure } from '../../../src/wire/errors.ts';
import { MAX_WATCH_BACKLOG_BYTES, WATCH_PROGRESS_INTERVAL_MS } from '../../../src/wire/limits.ts';
import type { WatchRequest } from '../../../src/wire/ops.ts';
import { failed } from '../../../src/wire/reply.ts';
import { type Client, clientOriginOf, Notification, type Responder } from '../../ports/requests.ts';
import type { Revision } from '../../state/history.ts';
import type { Work } from '../../state/work.ts';
import type { ClusterStatus } from '../cluster/cluster-status.ts';
import type { ReplicaContext } from '../context.ts';
import type { Reads } from '../reads/reads.ts';
import type { WorkKind } from '../scheduler.ts';
import { bytesOfEvents } from './event-serializer.ts';
import { Freshness } from './freshness.ts';
import { WatchBatches } from './watch-batches.ts';
import { WatchPacing } from './watch-pacing.ts';
import { WatchProofs } from './watch-proofs.ts';
import { compactedFailure, slowConsumerFailure, WatchRegistry } from './watch-registry.ts';
import { LIVE, type WatchBatch, type Watcher, type WatchGroup } from './watcher.ts';

const PROGRESS_CHECK_INTERVAL_MS = 500;

type Context = Pick<
  ReplicaContext,
  | 'store'
  | 'core'
  | 'state'
  | 'clock'
  | 'scheduler'
  | 'memory'
  | 'ledger'
  | 'hasHeartbeats'
  | 'scheduleReadyCycle'
>;

/** A `progress` request. It completes when all watches of its client have been sent everything up to `rev`. */
interface ProgressRequest {
  readonly client: Client;
  readonly rev: number;
  readonly responder: Responder;
}

/**
 * Delivers the locally applied revisions to watchers, so uncommitted changes are never sent (docs/design/watches.md).
 *
 * A watcher is a cursor over the history, and `#deliver` moves it past one batch. Two loops decide whose turn it is,
 * each in its own time slice. `#dispatch` follows the end of the history and serves the live watchers; if it falls
 * behind, the next entry waits. `#catchUp` serves the others, at the pace of their clients.
 */
export class Watches {
  readonly freshness: Freshness;
  readonly #context: Context;
  readonly #registry: WatchRegistry;
  readonly #batches: WatchBatches;
  readonly #pacing: WatchPacing;
  readonly #proofs: WatchProofs;
  /** The watchers that are neither live nor closed, by client, in the order of their turns. */
  readonly #notLive = new Map<Client, Set<Watcher>>();
  /** The clients whose lagging watchers can be served. A client under backpressure is left out until it drains. */
  readonly #readyClients = new Set<Client>();
  /** The last revision that every live watcher has been sent. */
  #dispatchedRev: number;
  /** The revision reached by the slowest watcher for which the node may pause (see `WatchPacing`). */
  #pacedRev = Number.POSITIVE_INFINITY;
  /** The suspended generators of `#dispatch` and `#catchUp`, if their last time slice ended before they finished. */
  #dispatching: Work<void> | undefined;
  #catchingUp: Work<void> | undefined;
  #isScheduled = false;
  #progressRequests: ProgressRequest[] = [];
  #progressCheckedAt = 0;
  /** The watchers that have yet to be told that this node is behind, or no longer is. */
  #uninformed = new Set<Watcher>();

  constructor(
    context: Context,
    reads: Pick<Reads, 'confirm' | 'confirmedAt' | 'isPaused' | 'isWaiting' | 'whenLoaded'>,
    cluster: Pick<ClusterStatus, 'events'>,
    timing: Timing,
  ) {
    this.#context = context;
    this.#pacing = new WatchPacing(context, reads);
    this.#batches = new WatchBatches(context);
    this.#proofs = new WatchProofs(context, reads, this.#batches);
    this.freshness = new Freshness(context, reads, timing, () => {
      this.#uninformed = new Set(this.#registry.watchers);
      this.#schedule();
    });
    this.#registry = new WatchRegistry(context, reads, cluster, this.freshness, {
      setState: (watcher, state) => this.#setState(watcher, state),
      onDrain: client => this.#giveTurn(client),
      cursorOf: watcher => this.#cursorOf(watcher),
      prove: (selection, request) => this.#proofs.request(selection, request),
    });
    this.#dispatchedRev = context.store.rev;
  }

  get count(): number {
    return this.#registry.watchers.size;
  }

  countOf(client: Client): number {
    return this.#registry.watchersOf(client).size;
  }

  /** Handles `watch`, `unwatch` and `progress`. */
  watch(request: WatchRequest, responder: Responder): void {
    const client = clientOriginOf(responder)?.client;
    if (client === undefined) {
      const message = `${request.op} must be sent to a node directly, not forwarded`;
      responder.reply(failed(failure('BAD_REQUEST', message)));
    } else if (request.op === 'watch') this.#registry.watch(client, request, responder);
    else
      this.#registry.afterEarlierWatches(client, responder, () => {
        if (request.op === 'unwatch') this.#registry.unwatch(client, request.watch, responder);
        else this.#requestProgress(client, responder);
      });
  }

  onClusterChange(events: readonly object[]): void {
    this.#registry.onClusterChange(events);
  }

  /** Closes all watches of keys, since each may hold events, and their clients can resume them. */
  evictAll(): void {
    this.#registry.evictAll();
    this.#batches.clear();
  }

  afterReadyCycle(): void {
    if (this.count > 0) this.#registry.closeExcess();
    if (this.count === 0) this.#skipToLatest();
    else if (this.#dispatchedRev < this.#context.store.rev) this.#schedule();
  }

  /**
   * Called before each entry is applied, so that applying does not outrun the watches. Returns false if the entry has
   * to wait, in which case another Ready cycle is scheduled.
   */
  dispatchBeforeApply(): boolean {
    const { store, scheduleReadyCycle } = this.#context;
    if (this.count === 0) {
      this.#skipToLatest();
      return true;
    }
    if (store.history.isFarBehind(this.#dispatchedRev, THRESHOLDS.undispatchedCharacters)) {
      this.#dispatching = this.#run('liveWatches', this.#dispatching ?? this.#dispatch());
      this.#schedule();
      if (this.#dispatching !== undefined) {
        scheduleReadyCycle();
        return false;
      }
      if (this.#notLive.size === 0) store.history.setWatchProgress(this.#dispatchedRev);
    }
    return !this.#pacing.pausesFor(this.#pacedRev, this.#reviewLag);
  }

  /** Closes stalled watchers, and sends progress notifications to idle ones. Called periodically. */
  sweep(): void {
    const now = this.#context.clock.now();
    this.#replyToProgressRequests();
    this.#registry.closeAllIfRemoved();
    this.#batches.sweep(now);
    this.#proofs.sweep(now);
    this.freshness.sweep(this.count > 0);
    this.#informWatchers();
    if (this.count > 0) this.#reviewLag();
    if (now - this.#progressCheckedAt < PROGRESS_CHECK_INTERVAL_MS) return;
    this.#progressCheckedAt = now;
    for (const watcher of this.#registry.silenceOrder.silentSince(now - WATCH_PROGRESS_INTERVAL_MS))
      if (watcher.state.is === 'live' && !watcher.client.isFull) this.#notifyProgress(watcher);
  }

  // ---- Cursors ----

  /** The first revision that a watcher has not been sent. */
  #cursorOf({ state, nextRev }: Watcher): number {
    return state.is === 'live' ? Math.max(nextRev, this.#dispatchedRev + 1) : nextRev;
  }

  /** Sets a watcher's state. A lagging one moves to the back of its client's queue, so it cannot starve others. */
  #setState(watcher: Watcher, state: Watcher['state']): void {
    const { client } = watcher;
    const watchers = this.#notLive.get(client);
    watcher.state = state;
    watchers?.delete(watcher);
    if (state.is !== 'live' && state.is !== 'closed') {
      this.#notLive.set(client, (watchers ?? new Set<Watcher>()).add(watcher));
      if (state.is !== 'unconfirmed') this.#giveTurn(client);
    } else if (watchers?.size === 0) this.#notLive.delete(client);
  }

  /** Sends a batch that starts at the watcher's cursor. Only a large revision takes more than one step. */
  *#deliver(watcher: Watcher, { notifications, nextRev }: WatchBatch, now: number): Work<void> {
    const { client } = watcher;
    const last = notifications[notifications.length - 1]?.revision;
    if (last !== undefined) {
      const { maxRevisionCharacters } = client.watchTerms;
      if (last.characters > maxRevisionCharacters) {
        this.#registry.close(watcher, tooLargeFailure(last.rev, maxRevisionCharacters));
        return;
      }
      const steps = client.push(notifications, watcher.id);
      while (steps && watcher.state.is !== 'closed' && !steps.next().done) yield;
      watcher.sentRev = last.rev;
      this.#registry.silenceOrder.markNotified(watcher, now);
    }
    watcher.nextRev = nextRev;
  }

  // ---- Live watchers ----

  *#dispatch(): Work<void> {
    const { store } = this.#context;
    while (this.#dispatchedRev < store.rev) {
      const rev = store.history.skipped.next(this.#dispatchedRev);
      const revision = store.history.at(rev);
      if (revision === undefined) this.#skipCompacted();
      else {
        for (const [group, events] of yield* this.#registry.groups.matchRevision(revision))
          yield* this.#fanOut(group, rev, events);
        this.#dispatchedRev = rev;
      }
      yield;
    }
  }

  *#fanOut(group: WatchGroup, rev: number, events: Revision): Work<void> {
    const { watchers, selection, matchedBytes } = group;
    const lastRev = watchers.size < THRESHOLDS.readAheadWatchers ? rev : this.#context.store.rev;
    // Capped, so that one revision alone never exceeds the backlog limit.
    group.matchedBytes += Math.min(
      bytesOfEvents(events, selection.prev === true),
      MAX_WATCH_BACKLOG_BYTES / 2,
    );
    const now = this.#context.clock.now();
    let batch: WatchBatch | undefined;
    for (const watcher of watchers) {
      if (watcher.state.is !== 'live' || watcher.nextRev > rev) continue;
      watcher.nextRev = rev;
      // A revision is serialised only once a watcher can take it.
      if (!watcher.client.isFull) batch ??= yield* this.#batches.build(group, rev, events, lastRev);
      if (watcher.state.is !== 'live') continue;
      if (batch === undefined || watcher.client.isFull)
        this.#setState(watcher, { is: 'lagging', matchedBytes });
      // Encoding a large revision is left to `#catchUp`, because the next entry may be waiting for this loop.
      else if (batch.notifications[0]?.revision?.isLarge)
        this.#setState(watcher, { is: 'lagging', matchedBytes, batch });
      else yield* this.#deliver(watcher, batch, now);
      yield;
    }
  }

  /** Closes the live watchers whose next revision was compacted before its dispatch, for example by a snapshot. */
  #skipCompacted(): void {
    const { compacted } = this.#context.store.history;
    for (const watcher of this.#registry.watchers) {
      if (watcher.state.is === 'live' && watcher.nextRev <= compacted && !watcher.group.selection.cluster)
        this.#registry.close(watcher, compactedFailure(compacted));
    }
    this.#dispatchedRev = Math.max(this.#dispatchedRev + 1, compacted);
  }

  /** Without watches there is nothing to dispatch or retain. */
  #skipToLatest(): void {
    const { store } = this.#context;
    this.#registry.checkPermissions();
    this.#dispatchedRev = store.rev;
    this.#dispatching = undefined;
    store.history.setWatchProgress(store.rev);
  }

  // ---- Watchers that are not live ----

  #giveTurn(client: Client): void {
    if (!this.#notLive.has(client)) return;
    this.#readyClients.add(client);
    this.#schedule();
  }

  /**
   * Serves lagging clients round-robin, one batch at a time. So at most one large revision is being encoded, which
   * matters because its chunks count against no memory limit until they are sent.
   */
  *#catchUp(): Work<void> {
    for (const client of this.#readyClients) {
      this.#readyClients.delete(client);
      for (const watcher of client.isFull ? [] : (this.#notLive.get(client) ?? [])) {
        if (watcher.state.is === 'unconfirmed') continue;
        yield* this.#advance(watcher);
        this.#giveTurn(client);
        break;
      }
      yield;
    }
  }

  *#advance(watcher: Watcher): Work<void> {
    const { client, group, state, nextRev } = watcher;
    const batch = (state.is === 'lagging' && state.batch) || (yield* this.#batches.read(group, nextRev));
    if (watcher.state !== state || client.isFull) return;
    if (batch === undefined) this.#registry.close(watcher, slowConsumerFailure(nextRev));
    else yield* this.#deliver(watcher, batch, this.#context.clock.now());
    if (batch === undefined || watcher.state !== state) return;
    this.#pacing.recordRead(client, batch);
    if (watcher.nextRev > this.#context.store.rev) {
      this.#setState(watcher, LIVE);
      // Tell the client that its replay is complete, unless the last event shows that.
      if (state.is === 'replaying' && watcher.sentRev < watcher.openedRev) this.#notifyProgress(watcher);
    } else if (state.is === 'replaying' || batch.bytes === 0) this.#setState(watcher, state);
    else this.#setState(watcher, { is: 'lagging', matchedBytes: group.matchedBytes });
  }

  /**
   * Tells the history which revisions lagging watchers still need, and finds the slowest watcher that may pause the
   * node. Watchers of a stalled client are ignored for both, and are closed if their backlog is too large.
   */
  readonly #reviewLag = (): void => {
    const { history } = this.#context.store;
    let [compactableRev, deliveredRev] = [this.#dispatchedRev, this.#dispatchedRev];
    this.#pacedRev = Number.POSITIVE_INFINITY;
    for (const [client, watchers] of this.#notLive) {
      const { isFull, isStalled } = client;
      const hasCredit = this.#pacing.hasCredit(client);
      for (const watcher of watchers) {
        const { state, group, nextRev, openedRev } = watcher;
        if (isStalled && state.is === 'lagging') {
          state.batch = undefined;
          if (group.matchedBytes - state.matchedBytes > MAX_WATCH_BACKLOG_BYTES)
            this.#registry.close(watcher, slowConsumerFailure(nextRev));
        }
        // A watcher that holds its next revision needs only the later ones.
        const rev = state.is === 'lagging' && state.batch !== undefined ? nextRev : nextRev - 1;
        if (isStalled || rev < history.compacted) continue;
        deliveredRev = Math.min(deliveredRev, rev);
        // A `compact` request waits for a watcher that lags because this node is busy, but not for a slow client.
        if (!isFull && state.is !== 'replaying') compactableRev = Math.min(compactableRev, rev);
        // Replaying the history on request does not count as lag.
        if (hasCredit) this.#pacedRev = Math.min(this.#pacedRev, Math.max(rev, openedRev));
      }
    }
    history.setWatchProgress(compactableRev, deliveredRev);
  };

  // ---- Time slices ----

  #schedule(): void {
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    this.#context.clock.soon(() => {
      this.#dispatching = this.#run('liveWatches', this.#dispatching ?? this.#dispatch());
      this.#catchingUp = this.#run('laggingWatches', this.#catchingUp ?? this.#catchUp());
      this.#isScheduled = false;
      this.#reviewLag();
      this.#informWatchers();
      this.#replyToProgressRequests();
      if (this.#dispatching !== undefined || this.#catchingUp !== undefined) this.#schedule();
    });
  }

  /** Runs a loop for one time slice. Returns it if it is unfinished. */
  #run(kind: WorkKind, loop: Work<void>): Work<void> | undefined {
    const slice = this.#context.scheduler.startSlice(kind);
    // The permissions cannot change during a slice, so one check here keeps events from users who lost access.
    this.#registry.checkPermissions();
    return slice.advance(loop).done ? undefined : loop;
  }

  // ---- Progress ----

  #notifyProgress(watcher: Watcher): void {
    this.#registry.silenceOrder.markNotified(watcher, this.#context.clock.now());
    const rev = this.#cursorOf(watcher) - 1;
    watcher.client.push([new Notification({ rev, progress: true, ...this.#freshnessAt(rev) })], watcher.id);
  }

  #freshnessAt(rev: number): { readonly behind: true } | undefined {
    return this.freshness.isBehindAt(rev) ? { behind: true } : undefined;
  }

  /** A watcher is told that this node has caught up only after the changes that it has missed. */
  #informWatchers(): void {
    const { freshness } = this;
    for (const watcher of this.#uninformed) {
      const { state, client } = watcher;
      if (state.is !== 'closed') {
        const lacksChanges = !freshness.isBehind && freshness.isBehindAt(this.#cursorOf(watcher) - 1);
        if (state.is !== 'live' || client.isFull || lacksChanges) continue;
        this.#notifyProgress(watcher);
      }
      this.#uninformed.delete(watcher);
    }
  }

  #requestProgress(client: Client, responder: Responder): void {
    this.#progressRequests.push({ client, rev: this.#context.store.rev, responder });
    this.#replyToProgressRequests();
  }

  /** Clients resume all their watches after the revision in the reply, so none may have been sent a later one. */
  #replyToProgressRequests(): void {
    if (this.#progressRequests.length === 0) return;
    const progressRequests = this.#progressRequests;
    this.#progressRequests = []; // a reply can trigger the client's next request
    const { clock, store } = this.#context;
    const now = clock.now();
    for (const request of progressRequests) {
      if (request.responder.deadline <= now) continue; // the connection has sent a timeout
      let [rev, minRev] = [store.rev, request.rev];
      for (const watcher of this.#registry.watchersOf(request.client).values()) {
        rev = Math.min(rev, this.#cursorOf(watcher) - 1);
        minRev = Math.max(minRev, watcher.sentRev);
      }
      if (rev < minRev) this.#progressRequests.push(request);
      else request.responder.reply({ ok: true, rev, ...this.#freshnessAt(rev) });
    }
  }
}

/** Uses COMPACTED, since the client recovers in the same way. */
function tooLargeFailure(rev: number, limit: number): Failure {
  const message = `revision ${rev} exceeds ${limit} characters, too many to send; list again, then watch from its rev + 1`;
  return failure('COMPACTED', message, { compacted: rev, limit });
}
