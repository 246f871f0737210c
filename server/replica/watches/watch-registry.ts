import { type Failure, failure } from '../../../src/wire/errors.ts';
import { MAX_WATCHES_PER_CONNECTION } from '../../../src/wire/limits.ts';
import type { RequestOf } from '../../../src/wire/ops.ts';
import { failed, type Outcome } from '../../../src/wire/reply.ts';
import { OBJECT_BYTES } from '../../memory/sizes.ts';
import { type Client, Notification, ownResponder, type Responder } from '../../ports/requests.ts';
import { type Access, limitReached } from '../../state/access.ts';
import type { ClusterStatus } from '../cluster/cluster-status.ts';
import { noLeader } from '../cluster/leadership.ts';
import type { ReplicaContext } from '../context.ts';
import { describeMemoryUse } from '../memory/full-memory.ts';
import type { Reads } from '../reads/reads.ts';
import type { Freshness } from './freshness.ts';
import { SilenceOrder } from './silence-order.ts';
import { WatchGroups } from './watch-groups.ts';
import type { ProofRequest, Resumption } from './watch-proofs.ts';
import { LIVE, type WatchBatch, type Watcher, type WatcherState, type WatchSelection } from './watcher.ts';

/** Watches that are acknowledged before their read barrier are collected for this long, and then share one barrier. */
const CONFIRM_DELAY_MS = 10;
const SHUTDOWN_MESSAGE = 'this node is shutting down; resume the watch at another node';
const EVICTION_MESSAGE = 'this node needs the memory of this watch; resume it later, or at another node';

const NO_WATCHERS: ReadonlyMap<number, never> = new Map<number, never>();

type Context = Pick<ReplicaContext, 'store' | 'core' | 'clock' | 'memory' | 'ledger' | 'hasHeartbeats'>;

/** Moves the cursors of watchers. Implemented by `Watches`. */
interface Delivery {
  setState(watcher: Watcher, state: WatcherState): void;
  onDrain(client: Client): void;
  /** The first revision that a watcher has not been sent. */
  cursorOf(watcher: Watcher): number;
  prove(selection: WatchSelection, request: ProofRequest): void;
}

interface OpenOptions {
  readonly resumption?: Resumption | undefined;
  readonly onReplied?: (watcher: Watcher) => void;
}

/** Opens and closes the watches of all connections: their ids, limits, quotas and permissions. */
export class WatchRegistry {
  readonly watchers = new Set<Watcher>();
  readonly groups = new WatchGroups();
  readonly silenceOrder = new SilenceOrder();
  readonly #context: Context;
  readonly #reads: Pick<Reads, 'confirm' | 'isPaused' | 'whenLoaded'>;
  readonly #cluster: Pick<ClusterStatus, 'events'>;
  readonly #freshness: Freshness;
  readonly #delivery: Delivery;
  readonly #watchersByClient = new Map<Client, Map<number, Watcher>>();
  /** Kept after a client's watches are gone, so that replies on a closing connection never reuse a watch id. */
  readonly #lastWatchIdByClient = new WeakMap<Client, number>();
  readonly #countByUser = new Map<number | undefined, number>();
  readonly #awaitingProof = new Set<Client>();
  /** The unconfirmed watchers whose read barrier has not been requested yet. */
  readonly #unconfirmed: Watcher[] = [];
  /** The users and permissions against which the watches were last checked. */
  #access: Access;

  constructor(
    context: Context,
    reads: Pick<Reads, 'confirm' | 'isPaused' | 'whenLoaded'>,
    cluster: Pick<ClusterStatus, 'events'>,
    freshness: Freshness,
    delivery: Delivery,
  ) {
    this.#context = context;
    this.#reads = reads;
    this.#cluster = cluster;
    this.#freshness = freshness;
    this.#delivery = delivery;
    this.#access = context.store.access;
  }

  watchersOf(client: Client): ReadonlyMap<number, Watcher> {
    return this.#watchersByClient.get(client) ?? NO_WATCHERS;
  }

  watch(client: Client, request: RequestOf<'watch'>, responder: Responder): void {
    const { core } = this.#context;
    if (this.watchersOf(client).size >= MAX_WATCHES_PER_CONNECTION) {
      const message = `this connection has reached its limit of ${MAX_WATCHES_PER_CONNECTION} watches; cancel some, or open another connection`;
      responder.reply(failed(failure('BUSY', message)));
    } else if (core.membership.isRemoved) responder.reply(failed(noLeader(core)));
    else if (this.#mayAckEarly(client, request, responder))
      this.#open(client, request, responder, { onReplied: watcher => this.#confirmLater(watcher) });
    else if (this.#needsBarrier(request)) {
      // The barrier of a node that is behind never passes. Its client needs to hear why, although it is no watcher yet.
      this.#freshness.expectWatcher();
      this.#reads.confirm(responder, () => this.#openOrResume(client, request, responder));
    } else if (request.cluster) this.#open(client, request, responder);
    else this.#afterProof(client, responder, () => this.#openOrResume(client, request, responder));
  }

  /** Keeps a request about a client's watches from overtaking a watch that waits for this node's first proof. */
  afterEarlierWatches(client: Client, responder: Responder, callback: () => void): void {
    if (this.#awaitingProof.has(client)) this.#afterProof(client, responder, callback);
    else callback();
  }

  #afterProof(client: Client, responder: Responder, callback: () => void): void {
    this.#awaitingProof.add(client);
    this.#freshness.whenKnown(responder.deadline, () => {
      this.#awaitingProof.delete(client);
      // A snapshot may start to load while the request waits.
      this.#reads.whenLoaded(responder, callback);
    });
  }

  unwatch(client: Client, watchId: number, responder: Responder): void {
    const watcher = this.watchersOf(client).get(watchId);
    if (watcher === undefined) {
      const message = `there is no watch ${watchId} on this connection; it may have been closed`;
      responder.reply(failed(failure('BAD_REQUEST', message, { field: 'watch' })));
      return;
    }
    this.#remove(watcher);
    responder.reply({ ok: true, rev: this.#context.store.rev });
  }

  /**
   * A watch without `from`, or from a revision beyond the next local one, needs a read barrier. With access control on,
   * every watch of keys does, since this node may not know yet that a user was removed. While reads are paused, the
   * history is still being loaded, and that of an unstarted store is about to be renumbered.
   */
  #needsBarrier({ cluster, from }: RequestOf<'watch'>): boolean {
    const { rev, access, isUnstarted } = this.#context.store;
    const lacksHistory = this.#reads.isPaused || isUnstarted;
    return !cluster && (from === undefined || from > rev + 1 || access.isOn || lacksHistory);
  }

  /**
   * Whether a watch may be acknowledged before its read barrier. A client's first watch may not, so that the client
   * notices a partitioned node.
   */
  #mayAckEarly(client: Client, request: RequestOf<'watch'>, { login }: Responder): boolean {
    const { access, rev } = this.#context.store;
    if (!access.isOn || client.watchTerms.ack !== 'before barrier' || request.from !== rev + 1) return false;
    return this.watchersOf(client).size > 0 && access.checkPermission(login, request) === undefined;
  }

  #confirmLater(watcher: Watcher): void {
    this.#delivery.setState(watcher, { is: 'unconfirmed' });
    if (this.#unconfirmed.push(watcher) > 1) return;
    this.#context.clock.after(CONFIRM_DELAY_MS, () => {
      const watchers = this.#unconfirmed.splice(0);
      const reply = (outcome: Outcome) => {
        if (!outcome.ok) for (const each of watchers) this.close(each, outcome.error);
      };
      this.#reads.confirm(ownResponder({ deadline: Number.POSITIVE_INFINITY, reply }), () => {
        for (const each of watchers) if (each.state.is !== 'closed') this.#start(each);
      });
    });
  }

  /** If its client's protocol allows it, a watch from a compacted revision waits for a proof that it misses nothing. */
  #openOrResume(client: Client, request: RequestOf<'watch'>, responder: Responder): void {
    const { store, clock } = this.#context;
    const { from = Number.POSITIVE_INFINITY } = request;
    const needsProof = () => client.watchTerms.skipsCompacted && from <= store.history.compacted;
    if (!needsProof() || store.access.checkPermission(responder.login, request) !== undefined) {
      this.#open(client, request, responder);
      return;
    }
    this.#delivery.prove(request, {
      from,
      isAbandoned: () => client.isClosed || clock.now() >= responder.deadline,
      // A snapshot may have arrived meanwhile, and its history may even reach back further.
      onDone: resumption => {
        if (!this.#reads.isPaused && needsProof()) this.#open(client, request, responder, { resumption });
        else this.#reads.whenLoaded(responder, () => this.#openOrResume(client, request, responder));
      },
    });
  }

  #open(
    client: Client,
    request: RequestOf<'watch'>,
    responder: Responder,
    { resumption, onReplied = watcher => this.#start(watcher, resumption?.batch) }: OpenOptions = {},
  ): void {
    const { store, clock } = this.#context;
    const { rev, access } = store;
    const { login } = responder;
    const { from } = request;
    const nextRev = resumption?.nextRev ?? Math.max(1, from ?? rev + 1);
    const rejection =
      access.checkPermission(login, request) ??
      this.#checkStart(nextRev) ??
      this.#checkQuota(login) ??
      this.#checkMemory();
    if (rejection !== undefined) {
      responder.reply(failed(rejection));
      return;
    }
    const id = (this.#lastWatchIdByClient.get(client) ?? 0) + 1;
    this.#lastWatchIdByClient.set(client, id);
    const watcher: Watcher = {
      client,
      id,
      login,
      user: access.idOf(login),
      group: this.groups.getOrCreate(request),
      openedRev: rev,
      state: { is: 'opening' },
      nextRev: resumption?.batch?.firstRev ?? nextRev,
      sentRev: 0,
      notifiedAt: 0,
      earlier: undefined,
      later: undefined,
    };
    this.silenceOrder.markNotified(watcher, clock.now());
    this.#add(watcher);
    responder.reply({ ok: true, rev, watch: id, ...(this.#freshness.isBehind && { behind: true }) }, () => {
      if (watcher.state.is === 'opening') onReplied(watcher);
    });
  }

  #checkStart(nextRev: number): Failure | undefined {
    const { store, core, hasHeartbeats } = this.#context;
    const compactedRev = Math.max(store.history.compacted, store.history.inherited);
    if (nextRev <= compactedRev) return compactedFailure(compactedRev);
    if (nextRev <= store.rev + 1) return undefined;
    // Before stage 5 there is no read barrier, so a follower may be missing committed revisions.
    return futureRevisionFailure(store.rev, !hasHeartbeats && core.state.role !== 'leader');
  }

  #checkQuota(login: number | undefined): Failure | undefined {
    const { access } = this.#context.store;
    const { max = Number.POSITIVE_INFINITY } = access.limitsOf(login)?.watches ?? {};
    const count = this.#countByUser.get(access.idOf(login)) ?? 0;
    return count < max ? undefined : limitReached(access, login, 'watches');
  }

  #checkMemory(): Failure | undefined {
    const { memory } = this.#context;
    if (memory.hasRoomForWatcher) return undefined;
    return failure(
      'BUSY',
      `this node has no memory left for another watch; ${describeMemoryUse(memory.usage)}`,
    );
  }

  /** Closes watches while the state needs their memory. Their clients can resume them, here or at another node. */
  closeExcess(): void {
    const { memory } = this.#context;
    for (const watcher of this.watchers) {
      if (!memory.lacksRoomForWatchers(this.#reads.isPaused)) return;
      this.#evict(watcher);
    }
  }

  evictAll(): void {
    for (const watcher of this.watchers) if (!watcher.group.selection.cluster) this.#evict(watcher);
    this.checkPermissions(); // releases the previous roles
  }

  #evict(watcher: Watcher): void {
    this.#closeAll([watcher], failure('BUSY', EVICTION_MESSAGE));
  }

  /** Lets a watcher receive events, unless it has lost its permission while it waited for its reply or its barrier. */
  #start(watcher: Watcher, batch?: WatchBatch): void {
    const { client, group, nextRev } = watcher;
    const { rev, access } = this.#context.store;
    const { matchedBytes } = group;
    if (batch !== undefined) this.#delivery.setState(watcher, { is: 'lagging', matchedBytes, batch });
    else if (nextRev > rev || group.selection.cluster) this.#delivery.setState(watcher, LIVE);
    else if (nextRev <= watcher.openedRev) this.#delivery.setState(watcher, { is: 'replaying' });
    else this.#delivery.setState(watcher, { is: 'lagging', matchedBytes });
    const denial = access.checkPermission(watcher.login, group.selection);
    if (denial !== undefined && access.hasDroppedRoles) this.#evict(watcher);
    else if (denial !== undefined) this.close(watcher, denial);
    else if (group.selection.cluster)
      client.push([new Notification({ events: this.#cluster.events })], watcher.id);
  }

  #add(watcher: Watcher): void {
    const { client, user } = watcher;
    const known = this.#watchersByClient.get(client);
    this.#watchersByClient.set(client, (known ?? new Map()).set(watcher.id, watcher));
    this.#countByUser.set(user, (this.#countByUser.get(user) ?? 0) + 1);
    this.watchers.add(watcher);
    watcher.group.watchers.add(watcher);
    this.#context.ledger.accounts.watchers.charge(bytesOf(watcher));
    if (known !== undefined) return;
    // Last, because a client that has already disconnected calls `onClose` at once.
    client.setListener({
      onDrain: () => this.#delivery.onDrain(client),
      isReplaying: () => [...this.watchersOf(client).values()].some(isReplaying),
      onShutDown: () =>
        this.#closeAll(this.watchersOf(client).values(), failure('SHUTTING_DOWN', SHUTDOWN_MESSAGE)),
      onClose: () => {
        for (const each of this.watchersOf(client).values()) this.#remove(each);
        this.#watchersByClient.delete(client);
      },
    });
  }

  #remove(watcher: Watcher): void {
    const { client, user, group } = watcher;
    this.#delivery.setState(watcher, { is: 'closed' });
    this.#watchersByClient.get(client)?.delete(watcher.id);
    const remaining = (this.#countByUser.get(user) ?? 0) - 1;
    if (remaining > 0) this.#countByUser.set(user, remaining);
    else this.#countByUser.delete(user);
    this.watchers.delete(watcher);
    this.silenceOrder.delete(watcher);
    this.#context.ledger.accounts.watchers.release(bytesOf(watcher));
    group.watchers.delete(watcher);
    this.groups.release(group);
  }

  /** Sends leader and membership events to all cluster watches. They have no history, so they cannot lag. */
  onClusterChange(events: readonly object[]): void {
    const notifications = [new Notification({ events })];
    for (const watcher of this.groups.cluster.watchers) {
      if (watcher.state.is !== 'live') continue;
      this.silenceOrder.markNotified(watcher, this.#context.clock.now());
      if (watcher.client.isFull) this.close(watcher, slowConsumerFailure());
      else watcher.client.push(notifications, watcher.id);
    }
  }

  /** Closes the watches whose users have lost permission. Runs before any later revision is sent. */
  checkPermissions(): void {
    const { access } = this.#context.store;
    if (access === this.#access) return;
    this.#access = access;
    for (const watcher of this.watchers) {
      const denial = access.checkPermission(watcher.login, watcher.group.selection);
      if (denial !== undefined) this.close(watcher, denial);
    }
  }

  /** Ends a watch with a last notification. Skips one that is not acknowledged yet, which `#start` checks later. */
  close(watcher: Watcher, reason: Failure): void {
    if (watcher.state.is === 'opening' || watcher.state.is === 'closed') return;
    this.#remove(watcher);
    const { definite, retry, ...closed } = reason;
    watcher.client.push([new Notification({ closed })], watcher.id);
  }

  closeAllIfRemoved(): void {
    const { core } = this.#context;
    if (core.membership.isRemoved && this.watchers.size > 0) this.#closeAll(this.watchers, noLeader(core));
  }

  /** Closes watches, and tells each key watch the revision at which to resume. */
  #closeAll(watchers: Iterable<Watcher>, reason: Failure): void {
    for (const watcher of watchers) {
      const resume = this.#delivery.cursorOf(watcher);
      this.close(watcher, watcher.group.selection.cluster ? reason : { ...reason, resume });
    }
  }
}

/** Whether a watcher has yet to be sent revisions from before its reply. */
function isReplaying({ state, nextRev, openedRev }: Watcher): boolean {
  return state.is !== 'live' && nextRev <= openedRev;
}

/** The memory that a member of a group adds to it. The only member also pays for the group. */
function bytesOf({ group }: Watcher): number {
  return OBJECT_BYTES.watcher + (group.watchers.size === 1 ? group.bytes : 0);
}

export function compactedFailure(rev: number): Failure {
  const message = `revisions up to ${rev} are compacted; list again, then watch from its rev + 1`;
  return failure('COMPACTED', message, { compacted: rev });
}

/** `isRetryable`: this node may be behind, so the revision may exist at the next attempt. */
function futureRevisionFailure(rev: number, isRetryable: boolean): Failure {
  const message = `the store is at revision ${rev}; watch from ${rev + 1} at most`;
  if (!isRetryable) return failure('FUTURE_REV', message, { rev });
  return failure('FUTURE_REV', `${message}, or try again: this node may be behind`, { rev, retry: true });
}

export function slowConsumerFailure(resume?: number): Failure {
  const message = 'this watch was cancelled because it was not read fast enough';
  if (resume === undefined) return failure('SLOW_CONSUMER', `${message}; watch again`);
  return failure('SLOW_CONSUMER', `${message}; read faster, and watch from ${resume}`, { resume });
}
