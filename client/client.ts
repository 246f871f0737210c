import { RaftlineError } from '../src/wire/errors.ts';
import type { LeaseId, ReadMode } from '../src/wire/fields.ts';
import type { Condition } from '../src/wire/key-ops.ts';
import type { ReadRequest, WriteRequest } from '../src/wire/ops.ts';
import type { Success } from '../src/wire/reply.ts';
import type { Fields } from './call.ts';
import { ClientError } from './errors.ts';
import type { ClientEvents } from './monitor.ts';
import { Namespace } from './namespace.ts';
import {
  type AddOptions,
  type CallOptions,
  type ChangesOptions,
  type ClientOptions,
  checkOptions,
  type GrantOptions,
  type HistoryOptions,
  type KeepOptions,
  type ListOptions,
  type LockOptions,
  type OnceOptions,
  type RangeOptions,
  type ReadOptions,
  type RemoveOptions,
  type SetOptions,
  type Txn,
  type WatchOptions,
} from './options.ts';
import { Cached } from './recipes/cached.ts';
import type { ClientContext } from './recipes/context.ts';
import { changes, getAt, history, listAt } from './recipes/history.ts';
import { lead, type Turn } from './recipes/lead.ts';
import { Lease, setWithTtl } from './recipes/lease.ts';
import { elect, type Leader, type Leadership, type Lock, leader, lock, withLock } from './recipes/lock.ts';
import { once } from './recipes/once.ts';
import { countInstances, type Instance, Registration, Services } from './recipes/services.ts';
import { type Settings, type SettingsOptions, settings } from './recipes/settings.ts';
import { type Transaction, type TransactionOptions, transaction } from './recipes/transaction.ts';
import { watch, watchCluster } from './recipes/watch.ts';
import type {
  AddReply,
  Change,
  ClusterEvent,
  Entry,
  GetReply,
  HelloReply,
  HelpReply,
  KeyHistory,
  LeaseReply,
  LeaseStatus,
  LeasesReply,
  PageReply,
  PingReply,
  RangeReply,
  RemoveReply,
  SetReply,
  StatusReply,
  TxnReply,
  TxnReplyTo,
  WatchUpdate,
} from './results.ts';
import { RootContext } from './root.ts';

export type { ErrorCode, Failure } from '../src/wire/errors.ts';
export type * from './options.ts';
export type { CacheChange } from './recipes/cached.ts';
export type { SettingChange, SettingProblem, Validator } from './recipes/settings.ts';
export type * from './results.ts';
export type {
  Cached,
  ClientEvents,
  Condition,
  Fields,
  Instance,
  Leader,
  Leadership,
  Lease,
  Lock,
  ReadMode,
  Registration,
  Services,
  Settings,
  SettingsOptions,
  Success,
  Transaction,
  TransactionOptions,
  Turn,
};
export { ClientError, RaftlineError };

/**
 * Operations without a method: the client opens its session itself, and people manage users and roles, with
 * `request`.
 */
type WithoutMethod =
  | 'session'
  | 'set-user'
  | 'remove-user'
  | 'set-role'
  | 'remove-role'
  | 'access'
  | 'compact'
  | 'note-backup'
  | 'users'
  | 'roles';

/** What a client in a namespace is made of. */
interface NamespaceParts {
  readonly root: RootContext;
  readonly context: ClientContext;
}

/** A method for each other operation of the store. */
type StoreMethods = {
  readonly [Name in Exclude<(ReadRequest | WriteRequest)['op'], WithoutMethod>]: unknown;
};

/**
 * A client of one cluster. It connects when the first request is made.
 *
 * All requests share one connection and do not wait for each other. Start as many as you like; await one before the
 * next where their order matters. A request that fails for a temporary reason is tried again until its deadline, if
 * that is safe. A promise rejects with a `ClientError`, whose `definite` tells whether the change can still have
 * happened.
 */
export class Client implements StoreMethods {
  readonly #root: RootContext;
  readonly #context: ClientContext;

  constructor(addresses: string | readonly string[], options?: ClientOptions);
  constructor(addresses: string | readonly string[] | NamespaceParts, options: ClientOptions = {}) {
    const parts = (addresses ?? {}) as Partial<NamespaceParts>;
    this.#root = parts.root ?? new RootContext(addresses as string | readonly string[], options);
    this.#context = parts.context ?? this.#root;
  }

  /**
   * A client whose keys are all below a prefix: `client.namespace('/app/').get('db')` reads `/app/db`. Its locks,
   * elections and services are there too, apart from those of the whole store. It shares the connection, and closing one
   * of the two closes both.
   */
  namespace(prefix: string): Client {
    const parts: NamespaceParts = { root: this.#root, context: new Namespace(this.#context, prefix) };
    return new Client(parts as never);
  }

  /** The address of the node that receives the requests at the moment, such as `127.0.0.1:7001`. */
  get address(): string {
    return this.#root.address;
  }

  /**
   * Calls the listener when a node gets the requests (`connected`), when it no longer does (`disconnected`), or when the
   * cluster has another `leader`. Returns a function that removes the listener.
   *
   *     client.on('disconnected', ({ address, reason }) => log.warn(`${address} ${reason}`));
   */
  on<Name extends keyof ClientEvents>(
    event: Name,
    listener: (payload: ClientEvents[Name]) => void,
  ): () => void {
    return this.#root.on(event, listener);
  }

  /** Reads one key. For a key that does not exist `value` is null and `mod` is 0. */
  get(key: string, options: ReadOptions = {}): Promise<GetReply> {
    const { read, ...rest } = options;
    return this.request('get', { key, read }, rest) as Promise<GetReply>;
  }

  /**
   * Reads several keys at the same time, and resolves with the results in the same order. Each read is linearizable. To
   * read keys as of one revision, use `txn`.
   *
   *     const [host, port] = await client.getMany(['/db/host', '/db/port']);
   */
  getMany<const Keys extends readonly string[]>(
    keys: Keys,
    options: ReadOptions = {},
  ): Promise<{ -readonly [At in keyof Keys]: GetReply }> {
    return Promise.all(keys.map(key => this.get(key, options))) as never;
  }

  /**
   * Writes one key, and resolves once a majority of the cluster has stored it. With conditions (`if`) that do not hold
   * it rejects with CONFLICT, and nothing is written.
   */
  set(key: string, value: string, options: SetOptions<LeaseId> = {}): Promise<SetReply> {
    const { if: conditions, prev, lease, keep, ttl, ...rest } = options;
    const fields = { key, value, if: conditions, prev, lease, keep };
    if (ttl !== undefined) return setWithTtl(this.#context, fields, ttl, rest);
    return this.request('set', fields, rest) as Promise<SetReply>;
  }

  /** Writes a key that does not exist yet. False if it exists: then nothing is written. */
  async create(
    key: string,
    value: string,
    options: Omit<SetOptions<LeaseId>, 'if' | 'prev'> = {},
  ): Promise<boolean> {
    checkOptions('create', options);
    try {
      await this.set(key, value, { ...options, if: { absent: true } });
      return true;
    } catch (error) {
      if (error instanceof ClientError && error.code === 'CONFLICT') return false;
      throw error;
    }
  }

  /**
   * Adds to the number in a key, and resolves with the new number as `value`. A key that does not exist counts as 0. The
   * nodes add in turn, so no call gets in the way of another, as a `transaction` would.
   *
   *     const { value } = await client.add('/limits/ann', 1, { ttl: 60 });
   *     if (value > 100) throw new Error('ann has made 100 requests in this minute');
   */
  async add(key: string, by = 1, options: AddOptions = {}): Promise<AddReply> {
    const { if: conditions, prev, ttl, ...rest } = options;
    const reply = await this.request('add', { key, by, if: conditions, prev, ttl }, rest);
    return { ...reply, value: Number(reply.value) } as AddReply;
  }

  /**
   * Removes one key, every key that begins with `prefix`, or all from `key` up to, but without, `to`. `removed` is the
   * number of keys that were removed; 0 is not an error. With conditions (`if`) that do not hold it rejects with CONFLICT.
   */
  remove(
    keyOrPrefix: string | { readonly prefix: string } | { readonly key: string; readonly to: string },
    options: RemoveOptions = {},
  ): Promise<RemoveReply> {
    const { if: conditions, prev, ...rest } = options;
    const { key, prefix, to } =
      typeof keyOrPrefix === 'string' ? { key: keyOrPrefix } : (keyOrPrefix as Fields);
    return this.request('remove', { key, prefix, to, if: conditions, prev }, rest) as Promise<RemoveReply>;
  }

  /**
   * Reads the keys from `key` up to, but without, `to`, as of one revision, and counts them. They come in the order of
   * `by`, in one reply: if there are more than fit or than `limit`, `more` is true.
   *
   *     const { entries } = await client.range('/jobs/', { to: '/jobs0', by: 'create', limit: 1 });
   */
  range(key: string, options: RangeOptions = {}): Promise<RangeReply> {
    const { timeout, signal, ...fields } = options;
    const rest: CallOptions = { ...(timeout !== undefined && { timeout }), ...(signal && { signal }) };
    return this.request('range', { key, ...fields }, rest) as Promise<RangeReply>;
  }

  /**
   * Iterates over the keys that begin with a prefix, in order; with `values: true`, over entries with value and
   * revisions.
   *
   *     for await (const { key, value } of client.list('/app/', { values: true })) …
   *
   * Keys are requested page by page, and `timeout` counts for each page. Later pages show changes made meanwhile.
   */
  list(prefix: string, options: ListOptions & { readonly values: true }): AsyncGenerator<Entry, void, void>;
  list(
    prefix?: string,
    options?: ListOptions & { readonly values?: false },
  ): AsyncGenerator<string, void, void>;
  list(prefix?: string, options?: ListOptions): AsyncGenerator<string | Entry, void, void>;
  async *list(prefix = '', options: ListOptions = {}): AsyncGenerator<string | Entry, void, void> {
    const { timeout, signal, ...fields } = options;
    const rest: CallOptions = { ...(timeout !== undefined && { timeout }), ...(signal && { signal }) };
    let after: string | undefined;
    do {
      const page = (await this.request('list', { prefix, ...fields, after }, rest)) as PageReply;
      yield* page.entries ?? page.keys ?? [];
      after = page.next ?? undefined;
    } while (after !== undefined);
  }

  /**
   * Carries out several operations in one revision: those of `then` when all conditions hold, otherwise those of
   * `else`. Which of the two is `succeeded` in the reply; `results` has one result for each operation, with its type.
   */
  txn<const TxnRequest extends Txn>(
    transaction: TxnRequest,
    options?: CallOptions,
  ): Promise<TxnReplyTo<TxnRequest>>;
  // With a second overload, a test double or a subclass may return a plain `TxnReply`. The type parameter is repeated so
  // that the parameters of such a function are still inferred.
  txn<const TxnRequest extends Txn>(transaction: TxnRequest, options?: CallOptions): Promise<TxnReply>;
  txn(transaction: Txn, options?: CallOptions): Promise<TxnReply> {
    return this.request('txn', { ...transaction }, options) as Promise<TxnReply>;
  }

  /**
   * Runs `work`, which reads and changes keys, as one atomic step. The changes are written in one revision, and only if
   * no key that `work` read has changed since; otherwise `work` runs again. So it must have no side effects of its own.
   * An error that it throws cancels the transaction. `timeout` (milliseconds) covers all runs together; after it, the
   * promise rejects with TIMEOUT or CONFLICT.
   *
   *     await client.transaction(async tx => {
   *       const stock = Number(await tx.get('/stock'));
   *       if (stock === 0) throw new Error('sold out');
   *       tx.set('/stock', String(stock - 1));
   *     });
   */
  transaction<T>(
    work: (transaction: Transaction) => T | Promise<T>,
    options: TransactionOptions = {},
  ): Promise<T> {
    checkOptions('transaction', options, true);
    return transaction(this.#context, work, options);
  }

  /**
   * Iterates over the changes of all keys that begin with a prefix, or of one `key`. Each revision comes once, complete
   * and in order, even when nodes fail meanwhile. If the cluster no longer has the history that is needed, an update of
   * type `reset` brings all existing entries instead. The watch starts with the first step of the iteration, and ends
   * with `break`, when the client is closed, or with an AbortError when the `signal` is aborted.
   *
   *     for await (const update of client.watch('/app/', { initial: true })) …
   */
  watch(
    keyOrPrefix: string | { readonly key: string },
    options: WatchOptions = {},
  ): AsyncGenerator<WatchUpdate, void, void> {
    checkOptions('watch', options);
    const target = typeof keyOrPrefix === 'string' ? { prefix: keyOrPrefix } : { key: keyOrPrefix.key };
    const failsOnTimeout = () => this.#root.hasExplicitTimeout;
    return this.#iterateUntilClosed(watch(this.#context, target, options, { timesOut: failsOnTimeout }));
  }

  /**
   * What happened to a key, oldest first, with its value before each change. Nodes forget the distant past: the result
   * says from which revision on they know it.
   */
  history(key: string, options?: HistoryOptions): Promise<KeyHistory> {
    return history(this.#context, key, options);
  }

  /**
   * Reads one key as it was at an earlier revision; `value` is null if it did not exist then. Rejects with COMPACTED when
   * the nodes no longer know, and with FUTURE_REV when the store has not reached this revision.
   */
  getAt(key: string, rev: number, options?: CallOptions): Promise<Entry> {
    return getAt(this.#context, key, rev, options);
  }

  /**
   * Iterates over what has happened to the keys that begin with a prefix, or to one `key`, oldest first: each change with
   * its time, its user, and what the key was before. Changes of rights and refused logins are included if the user of this
   * client has all rights.
   *
   *     for await (const { time, user, type } of client.changes('/app/', { since: yesterday })) …
   */
  changes(
    keyOrPrefix: string | { readonly key: string },
    options: ChangesOptions = {},
  ): AsyncGenerator<Change, void, void> {
    checkOptions('changes', options);
    return changes(
      this.#context,
      typeof keyOrPrefix === 'string' ? { prefix: keyOrPrefix } : { key: keyOrPrefix.key },
      options,
    );
  }

  /**
   * Iterates over the keys that begin with a prefix, in order, exactly as they were at an earlier revision or time. They
   * have to fit into memory. Rejects with COMPACTED when the nodes no longer know.
   *
   *     for await (const { key, value } of client.listAt('/app/', new Date('2026-12-22T18:00'))) …
   */
  listAt(prefix: string, when: number | Date, options: CallOptions = {}): AsyncGenerator<Entry, void, void> {
    return listAt(this.#context, prefix, when, options);
  }

  /** Iterates over changes of the cluster's leader and members, as seen by one node, until the signal is aborted. */
  watchCluster({ signal }: { readonly signal?: AbortSignal } = {}): AsyncGenerator<ClusterEvent, void, void> {
    return this.#iterateUntilClosed(watchCluster(this.#context, signal, this.#root.hasExplicitTimeout));
  }

  /** Ends an iteration without an error when the client is closed meanwhile. */
  async *#iterateUntilClosed<Update>(
    updates: AsyncGenerator<Update, void, void>,
  ): AsyncGenerator<Update, void, void> {
    const wasOpen = !this.#root.isClosing;
    try {
      yield* updates;
    } catch (error) {
      const isClosed = error instanceof ClientError && error.code === 'SHUTTING_DOWN';
      if (!isClosed || !wasOpen || !this.#root.isClosing) throw error;
    }
  }

  /**
   * Keeps all keys that begin with a prefix in memory, and up to date. This is the way to read configuration often:
   * reads are synchronous and cost no request. Await `ready` before the first read.
   */
  cached(prefix: string): Cached {
    return new Cached(this.#context, prefix, this.#root.hasExplicitTimeout);
  }

  /**
   * Settings as the properties of an object that is kept up to date. `defaults` says which there are, and what each
   * contains: text, a number, a boolean, or JSON. A key that does not fit leaves the last good value, and is reported.
   *
   *     const settings = client.settings('/app/', { pageSize: 20, banner: null as Banner | null });
   *     settings.pageSize;
   */
  settings<Values extends object>(
    prefix: string,
    defaults: Values,
    options: SettingsOptions<Values> = {},
  ): Settings<Values> {
    return settings(this.#context, prefix, defaults, options);
  }

  /**
   * Creates a lease that ends after `ttl` seconds unless it is renewed with `renew`. Keys that were set with its id are
   * removed when it ends. `client.lease` creates one that is renewed automatically.
   *
   * A program can choose the id with the option `lease`. If there is such a lease, this rejects with LEASE_EXISTS.
   */
  grant(ttl: number, { lease, ...options }: GrantOptions = {}): Promise<LeaseReply> {
    return this.request('grant', { ttl, lease }, options) as Promise<LeaseReply>;
  }

  /** Restarts the time of a lease. Rejects with LEASE_NOT_FOUND when it has ended. */
  renew(lease: LeaseId, options?: CallOptions): Promise<LeaseReply> {
    return this.request('renew', { lease }, options) as Promise<LeaseReply>;
  }

  /** Ends a lease now, and removes its keys. Rejects with LEASE_NOT_FOUND when it has ended. */
  revoke(lease: LeaseId, options?: CallOptions): Promise<Success> {
    return this.request('revoke', { lease }, options);
  }

  /** Iterates over all leases of the cluster, in the order of their ids. */
  async *leases(options: CallOptions = {}): AsyncGenerator<LeaseStatus, void, void> {
    let from: LeaseId | undefined;
    do {
      const page = (await this.request('leases', { from }, options)) as LeasesReply;
      yield* page.leases;
      from = page.next ?? undefined;
    } while (from !== undefined);
  }

  /**
   * Creates a lease of `ttl` seconds and renews it automatically, until it is revoked or the client is closed. `lost`
   * of the lease is aborted when the lease ends without being revoked by this client.
   */
  lease(ttl: number, options?: CallOptions): Promise<Lease> {
    return Lease.grant(this.#context, ttl, options);
  }

  /**
   * Waits for a lock, and resolves once this client holds it. Waiting clients get it in the order in which they came.
   * It is held until `release`, or until the client is closed. If the cluster hears nothing from this process for `ttl`
   * seconds, the lock passes to the next one. Add `lock.guard` to each write that the lock protects: the write then
   * fails when the lock is no longer held.
   *
   * `withLock` releases it in any case.
   */
  async lock(name: string, options: LockOptions = {}): Promise<Lock> {
    checkOptions('lock', options);
    return lock(this.#context, name, options);
  }

  /**
   * Waits for a lock, runs `work` while this client holds it, and releases it. Resolves or rejects as `work` does.
   *
   *     await client.withLock('report', async lock => {
   *       await client.set('/report/last', today, { if: lock.guard });
   *     });
   */
  async withLock<T>(
    name: string,
    work: (lock: Lock) => T | Promise<T>,
    options: LockOptions = {},
  ): Promise<T> {
    checkOptions('lock', options);
    return withLock(this.#context, name, work, options);
  }

  /**
   * Takes part in an election, and resolves once this client is the leader. Other clients read `value` with
   * `client.leader`. It leads until `resign`, but can lose the leadership, just as a lock can be lost.
   */
  async elect(name: string, value: string, options: KeepOptions = {}): Promise<Leadership> {
    checkOptions('elect', options);
    return elect(this.#context, name, value, options, this.#root.hasExplicitTimeout);
  }

  /**
   * Leads an election for as long as `work` runs, and resolves with its result. When the leadership is lost, the
   * `signal` of the turn is aborted. This client then waits until `work` has ended, campaigns again, and runs `work` again
   * once it leads. An error that `work` throws while it leads ends this, and another client leads. Resolves with
   * undefined when the client is closed.
   *
   *     await client.lead('scheduler', 'web-1', async ({ signal, guard }) => {
   *       while (!signal.aborted) await schedule(signal, guard);
   *     });
   */
  async lead<T>(
    name: string,
    value: string,
    work: (turn: Turn) => Promise<T>,
    options: KeepOptions = {},
  ): Promise<T | undefined> {
    checkOptions('lead', options);
    return lead(this.#context, name, value, work, options);
  }

  /**
   * Does `work` once, however many instances call this with the same name and id. Resolves when it is done: with true if
   * this instance has done it, and with false if another has. The others wait meanwhile. If the instance that works dies,
   * or its work throws, the next one begins. After `attempts` (3) without success, all of them reject. The cluster
   * remembers for `keep` seconds, a day by default, that the work is done.
   *
   *     cron.schedule('0 2 * * *', ({ date }) => client.once('report', date.toISOString(), makeReport));
   */
  async once(
    name: string,
    id: string,
    work: (turn: Turn) => unknown,
    options: OnceOptions = {},
  ): Promise<boolean> {
    checkOptions('once', options);
    return once(this.#context, name, id, work, options);
  }

  /** The current leader of an election, or null when there is none. */
  leader(name: string, options?: CallOptions): Promise<Leader | null> {
    return leader(this.#context, name, options);
  }

  /**
   * Registers an instance of a service, so that other clients find it with `client.services`. It stays registered until
   * `withdraw`, until the client is closed, or until this process is gone for `ttl` seconds.
   */
  async register(service: string, instance: Instance, options: KeepOptions = {}): Promise<Registration> {
    checkOptions('register', options);
    return Registration.register(this.#context, service, instance, options, this.#root.hasExplicitTimeout);
  }

  /** The registered instances of a service, as a list that is kept up to date. Await `ready` before the first read. */
  services(service: string): Services {
    return new Services(this.#context, service, this.#root.hasExplicitTimeout);
  }

  /** The names of all services that have a registered instance, in order, each with the number of its instances. */
  serviceCounts(options?: CallOptions): Promise<Map<string, number>> {
    return countInstances(this.#context, options);
  }

  /** The state of the node that answers: its role, the leader, the members, indexes and sizes. */
  status(options?: CallOptions): Promise<StatusReply> {
    return this.request('status', {}, options) as Promise<StatusReply>;
  }

  /** The name, version, limits and operations of the node that answers. */
  hello(options?: CallOptions): Promise<HelloReply> {
    return this.request('hello', {}, options) as Promise<HelloReply>;
  }

  /** Resolves when a node answers. */
  ping(options?: CallOptions): Promise<PingReply> {
    return this.request('ping', {}, options) as Promise<PingReply>;
  }

  /** The operations of the node that answers, each with its fields and an example. */
  help(options?: CallOptions): Promise<HelpReply> {
    return this.request('help', {}, options) as Promise<HelpReply>;
  }

  /**
   * Sends any operation of the line protocol with its fields, and resolves with the reply. PROTOCOL.md describes the
   * operations; `client.help` lists them.
   */
  request(op: string, fields: Fields = {}, options: CallOptions = {}): Promise<Success> {
    return this.#context.request(op, fields, options);
  }

  /** Like `request`, but resolves with the reply as the line of JSON that the node sent. */
  requestLine(op: string, fields: Fields = {}, options: CallOptions = {}): Promise<string> {
    if (this.#context === this.#root) return this.#root.requestLine(op, fields, options);
    return this.request(op, fields, options).then(reply => JSON.stringify(reply));
  }

  /**
   * Releases locks, leaderships, registrations and leases, and closes the connection. Open requests are rejected; a
   * change that was already sent has `definite: false`.
   *
   * It never rejects, since a program that ends can do no more. If no node confirms the release within a second,
   * `unreleased` says so.
   */
  close(): Promise<void> {
    return this.#root.close();
  }

  /** Closes the client at the end of a block that has it as `await using`. */
  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  /**
   * After `close`: why something that this client held is not released yet. `failure.until` is the time (ISO 8601) at
   * which the last lease ends by itself. Undefined if everything is released.
   */
  get unreleased(): ClientError | undefined {
    return this.#root.unreleased;
  }
}

/**
 * Creates a client. `addresses` are one or several nodes of the cluster, as a list or as one text with commas:
 * `127.0.0.1:7001,[::1]:7002`. They are tried in turn, in random order unless `shuffle` is false. With `grpc://` before each address the client uses gRPC. Throws
 * a `RaftlineError` with the code BAD_REQUEST when an address is not valid.
 */
export function connect(addresses: string | readonly string[], options: ClientOptions = {}): Client {
  return new Client(addresses, options);
}
