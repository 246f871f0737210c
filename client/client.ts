import { RaftlineError } from '../src/wire/errors.ts';
import type { LeaseId, ReadMode } from '../src/wire/fields.ts';
import type { Condition } from '../src/wire/key-ops.ts';
import { isMutating, type OpName, type ReadRequest, type WriteRequest } from '../src/wire/ops.ts';
import type { Violation } from '../src/wire/policy-ops.ts';
import type { Success } from '../src/wire/reply.ts';
import type { ExactFieldsOf, FieldsOf } from '../src/wire/request-fields.ts';
import type { ReviewablePlan } from './config/change-plan.ts';
import { type PlanOptions, type PromoteOptions, planUpdate, withWarnings } from './config/copy.ts';
import { rejectSlips } from './config/misspelt-layer.ts';
import {
  listPolicies,
  type Policy,
  type PolicyChange,
  type SetPolicyReply,
  setPolicy,
  validate,
} from './config/policies.ts';
import { planPromote } from './config/promote.ts';
import { planRollback } from './config/rollback.ts';
import type { Fields, ReplyTo } from './connection/call.ts';
import type { ClientEvents } from './connection/monitor.ts';
import {
  contextsByClient,
  type OnlyCallOptions,
  type UntypedContext,
  type WithEvery,
} from './context/context.ts';
import { NAMESPACE, Namespace } from './context/namespace.ts';
import { filterUpdates, keyFilterOf } from './context/outlines.ts';
import { warnOfUnknownOptions } from './context/report.ts';
import type { Instance } from './coordination/instance.ts';
import { lead, type Turn } from './coordination/lead.ts';
import { Lease } from './coordination/lease.ts';
import {
  elect,
  type Leader,
  type Leadership,
  type Lock,
  leader,
  lock,
  withLock,
} from './coordination/lock.ts';
import { once } from './coordination/once.ts';
import { Registration } from './coordination/registration.ts';
import { countInstances, Services } from './coordination/services.ts';
import { ClientError, errorAfterWrite, hasCode } from './errors.ts';
import { type Diff, diff } from './keys/diff.ts';
import { changes, getAt, history, listAt, warnIfIncomplete } from './keys/history.ts';
import type { KeySelection } from './keys/key-selection.ts';
import { listPages } from './keys/list.ts';
import type { SelectionOptions } from './keys/name-neighbours.ts';
import { type Transaction, type TransactionOptions, transaction } from './keys/transaction.ts';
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
  rejectUnsupportedOptions,
  type ServicesOptions,
  type SetOptions,
  type Txn,
  unsupportedOptionError,
  type WatchOptions,
  type WriteOptions,
} from './options.ts';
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
import { Cached } from './views/cached.ts';
import { isPassingDenial } from './views/denials.ts';
import { type Settings, type SettingsOptions, settings } from './views/settings.ts';
import { sync } from './views/sync.ts';
import type { CacheOptions } from './views/view.ts';
import { type WatchTarget, watch, watchCluster } from './views/watch.ts';

export type { HiddenKey } from '../config/engine/plan.ts';
export type { ErrorCode, Failure } from '../src/wire/errors.ts';
export type { ChangePlan, PromotePlan, ReviewablePlan } from './config/change-plan.ts';
export type { ApplyOptions } from './config/commit.ts';
export type { PlanOptions, PromoteOptions } from './config/copy.ts';
export type { RequestTrace } from './connection/tracing.ts';
export type { Diff, Difference } from './keys/diff.ts';
export type { KeySelection } from './keys/key-selection.ts';
export type * from './options.ts';
export type * from './results.ts';
export type { SettingProblem, Validator } from './views/setting-values.ts';
export type { SettingChange } from './views/settings.ts';
export type { CacheOptions, Staleness } from './views/view.ts';
export type { CacheChange } from './views/view-feed.ts';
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
  Policy,
  PolicyChange,
  ReadMode,
  Registration,
  SelectionOptions,
  Services,
  SetPolicyReply,
  Settings,
  SettingsOptions,
  Success,
  Transaction,
  TransactionOptions,
  Turn,
  Violation,
};
export { ClientError, RaftlineError };

/**
 * Operations without a method of the same name: the client opens its session itself, and administrative operations go through `request`.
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
  | 'set-policy'
  | 'remove-policy'
  | 'users'
  | 'roles';

interface InternalOptions extends ClientOptions {
  readonly [NAMESPACE]?: { readonly root: RootContext; readonly context: Namespace };
}

/** Makes the compiler check that every other store operation has a method. */
type StoreMethods = {
  readonly [Name in Exclude<(ReadRequest | WriteRequest)['op'], WithoutMethod>]: unknown;
};

/**
 * A client of one cluster. It connects on the first request.
 *
 * Requests are pipelined, so await one before you send the next if their order matters. The client retries transient
 * failures until the timeout, when that is safe. A failed request rejects with a `ClientError`.
 *
 * Several calls can share one options object. A call ignores the options of other calls, unless that would change its
 * result, as with `rev` in `get`. It then rejects with BAD_REQUEST.
 */
export class Client implements StoreMethods {
  readonly #root: RootContext;
  readonly #context: UntypedContext;

  constructor(addresses: string | readonly string[], options?: ClientOptions);
  constructor(addresses: string | readonly string[], options: InternalOptions = {}) {
    const namespace = options?.[NAMESPACE];
    this.#root = namespace?.root ?? new RootContext(addresses, options);
    this.#context = namespace?.context ?? this.#root;
    contextsByClient.set(this, this.#context);
  }

  /**
   * Returns a client that prefixes all keys, locks, elections and services. Both clients share a connection, and
   * closing either closes both.
   */
  namespace(prefix: string): Client {
    const context = new Namespace(this.#context, prefix);
    const options: InternalOptions = { [NAMESPACE]: { root: this.#root, context } };
    return new Client([], options);
  }

  /** The node that currently receives the requests. */
  get address(): string {
    return this.#root.address;
  }

  /**
   * Adds a listener for one of the `ClientEvents`. Returns a function that removes the listener.
   *
   *     client.on('disconnected', ({ address, reason }) => log.warn(`${address} ${reason}`));
   */
  on<Name extends keyof ClientEvents>(
    event: Name,
    listener: (payload: ClientEvents[Name]) => void,
  ): () => void {
    return this.#root.on(event, listener);
  }

  /** Reads one key. `value` is null if it does not exist. */
  get(key: string, options: ReadOptions = {}): Promise<GetReply> {
    const { read, ...rest } = options;
    const error = unsupportedOptionError('get', rest);
    if (error !== undefined) return Promise.reject(error);
    return this.#send('get', { key, read } satisfies WithEvery<ReadOptions>, rest);
  }

  /**
   * Reads several keys concurrently. To read them at a single revision, use `txn`.
   *
   *     const [host, port] = await client.getMany(['/db/host', '/db/port']);
   */
  getMany<const Keys extends readonly string[]>(
    keys: Keys,
    options: ReadOptions = {},
  ): Promise<{ -readonly [At in keyof Keys]: GetReply }> {
    return Promise.all(keys.map(key => this.get(key, options))) as never;
  }

  /** Writes one key, and resolves once the write is durable on a majority. */
  set(key: string, value: string, options: SetOptions<LeaseId> = {}): Promise<SetReply> {
    const { if: conditions, prev, lease, keep, ttl, message, ...rest } = options;
    const fields = {
      key,
      value,
      if: conditions,
      prev,
      lease,
      keep,
      ttl,
      message,
    } satisfies WithEvery<SetOptions>;
    return this.#send('set', fields, rest);
  }

  /** Writes a key only if it does not exist. Resolves with false if it does. */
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
      if (hasCode(error, 'CONFLICT')) return false;
      throw error;
    }
  }

  /**
   * Atomically increments the number in a key. `by` is 1 by default, and a missing key counts as 0. Unlike
   * transactions, concurrent calls never conflict.
   */
  async add(key: string, by = 1, options: AddOptions = {}): Promise<AddReply> {
    const { if: conditions, prev, ttl, window, message, ...rest } = options;
    const fields = { key, by, if: conditions, prev, ttl, window, message } satisfies WithEvery<AddOptions>;
    const reply = await this.#send('add', fields, rest);
    return { ...reply, value: Number(reply.value) };
  }

  /**
   * Removes one key, all keys with a `prefix`, or the range from `key` to `to` (exclusive). Finding no key is not
   * an error.
   */
  remove(
    keyOrPrefix: string | { readonly prefix: string } | { readonly key: string; readonly to: string },
    options: RemoveOptions = {},
  ): Promise<RemoveReply> {
    const { if: conditions, prev, message, ...rest } = options;
    const { key, prefix, to }: FieldsOf<'remove'> =
      typeof keyOrPrefix === 'string' ? { key: keyOrPrefix } : keyOrPrefix;
    const fields = { key, prefix, to, if: conditions, prev, message } satisfies WithEvery<RemoveOptions>;
    return this.#send('remove', fields, rest);
  }

  /**
   * Reads the keys from `key` to `to` (exclusive) at a single revision. `more` is true if the result was truncated.
   *
   *     const { entries } = await client.range('/jobs/', { to: '/jobs0', by: 'create', limit: 1 });
   */
  range(key: string, options: RangeOptions = {}): Promise<RangeReply> {
    const { timeout, signal, ...fields } = options;
    const reply = this.#send('range', { key, ...fields }, { timeout, signal });
    if (fields.rev === undefined) return reply;
    return reply.then(result => {
      warnIfIncomplete(this.#context, result);
      return result;
    });
  }

  /**
   * Iterates in order over the keys with a prefix. `timeout` applies to each page. All pages are read at one revision,
   * except with `depth`, or once that revision has been compacted. Outlines are left out.
   *
   *     for await (const { key, value } of client.list('/app/', { values: true })) …
   */
  list(prefix: string, options: ListOptions & { readonly values: true }): AsyncGenerator<Entry, void, void>;
  list(
    prefix?: string,
    options?: ListOptions & { readonly values?: false | undefined },
  ): AsyncGenerator<string, void, void>;
  list(prefix?: string, options?: ListOptions): AsyncGenerator<string | Entry, void, void>;
  async *list(prefix = '', options: ListOptions = {}): AsyncGenerator<string | Entry, void, void> {
    const isShown = keyFilterOf(this.#context, prefix, options);
    const source = { request: this.#send.bind(this), clusterReplaced: this.#context.clusterReplaced };
    for await (const page of listPages(source, prefix, options)) yield* page.filter(isShown);
  }

  /**
   * Runs several operations atomically: `then` if all conditions hold, and otherwise `else`. In the reply, `succeeded`
   * says which branch ran.
   */
  txn<const TxnRequest extends Txn>(
    transaction: TxnRequest,
    options?: WriteOptions,
  ): Promise<TxnReplyTo<TxnRequest>>;
  // With a second overload, a test double or a subclass may return a plain `TxnReply`. The type parameter is repeated so
  // that the parameters of such a function are still inferred.
  txn<const TxnRequest extends Txn>(transaction: TxnRequest, options?: WriteOptions): Promise<TxnReply>;
  txn(transaction: Txn, { message, ...options }: WriteOptions = {}): Promise<TxnReply> {
    const fields = { message } satisfies WithEvery<WriteOptions>;
    return this.#send('txn', { ...transaction, ...(message !== undefined && fields) }, options);
  }

  /**
   * Runs `work` as an optimistic transaction. If a key that `work` has read changes before the commit, `work` runs
   * again, so it must have no side effects. Throwing aborts the transaction. `timeout` covers all attempts, and ends
   * them with TIMEOUT or CONFLICT.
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
    rejectUnsupportedOptions('transaction', options);
    return transaction(this.#context, work, options);
  }

  /**
   * Iterates over the changes to a prefix or one `key`, exactly once and in order, even across failovers. If the next
   * revision has been compacted, a `reset` update delivers all current entries instead. The watch starts on the first
   * iteration, and ends on `break` or `close`. Outlines are left out.
   *
   *     for await (const update of client.watch('/app/', { initial: true })) …
   */
  watch(
    keyOrPrefix: string | { readonly key: string },
    options: WatchOptions = {},
  ): AsyncGenerator<WatchUpdate, void, void> {
    checkOptions('watch', options);
    rejectUnsupportedOptions('watch', options);
    const target: WatchTarget =
      typeof keyOrPrefix === 'string' ? { prefix: keyOrPrefix } : { key: keyOrPrefix.key };
    const failsOnTimeout = () => this.#root.hasExplicitTimeout;
    const updates = watch(this.#context, target, options, {
      timesOut: failsOnTimeout,
      outlastsDenial: isPassingDenial,
    });
    const isShown = keyFilterOf(this.#context, 'key' in target ? target.key : target.prefix, options);
    return this.#iterateUntilClosed(this.#decryptEach(filterUpdates(updates, isShown, options.progress)));
  }

  /** Returns the retained changes to a key, oldest first, each with the previous value. */
  history(key: string, options?: HistoryOptions): Promise<KeyHistory> {
    return history(this.#context, key, options);
  }

  /**
   * Reads one key at an earlier revision. Rejects with COMPACTED if the revision is no longer retained, and with
   * FUTURE_REV if the store has not reached it.
   */
  getAt(key: string, rev: number, options?: CallOptions): Promise<Entry> {
    return this.#decrypt(getAt(this.#context, key, rev, options));
  }

  /**
   * Iterates over the audit log of a prefix or one `key`, oldest first. An administrator also gets permission changes
   * and failed logins.
   *
   *     for await (const { time, user, type } of client.changes('/app/', { since: yesterday })) …
   */
  changes(
    keyOrPrefix: string | { readonly key: string },
    options: ChangesOptions = {},
  ): AsyncGenerator<Change, void, void> {
    checkOptions('changes', options);
    rejectUnsupportedOptions('changes', options);
    return changes(
      this.#context,
      typeof keyOrPrefix === 'string' ? { prefix: keyOrPrefix } : { key: keyOrPrefix.key },
      options,
    );
  }

  /**
   * Iterates over the keys with a prefix as they were at a revision or time. The result must fit in memory. Rejects
   * like `getAt`. Outlines are left out.
   *
   *     for await (const { key, value } of client.listAt('/app/', new Date('2026-12-22T18:00'))) …
   */
  listAt(prefix: string, when: number | Date, options: CallOptions = {}): AsyncGenerator<Entry, void, void> {
    return this.#decryptEach(listAt(this.#context, prefix, when, options));
  }

  /** Compares two prefixes, or one prefix with its own state at a revision or time. Both states must fit in memory. */
  diff(
    keys: KeySelection,
    other: KeySelection | number | Date,
    options: SelectionOptions = {},
  ): Promise<Diff> {
    return diff(this.#context, keys, other, options);
  }

  /**
   * Plans to restore a prefix or a key as it was at a revision or time, and to remove the keys created since:
   *
   *     const plan = await client.planRollback('/production/', 41);
   *     if (await confirm(plan.differences)) await plan.apply({ message: 'undo the new page size' });
   *
   * It rejects with:
   *
   * - COMPACTED if a version that it needs is no longer retained.
   * - TOO_LARGE if the change does not fit in one revision.
   * - BAD_REQUEST if a base has changed too, so that applications would not get their earlier values. Write
   *   `only:PREFIX` to roll the prefix back anyway.
   */
  planRollback(keys: KeySelection, when: number | Date, options: PlanOptions = {}): Promise<ReviewablePlan> {
    return withWarnings(planRollback(this, keys, when, options), options);
  }

  /**
   * Plans to copy one prefix to another. If `from` is a layer with a base, `to` must have the same base. Without
   * `prune`, `to` may also be that base. Write `from` as `only:PREFIX` to skip this check.
   *
   *     const plan = await client.planPromote('/staging/', '/production/', { exclude: ['db/*'] });
   *     if ((await plan.diffId()) === approvedId) await plan.apply();
   */
  planPromote(from: KeySelection, to: KeySelection, options: PromoteOptions = {}): Promise<ReviewablePlan> {
    return withWarnings(planPromote(this, from, to, options), options);
  }

  /**
   * Plans to write values below a prefix. Null removes a key.
   *
   *     const plan = await client.planUpdate('/app/', new Map([['db/host', 'pg2'], ['db/replica', null]]));
   */
  planUpdate(
    prefix: string,
    values: ReadonlyMap<string, string | null>,
    options: PromoteOptions = {},
  ): Promise<ReviewablePlan> {
    return withWarnings(planUpdate(this, prefix, values, options), options);
  }

  /**
   * Creates or changes the policy of a prefix, which requires an administrator. An omitted setting stays unchanged, and
   * null or an empty list removes the setting.
   *
   *     await client.setPolicy('/production/', { keepVersions: 50, sensitive: ['db/password'] });
   */
  setPolicy(prefix: string, change: PolicyChange, options?: CallOptions): Promise<SetPolicyReply> {
    return setPolicy(this.#context, prefix, change, options);
  }

  /** Checks the keys with a prefix, or one proposed `value`, against the schemas of their policies. */
  validate(
    prefixOrEntry: string | { readonly key: string; readonly value: string },
    options?: CallOptions,
  ): Promise<Violation[]> {
    return validate(this.#context, prefixOrEntry, options);
  }

  /** Removes a policy, and the versions that only this policy kept. Rejects with BAD_REQUEST if there is none. */
  removePolicy(prefix: string, options?: CallOptions): Promise<Success> {
    return this.#send('remove-policy', { prefix: this.#context.absoluteKey(prefix) }, options);
  }

  /** Discards the past versions that policies keep for a key or a `prefix`. It requires an administrator. */
  purge(
    keyOrPrefix: string | { readonly prefix: string },
    options?: CallOptions,
  ): Promise<Success & { readonly purged: number }> {
    const target = typeof keyOrPrefix === 'string' ? { key: keyOrPrefix } : { prefix: keyOrPrefix.prefix };
    return this.#send('purge', target, options);
  }

  /** The policies of the keys that the user may read. */
  policies(options?: CallOptions): Promise<Policy[]> {
    return listPolicies(this.#context, options);
  }

  /** Iterates over changes of the cluster's leader and members, as one node sees them. */
  watchCluster(options: Pick<WatchOptions, 'signal'> = {}): AsyncGenerator<ClusterEvent, void, void> {
    warnOfUnknownOptions('watchCluster', options);
    const { signal } = options;
    return this.#iterateUntilClosed(watchCluster(this.#context, signal, this.#root.hasExplicitTimeout));
  }

  /** Ends an iteration without an error when the client is closed meanwhile. */
  async *#iterateUntilClosed<Update>(
    updates: AsyncGenerator<Update, void, void>,
  ): AsyncGenerator<Update, void, void> {
    const wasOpen = !this.#root.closing.aborted;
    try {
      yield* updates;
    } catch (error) {
      const isClosed = hasCode(error, 'SHUTTING_DOWN');
      if (!isClosed || !wasOpen || !this.#root.closing.aborted) throw error;
    }
  }

  /**
   * Returns an in-memory copy of a prefix, which a watch keeps current. Await `ready` before the first read. Outlines
   * are left out.
   */
  cached(prefix: string, options?: CacheOptions): Cached {
    warnOfUnknownOptions('cached', options);
    return new Cached(this.#context, prefix, this.#root.hasExplicitTimeout, options);
  }

  /**
   * Returns an object whose properties track the keys under a prefix. `defaults` defines the properties and their
   * types. If a value is invalid, its setting keeps the last valid value, or the default.
   *
   * Several prefixes are layers, and later layers override earlier ones. Each layer must have a key, unless it is
   * written `optional:PREFIX`. A layer is merged over its bases, unless it is written `only:PREFIX`.
   *
   *     const settings = client.settings('/app/', { pageSize: 20, banner: null as Banner | null });
   *     settings.pageSize;
   */
  settings<Values extends object>(
    prefix: string | readonly string[],
    defaults: Values,
    options: SettingsOptions<Values> = {},
  ): Settings<Values> {
    warnOfUnknownOptions('settings', options);
    return settings(this.#context, prefix, defaults, options, rejectSlips);
  }

  /**
   * Resolves once this client's `settings`, `cached` and `services` show every write that was committed before the
   * call. Rejects with TIMEOUT if they do not catch up in time, and with the `failure` of one that fails meanwhile.
   */
  async sync(options: CallOptions = {}): Promise<void> {
    checkOptions('sync', options);
    return sync(this.#context, options);
  }

  /**
   * Grants a lease that expires after `ttl` seconds unless you `renew` it. Rejects with LEASE_EXISTS if the option
   * `lease` names an id that is in use.
   */
  grant(ttl: number, { lease, ...options }: GrantOptions = {}): Promise<LeaseReply> {
    return this.#send('grant', { ttl, lease } satisfies WithEvery<GrantOptions>, options);
  }

  /** Restarts the TTL of a lease. Rejects with LEASE_NOT_FOUND if the lease has ended. */
  renew(lease: LeaseId, options?: CallOptions): Promise<LeaseReply> {
    return this.#send('renew', { lease }, options) as Promise<LeaseReply>;
  }

  /** Ends a lease and removes its keys. Rejects like `renew`. */
  revoke(lease: LeaseId, options?: CallOptions): Promise<Success> {
    return this.#send('revoke', { lease }, options);
  }

  /** Iterates over all leases of the cluster. */
  async *leases(options: CallOptions = {}): AsyncGenerator<LeaseStatus, void, void> {
    let from: LeaseId | undefined;
    do {
      const page = await this.#send('leases', { from }, options);
      yield* page.leases;
      from = page.next ?? undefined;
    } while (from !== undefined);
  }

  /** Grants a lease of `ttl` seconds, and renews it until it is revoked or the client is closed. */
  lease(ttl: number, options?: CallOptions): Promise<Lease> {
    return Lease.grant(this.#context, ttl, options);
  }

  /** Waits for a lock, and holds it until `release` or `close`. Prefer `withLock`, which always releases the lock. */
  async lock(name: string, options: LockOptions = {}): Promise<Lock> {
    checkOptions('lock', options);
    return lock(this.#context, name, options);
  }

  /**
   * Runs `work` under a lock, and resolves or rejects as `work` does.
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

  /** Resolves once this client leads the election. Other clients read `value` with `client.leader`. */
  async elect(name: string, value: string, options: KeepOptions = {}): Promise<Leadership> {
    checkOptions('elect', options);
    return elect(this.#context, name, value, options, this.#root.hasExplicitTimeout);
  }

  /**
   * Runs `work` as the leader of an election, and resolves or rejects as `work` does. If the leadership is lost, the
   * client aborts the `signal` of `work`, waits for `work` to end, and runs it again once re-elected. Resolves with
   * undefined when the client is closed.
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
   * Runs `work` once across all instances that pass the same name and id. Resolves with true if this instance ran it,
   * and with false if another did. If `work` throws, the promise rejects, and a waiting instance tries again.
   *
   * Suppose that you stop a running `work` with `close` or the option `signal`. If `work` has read its `signal`
   * argument, it may have stopped early, so the run is not done, and the promise rejects. The first ten such stops do
   * not count as attempts.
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
   * Registers a service instance until `withdraw` or `close`. To update `meta` without a gap, register the same id
   * again. If that call fails, the earlier registration stays.
   */
  async register(service: string, instance: Instance, options: KeepOptions = {}): Promise<Registration> {
    checkOptions('register', options);
    return Registration.register(this.#context, service, instance, options, this.#root.hasExplicitTimeout);
  }

  /** A live list of the instances of a service. Await `ready` before the first read. */
  // biome-ignore lint/complexity/noBannedTypes: `Object` admits the index of `names.map(client.services, client)`. An overload would reject a test double with two parameters.
  services(service: string, options?: ServicesOptions & Object): Services {
    warnOfUnknownOptions('services', options);
    return new Services(this.#context, service, this.#root.hasExplicitTimeout, options);
  }

  /** The number of instances of each service. */
  serviceCounts(options?: CallOptions): Promise<Map<string, number>> {
    return countInstances(this.#context, options);
  }

  /** The state of the connected node. */
  status(options?: CallOptions): Promise<StatusReply> {
    return this.#send('status', {}, options);
  }

  /** The name, version, limits and operations of the connected node. */
  hello(options?: CallOptions): Promise<HelloReply> {
    return this.#send('hello', {}, options);
  }

  /** Resolves when a node responds. */
  ping(options?: CallOptions): Promise<PingReply> {
    return this.#send('ping', {}, options);
  }

  /** The usage of each operation. */
  help(options?: CallOptions): Promise<HelpReply> {
    return this.#send('help', {}, options);
  }

  /** Sends any operation of the protocol, such as `set-user`. */
  request(op: string, fields: Fields = {}, options: CallOptions = {}): Promise<Success> {
    return this.#context.request(op, fields, options);
  }

  /** A typed `request`. It goes through the public method, which a subclass may override. */
  #send<Op extends OpName, Given extends string, GivenOption extends string = never>(
    op: Op,
    fields: ExactFieldsOf<Op, Given>,
    options?: OnlyCallOptions<GivenOption>,
  ): Promise<ReplyTo<Op>> {
    return this.#decrypt(
      this.request(op, fields, options),
      (fields as Fields).key,
      isMutating(op),
    ) as Promise<ReplyTo<Op>>;
  }

  #decrypt<Reply extends object>(reply: Promise<Reply>, key?: unknown, hasWritten = false): Promise<Reply> {
    const identity = this.#root.ageIdentity;
    if (identity === undefined) return reply;
    return reply.then(result =>
      identity.decryptAll(result, key as string | undefined).catch(error => {
        throw hasWritten && error instanceof ClientError ? errorAfterWrite(error) : error;
      }),
    );
  }

  #decryptEach<Item extends object>(
    items: AsyncGenerator<Item, void, void>,
  ): AsyncGenerator<Item, void, void> {
    return this.#root.ageIdentity?.decryptEach(items) ?? items;
  }

  /** Like `request`, but resolves with the reply as a line of JSON. */
  requestLine(op: string, fields: Fields = {}, options: CallOptions = {}): Promise<string> {
    if (this.#context === this.#root) return this.#root.requestLine(op, fields, options);
    return this.request(op, fields, options).then(reply => JSON.stringify(reply));
  }

  /**
   * Releases locks, leaderships, registrations and leases, and closes the connection. Pending requests reject, but
   * `close` itself never does. A running callback of `withLock`, `lead` or `once` is signalled, and keeps its lock for
   * up to 2 s while it stops. So do not await `close` inside such a callback.
   */
  close(): Promise<void> {
    return this.#root.close();
  }

  /** Supports `await using`. */
  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  /**
   * Set after `close` if no node confirmed a release within a second. `failure.until` is the time (ISO 8601) at which
   * the last lease expires.
   */
  get unreleased(): ClientError | undefined {
    return this.#root.unreleased;
  }
}

/**
 * Creates a client for one or more nodes, such as `127.0.0.1:7001,[::1]:7002`. To use gRPC, begin each address with
 * `grpc://`. Throws a `RaftlineError` with BAD_REQUEST if an address is invalid.
 */
export function connect(addresses: string | readonly string[], options: ClientOptions = {}): Client {
  return new Client(addresses, options);
}
