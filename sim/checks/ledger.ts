import { encodeEntryLine } from '../../server/disk/record.ts';
import type { Command } from '../../server/state/command-levels.ts';
import type { Entry, Position } from '../../src/raft/log.ts';
import type { LeaseId } from '../../src/wire/fields.ts';
import type { Condition } from '../../src/wire/key-ops.ts';
import type { WriteRequest } from '../../src/wire/ops.ts';
import { type Effect, Model, payloadOf, payloadsOf } from '../model/model.ts';
import type { Expiring } from '../model/sessions.ts';
import { SecretChecker } from './secrets.ts';
import { violated } from './violation.ts';

/** A committed entry: its term, its record checksum, and the current term of the first node to learn of the commit. */
export interface CommittedEntry {
  readonly term: number;
  readonly checksum: string;
  readonly committedInTerm: number;
}

export interface CommittedWrite {
  readonly index: number;
  readonly effect: Effect;
  /** When the write was first known to be committed. */
  readonly at: number;
}

export interface LedgerOptions {
  /** The simulation's drift-free time in microseconds. */
  readonly now: () => number;
  /** The rate of the fastest node clock; 1 means no drift. */
  readonly maxClockRate: number;
}

/** A check that follows the committed commands. */
export interface CommandObserver {
  /** Called before the model applies a command. The function that it returns is called afterwards. */
  onCommand(command: Command, position: Position): ((effect: Effect) => void) | undefined;
}

/** The sequence of committed entries that all nodes must agree on, and the effect of each on the store. */
export class Ledger {
  readonly model = new Model();
  readonly observers: CommandObserver[] = [new SecretChecker(this.model)];
  readonly #options: LedgerOptions;
  readonly #entries: CommittedEntry[] = [];
  /** The terms of committed entries. */
  readonly terms = new Set<number>();
  /** When each entry was first appended to any log, keyed by index and term. */
  readonly #appendedAt = new Map<number, number>();
  /** The effects of each write, by its mark (see `markOf`). A retried session write can have several entries. */
  readonly #writesByMark = new Map<string, CommittedWrite[]>();
  /** The effects of the writes that have no mark, by their payload. */
  readonly #writesByPayload = new Map<string, CommittedWrite[]>();
  /** Writes that were denied for lack of permission. */
  readonly #denied = new Set<string>();
  /** Writes that got a definite error, so they must never commit. */
  readonly #forbidden = new Map<string, string>();
  /** The leases that have ended, when that was committed, and when their expiry was logged if they expired. */
  readonly #endedLeases: { id: LeaseId; lease: Expiring; at: number; expiredAtMs: number | undefined }[] = [];

  constructor(options: LedgerOptions) {
    this.#options = options;
  }

  get lastIndex(): number {
    return this.#entries.length;
  }

  entryAt(index: number): CommittedEntry | undefined {
    return this.#entries[index - 1];
  }

  /** The effect of a write, by its mark; undefined while it is not committed. */
  firstCommitOf(mark: string): CommittedWrite | undefined {
    return this.#writesByMark.get(mark)?.[0];
  }

  /** The effects of all entries of a write. A write in a session may be committed several times. */
  commitsOf(mark: string): readonly CommittedWrite[] {
    return this.#writesByMark.get(mark) ?? [];
  }

  /** The effects of all entries that may belong to a write, matched by its mark, or else by its payload. */
  candidatesFor(write: WriteRequest): readonly CommittedWrite[] {
    const mark = markOf(write);
    if (mark !== undefined) return this.commitsOf(mark);
    return payloadsOf(write).flatMap(payload => this.#writesByPayload.get(payload) ?? []);
  }

  /** Records a definite error: the write must never be committed. */
  forbid(mark: string, code: string): void {
    const committedWrite = this.firstCommitOf(mark);
    if (committedWrite !== undefined) {
      violated(
        'a definite error is never committed',
        `${mark}: ${code}, but it is entry ${committedWrite.index}`,
      );
    }
    this.#forbidden.set(mark, code);
  }

  /** Records that a write was denied. It may be in the log, but must have no effect. */
  deny(mark: string): void {
    this.#denied.add(mark);
    for (const { effect } of this.commitsOf(mark)) checkDenied(mark, effect);
  }

  /**
   * Records that a renewal, sent at `sentAt`, was acknowledged with this TTL. The lease must have existed since then,
   * and must not expire within its TTL.
   */
  promiseLease(id: LeaseId, ttl: unknown, sentAt: number): void {
    const sentAtMs = sentAt / 1_000;
    const ended = this.#endedLeases.filter(end => end.id === id && end.lease.ttl === ttl && end.at >= sentAt);
    const lease = this.model.leases.get(id);
    if (ended.length === 0 && lease !== undefined && lease.ttl === ttl) {
      lease.trulyRenewedAt = Math.max(lease.trulyRenewedAt, sentAtMs);
      return;
    }
    const wasKept = ({ lease, expiredAtMs = Number.POSITIVE_INFINITY }: (typeof ended)[number]) =>
      (expiredAtMs - sentAtMs) * this.#options.maxClockRate >= lease.ttl * 1_000;
    if (lease?.ttl !== ttl && !ended.some(wasKept))
      violated(
        'nothing expires early',
        `lease ${id} was renewed for ${ttl} s, but has ended or never existed`,
      );
  }

  recordAppend({ index, term }: Entry): void {
    this.#appendedAt.set(entryKey(index, term), this.#options.now());
  }

  /** Called when a node learns that an entry is committed. Returns true for the first such node. */
  commit(node: string, nodeTerm: number, entry: Entry): boolean {
    const { index, term } = entry;
    const checksum = encodeEntryLine(entry).slice(0, 8);
    const existing = this.#entries[index - 1];
    if (existing !== undefined) {
      if (existing.term === term && existing.checksum === checksum) return false;
      violated(
        'State Machine Safety (Figure 3)',
        `${node} has committed entry ${index} of term ${term} (${checksum}), others of term ${existing.term} (${existing.checksum})`,
      );
    }
    if (index !== this.lastIndex + 1)
      violated('nothing is skipped', `${node}: ${index} after ${this.lastIndex}`);
    this.#entries.push({ term, checksum, committedInTerm: nodeTerm });
    this.terms.add(term);
    if (isCommand(entry.command)) this.#apply(entry, entry.command);
    return true;
  }

  #apply({ index, term }: Entry, command: Command): void {
    const appendedAtMs = (this.#appendedAt.get(entryKey(index, term)) ?? this.#options.now()) / 1_000;
    // `put` exists only in the next version, as another name for `set`.
    const isPut = (command.op as string) === 'put';
    const leases = [...this.model.leases];
    const checks = this.observers.map(observer => observer.onCommand(command, { index, term }));
    const effect = this.model.apply(isPut ? ({ ...command, op: 'set' } as Command) : command, appendedAtMs);
    for (const check of checks) check?.(effect);
    this.#checkNoEarlyExpiry(appendedAtMs);
    const expiredAtMs = command.op === 'time' ? appendedAtMs : undefined;
    for (const [id, lease] of leases)
      if (!this.model.leases.has(id))
        this.#endedLeases.push({ id, lease, at: this.#options.now(), expiredAtMs });
    if (command.op === 'time' || command.op === 'upgrade' || command.op === 'refused') return;
    if (command.op === 'token-key') return;
    const mark = markOf(command);
    if (mark !== undefined) this.#recordWrite(mark, index, effect, command.session !== undefined);
    else {
      const committedWrite = { index, effect, at: this.#options.now() };
      const payload = payloadOf(command);
      this.#writesByPayload.set(payload, [...(this.#writesByPayload.get(payload) ?? []), committedWrite]);
    }
  }

  /** Checks that no lease or session expired early, whatever the leaders' clocks showed. */
  #checkNoEarlyExpiry(now: number): void {
    for (const { name, ttl, trulyRenewedAt } of this.model.expired) {
      const lifetimeMs = now - trulyRenewedAt;
      if (lifetimeMs * this.#options.maxClockRate >= ttl * 1_000) continue;
      violated('nothing expires early', `${name} of ${ttl} s expired after ${lifetimeMs.toFixed(0)} ms`);
    }
  }

  #recordWrite(mark: string, index: number, effect: Effect, mayRepeat: boolean): void {
    const earlier = this.firstCommitOf(mark);
    if (earlier !== undefined && !mayRepeat) {
      violated('a write is applied once', `${mark} is both entry ${earlier.index} and entry ${index}`);
    }
    const code = this.#forbidden.get(mark);
    if (code !== undefined) {
      violated(
        'a definite error is never committed',
        `${mark} was rejected with ${code}, but is entry ${index}`,
      );
    }
    if (this.#denied.has(mark)) checkDenied(mark, effect);
    const committedWrite = { index, effect, at: this.#options.now() };
    this.#writesByMark.set(mark, [...this.commitsOf(mark), committedWrite]);
  }
}

function checkDenied(mark: string, { reply }: Effect): void {
  if (reply.code !== 'UNAUTHENTICATED')
    violated(
      'a denied write has no effect',
      `${mark} was denied, but its result is ${JSON.stringify(reply)}`,
    );
}

/** Entries that are not commands are no-ops or configurations. */
function isCommand(command: unknown): command is Command {
  const op = (command as { op?: unknown } | null)?.op;
  return typeof op === 'string' && op !== 'configure';
}

export function entryKey(index: number, term: number): number {
  return index * 2 ** 20 + term;
}

interface MarkableWrite {
  readonly op: string;
  readonly session?: number;
  readonly seq?: number;
  readonly if?: readonly Condition[];
}

/** The prefix of keys that never exist. A condition that such a key is absent always holds, so it can identify a write. */
const MARK_PREFIX = 'mark ';

/** A condition that always holds, and identifies a write. */
export function markCondition(mark: string): { readonly key: string; readonly absent: true } {
  return { key: `${MARK_PREFIX}${mark}`, absent: true };
}

/** The unique tag that identifies a write in the log: its session and `seq`, or its `markCondition`. Undefined without either. */
export function markOf({ session, seq, if: conditions }: MarkableWrite): string | undefined {
  if (session !== undefined) return `session ${session} seq ${seq}`;
  for (const { key } of conditions ?? [])
    if (key?.startsWith(MARK_PREFIX)) return key.slice(MARK_PREFIX.length);
  return undefined;
}
