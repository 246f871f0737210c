import { type Client, type ClientListener, Notification, type Responder } from '../ports/requests.ts';
import { type Access, limitReached } from '../state/access.ts';
import { type Failure, failure } from '../wire/errors.ts';
import type { RequestOf } from '../wire/ops.ts';
import { failed, type Outcome } from '../wire/reply.ts';
import type { ClusterStatus } from './cluster-status.ts';
import type { ReplicaContext } from './context.ts';
import { noLeader } from './leadership.ts';
import type { Reads } from './reads.ts';
import { type ClusterWatcher, Watcher, WatchGroups, type WatchSelection } from './watcher.ts';

const MAX_WATCHES_PER_CONNECTION = 10_000;
/** The watches that are acknowledged early within this time share one read barrier. */
const CONFIRM_DELAY_MS = 10;
const SHUTDOWN_MESSAGE = 'this node is shutting down; resume the watch at another node';

const NO_WATCHERS: ReadonlyMap<number, never> = new Map<number, never>();

type Context = Pick<ReplicaContext, 'store' | 'core' | 'clock' | 'hasHeartbeats'>;

interface ClientWatches extends ClientListener {
  readonly watchers: Map<number, Watcher | ClusterWatcher>;
  /** The user of each watch, including those that have an id but have not started yet. */
  readonly userByWatchId: Map<number, number>;
}

/** Delivers events to key watchers. Implemented by `Watches`. */
interface Dispatcher {
  onAdd(watcher: Watcher): void;
  /** Called when watchers are no longer `isUnconfirmed`. */
  onConfirm(): void;
  onRemove(watcher: Watcher): void;
  onDrain(): void;
  /** Finishes dispatching the current revision, and returns the last revision sent to up-to-date watchers. */
  finishRevision(): number;
}

/** Opens and closes the watches of all connections: their ids, limits, quotas and permissions. */
export class WatchRegistry {
  readonly groups = new WatchGroups();
  readonly #context: Context;
  readonly #reads: Pick<Reads, 'confirm' | 'isPaused'>;
  readonly #cluster: Pick<ClusterStatus, 'events'>;
  readonly #dispatcher: Dispatcher;
  readonly #watchesByClient = new Map<Client, ClientWatches>();
  /** Outlives the watches of a client, since a closing connection still gets replies, and their ids must differ. */
  readonly #lastWatchIdByClient = new WeakMap<Client, number>();
  readonly #clusterWatchers = new Set<ClusterWatcher>();
  readonly #countByUser = new Map<number, number>();
  #count = 0;
  /** The unconfirmed watchers whose read barrier has not been requested yet. */
  readonly #unconfirmed: Watcher[] = [];
  /** The users and permissions against which the watches were last checked. */
  #access: Access;

  constructor(
    context: Context,
    reads: Pick<Reads, 'confirm' | 'isPaused'>,
    cluster: Pick<ClusterStatus, 'events'>,
    dispatcher: Dispatcher,
  ) {
    this.#context = context;
    this.#reads = reads;
    this.#cluster = cluster;
    this.#dispatcher = dispatcher;
    this.#access = context.store.access;
  }

  get count(): number {
    return this.#count;
  }

  watchersOf(client: Client): ReadonlyMap<number, Watcher | ClusterWatcher> {
    return this.#watchesByClient.get(client)?.watchers ?? NO_WATCHERS;
  }

  *allWatchers(): Generator<Watcher | ClusterWatcher> {
    for (const { watchers } of this.#watchesByClient.values()) yield* watchers.values();
  }

  watch(client: Client, request: RequestOf<'watch'>, responder: Responder): void {
    const { core } = this.#context;
    if (this.watchersOf(client).size >= MAX_WATCHES_PER_CONNECTION) {
      const message = `this connection has reached its limit of ${MAX_WATCHES_PER_CONNECTION} watches; cancel some, or open another connection`;
      responder.reply(failed(failure('BUSY', message)));
    } else if (core.membership.isRemoved) responder.reply(failed(noLeader(core)));
    else if (request.cluster) this.#watchCluster(client, responder);
    else this.#watchKeys(client, request, responder);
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

  #watchKeys(client: Client, request: RequestOf<'watch'>, responder: Responder): void {
    const { store } = this.#context;
    // A watch without `from`, or from a revision beyond the next local one, needs a read barrier. With access control
    // on, every watch does, since this node may not know yet that a user was removed. While reads are paused, the
    // history is still being loaded.
    if (this.#mayAckEarly(client, request, responder)) this.#openWatch(client, request, responder, true);
    else if (
      request.from === undefined ||
      request.from > store.rev + 1 ||
      store.access.isOn ||
      this.#reads.isPaused
    ) {
      this.#reads.confirm(responder, () => this.#openWatch(client, request, responder));
    } else this.#openWatch(client, request, responder);
  }

  /**
   * Whether the read barrier can follow the reply. A client that creates thousands of watches sequentially then does
   * not wait for the leader each time. Its first watch does, so that it does not stay on a partitioned node.
   */
  #mayAckEarly(client: Client, request: RequestOf<'watch'>, { login }: Responder): boolean {
    const { access, rev } = this.#context.store;
    if (!access.isOn || client.allowsEarlyAck !== true || request.from !== rev + 1) return false;
    return this.watchersOf(client).size > 0 && access.checkPermission(login, request) === undefined;
  }

  #confirmLater(watcher: Watcher): void {
    watcher.isUnconfirmed = true;
    if (this.#unconfirmed.push(watcher) > 1) return;
    this.#context.clock.after(CONFIRM_DELAY_MS, () => this.#confirm(this.#unconfirmed.splice(0)));
  }

  /** After the barrier, `checkPermissions` closes the watchers that were opened under outdated permissions. */
  #confirm(watchers: readonly Watcher[]): void {
    const reply = (outcome: Outcome) => {
      for (const watcher of watchers)
        if (!outcome.ok && watcher.group.watchers.has(watcher)) this.close(watcher, outcome.error);
    };
    this.#reads.confirm({ deadline: Number.POSITIVE_INFINITY, reply }, () => {
      this.checkPermissions();
      for (const watcher of watchers) watcher.isUnconfirmed = false;
      this.#dispatcher.onConfirm();
    });
  }

  #openWatch(client: Client, request: RequestOf<'watch'>, responder: Responder, isEarly = false): void {
    const { key, prefix = '', from, prev = false, who = false } = request;
    const { store, clock, core, hasHeartbeats } = this.#context;
    const { rev, history, access } = store;
    const { login } = responder;
    const nextRev = Math.max(1, from ?? rev + 1);
    const compactedRev = Math.max(history.compacted, history.inherited);
    const denial = access.checkPermission(login, toWatchRequest({ key, prefix }));
    if (denial !== undefined) responder.reply(failed(denial));
    else if (nextRev <= compactedRev) responder.reply(failed(compactedFailure(compactedRev)));
    else if (nextRev > rev + 1) {
      // Before stage 5 there is no read barrier, so a follower may be missing committed revisions.
      const mayLag = !hasHeartbeats && core.state.role !== 'leader';
      responder.reply(failed(futureRevisionFailure(rev, mayLag)));
    } else {
      const watchId = this.#allocateWatchId(client, responder);
      if (watchId === undefined) return;
      responder.reply({ ok: true, rev, watch: watchId }, () => {
        const clientWatches = this.#watchesByClient.get(client);
        if (clientWatches === undefined) return; // the client has disconnected
        const group = this.groups.getOrCreate({ key, prefix, prev, who });
        const watcher = new Watcher(client, watchId, login, group, nextRev, clock.now());
        if (nextRev <= rev) watcher.replayEndRev = rev;
        this.#add(clientWatches, watcher);
        group.watchers.add(watcher);
        if (isEarly) this.#confirmLater(watcher);
        this.#dispatcher.onAdd(watcher);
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
        onDrain: () => this.#dispatcher.onDrain(),
        onClose: () => this.#removeClient(client),
        onShutDown: () => this.#closeAllOf(client, failure('SHUTTING_DOWN', SHUTDOWN_MESSAGE)),
      };
      this.#watchesByClient.set(client, clientWatches);
      client.setListener(clientWatches);
    }
    const watchId = (this.#lastWatchIdByClient.get(client) ?? 0) + 1;
    this.#lastWatchIdByClient.set(client, watchId);
    // `setListener` may have removed a client that has already disconnected.
    if (user !== undefined && this.#watchesByClient.has(client)) {
      clientWatches.userByWatchId.set(watchId, user);
      this.#countByUser.set(user, userWatchCount + 1);
    }
    return watchId;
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
    this.#dispatcher.onRemove(watcher);
    watcher.group.watchers.delete(watcher);
    this.groups.release(watcher.group);
  }

  #removeClient(client: Client): void {
    const clientWatches = this.#watchesByClient.get(client);
    if (clientWatches === undefined) return;
    for (const watcher of [...clientWatches.watchers.values()]) this.#remove(watcher);
    for (const watchId of [...clientWatches.userByWatchId.keys()]) this.#releaseQuota(clientWatches, watchId);
    this.#watchesByClient.delete(client);
  }

  /** Sends leader and membership events to all cluster watches. */
  onClusterChange(events: readonly object[]): void {
    if (this.#clusterWatchers.size === 0) return;
    const notification = new Notification({ events });
    for (const watcher of this.#clusterWatchers) {
      watcher.notifiedAt = this.#context.clock.now();
      if (watcher.client.isFull) this.close(watcher, slowConsumerFailure());
      else watcher.client.push(notification, watcher.id);
    }
  }

  /** Closes the watches whose users have lost permission. Runs before any later revision is sent. */
  checkPermissions(): void {
    const { access } = this.#context.store;
    if (access === this.#access) return;
    this.#access = access;
    for (const watcher of [...this.allWatchers()]) {
      const isKeyWatch = watcher instanceof Watcher;
      const request = isKeyWatch ? toWatchRequest(watcher.group.selection) : CLUSTER_WATCH;
      const denial = access.checkPermission(watcher.login, request);
      if (denial !== undefined) this.close(watcher, denial);
    }
  }

  close(watcher: Watcher | ClusterWatcher, reason: Failure): void {
    this.#remove(watcher);
    const { definite, retry, ...closed } = reason;
    watcher.client.push(new Notification({ closed }), watcher.id);
  }

  closeAllIfRemoved(): void {
    const { core } = this.#context;
    if (!core.membership.isRemoved) return;
    for (const client of [...this.#watchesByClient.keys()]) this.#closeAllOf(client, noLeader(core));
  }

  /** Closes all watches of a client, each with the first revision that it has not been sent. */
  #closeAllOf(client: Client, reason: Failure): void {
    const dispatchedRev = this.#dispatcher.finishRevision();
    const resumeRevOf = ({ isBehind, nextRev }: Watcher) =>
      isBehind ? nextRev : Math.max(nextRev, dispatchedRev + 1);
    for (const watcher of [...this.watchersOf(client).values()])
      this.close(watcher, watcher instanceof Watcher ? { ...reason, resume: resumeRevOf(watcher) } : reason);
  }
}

const CLUSTER_WATCH: RequestOf<'watch'> = { op: 'watch', cluster: true };

/** The part of a watch request that names the keys. */
function toWatchRequest({ key, prefix }: Pick<WatchSelection, 'key' | 'prefix'>): RequestOf<'watch'> {
  return key === undefined ? { op: 'watch', prefix } : { op: 'watch', key };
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
