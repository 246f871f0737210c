import { ERRORS, type Failure, failure } from '../wire/errors.ts';
import { type Branches, operationsOf } from '../wire/key-ops.ts';
import { LIMITS } from '../wire/limits.ts';
import { type ChangeRequest, type KeyChange, OPS, type RequestOf } from '../wire/ops.ts';
import { type Applied, rejection } from '../wire/rejection.ts';
import { render } from '../wire/rejection-messages.ts';
import { failed, type Outcome } from '../wire/reply.ts';
import { LONG_TEXT } from '../wire/text.ts';
import { Access, type AccessRequest, clusterFull, quotaExceeded } from './access.ts';
import {
  type Command,
  loginField,
  type RefusedCommand,
  type TimeCommand,
  type UpgradeCommand,
} from './command-levels.ts';
import { fingerprintOf, type Hash } from './digest.ts';
import { add, excessOf, remove, removeAll, removesMany, set } from './key-changes.ts';
import { type KeyRange, rangeOf } from './key-range.ts';
import { endLease, foreignLease, grant, renew, revoke } from './lease-changes.ts';
import { retainedForm } from './legacy-messages.ts';
import type { RememberedResult, Result, Session } from './sessions.ts';
import type { Work } from './store.ts';
import { Store } from './store.ts';
import { processesValues, rangesIn, transact } from './transaction.ts';
import { finish } from './work.ts';

/**
 * Fields that are ignored when a repeated change is compared with the first one. They do not say what the change does. The
 * hash of a password differs each time, because its salt is random. So does the login (see `loginField`).
 */
const NOT_PAYLOAD = ['session', 'seq', 'answered', 'at', 'epoch', 'who', 'hash'];
const NOT_PAYLOAD_WITH = {
  by: new Set([...NOT_PAYLOAD, 'by']),
  login: new Set([...NOT_PAYLOAD, 'login']),
} as const;
/** The default `ttl` of a session: the seconds that it lasts after its last use. */
const SESSION_TTL = 3_600;
/** The most sessions at a time. It is fixed for the same reason as the most leases (see `lease-changes.ts`). */
const MOST_SESSIONS = 100_000;
/** Leases that one step ends. */
const STRIDE = 256;
/**
 * A command that removes this many keys, leases or sessions runs in steps, so that other requests need not wait for
 * it.
 */
const MANY = 2_048;

/** Whether the leader adds the time to a change in the log. The lease or session of the change lasts from that time on. */
export function needsTime(change: ChangeRequest): boolean {
  if (change.session !== undefined || OPS[change.op].needsTime) return true;
  return change.op === 'txn' ? operationsOf(change).some(mayGrant) : mayGrant(change);
}

/** Whether an operation on keys grants a lease, if its key is absent. */
function mayGrant(op: { readonly op: string; readonly ttl?: number }): boolean {
  return op.op === 'add' && op.ttl !== undefined;
}

/**
 * Carries out one command. The outcome and the store afterwards are functions of the store before and the command
 * alone, so replicas that apply the same commands in the same order stay equal. The exception is the message of an
 * error: `render` adds it on the way out, and the state never contains it.
 */
export function apply(store: Store, command: Command): Outcome {
  if (command.op === 'upgrade') {
    store.raise(command.level);
    return { ok: true, rev: store.rev };
  }
  if (mayBeLong(command)) return finish(applyInSteps(store, command));
  begin(store, command);
  if (command.op === 'refused') {
    store.accessLog = store.accessLog.refused(command.logins, store.rev, store.attribution.date);
    return { ok: true, rev: store.rev };
  }
  const attempt = attemptOf(store, command);
  if (attempt === undefined) return render(change(store, command));
  return 'ok' in attempt ? attempt : remember(store, attempt, change(store, command));
}

/**
 * Carries out a command that takes long, step by step, on a copy of the store. The store changes when all steps are
 * done, so reads go on meanwhile and never see a part of the change. Undefined for a command that is short: use `apply`.
 */
export function applySlowly(store: Store, command: Command): Work<Outcome> | undefined {
  return mayBeLong(command) && isLong(store, command) ? applyOnCopy(store, command) : undefined;
}

function* applyOnCopy(store: Store, command: LongCommand): Work<Outcome> {
  const copy = new Store(store);
  const outcome = yield* applyInSteps(copy, command);
  store.become(copy);
  return outcome;
}

function* applyInSteps(store: Store, command: LongCommand): Work<Outcome> {
  begin(store, command);
  if (command.op === 'time') return yield* endWhatIsDue(store, command.most);
  const attempt = attemptOf(store, command);
  if (attempt === undefined) return render(yield* longChange(store, command));
  return 'ok' in attempt ? attempt : remember(store, attempt, yield* longChange(store, command));
}

/** Notes the time and the user of a command, before it is carried out. */
function begin(store: Store, command: Exclude<Command, UpgradeCommand>): void {
  const { at } = command;
  if (at !== undefined) {
    store.advance(at);
    if (command.epoch !== undefined) store.epoch = command.epoch;
  }
  const isOwn = command.op === 'time' || command.op === 'refused';
  if (isOwn) store.attribute(undefined, undefined);
  else store.attribute(loginOf(command), command.who);
}

/** Commands that may change any number of keys. */
type LongCommand = Extract<Command, { op: 'remove' | 'txn' | 'revoke' | 'time' }>;

function mayBeLong(command: Command): command is LongCommand {
  const { op } = command;
  return op === 'txn' || op === 'revoke' || op === 'time' || (op === 'remove' && removesMany(command));
}

function isLong(store: Store, command: LongCommand): boolean {
  const { leases, sessions } = store;
  switch (command.op) {
    case 'remove':
      return store.countUpTo(rangeOf(command), MANY) === MANY;
    case 'txn':
      return processesValues(command) || concernsMany(store, command);
    case 'revoke':
      return (leases.get(command.lease)?.keys ?? 0) >= MANY;
    case 'time': {
      const due = leases.due(command.at, Math.min(MANY, command.most ?? MANY));
      const keys = due.reduce((sum: number, id) => sum + 1 + (leases.get(id)?.keys ?? 0), 0);
      return keys >= MANY || sessions.hasManyDue(command.at, MANY);
    }
  }
}

/** Whether the operations and conditions of a transaction remove or read many keys. */
function concernsMany(store: Store, txn: Branches): boolean {
  // The ranges may also cover the keys that the transaction creates, which the store cannot count yet.
  if (operationsOf(txn).length > 2 * LIMITS.operations) return true;
  let left = MANY;
  for (const range of [...rangesIn(txn), ...removalsIn(txn)]) {
    left -= store.countUpTo(range, left);
    if (left === 0) return true;
  }
  return false;
}

function removalsIn(txn: Branches): KeyRange[] {
  return operationsOf(txn).flatMap(op => (op.op === 'remove' && removesMany(op) ? [rangeOf(op)] : []));
}

/** The login of the user who asked for a change, if there was one. */
interface By {
  readonly by?: number;
}

function loginOf(command: Change): number | undefined {
  return command.op === 'add' ? command.login : command.by;
}

/** A change as the log has it. */
type Change = Extract<Command, ChangeRequest>;

/** A change under a session that is to be carried out now. */
interface Attempt {
  readonly session: Session;
  readonly seq: number;
  readonly command: Change;
}

/**
 * A change of a session is applied once (thesis §6.3). The session remembers the outcome, and a change that is sent
 * again gets the same answer. If the outcome is no longer remembered, the change is refused, since it may have been
 * applied. Undefined for a change without a session.
 *
 * Here the rights are checked as well: as they are at this entry of the log, whatever node took the request.
 */
function attemptOf(store: Store, command: Change): Attempt | Outcome | undefined {
  const { session: id, seq, answered = 0 } = command;
  const { sessions, access } = store;
  const refusal = access.isOn ? refusalOf(store, command) : undefined;
  if (refusal?.code === 'UNAUTHENTICATED' || id === undefined || seq === undefined)
    return refusal && failed(refusal);
  const found = sessions.get(id);
  if (found === undefined || !access.mayUse(loginOf(command), found.user)) {
    const words = `session ${id} has expired or never existed, and the change was not applied; open another with op session`;
    return failed(failure('SESSION_EXPIRED', words));
  }
  const session = sessions.forgetThrough(found, answered);
  const known = session.resultOf(seq);
  if (known !== undefined) {
    sessions.use(session, store.time);
    return isRepeated(store, command, known) ? render(known.outcome) : otherPayload(id, seq);
  }
  if (seq <= session.floor) {
    sessions.use(session, store.time);
    const words = `session ${id} no longer remembers the result of ${seq}, and the change was not applied (again)`;
    return failed(failure('SESSION_EXPIRED', `${words}; read before you repeat it under a new seq`));
  }
  return refusal === undefined ? { session, seq, command } : failed(refusal);
}

/** The error if the user has no right to a change. */
function refusalOf(store: Store, command: Change): Failure | undefined {
  const login = loginOf(command);
  const refusal = store.access.refusal(login, command);
  if (refusal !== undefined || command.op !== 'txn') return refusal ?? foreignLease(store, command, login);
  for (const ops of [command.then, command.else ?? []]) {
    for (const [index, op] of ops.entries()) {
      for (const part of op.op === 'txn' ? operationsOf(op) : [op]) {
        const foreign = foreignLease(store, part, login);
        if (foreign !== undefined) return { ...foreign, index };
      }
    }
  }
  return undefined;
}

/** Retains the result of a write in its session, and returns the reply. From then on the state hash covers the result. */
function remember(store: Store, { session, seq, command }: Attempt, applied: Applied): Outcome {
  const { sessions, time, level } = store;
  // A temporary error is not retained: the write was not applied, and may succeed when it is retried.
  if (!applied.ok && ERRORS[applied.code].retry) {
    sessions.use(session, time);
    return render(applied);
  }
  const retained = applied.ok ? applied : retainedForm(applied, level);
  sessions.remember(session, seq, resultOf(store, command, retained), time, level);
  return render(retained);
}

/**
 * The result to remember. Mostly the client confirms it soon, and its fingerprint is never needed. So that is computed later,
 * unless the change would take much memory until then. The store has just hashed a long value, and `hashOfText` still knows it.
 */
function resultOf({ hasQuickHashes }: Store, command: Change, outcome: Result['outcome']): Result {
  const fingerprint = () => payloadHashOf(command, hasQuickHashes);
  return { fingerprint: isSmall(command) ? fingerprint : fingerprint(), outcome };
}

/** Whether a change takes little memory. Only the changes of keys are frequent, so all others count as large. */
function isSmall(command: Change): boolean {
  if (command.op !== 'set' && command.op !== 'add' && command.op !== 'remove') return false;
  if (command.op === 'set' && command.value.length >= LONG_TEXT) return false;
  return command.if === undefined || command.if.every(({ value = '' }) => value.length < LONG_TEXT);
}

/** The fingerprint of what a change does. */
function payloadHashOf(command: Change, isQuick: boolean): Hash {
  return fingerprintOf(command, NOT_PAYLOAD_WITH[loginField(command.op)], isQuick);
}

/** Whether a change is the one of a remembered result. The level of the cluster may have risen since that one. */
function isRepeated({ hasQuickHashes }: Store, command: Change, { fingerprint }: RememberedResult): boolean {
  return [hasQuickHashes, false].some(isQuick => {
    const { high, low } = payloadHashOf(command, isQuick);
    return high === fingerprint.high && low === fingerprint.low;
  });
}

function otherPayload(session: number, seq: number): Outcome {
  const words = `${seq} of session ${session} was used for another change; give each change its own seq`;
  return failed(failure('BAD_REQUEST', words, { field: 'seq' }));
}

function change(
  store: Store,
  command: Exclude<Command, LongCommand | UpgradeCommand | RefusedCommand> | KeyChange,
): Applied {
  switch (command.op) {
    case 'set':
    case 'add':
    case 'remove': {
      const login = loginOf(command);
      const { last } = store.leases;
      const excess = excessOf(store, login);
      const outcome = keyChange(store, command, login);
      const over = excess?.();
      if (over !== undefined) {
        store.rollback();
        store.leases.takeBack(last);
        return over;
      }
      if (store.hasChanged) store.commit();
      return outcome;
    }
    case 'grant':
      return grant(store, command);
    case 'renew':
      return renew(store, command);
    case 'session':
      return openSession(store, command);
    case 'compact':
      return compact(store, command);
    case 'note-backup':
      store.noteBackup();
      return { ok: true, rev: store.rev };
    case 'set-user':
    case 'remove-user':
    case 'set-role':
    case 'remove-role':
    case 'access':
      return changeAccess(store, command);
  }
}

/** The outcome does not depend on the history, since nodes may keep different amounts. */
function compact(store: Store, { rev }: RequestOf<'compact'>): Applied {
  if (rev > store.rev) return rejection('FUTURE_REV', 'futureRevision', { rev, latest: store.rev }, { rev });
  store.history.forget(rev);
  return { ok: true, rev: store.rev };
}

function keyChange(store: Store, command: KeyChange | RequestOf<'add'>, login: number | undefined): Applied {
  switch (command.op) {
    case 'set':
      return set(store, command, login);
    case 'add':
      return add(store, command, login);
    case 'remove':
      return remove(store, command);
  }
}

function changeAccess(store: Store, command: AccessRequest & By): Applied {
  const { rightsRev } = store;
  if ('seen' in command && command.seen !== undefined && command.seen < rightsRev) {
    return rejection('CONFLICT', 'accessChanged', { seen: command.seen }, { rev: rightsRev });
  }
  const next = store.access.changed(command, command.by);
  if (!(next instanceof Access)) return next;
  store.access = next;
  // The change has its own revision. The new rights are valid from that revision on.
  const rev = store.commit();
  store.accessLog = store.accessLog.changed(command, rev, store.attribution);
  if (command.op !== 'set-user') return { ok: true, rev };
  return { ok: true, rev, password: next.user(command.user)?.hash !== '' };
}

function* longChange(store: Store, command: Exclude<LongCommand, TimeCommand>): Work<Applied> {
  switch (command.op) {
    case 'remove': {
      const outcome = yield* removeAll(store, command);
      if (store.hasChanged) store.commit();
      return outcome;
    }
    case 'txn':
      return yield* transact(store, command);
    case 'revoke':
      return yield* revoke(store, command);
  }
}

function openSession(store: Store, { ttl = SESSION_TTL, by }: RequestOf<'session'> & By): Applied {
  if (store.sessions.size >= MOST_SESSIONS) return clusterFull('sessions', MOST_SESSIONS);
  const user = store.access.idOf(by);
  const { most = Number.POSITIVE_INFINITY } = store.access.limitsOf(by)?.sessions ?? {};
  if (store.holdings.of(user).sessions >= most) return quotaExceeded(store.access, by, 'sessions');
  const { id } = store.sessions.open(ttl, store.time, user);
  return { ok: true, rev: store.rev, session: id, ttl };
}

/**
 * Ends leases and sessions whose time is up. Only a `time` command does so, and so they end at the same index on
 * every node. Leases beyond `most`, and all sessions then, wait for the next such command: changes of clients can come
 * between the two.
 */
function* endWhatIsDue(store: Store, most = Number.POSITIVE_INFINITY): Work<Outcome> {
  for (let left = most; ; ) {
    const due = store.leases.due(store.time, STRIDE);
    for (const id of due) {
      if (left <= 0) return { ok: true, rev: store.rev };
      left -= 1 + (store.leases.get(id)?.keys ?? 0);
      yield* endLease(store, id);
    }
    if (due.length < STRIDE) break;
    yield;
  }
  yield* store.sessions.end(store.time);
  return { ok: true, rev: store.rev };
}
