import { type KeyRange, rangeOf } from '../../src/kv/key-range.ts';
import { THRESHOLDS } from '../../src/tuning/thresholds.ts';
import { ERRORS, type Failure, failure } from '../../src/wire/errors.ts';
import { LONG_STRING_LENGTH } from '../../src/wire/json.ts';
import { operationsOf, type SingleWrite, type TxnBranches } from '../../src/wire/key-ops.ts';
import { DEFAULT_SESSION_TTL_SECONDS, LIMITS, MAX_SESSIONS } from '../../src/wire/limits.ts';
import { OPS, type RequestOf, type WriteRequest } from '../../src/wire/ops.ts';
import { type ApplyResult, rejection } from '../../src/wire/rejection.ts';
import { renderOutcome } from '../../src/wire/rejection-messages.ts';
import type { ReplyOf } from '../../src/wire/replies.ts';
import { failed, type Outcome } from '../../src/wire/reply.ts';
import { Access, type AccessRequest, clusterFull, quotaExceeded } from './access.ts';
import { type Command, loginField, type TimeCommand, type UpgradeCommand } from './command-levels.ts';
import { fingerprintOf, type Hash } from './digest.ts';
import { isRangeRemoval, prepareQuotaCheck, removeAll, writeKey } from './key-writes.ts';
import {
  applyLastRenewals,
  authorizeLease,
  deleteLease,
  grant,
  renew,
  revoke,
  type WithLogin,
} from './lease-writes.ts';
import { retainedForm } from './legacy-messages.ts';
import { startNewCluster } from './new-cluster.ts';
import { changePolicy, purge, visitsManyVersions } from './policy-requests.ts';
import type { RetainedResult, Session, WriteResult } from './sessions.ts';
import { Store } from './store.ts';
import { processesValues, rangesIn, transact } from './transaction.ts';
import { rejectionFor, type ValidatedWrite, withoutValues } from './violations.ts';
import { runToCompletion, type Work } from './work.ts';

/**
 * Fields that may differ between a write and its retry. A password hash has a random salt, and the login (see
 * `loginField`) can change.
 */
const NON_PAYLOAD_FIELDS = [
  'session',
  'seq',
  'answered',
  'at',
  'epoch',
  'who',
  'violations',
  'documentViolation',
  'hash',
];
const NON_PAYLOAD_BY_LOGIN_FIELD = {
  by: new Set([...NON_PAYLOAD_FIELDS, 'by']),
  login: new Set([...NON_PAYLOAD_FIELDS, 'login']),
} as const;

/** Whether the leader must timestamp a write, because it starts or extends a lease or a session. */
export function needsTime(write: WriteRequest): boolean {
  if (write.session !== undefined || OPS[write.op].needsTime) return true;
  return write.op === 'txn' ? operationsOf(write).some(mayGrantLease) : mayGrantLease(write);
}

function mayGrantLease(op: { op: string; ttl?: number; window?: number }): boolean {
  return (op.ttl ?? op.window) !== undefined;
}

/**
 * Applies one command. The outcome and the new state depend only on the old state and the command, so replicas that
 * apply the same log stay equal. Only error messages may differ between versions: `renderOutcome` adds them to the
 * reply, and from `FEATURE_LEVEL.errorCodes` on they are never stored in the state.
 */
export function apply(store: Store, command: Command): Outcome {
  if (command.op === 'upgrade') {
    store.raiseFeatureLevel(command.level);
    return { ok: true, rev: store.rev };
  }
  if (mayBeLong(command)) return runToCompletion(applyInSteps(store, command));
  recordTimeAndUser(store, command);
  if (command.op === 'refused') {
    store.accessLog = store.accessLog.withFailedLogins(command.logins, store.rev, store.attribution.date);
    return { ok: true, rev: store.rev };
  }
  if (command.op === 'token-key') {
    store.tokenKey ??= command.key;
    return { ok: true, rev: store.rev };
  }
  const sessionWrite = admitWrite(store, command);
  if (sessionWrite === undefined) return renderOutcome(applyWrite(store, command));
  return 'ok' in sessionWrite ? sessionWrite : retainResult(store, sessionWrite, applyWrite(store, command));
}

/**
 * Applies a long command in steps, on a copy that replaces the store at the end. Reads continue meanwhile, and never
 * see a partial write. Returns undefined for a short command, which the caller passes to `apply`.
 */
export function startLongCommand(store: Store, command: Command): Work<Outcome> | undefined {
  return mayBeLong(command) && isLong(store, command) ? applyOnCopy(store, command) : undefined;
}

function* applyOnCopy(store: Store, command: LongCommand): Work<Outcome> {
  const copy = new Store(store);
  copy.pins = store.pins;
  const outcome = yield* applyInSteps(copy, command);
  store.replaceWith(copy);
  return outcome;
}

/** Changes the store itself, so nothing else may use it between the steps. */
export function* applyInSteps(store: Store, command: LongCommand): Work<Outcome> {
  recordTimeAndUser(store, command);
  if (command.op === 'time') {
    if (store.isUnstarted) startNewCluster(store, (store.epoch ?? 0) + store.time);
    const outcome = yield* expireLeasesAndSessions(store, command.most);
    applyLastRenewals(store, command.renewed ?? []);
    return outcome;
  }
  const sessionWrite = admitWrite(store, command);
  if (sessionWrite === undefined) return renderOutcome(yield* applyLongWrite(store, command));
  return 'ok' in sessionWrite
    ? sessionWrite
    : retainResult(store, sessionWrite, yield* applyLongWrite(store, command));
}

function recordTimeAndUser(store: Store, command: Exclude<Command, UpgradeCommand>): void {
  const { at } = command;
  if (at !== undefined) {
    store.advanceTime(at);
    if (command.epoch !== undefined) store.epoch = command.epoch;
  }
  const isInternal = command.op === 'time' || command.op === 'refused' || command.op === 'token-key';
  if (isInternal) store.setAttribution(undefined, undefined);
  else
    store.setAttribution(loginOf(command), command.who, (command as { readonly message?: string }).message);
}

/** Commands that may change any number of keys or kept versions. */
const LONG_OPS = ['remove', 'txn', 'revoke', 'time', 'set-policy', 'remove-policy', 'purge'] as const;
export type LongCommand = Extract<Command, { op: (typeof LONG_OPS)[number] }>;

export function mayBeLong(command: Command): command is LongCommand {
  const { op } = command;
  if (op === 'set') return false;
  return op === 'remove' ? isRangeRemoval(command) : LONG_OPS.some(longOp => longOp === op);
}

function isLong(store: Store, command: LongCommand): boolean {
  const { longCommandItems } = THRESHOLDS;
  const { leases, sessions } = store;
  switch (command.op) {
    case 'remove':
      return store.count(rangeOf(command)) >= longCommandItems;
    case 'txn':
      return processesValues(command) || touchesManyKeys(store, command);
    case 'revoke':
      return (leases.get(command.lease)?.keys ?? 0) >= longCommandItems;
    case 'set-policy':
    case 'remove-policy':
    case 'purge':
      return visitsManyVersions(store, command, longCommandItems);
    case 'time': {
      const due = leases.due(command.at, Math.min(longCommandItems, command.most ?? longCommandItems));
      const keys = due.reduce((sum: number, id) => sum + 1 + (leases.get(id)?.keys ?? 0), 0);
      return keys >= longCommandItems || sessions.hasManyDue(command.at, longCommandItems);
    }
  }
}

/** Whether the operations and conditions of a transaction remove or read many keys. */
function touchesManyKeys(store: Store, txn: TxnBranches): boolean {
  // Assume that many operations touch many keys: a range may cover keys that the transaction has yet to create.
  if (operationsOf(txn).length > 2 * LIMITS.operations) return true;
  let keysLeft = THRESHOLDS.longCommandItems;
  for (const range of [...rangesIn(txn), ...removalsIn(txn)]) {
    keysLeft -= store.count(range);
    if (keysLeft <= 0) return true;
  }
  return false;
}

function removalsIn(txn: TxnBranches): KeyRange[] {
  return operationsOf(txn).flatMap(op => (op.op === 'remove' && isRangeRemoval(op) ? [rangeOf(op)] : []));
}

function loginOf(command: WriteCommand): number | undefined {
  return command.op === 'add' ? command.login : command.by;
}

/** A write as it appears in the log. */
type WriteCommand = Extract<Command, WriteRequest>;

/** A write in a session that has not been applied before. */
interface SessionWrite {
  readonly session: Session;
  readonly seq: number;
  readonly command: WriteCommand;
}

/**
 * Authorises and deduplicates a write (thesis §6.3). A retry gets the retained outcome. If that has been dropped, the
 * write is rejected, since it may have been applied. Returns undefined for a permitted write without a session.
 *
 * Permissions are checked as of this log entry, whichever node received the request.
 */
function admitWrite(store: Store, command: WriteCommand): SessionWrite | Outcome | undefined {
  const { session: id, seq, answered = 0 } = command;
  const { sessions, access } = store;
  const denial = access.isOn ? authorizeWrite(store, command) : undefined;
  if (denial?.code === 'UNAUTHENTICATED' || id === undefined || seq === undefined)
    return denial && failed(denial);
  const existing = sessions.get(id);
  if (existing === undefined || !access.mayUse(loginOf(command), existing.user)) {
    const message = `session ${id} has expired or never existed, so the write was not applied; open a new session`;
    return failed(failure('SESSION_EXPIRED', message));
  }
  const session = sessions.dropResultsThrough(existing, answered);
  const retainedResult = session.resultOf(seq);
  if (retainedResult !== undefined) {
    sessions.touch(session, store.time);
    return isSameWrite(store, command, retainedResult)
      ? renderOutcome(retainedResult.outcome)
      : seqReused(id, seq);
  }
  if (seq <= session.floor) {
    sessions.touch(session, store.time);
    const message = `session ${id} no longer retains the result of seq ${seq}, so this attempt was not applied`;
    const hint = 'an earlier one may have been, so read before retrying with a new seq';
    return failed(failure('SESSION_EXPIRED', `${message}; ${hint}`));
  }
  return denial === undefined ? { session, seq, command } : failed(denial);
}

/**
 * The outcome of a write that would not be executed: a denial, or what its session replies to a retry. The store is not
 * changed.
 */
export function outcomeWithoutApplying(store: Store, command: Command): Outcome | undefined {
  const admitted = admitWrite(new Store(store), command as WriteCommand);
  return admitted !== undefined && 'ok' in admitted ? admitted : undefined;
}

/** Whether a session retains the result of this write, and the write was logged with all its values. */
export function isRetryOfCompleteWrite(store: Store, command: Command): boolean {
  const write = command as WriteCommand;
  const retained = store.sessions.get(write.session ?? 0)?.resultOf(write.seq ?? 0);
  return retained !== undefined && hasFingerprint(store, write, retained);
}

function authorizeWrite(store: Store, command: WriteCommand): Failure | undefined {
  const login = loginOf(command);
  const denial = store.access.checkPermission(login, command, store);
  if (denial !== undefined || command.op !== 'txn') return denial ?? authorizeLease(store, command, login);
  for (const ops of [command.then, command.else ?? []]) {
    for (const [index, op] of ops.entries()) {
      for (const operation of op.op === 'txn' ? operationsOf(op) : [op]) {
        const leaseFailure = authorizeLease(store, operation, login);
        if (leaseFailure !== undefined) return { ...leaseFailure, index };
      }
    }
  }
  return undefined;
}

/** Retains a write's result in its session, where the state hash covers it, and returns the reply. */
function retainResult(store: Store, { session, seq, command }: SessionWrite, applied: ApplyResult): Outcome {
  const { sessions, time, level } = store;
  // A temporary error is not retained: the write was not applied, and may succeed when it is retried.
  if (!applied.ok && ERRORS[applied.code].retry) {
    sessions.touch(session, time);
    return renderOutcome(applied);
  }
  const retained = applied.ok ? applied : retainedForm(applied, level);
  sessions.retainResult(session, seq, resultOf(store, command, retained), time, level);
  return renderOutcome(retained);
}

/**
 * Pairs an outcome with a fingerprint of its write, which tells a retry from a different write with the same `seq`.
 * Clients usually acknowledge a result before the fingerprint is needed, so it is computed lazily. That keeps the write
 * in memory, so a large write is fingerprinted at once.
 */
function resultOf(store: Store, command: WriteCommand, outcome: WriteResult['outcome']): WriteResult {
  const { usesFastHash } = store;
  const fingerprint = () => payloadHashOf(command, usesFastHash);
  return { fingerprint: isSmall(command) ? fingerprint : fingerprint(), outcome };
}

/** Whether a write is small. Only `set`, `add` and `remove` are frequent enough to check; the rest count as large. */
function isSmall(command: WriteCommand): boolean {
  if (command.op !== 'set' && command.op !== 'add' && command.op !== 'remove') return false;
  if (command.op === 'set' && command.value.length >= LONG_STRING_LENGTH) return false;
  if (command.if === undefined) return true;
  return command.if.length === 1 && (command.if[0]?.value?.length ?? 0) < LONG_STRING_LENGTH;
}

function payloadHashOf(command: WriteCommand, useFastHash: boolean): Hash {
  // The leader may withhold other values of a retry, so the fingerprint of such a write covers no value.
  const payload = command.withheld ? { ...command, ...withoutValues(command, () => true) } : command;
  return fingerprintOf(payload, NON_PAYLOAD_BY_LOGIN_FIELD[loginField(command.op)], useFastHash);
}

function isSameWrite(store: Store, command: WriteCommand, retained: RetainedResult): boolean {
  return (
    hasFingerprint(store, command, retained) ||
    hasFingerprint(store, { ...command, withheld: true }, retained)
  );
}

/** Tries both hash algorithms, since the feature level may have risen between a write and its retry. */
function hasFingerprint(store: Store, command: WriteCommand, { fingerprint }: RetainedResult): boolean {
  return [store.usesFastHash, false].some(useFastHash => {
    const { high, low } = payloadHashOf(command, useFastHash);
    return high === fingerprint.high && low === fingerprint.low;
  });
}

function seqReused(session: number, seq: number): Outcome {
  const message = `seq ${seq} of session ${session} was already used for a different write; give each write its own seq`;
  return failed(failure('BAD_REQUEST', message, { field: 'seq' }));
}

function applyWrite(
  store: Store,
  command: Exclude<WriteCommand, LongCommand> | RequestOf<'remove'>,
): ApplyResult {
  switch (command.op) {
    case 'grant':
      return grant(store, command);
    case 'renew':
      return renew(store, command);
    case 'session':
      return openSession(store, command);
    case 'compact':
      return compact(store, command);
    case 'note-backup':
      store.lastBackupAt = store.attribution.date;
      return { ok: true, rev: store.rev };
    case 'set-user':
    case 'remove-user':
    case 'set-role':
    case 'remove-role':
    case 'access':
      return applyAccessChange(store, command);
    default:
      return applyKeyWrite(store, command);
  }
}

/** The outcome must not depend on how much history this node retains, since that differs between nodes. */
function compact(store: Store, { rev }: RequestOf<'compact'>): ApplyResult {
  if (rev > store.rev) return rejection('FUTURE_REV', 'futureRevision', { rev, latest: store.rev }, { rev });
  store.history.compactThrough(rev);
  store.deletions.forgetThrough(rev);
  return { ok: true, rev: store.rev };
}

/** Applies a write to one key in a revision of its own, unless it exceeds a quota. */
function applyKeyWrite(store: Store, command: SingleWrite & WriteCommand & ValidatedWrite): ApplyResult {
  if (command.documentViolation !== undefined) return rejectionFor(command.documentViolation);
  const login = loginOf(command);
  const { lastId } = store.leases;
  const checkQuota = prepareQuotaCheck(store, login);
  const outcome = writeKey(store, command, login, command.violations);
  const quotaRejection = checkQuota?.();
  if (quotaRejection !== undefined) {
    store.rollback();
    store.leases.rollBackTo(lastId);
    return quotaRejection;
  }
  if (store.hasChanged) store.commit();
  store.leases.deleteVacated();
  return outcome;
}

function applyAccessChange(store: Store, command: AccessRequest & WithLogin): ApplyResult {
  const { permissionsRev } = store;
  if ('seen' in command && command.seen !== undefined && command.seen < permissionsRev) {
    return rejection('CONFLICT', 'accessChanged', { seen: command.seen }, { rev: permissionsRev });
  }
  const next = store.access.withChange(command, command.by);
  if (!(next instanceof Access)) return next;
  store.access = next;
  // A permission change gets its own revision, and takes effect at that revision.
  const rev = store.commit();
  store.accessLog = store.accessLog.withAccessChange(command, rev, store.attribution);
  if (command.op !== 'set-user') return { ok: true, rev };
  return { ok: true, rev, password: next.user(command.user)?.hash !== '' };
}

function* applyLongWrite(store: Store, command: Exclude<LongCommand, TimeCommand>): Work<ApplyResult> {
  if (command.op === 'revoke') return yield* revoke(store, command);
  if (command.op === 'purge') return yield* purge(store, command);
  if (command.op === 'set-policy' || command.op === 'remove-policy')
    return yield* changePolicy(store, command);
  const { documentViolation }: ValidatedWrite = command;
  if (documentViolation !== undefined) return rejectionFor(documentViolation);
  const outcome = yield* command.op === 'txn' ? transact(store, command) : removeAll(store, command);
  // A transaction has already committed or rolled back, so this commits only other writes.
  if (store.hasChanged) yield* store.commitInSteps();
  while (!store.leases.deleteVacated(THRESHOLDS.removalsPerStep)) yield;
  return outcome;
}

function openSession(
  store: Store,
  command: RequestOf<'session'> & WithLogin,
): ApplyResult<ReplyOf<'session'>> {
  const { ttl = DEFAULT_SESSION_TTL_SECONDS, by } = command;
  if (store.sessions.size >= MAX_SESSIONS) return clusterFull('sessions', MAX_SESSIONS);
  const user = store.access.idOf(by);
  const { max: maxSessions = Number.POSITIVE_INFINITY } = store.access.limitsOf(by)?.sessions ?? {};
  if (store.quotaUsage.forUser(user).sessions >= maxSessions)
    return quotaExceeded(store.access, by, 'sessions');
  const { id } = store.sessions.open(ttl, store.time, user);
  return { ok: true, rev: store.rev, session: id, ttl };
}

/**
 * Expires leases and sessions. Only a `time` command does this, so they expire at the same index on every node. Once
 * `maxExpiries` leases and keys are deleted, any remaining leases and all sessions wait for the next `time` command, so
 * that client writes can run in between.
 */
function* expireLeasesAndSessions(store: Store, maxExpiries = Number.POSITIVE_INFINITY): Work<Outcome> {
  for (let expiriesLeft = maxExpiries; ;) {
    const due = store.leases.due(store.time, THRESHOLDS.removalsPerStep);
    for (const id of due) {
      if (expiriesLeft <= 0) return { ok: true, rev: store.rev };
      expiriesLeft -= 1 + (store.leases.get(id)?.keys ?? 0);
      yield* deleteLease(store, id);
    }
    if (due.length < THRESHOLDS.removalsPerStep) break;
    yield;
  }
  yield* store.sessions.expire(store.time);
  return { ok: true, rev: store.rev };
}
