import type { Position } from '../../../src/raft/log.ts';
import { THRESHOLDS } from '../../../src/tuning/thresholds.ts';
import { failure } from '../../../src/wire/errors.ts';
import type { LeaseId } from '../../../src/wire/fields.ts';
import type { RequestOf } from '../../../src/wire/ops.ts';
import { renderOutcome } from '../../../src/wire/rejection-messages.ts';
import { failed, type Outcome } from '../../../src/wire/reply.ts';
import { OBJECT_BYTES } from '../../memory/sizes.ts';
import { ownResponder, type Responder } from '../../ports/requests.ts';
import type { Command, LastRenewal } from '../../state/command-levels.ts';
import { apply } from '../../state/commands.ts';
import { checkLeaseUse } from '../../state/lease-permissions.ts';
import { leaseNotFound } from '../../state/lease-writes.ts';
import { type Lease, loggedRenewalOf } from '../../state/leases.ts';
import { isInFlight, leaderOf, NO_ENTRY } from '../cluster/leadership.ts';
import type { ReplicaContext } from '../context.ts';
import type { Reads } from '../reads/reads.ts';
import type { ClusterTime } from './cluster-time.ts';
import { RenewalAnnouncements } from './renewal-announcements.ts';

/** For this long after a logged renewal, the leader may serve further renewals of that lease from memory. */
const RENEWAL_WINDOW_MS = 20_000;
/** The extra TTL of a logged renewal. It is twice the window, because the next leader's clock may run faster. */
const AHEAD_MS = 2 * RENEWAL_WINDOW_MS;
/** The extra TTL of an entry that only extends the window. This value tells it from a client's renewal. */
const EXTENSION_MS = 3 * RENEWAL_WINDOW_MS;
/** When a lease's next renewal is this late, the leader logs its true deadline ("closes" it, see `Renewals`). */
const MISSED_RENEWAL_MS = 1_000;
/** This many leases may be open however full the memory is. */
const MIN_OPEN_LEASES = 1_024;
/** An entry of a lease that has ended only takes up space, so the open leases are searched for those this rarely. */
const MIN_PRUNING_INTERVAL_MS = 1_000;
const PRUNING_INTERVAL_MS_PER_LEASE = 2;

interface OpenLease {
  /** The lease's `loggedRenewalOf`. If that changes, the lease was closed, or it ended and another one has its id. */
  loggedRenewal: number;
  /** The term whose leader may renew it in memory, and until when on its own clock. */
  readonly term: number;
  windowEndsAt: number;
  /** The cluster time of the last renewal. At a follower, of the last one that it has heard of. */
  renewedAt: number;
  /** When the next renewal counts as missed, in cluster time. */
  closesAt: number;
  /** The last log entry that may change the deadline. Renewals are logged until it is applied. */
  awaited: Position;
}

type RenewCommand = Extract<Command, { op: 'renew' }>;

type Context = Pick<ReplicaContext, 'store' | 'state' | 'clock' | 'memory' | 'ledger'>;

/**
 * Keeps most lease renewals out of the log, where each would cost every node an fsync.
 *
 * The leader *opens* a lease by logging a renewal with `ahead`, which puts the deadline far enough into the future to
 * cover the renewals of a whole window. It serves those like linearizable reads, and notes their time in memory. When a
 * window is about to end, it *extends* it, together with those of other leases. When a renewal is missed, it *closes* the
 * lease: it logs the time of the last one, which brings the deadline back.
 *
 * The deadline in the log is thus never too early, whatever the nodes forget. A new leader does not know the last
 * renewals, but they all came before its election, so it closes the open leases as if they were renewed then. That
 * extends a lease by the time without a leader, and by at most one interval between renewals and `MISSED_RENEWAL_MS`.
 */
export class Renewals {
  readonly announcements: RenewalAnnouncements;
  readonly #context: Context;
  readonly #time: ClusterTime;
  readonly #reads: Pick<Reads, 'confirm'>;
  readonly #open = new Map<LeaseId, OpenLease>();
  /** Leader only: the latest run of consecutive renewals in the log. */
  #run = { term: 0, from: 0, to: 0 };
  /** Leader only: how many leases the entries up to `until` are about to open. */
  #opening = { count: 0, until: NO_ENTRY };
  /** No lease is due to be closed in this term before this cluster time, so until then none is visited. */
  #nextClosing = { term: 0, at: 0 };
  /** Leader only: more leases were due to be closed than one entry takes. */
  #hasClosingBacklog = false;
  /** Leader only: a cluster time just after its election. Every renewal that an earlier leader served came before. */
  #elected = { term: 0, at: 0 };
  /** Leader only: the leases whose window is about to end, each with the login of its last renewal, and since when. */
  readonly #ending = new Map<LeaseId, number | undefined>();
  #endingSince = 0;
  #pruneAt = Number.NEGATIVE_INFINITY;

  constructor(context: Context, time: ClusterTime, reads: Pick<Reads, 'confirm'>) {
    this.#context = context;
    this.#time = time;
    this.#reads = reads;
    this.announcements = new RenewalAnnouncements(context, time, this.#open);
    this.reset();
  }

  /** Rebuilds the set of open leases after a snapshot is loaded. An open lease's deadline is more than its TTL away. */
  reset(): void {
    const { leases, time } = this.#context.store;
    this.#open.clear();
    this.#ending.clear();
    this.#expectClosing(0);
    for (const lease of leases.entries())
      if (loggedRenewalOf(lease) > time)
        this.#open.set(lease.id, {
          loggedRenewal: loggedRenewalOf(lease),
          term: 0,
          windowEndsAt: 0,
          renewedAt: time,
          closesAt: 0,
          awaited: NO_ENTRY,
        });
  }

  get openCount(): number {
    return this.#open.size;
  }

  isOpen(lease: Lease | undefined): boolean {
    return this.#findOpen(lease) !== undefined;
  }

  /** An estimate of the time until a lease expires; minus infinity if there is no such lease. */
  timeLeftMs(id: LeaseId): number {
    const lease = this.#context.store.leases.get(id);
    if (lease === undefined) return Number.NEGATIVE_INFINITY;
    return this.#renewedAt(lease) + lease.ttl * 1_000 - this.#time.now();
  }

  #findOpen(lease: Lease | undefined): OpenLease | undefined {
    if (lease === undefined) return undefined;
    const open = this.#open.get(lease.id);
    return open?.loggedRenewal === loggedRenewalOf(lease) ? open : undefined;
  }

  // ---- The leader ----

  /** Serves a renewal without the log, in place of the entry `index`. Returns false if it has to be logged. */
  renewInMemory(request: RequestOf<'renew'>, responder: Responder, index: number, now: number): boolean {
    const { store, state, clock } = this.#context;
    const { login } = responder;
    if (this.#open.size === 0 || !this.#maySkipLog(request, responder, index)) return false;
    if (store.access.checkPermission(login, request) !== undefined) return false;
    const clockTime = clock.now();
    const renewed: [Lease, OpenLease][] = [];
    for (const id of leasesOf(request)) {
      const lease = store.leases.get(id);
      const open = this.#findOpen(lease);
      if (lease === undefined || open?.term !== state.term || clockTime > open.windowEndsAt) return false;
      if (isInFlight(state, open.awaited) || checkLeaseUse(store, login, id)) return false;
      renewed.push([lease, open]);
    }
    for (const [lease, open] of renewed) {
      open.closesAt = closingTimeOf(lease, open.renewedAt, now);
      this.#expectClosing(open.closesAt);
      open.renewedAt = now;
      this.announcements.add(lease.id);
      // The window must last until the next renewal is due, and until an extension after that one is logged.
      const neededMs = open.closesAt - now + THRESHOLDS.leaseExtensionMs;
      if (open.windowEndsAt - clockTime >= neededMs) continue;
      if (this.#ending.size === 0) this.#endingSince = clockTime;
      this.#ending.set(lease.id, login);
    }
    const outcome = successOf(
      request,
      store.rev,
      renewed.map(([{ ttl }]) => ttl),
    );
    // An entry that the renewal has overtaken may end the lease, or take a permission away.
    const hasOvertaken = !this.#followsOnlyRenewals(index);
    this.#replyIfStillLeader(responder, () => (hasOvertaken ? this.#outcomeNow(request, login) : outcome));
    return true;
  }

  /**
   * Whether a renewal may be answered without a log entry. One in a client session may not, since the session caches
   * its reply in the replicated state. One in a pipeline may not overtake an unapplied entry of any other kind.
   */
  #maySkipLog({ session }: RequestOf<'renew'>, { origin }: Responder, index: number): boolean {
    if (session !== undefined) return false;
    const isOrdered =
      origin.is === 'peer' ? origin.isOrdered : origin.is === 'client' && origin.pipeline !== undefined;
    return !isOrdered || this.#followsOnlyRenewals(index);
  }

  /** Whether all unapplied entries before `index` are renewals. */
  #followsOnlyRenewals(index: number): boolean {
    const { state } = this.#context;
    const { term, from, to } = this.#run;
    const firstUnapplied = state.lastApplied + 1;
    return index === firstUnapplied || (term === state.term && from <= firstUnapplied && to === index - 1);
  }

  /** The outcome that a logged renewal would have in the current state. */
  #outcomeNow(request: RequestOf<'renew'>, login: number | undefined): Outcome {
    const { store } = this.#context;
    const { lease } = request;
    const denial =
      store.access.checkPermission(login, request) ??
      (lease === undefined ? undefined : checkLeaseUse(store, login, lease));
    if (denial !== undefined) return failed(denial);
    const ttls = leasesOf(request).map(id =>
      checkLeaseUse(store, login, id) ? 0 : (store.leases.get(id)?.ttl ?? 0),
    );
    return lease !== undefined && ttls[0] === 0
      ? renderOutcome(leaseNotFound(lease))
      : successOf(request, store.rev, ttls);
  }

  /** A deposed leader must not reply: its successor may have closed the lease before the renewal arrived. */
  #replyIfStillLeader(responder: Responder, outcomeOf: () => Outcome): void {
    const { state } = this.#context;
    const { term } = state;
    const fail = (): void => {
      const message = 'this node lost leadership before it could confirm the renewal; renew again';
      responder.reply(failed(failure('LEADER_LOST', message, { definite: false, leader: leaderOf(state) })));
    };
    this.#reads.confirm(ownResponder({ deadline: responder.deadline, reply: fail }), () =>
      state.term === term ? responder.reply(outcomeOf()) : fail(),
    );
  }

  /** The `ahead` field for a logged renewal, which lets later ones skip the log; undefined if renewals are rare. */
  aheadField(
    request: RequestOf<'renew'>,
    responder: Responder,
    index: number,
    now: number,
  ): { ahead: number } | undefined {
    if (!this.#maySkipLog(request, responder, index)) return undefined;
    if (!isInFlight(this.#context.state, this.#opening.until)) this.#opening.count = 0;
    const ids = leasesOf(request);
    if (this.#open.size + this.#opening.count + this.#countUnopened(ids) > this.#maxOpenCount)
      return undefined;
    // A conditional closing could not tell this renewal from an earlier extension that has set the same deadline.
    if (ids.some(id => this.#open.get(id)?.loggedRenewal === now + AHEAD_MS)) return undefined;
    const isFrequent = (id: LeaseId) => now - this.lastRenewalOf(id) <= RENEWAL_WINDOW_MS;
    return ids.some(isFrequent) ? { ahead: AHEAD_MS } : undefined;
  }

  #countUnopened(ids: readonly LeaseId[]): number {
    return ids.filter(id => !this.#open.has(id)).length;
  }

  /** The open leases use only memory that the data leaves free. Above this count, none is opened or extended. */
  get #maxOpenCount(): number {
    const { memory, ledger } = this.#context;
    const bytes = Math.min(ledger.accounts.renewals.maxBytes, memory.freeBytes / 2);
    return Math.min(THRESHOLDS.openLeases, Math.max(MIN_OPEN_LEASES, bytes / OBJECT_BYTES.openLease));
  }

  /**
   * The entries that extend the windows which are about to end, one for each login. Without them, the next renewal of
   * each lease would need an fsync of its own. Requires `ClusterTime.canPropose`.
   */
  takeDueExtensions(): RenewCommand[] {
    const { store, state, clock } = this.#context;
    const { leaseExtensionMs, leasesPerMessage } = THRESHOLDS;
    const isDue =
      this.#ending.size >= leasesPerMessage || clock.now() - this.#endingSince >= leaseExtensionMs;
    if (this.#ending.size === 0 || !isDue) return [];
    if (this.#open.size > this.#maxOpenCount) this.#ending.clear();
    const leasesByLogin = new Map<number | undefined, LeaseId[]>();
    let count = 0;
    for (const [id, login] of this.#ending) {
      this.#ending.delete(id);
      // An extension must not follow an entry that closes, revokes or replaces the lease.
      const open = this.#findOpen(store.leases.get(id));
      if (open?.term !== state.term || isInFlight(state, open.awaited)) continue;
      const leases = leasesByLogin.get(login);
      if (leases === undefined) leasesByLogin.set(login, [id]);
      else leases.push(id);
      count += 1;
      if (count === leasesPerMessage) break;
    }
    const at = this.#time.now();
    return [...leasesByLogin].map(([by, leases]) => ({
      op: 'renew',
      leases,
      at,
      ahead: EXTENSION_MS,
      ...(by !== undefined && store.access.lastId > 0 && { by }),
    }));
  }

  /** Whether another `time` entry should follow the last one at once. */
  get hasClosingBacklog(): boolean {
    return this.#hasClosingBacklog && this.#time.canPropose;
  }

  /** The next open leases that are due to be closed, each with its last renewal. Requires `ClusterTime.canPropose`. */
  dueRenewals(): LastRenewal[] {
    const { store, state } = this.#context;
    const now = this.#time.now();
    const due: LastRenewal[] = [];
    if (this.#elected.term !== state.term) this.#elected = { term: state.term, at: now };
    if (this.#nextClosing.term === state.term && now < this.#nextClosing.at) return due;
    this.#nextClosing = { term: state.term, at: Number.POSITIVE_INFINITY };
    for (const [id, open] of this.#open) {
      if (due.length === THRESHOLDS.leasesPerMessage) break;
      const isDue = open.term !== state.term || now >= open.closesAt;
      this.#expectClosing(isDue ? 0 : open.closesAt);
      if (isDue && this.#findOpen(store.leases.get(id)) !== undefined) due.push(this.#closingOf(id, open));
      else if (isDue) this.#open.delete(id);
    }
    this.#hasClosingBacklog = due.length === THRESHOLDS.leasesPerMessage;
    return due;
  }

  #expectClosing(at: number): void {
    this.#nextClosing.at = Math.min(this.#nextClosing.at, at);
  }

  /**
   * An unapplied entry may renew or replace the lease, and the closing must not undo that. Nor can it wait until there
   * is no such entry, since requests that will be rejected may never stop. So it is conditional.
   */
  #closingOf(id: LeaseId, open: OpenLease): LastRenewal {
    const { state } = this.#context;
    const { term, loggedRenewal, awaited } = open;
    const renewedAt = term === state.term ? open.renewedAt : this.#elected.at;
    return isInFlight(state, awaited) ? [id, renewedAt, loggedRenewal] : [id, renewedAt];
  }

  /** A reconnected peer may have missed in-memory renewals. Closing all open leases writes them to the log. */
  onPeerConnected(): void {
    for (const open of this.#open.values()) {
      open.windowEndsAt = 0;
      open.closesAt = 0;
    }
    this.#expectClosing(0);
  }

  /** Called for each command that this node logs. */
  onProposed(command: Command, index: number): void {
    const { op } = command;
    if (op !== 'renew' && op !== 'grant' && op !== 'revoke' && op !== 'time') return;
    const { term } = this.#context.state;
    // Renewals go on in memory during an extension, since it only moves the deadline further away.
    const ids = isExtension(command) ? [] : leasesOf(command);
    for (const id of ids) {
      const open = this.#open.get(id);
      if (open !== undefined) open.awaited = { index, term };
    }
    if (command.op !== 'renew') return;
    if (this.#run.term === term && this.#run.to === index - 1) this.#run.to = index;
    else this.#run = { term, from: index, to: index };
    if (command.ahead !== undefined)
      this.#opening = { count: this.#opening.count + this.#countUnopened(ids), until: { index, term } };
  }

  // ---- Every node ----

  /** Applies a logged renewal, and records which leases may now be renewed in memory. */
  apply(term: number, command: RenewCommand): Outcome {
    const { store, state, clock } = this.#context;
    const { ahead } = command;
    if (ahead === undefined) return apply(store, command);
    const before = leasesOf(command).map(id => [id, this.lastRenewalOf(id)] as const);
    const outcome = apply(store, command);
    const { time } = store;
    const loggedRenewal = time + ahead;
    const windowEndsAt = clock.now() - (this.#time.now() - time) + ahead / 2;
    const awaited = { index: state.log.last.index, term: state.term };
    for (const [id, lastRenewal] of before) {
      const lease = store.leases.get(id);
      if (lease === undefined || loggedRenewalOf(lease) !== loggedRenewal) continue; // the command was rejected
      const open = this.#open.get(id);
      if (open !== undefined && isExtension(command)) {
        open.loggedRenewal = loggedRenewal;
        open.windowEndsAt = windowEndsAt;
        continue;
      }
      const closesAt = closingTimeOf(lease, lastRenewal, time);
      const renewedAt = Math.max(time, open?.renewedAt ?? this.announcements.earlyRenewalOf(id) ?? time);
      this.#open.set(id, { loggedRenewal, term, windowEndsAt, renewedAt, closesAt, awaited });
      this.#expectClosing(term === state.term ? closesAt : 0);
    }
    return outcome;
  }

  /** Called when a `time` command is applied. */
  onClosed(renewals: readonly LastRenewal[] = []): void {
    for (const [id, , ifRenewedAt] of renewals)
      if (ifRenewedAt === undefined || ifRenewedAt === this.#open.get(id)?.loggedRenewal)
        this.#open.delete(id);
  }

  /** Forgets the leases that are no longer open. */
  sweep(): void {
    const { store, state, clock, ledger } = this.#context;
    if (state.role !== 'leader') this.#ending.clear();
    ledger.accounts.renewals.set(this.#open.size * OBJECT_BYTES.openLease);
    if (clock.now() < this.#pruneAt) return;
    for (const id of this.#open.keys())
      if (this.#findOpen(store.leases.get(id)) === undefined) this.#open.delete(id);
    this.#pruneAt =
      clock.now() + Math.max(MIN_PRUNING_INTERVAL_MS, this.#open.size * PRUNING_INTERVAL_MS_PER_LEASE);
    this.announcements.prune(this.#time.now() - AHEAD_MS);
  }

  /** When a lease was last renewed, as far as this node knows; minus infinity if there is no such lease. */
  lastRenewalOf(id: LeaseId): number {
    const lease = this.#context.store.leases.get(id);
    return lease === undefined ? Number.NEGATIVE_INFINITY : this.#renewedAt(lease);
  }

  #renewedAt(lease: Lease): number {
    return this.#findOpen(lease)?.renewedAt ?? loggedRenewalOf(lease);
  }
}

function isExtension(command: Command): boolean {
  return command.op === 'renew' && command.ahead === EXTENSION_MS;
}

function successOf({ lease }: RequestOf<'renew'>, rev: number, ttls: readonly number[]): Outcome {
  return lease === undefined ? { ok: true, rev, ttls } : { ok: true, rev, lease, ttl: ttls[0] };
}

/** When a lease's next renewal counts as missed. It is expected after the same interval as between the last two. */
function closingTimeOf({ ttl }: Lease, previous: number, latest: number): number {
  return latest + Math.min(latest - previous + MISSED_RENEWAL_MS, ttl * 1_000);
}

/** The leases that a command names. */
function leasesOf(
  command: Extract<Command, { op: 'renew' | 'grant' | 'revoke' | 'time' }>,
): readonly LeaseId[] {
  if (command.op === 'time') return command.renewed?.map(([id]) => id) ?? [];
  if (command.lease !== undefined) return [command.lease];
  return command.op === 'renew' ? (command.leases ?? []) : [];
}
