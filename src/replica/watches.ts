import { type Access, limitReached } from '../state/access.ts';
import { EVENT_CHARACTERS, type KeyEvent, type Revision } from '../state/history.ts';
import type { Work } from '../state/store.ts';
import { TIME_SLICE } from '../ports/clock.ts';
import { type Client, type ClientListener, Notification, type Responder } from '../ports/requests.ts';
import { type Failure, failure } from '../wire/errors.ts';
import type { RequestOf, WatchRequest } from '../wire/ops.ts';
import { failed } from '../wire/reply.ts';
import type { ClusterStatus } from './cluster-status.ts';
import type { ReplicaContext } from './context.ts';
import { EventTexts, MOST_TOLD } from './event-texts.ts';
import { noLeader } from './leadership.ts';
import type { Reads } from './reads.ts';
import { PAUSE_CHECK_INTERVAL_MS, WatchPacing } from './watch-pacing.ts';
import {
  type ClusterWatcher,
  type Selection,
  SharedNotification,
  Watcher,
  type WatchGroup,
  WatchGroups,
} from './watcher.ts';

/** Watches that one connection may have. */
const MOST_WATCHES = 10_000;

/** A client that is behind and has read nothing for this long is stalled: the history retains nothing extra for it. */
const STALL_TIMEOUT_MS = 3_000;
/** A stalled watcher is closed once this many characters of events wait for it. */
const MAX_OWED_CHARACTERS = 8_388_608;
/** Characters of applied revisions that may wait for dispatch before the next entry is applied. */
const MAX_UNDISPATCHED_CHARACTERS = 262_144;
/** Characters of revisions that a reading client may be behind before the node pauses for it (see `WatchPacing`). */
const MAX_LAG_CHARACTERS = 2_097_152;
/** Milliseconds without events after which a watcher gets the current revision. */
const PROGRESS = 10_000;
/** Milliseconds between two checks for such watchers. */
const LOOK = 500;
/** Revisions that one slow watcher reads before the next one has its turn. */
const STRIDE = 64;
/** Milliseconds after which an unused long text is removed. */
const KEPT = 5_000;

type Context = Pick<ReplicaContext, 'store' | 'core' | 'clock' | 'hasHeartbeats' | 'scheduleTurn'>;

/** The watches of one connection. */
interface Audience extends ClientListener {
  readonly watchers: Map<number, Watcher | ClusterWatcher>;
  /** The users of these watches, and of those that have a number and are about to begin. */
  readonly users: Map<number, number>;
  /** The number of the latest watch. */
  last: number;
}

/** A question for the progress of all watches of a client, until they have got everything up to a revision. */
interface Question {
  readonly client: Client;
  readonly rev: number;
  readonly responder: Responder;
}

/**
 * Watches. Each node sends the events of the revisions that it has applied, so it never sends an uncommitted change.
 *
 * The events are sent in turns of their own, for a few milliseconds each, so that they do not delay the applying of
 * entries; if they pile up, the next entry waits (see `keepUp`). Watchers that are up to date get one revision after
 * the other. It is serialised once for all watchers of the same keys.
 *
 * A watcher falls behind when its client reads slowly, or when it begins at an earlier revision. Then it reads the
 * history by itself, as fast as its client reads. So no watcher needs a buffer of its own. While its client reads,
 * the history retains more for it, and the node may pause for it. A watcher that stalls or loses its next revision is
 * closed, and its client is told where to continue.
 */
export class Watches {
  readonly #context: Context;
  readonly #reads: Pick<Reads, 'confirm' | 'isWaiting'>;
  readonly #cluster: Pick<ClusterStatus, 'events'>;
  readonly #audiences = new Map<Client, Audience>();
  readonly #groups = new WatchGroups();
  readonly #texts = new EventTexts();
  readonly #clusterWatchers = new Set<ClusterWatcher>();
  readonly #behind = new Set<Watcher>();
  readonly #pacing = new WatchPacing();
  /** The revision that the slowest watcher with pause credit has reached. */
  #pacedRev = Number.POSITIVE_INFINITY;
  #isPauseCheckDue = false;
  /** When `keepUp` has used the time slice of the current turn; undefined until it dispatches. */
  #dispatchDeadline: number | undefined;
  #questions: Question[] = [];
  #count = 0;
  /** How many watches each user has. */
  readonly #ofUser = new Map<number, number>();
  /** The last revision that was sent to the watchers that are up to date, or is being sent by `#telling`. */
  #told: number;
  #telling: Work<void> | undefined;
  /** The latest long notification of each group, for slow watchers. */
  readonly #long = new Map<WatchGroup, SharedNotification>();
  /** The current round through the slow watchers, and whether one of them may have room since the round began. */
  #round: Iterator<Watcher> | undefined;
  #mayMove = false;
  /** The watcher whose client is encoding a large revision, and the remaining steps (see `#prepare`). */
  #preparing: { readonly watcher: Watcher; readonly steps: Work<void> } | undefined;
  #isDue = false;
  #lookedAt = 0;
  /** The users and rights with which the watches were last checked. */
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
    this.#told = context.store.rev;
  }

  /** The error for all watches when this node was removed from its cluster. */
  get #removal(): Failure | undefined {
    const { core } = this.#context;
    return core.membership.isRemoved ? noLeader(core) : undefined;
  }

  get count(): number {
    return this.#count;
  }

  countOf(client: Client): number {
    return this.#audiences.get(client)?.watchers.size ?? 0;
  }

  /** Begins or ends a watch. */
  watch(request: WatchRequest, responder: Responder): void {
    const { client } = responder;
    const removal = this.#removal;
    if (client === undefined) {
      responder.answer(
        failed(failure('BAD_REQUEST', `${request.op} must be sent to a node directly, not forwarded`)),
      );
    } else if (request.op === 'unwatch') this.#unwatch(client, request.watch, responder);
    else if (request.op === 'progress') {
      this.#questions.push({ client, rev: this.#context.store.rev, responder });
      this.#tellProgress();
    } else if ((this.#audiences.get(client)?.watchers.size ?? 0) >= MOST_WATCHES) {
      const words = `this connection has ${MOST_WATCHES} watches already; end some, or open another connection`;
      responder.answer(failed(failure('BUSY', words)));
    } else if (removal !== undefined) responder.answer(failed(removal));
    else if (request.cluster) this.#watchCluster(client, responder);
    else this.#watchKeys(client, request, responder);
  }

  #unwatch(client: Client, number: number, responder: Responder): void {
    const watcher = this.#audiences.get(client)?.watchers.get(number);
    if (watcher === undefined) {
      const words = `there is no watch ${number} on this connection; it may have been closed`;
      responder.answer(failed(failure('BAD_REQUEST', words, { field: 'watch' })));
      return;
    }
    this.#remove(watcher);
    responder.answer({ ok: true, rev: this.#context.store.rev });
  }

  #watchKeys(client: Client, request: RequestOf<'watch'>, responder: Responder): void {
    const { store } = this.#context;
    // What comes from now on, and what this node has yet to hear of, take a word with the leader; so does the past, where
    // this node may not have heard yet that a user was removed.
    if (request.from === undefined || request.from > store.rev + 1 || store.access.isOn) {
      this.#reads.confirm(responder, () => this.#open(client, request, responder));
    } else this.#open(client, request, responder);
  }

  #open(
    client: Client,
    { key, prefix = '', from, prev = false, who = false }: RequestOf<'watch'>,
    responder: Responder,
  ): void {
    const { store, clock, core, hasHeartbeats } = this.#context;
    const { rev, history, access } = store;
    const { login } = responder;
    const next = Math.max(1, from ?? rev + 1);
    const gone = Math.max(history.compacted, history.inherited);
    const refusal = access.refusal(login, watchOf({ key, prefix }));
    if (refusal !== undefined) responder.answer(failed(refusal));
    else if (next <= gone) responder.answer(failed(compacted(gone)));
    else if (next > rev + 1) {
      // Before stage 5 a follower cannot ask the leader, so more may be committed.
      const mayLag = !hasHeartbeats && core.state.role !== 'leader';
      responder.answer(failed(future(rev, mayLag)));
    } else {
      const number = this.#number(client, responder);
      if (number === undefined) return;
      responder.answer({ ok: true, rev, watch: number }, () => {
        const audience = this.#audiences.get(client);
        if (audience === undefined) return; // the client has gone meanwhile
        const group = this.#groups.of({ key, prefix, prev, who });
        const watcher = new Watcher(client, number, login, group, next, clock.now());
        if (next <= rev) watcher.pastEnd = rev;
        this.#add(audience, watcher);
        group.watchers.add(watcher);
        this.#fallBehind(watcher);
        this.#wake();
      });
    }
  }

  #watchCluster(client: Client, responder: Responder): void {
    const { store, clock } = this.#context;
    const { login } = responder;
    const refusal = store.access.refusal(login, CLUSTER_WATCH);
    if (refusal !== undefined) {
      responder.answer(failed(refusal));
      return;
    }
    const number = this.#number(client, responder);
    if (number === undefined) return;
    responder.answer({ ok: true, rev: store.rev, watch: number }, () => {
      const audience = this.#audiences.get(client);
      if (audience === undefined) return;
      const watcher: ClusterWatcher = { client, number, login, toldAt: clock.now() };
      this.#add(audience, watcher);
      this.#clusterWatchers.add(watcher);
      client.push(new Notification({ events: this.#cluster.events }), number);
    });
  }

  /** The number of a new watch. Undefined if its user has too many: then the request is answered. */
  #number(client: Client, responder: Responder): number | undefined {
    const { access } = this.#context.store;
    const { login } = responder;
    const user = access.idOf(login);
    const { most = Number.POSITIVE_INFINITY } = access.limitsOf(login)?.watches ?? {};
    const others = user === undefined ? 0 : (this.#ofUser.get(user) ?? 0);
    if (others >= most) {
      responder.answer(failed(limitReached(access, login, 'watches')));
      return undefined;
    }
    let audience = this.#audiences.get(client);
    if (audience === undefined) {
      audience = {
        watchers: new Map(),
        users: new Map(),
        last: 0,
        onRoom: () => this.#wake(),
        onGone: () => this.#leave(client),
        onShutDown: () =>
          this.#end(client, failure('SHUTTING_DOWN', 'this node is shutting down; watch at another')),
      };
      this.#audiences.set(client, audience);
      client.setListener(audience);
    }
    audience.last += 1;
    // A client that has gone meanwhile begins no watch.
    if (user !== undefined && this.#audiences.has(client)) {
      audience.users.set(audience.last, user);
      this.#ofUser.set(user, others + 1);
    }
    return audience.last;
  }

  /** A watch has ended, and no longer counts for its user. */
  #release({ users }: Audience, number: number): void {
    const user = users.get(number);
    if (user === undefined) return;
    users.delete(number);
    const left = (this.#ofUser.get(user) ?? 0) - 1;
    if (left > 0) this.#ofUser.set(user, left);
    else this.#ofUser.delete(user);
  }

  #add({ watchers }: Audience, watcher: Watcher | ClusterWatcher): void {
    watchers.set(watcher.number, watcher);
    this.#count += 1;
  }

  #remove(watcher: Watcher | ClusterWatcher): void {
    const audience = this.#audiences.get(watcher.client);
    if (!audience?.watchers.delete(watcher.number)) return;
    this.#release(audience, watcher.number);
    this.#count -= 1;
    if (!(watcher instanceof Watcher)) {
      this.#clusterWatchers.delete(watcher);
      return;
    }
    this.#behind.delete(watcher);
    if (this.#preparing?.watcher === watcher) this.#endPreparation();
    watcher.group.watchers.delete(watcher);
    this.#groups.release(watcher.group);
  }

  #leave(client: Client): void {
    const audience = this.#audiences.get(client);
    if (audience === undefined) return;
    for (const watcher of [...audience.watchers.values()]) this.#remove(watcher);
    for (const number of [...audience.users.keys()]) this.#release(audience, number);
    this.#audiences.delete(client);
  }

  /** Called after each turn, in which entries may have been applied. */
  turned(): void {
    const { store } = this.#context;
    this.#dispatchDeadline = undefined;
    if (this.#count === 0) this.#skipToLatest();
    else if (this.#told < store.rev) this.#wake();
  }

  /** Without watches there is nothing to dispatch or retain. */
  #skipToLatest(): void {
    const { store } = this.#context;
    this.#access = store.access;
    this.#told = store.rev;
    this.#telling = undefined;
    store.history.settle(store.rev);
  }

  /**
   * Called before an entry is applied, so that applying does not outrun the watches. Returns false if the entry has to
   * wait; a later turn is then scheduled.
   */
  keepUp(): boolean {
    const { store, clock, scheduleTurn } = this.#context;
    if (this.#pacing.isPaused) this.#pacing.resume(clock.now());
    if (this.#count === 0) {
      this.#skipToLatest();
      return true;
    }
    if (this.#isLagging(this.#told, MAX_UNDISPATCHED_CHARACTERS)) {
      this.#dispatchDeadline ??= clock.now() + TIME_SLICE;
      if (!this.#withinTimeSlice(() => this.#tellNext(), this.#dispatchDeadline)) {
        this.#dispatchDeadline = undefined;
        scheduleTurn();
        return false;
      }
      if (this.#behind.size === 0) store.history.settle(this.#told);
      else this.#wake();
    }
    return !this.#pauseForReaders();
  }

  /** Whether the revisions after this one exceed `maxCharacters`, or a quarter of the history's limits. */
  #isLagging(rev: number, maxCharacters: number): boolean {
    const { history } = this.#context.store;
    const { revisions, characters } = history.bounds;
    if (history.last - rev > revisions / 4) return true;
    return history.charactersAfter(rev) > Math.min(maxCharacters, characters / 4);
  }

  /** Pauses the applying of entries if a client that reads is far behind. Returns whether it has. */
  #pauseForReaders(): boolean {
    if (!this.#isLagging(this.#pacedRev, MAX_LAG_CHARACTERS)) return false;
    const { core, store, clock, scheduleTurn } = this.#context;
    const { role, commit, applied } = core.state;
    const isAwaited = role === 'leader' || this.#reads.isWaiting;
    if (!this.#pacing.pause({ commit, applied, isAwaited }, store.history.added, clock.now())) return false;
    if (!this.#isPauseCheckDue) {
      this.#isPauseCheckDue = true;
      // A timer, since spinning would take the processor from a client on the same machine.
      clock.after(PAUSE_CHECK_INTERVAL_MS, () => {
        this.#isPauseCheckDue = false;
        this.#settle();
        scheduleTurn();
      });
    }
    return true;
  }

  /** Works out how far the watchers that are behind have got, for the history and for pauses. */
  #settle(): void {
    const { store, clock } = this.#context;
    const now = clock.now();
    let delivered = this.#told - (this.#telling === undefined ? 0 : 1);
    this.#pacedRev = Number.POSITIVE_INFINITY;
    for (const watcher of this.#behind) {
      const rev = watcher.next - 1;
      if (rev < store.history.compacted || this.#isStalled(watcher, now)) continue;
      delivered = Math.min(delivered, rev);
      // The past that a watcher has asked for is no lag.
      if (this.#pacing.hasCredit(watcher.client))
        this.#pacedRev = Math.min(this.#pacedRev, Math.max(rev, watcher.pastEnd));
    }
    store.history.settle(this.#told, delivered);
  }

  #isStalled({ client, behindSince }: Watcher, now: number): boolean {
    return now - Math.max(behindSince, this.#pacing.lastReadAt(client)) > STALL_TIMEOUT_MS && client.isFull;
  }

  /** Sends events to all watches of the cluster. */
  clusterChanged(events: readonly object[]): void {
    if (this.#clusterWatchers.size === 0) return;
    const news = new Notification({ events });
    for (const watcher of this.#clusterWatchers) {
      watcher.toldAt = this.#context.clock.now();
      if (watcher.client.isFull) this.#close(watcher, tooSlow());
      else watcher.client.push(news, watcher.number);
    }
  }

  /** Called when there is something to send, or a slow watcher may have room. */
  #wake(): void {
    this.#mayMove = true;
    this.#continueSoon();
  }

  /** Schedules a turn. It does not set `#mayMove`: a round that is longer than a turn would begin again for ever. */
  #continueSoon(): void {
    if (this.#isDue) return;
    this.#isDue = true;
    this.#context.clock.soon(() => {
      this.#isDue = false;
      this.#run();
    });
  }

  /** Sends events for a few milliseconds, and continues in a later turn. */
  #run(): void {
    const isLevelDone = this.#withinTimeSlice(() => this.#tellNext());
    const isBehindDone = this.#withinTimeSlice(() => this.#catchUpNext());
    this.#settle();
    this.#tellProgress();
    if (!isLevelDone || !isBehindDone) this.#continueSoon();
  }

  /** Repeats a step until it returns false. Returns false when the time of this turn was over before. */
  #withinTimeSlice(step: () => boolean, end = this.#context.clock.now() + TIME_SLICE): boolean {
    this.#checkRights();
    const { clock } = this.#context;
    while (step()) if (clock.now() >= end) return false;
    return true;
  }

  /** Ends the watches of users who have lost the right to them. Later revisions are sent only after this. */
  #checkRights(): void {
    const { access } = this.#context.store;
    if (access === this.#access) return;
    this.#access = access;
    for (const { watchers } of [...this.#audiences.values()]) {
      for (const watcher of [...watchers.values()]) {
        const isOfKeys = watcher instanceof Watcher;
        const request = isOfKeys ? watchOf(watcher.group.selection) : CLUSTER_WATCH;
        const refusal = access.refusal(watcher.login, request);
        if (refusal !== undefined) this.#close(watcher, refusal);
      }
    }
  }

  /** One step of sending the next revision to the watchers that are up to date; false when nothing is left to send. */
  #tellNext(): boolean {
    const { store } = this.#context;
    if (this.#telling === undefined) {
      if (this.#told >= store.rev) return false;
      this.#telling = this.#tellings(this.#told + 1);
      this.#told += 1;
      this.#mayMove = true; // slow watchers may have it now, too
    }
    if (this.#telling.next().done) this.#telling = undefined;
    return true;
  }

  /** Sends a revision to all watchers that are up to date. */
  *#tellings(rev: number): Work<void> {
    const { history } = this.#context.store;
    const revision = history.at(rev);
    if (revision === undefined) {
      this.#closeCompacted(rev);
      return;
    }
    for (const [group, events] of yield* this.#groups.concernedBy(revision)) {
      const characters = charactersOf(events, group.selection.prev);
      const notification = new SharedNotification(rev, this.#notificationFor(group, rev, events));
      for (const watcher of group.watchers) {
        // A revision is serialised only once a watcher can take it.
        if (this.#isReadyFor(watcher, rev)) while (!notification.advance()) yield;
        const { news } = notification;
        if (news !== undefined && group.watchers.has(watcher) && this.#isReadyFor(watcher, rev)) {
          if (needsPreparation(watcher, news)) {
            // The encoding is left to `#catchUp`, because the next entry may be waiting for this loop.
            watcher.next = rev;
            watcher.notification = notification;
            this.#fallBehind(watcher);
            this.#wake();
          } else if (news instanceof Notification) watcher.tell(news, this.#context.clock.now());
          else this.#close(watcher, news);
        } else if (watcher.next <= rev && !watcher.isReplaying) watcher.owed += characters;
        yield;
      }
    }
  }

  /** Whether a watcher is up to date and can take this revision. If its client is full, it falls behind. */
  #isReadyFor(watcher: Watcher, rev: number): boolean {
    if (watcher.isBehind || watcher.next > rev) return false;
    if (!watcher.client.isFull) return true;
    watcher.next = rev;
    this.#fallBehind(watcher);
    return false;
  }

  /** From now on the watcher reads the history by itself. */
  #fallBehind(watcher: Watcher): void {
    watcher.isBehind = true;
    watcher.behindSince = this.#context.clock.now();
    this.#behind.add(watcher);
  }

  /** Sends some revisions to the next slow watcher. False when none of them could take any in a whole round. */
  #catchUpNext(): boolean {
    if (this.#round === undefined) {
      if (!this.#mayMove) return false;
      this.#mayMove = false;
      this.#round = this.#behind.values();
    }
    const { done, value } = this.#round.next();
    if (done === true) this.#round = undefined;
    else if (this.#catchUp(value)) {
      this.#mayMove = true;
      // Other watches of its connection go first next time. Otherwise this one could take all the capacity.
      if (this.#behind.delete(value)) this.#behind.add(value);
    }
    return true;
  }

  /** Sends a watcher some revisions from the history. False when it could take none. */
  #catchUp(watcher: Watcher): boolean {
    const { store, clock } = this.#context;
    for (let steps = 0; watcher.next <= this.#told; steps += 1) {
      // A preparation is completed even if its client fills up meanwhile, since other watchers wait for it.
      if (watcher.client.isFull && this.#preparing?.watcher !== watcher) return steps > 0;
      if (steps === STRIDE) return true;
      if (watcher.notification === undefined) {
        const revision = store.history.at(watcher.next);
        if (revision === undefined) {
          this.#close(watcher, tooSlow(watcher.next));
          return true;
        }
        watcher.notification = this.#notificationOf(watcher.group, watcher.next, revision);
      }
      const { notification } = watcher;
      if (!notification.advance()) {
        notification.neededAt = clock.now();
        this.#long.set(watcher.group, notification);
        return true; // the other watchers have their turn first
      }
      const { news } = notification;
      if (news instanceof Notification && needsPreparation(watcher, news) && !this.#prepare(watcher, news))
        return steps > 0 || this.#preparing?.watcher === watcher;
      watcher.notification = undefined;
      watcher.next += 1;
      if (news === undefined) continue;
      watcher.owed = 0;
      if (news instanceof Notification) {
        const now = clock.now();
        watcher.lastTold = watcher.next - 1;
        watcher.tell(news, now);
        this.#pacing.recordRead(watcher.client, news.size, now);
      } else {
        this.#close(watcher, news);
        return true;
      }
    }
    if (watcher.isReplaying && watcher.pastEnd > 0) {
      if (this.#told < watcher.pastEnd) return false;
      // The client may want to know when it has got all earlier revisions.
      if (watcher.lastTold < watcher.pastEnd) watcher.tell(this.#progress(), clock.now());
    }
    watcher.isBehind = false;
    watcher.isReplaying = false;
    watcher.owed = 0;
    this.#behind.delete(watcher);
    return true;
  }

  /**
   * Runs one step of encoding a large revision for a watcher's client, and returns true when it can be pushed. Only one
   * watcher encodes at a time, because no budget covers the chunks until they are pushed. The others wait, and then
   * find the chunks in their protocol's cache, or their client full.
   */
  #prepare(watcher: Watcher, news: Notification): boolean {
    if (this.#preparing === undefined) {
      const steps = watcher.client.prepare?.(news, watcher.number);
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
    this.#round = undefined;
    this.#wake();
  }

  #notificationOf(group: WatchGroup, rev: number, revision: Revision): SharedNotification {
    const latest = this.#long.get(group);
    if (latest?.rev !== rev) return new SharedNotification(rev, this.#newsFor(group, rev, revision));
    latest.neededAt = this.#context.clock.now();
    return latest;
  }

  /** The events of a revision for a group, or why they cannot be sent; undefined when there are none. */
  *#newsFor(group: WatchGroup, rev: number, revision: Revision): Work<Notification | Failure | undefined> {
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
    return (yield* this.#texts.notificationOf(rev, events, prev, attribution)) ?? tooLarge(rev);
  }

  /** A revision was compacted before the up-to-date watchers were sent it. */
  #closeCompacted(rev: number): void {
    const { history } = this.#context.store;
    for (const { watchers } of [...this.#audiences.values()]) {
      for (const watcher of [...watchers.values()]) {
        const isLost = watcher instanceof Watcher && !watcher.isBehind && watcher.next <= rev;
        if (isLost) this.#close(watcher, compacted(history.compacted));
      }
    }
    this.#told = Math.max(this.#told, history.compacted);
  }

  #close(watcher: Watcher | ClusterWatcher, reason: Failure): void {
    this.#remove(watcher);
    const { definite, retry, ...closed } = reason;
    watcher.client.push(new Notification({ closed }), watcher.number);
  }

  /** Ends the watches of a client, and tells it from which revision to continue. */
  #end(client: Client, reason: Failure): void {
    while (this.#telling !== undefined) this.#tellNext();
    for (const watcher of [...(this.#audiences.get(client)?.watchers.values() ?? [])]) {
      const resume = watcher instanceof Watcher ? { resume: this.#resumeOf(watcher) } : {};
      this.#close(watcher, { ...reason, ...resume });
    }
  }

  /** The first revision that a watcher has not got. */
  #resumeOf({ isBehind, next }: Watcher): number {
    return isBehind ? next : Math.max(next, this.#told + 1);
  }

  #progress(): Notification {
    return new Notification({ rev: this.#told, progress: true });
  }

  /** Answers the questions of clients whose watches have all got what there was at the time. */
  #tellProgress(): void {
    if (this.#questions.length === 0 || this.#telling !== undefined) return;
    const questions = this.#questions;
    this.#questions = []; // an answer can bring the next question of its client
    const now = this.#context.clock.now();
    for (const question of questions) {
      const { client, rev, responder } = question;
      if (responder.deadline <= now) continue; // the connection has answered it
      if (this.#told < rev || this.#isBehind(client)) this.#questions.push(question);
      else responder.answer({ ok: true, rev: this.#told });
    }
  }

  /** Whether a watch of a client is behind. */
  #isBehind(client: Client): boolean {
    for (const watcher of this.#audiences.get(client)?.watchers.values() ?? [])
      if (watcher instanceof Watcher && watcher.isBehind) return true;
    return false;
  }

  /** Sends the current revision to watchers that have had no event for a while. Called every so often. */
  sweep(): void {
    this.#tellProgress();
    const removal = this.#removal;
    if (removal !== undefined) for (const client of [...this.#audiences.keys()]) this.#end(client, removal);
    const now = this.#context.clock.now();
    for (const watcher of this.#behind) {
      if (watcher.owed > MAX_OWED_CHARACTERS && this.#isStalled(watcher, now))
        this.#close(watcher, tooSlow(watcher.next));
    }
    if (this.#count > 0) this.#settle();
    for (const [group, { neededAt }] of this.#long) if (now - neededAt > KEPT) this.#long.delete(group);
    if (now - this.#lookedAt < LOOK || this.#telling !== undefined) return;
    this.#lookedAt = now;
    const news = this.#progress();
    for (const { watchers } of this.#audiences.values()) {
      for (const watcher of watchers.values()) {
        if (now - watcher.toldAt < PROGRESS || watcher.client.isFull) continue;
        if (watcher instanceof Watcher && watcher.isBehind) continue;
        watcher.toldAt = now;
        watcher.client.push(news, watcher.number);
      }
    }
  }
}

const CLUSTER_WATCH: RequestOf<'watch'> = { op: 'watch', cluster: true };

/** The part of a watch request that names the keys. */
function watchOf({ key, prefix }: Pick<Selection, 'key' | 'prefix'>): RequestOf<'watch'> {
  return key === undefined ? { op: 'watch', prefix } : { op: 'watch', key };
}

function compacted(rev: number): Failure {
  const words = `revisions up to ${rev} are compacted; list again, then watch from its rev + 1`;
  return failure('COMPACTED', words, { compacted: rev });
}

/** Whether a watcher's client must encode a notification in steps before it can be pushed. */
function needsPreparation({ client }: Watcher, news: Notification | Failure): boolean {
  return news instanceof Notification && news.isLarge && client.prepare !== undefined;
}

/** How much these events add to what a watcher is owed. A single revision never exceeds the limit. */
function charactersOf(events: readonly KeyEvent[], withPrev: boolean): number {
  let characters = 0;
  for (const { key, entry, prev } of events) {
    characters += EVENT_CHARACTERS + key.length + (entry?.value.length ?? 0);
    if (withPrev) characters += prev?.value.length ?? 0;
    if (characters >= MAX_OWED_CHARACTERS / 2) return MAX_OWED_CHARACTERS / 2;
  }
  return characters;
}

/** The same code as `compacted`, since the client has to do the same. */
function tooLarge(rev: number): Failure {
  const words = `revision ${rev} takes more than ${MOST_TOLD} characters, too many to send; list again, then watch from its rev + 1`;
  return failure('COMPACTED', words, { compacted: rev, limit: MOST_TOLD });
}

/** `mayPass`: this node may be behind, so the revision may exist at the next attempt. */
function future(rev: number, mayPass: boolean): Failure {
  const words = `the store is at revision ${rev}; watch from ${rev + 1} at most`;
  if (!mayPass) return failure('FUTURE_REV', words, { rev });
  return failure('FUTURE_REV', `${words}, or try again: this node may be behind`, { rev, retry: true });
}

function tooSlow(resume?: number): Failure {
  const words = 'this watch was not read fast enough, and has ended';
  if (resume === undefined) return failure('SLOW_CONSUMER', `${words}; watch again`);
  return failure('SLOW_CONSUMER', `${words}; read faster, and watch from ${resume}`, { resume });
}
