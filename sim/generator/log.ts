import { isInDocument } from '../../config/schema/document-validation.ts';
import { findViolations } from '../../config/schema/write-validation.ts';
import { neverStored } from '../../server/replica/writes/withheld-values.ts';
import {
  type Command,
  type LastRenewal,
  loginField,
  MAX_FEATURE_LEVEL,
  requiredFeatureLevel,
} from '../../server/state/command-levels.ts';
import { needsTime } from '../../server/state/commands.ts';
import { type Findings, withoutValues } from '../../server/state/violations.ts';
import { runToCompletion } from '../../server/state/work.ts';
import { FEATURE_LEVEL } from '../../src/wire/feature-levels.ts';
import type { LeaseId } from '../../src/wire/fields.ts';
import type { WriteRequest } from '../../src/wire/ops.ts';
import type { Rng } from '../core/rng.ts';
import type { Login } from '../model/accounts.ts';
import type { Model } from '../model/model.ts';
import { listOf, sometimes, weighted } from './key-operations.ts';
import { type GeneratorOptions, RequestGenerator } from './requests.ts';

export interface LogOptions extends GeneratorOptions {
  /** The feature level to which the log upgrades, step by step. */
  readonly level: number;
}

const EPOCH_MS = Date.UTC(2026, 0, 1);
const MAX_RETRYABLE_WRITES = 16;
const KEY_WRITES = ['set', 'add', 'remove', 'txn'];

/**
 * Generates the commands of a log without a cluster: the writes of clients, with their retries, and everything that a
 * leader adds. The caller applies each command to the model before it asks for the next.
 */
export class LogGenerator {
  readonly requests: RequestGenerator;
  readonly #rng: Rng;
  readonly #model: Model;
  readonly #targetLevel: number;
  readonly #retryable: { readonly write: WriteRequest; readonly login: Login }[] = [];
  readonly #lastSeq = new Map<number, number>();

  constructor(rng: Rng, model: Model, options: LogOptions) {
    this.requests = new RequestGenerator(rng, model, options);
    this.#rng = rng;
    this.#model = model;
    this.#targetLevel = Math.min(options.level, MAX_FEATURE_LEVEL);
  }

  next(): Command {
    const rng = this.#rng;
    const { level } = this.#model;
    if (level < this.#targetLevel && rng.chance(0.1))
      return { op: 'upgrade', level: rng.between(Math.max(2, level), this.#targetLevel), version: '1.0.0' };
    const command = weighted<Command>(rng, [
      [80, () => this.#write()],
      [this.#retryable.length > 0 ? 8 : 0, () => this.#retry()],
      [8, () => this.#timeEntry()],
      [0.5, () => this.#rejectedLogins()],
      [0.5, () => ({ op: 'token-key', key: `key-${rng.below(1_000)}`, ...this.#timestamp() })],
    ]);
    return requiredFeatureLevel(command) <= level ? command : this.next();
  }

  #write(): Command {
    const rng = this.#rng;
    const write = this.requests.write();
    const login = this.requests.login(write);
    const mayHaveTicket = (write.op === 'txn' || write.op === 'remove') && this.#model.level >= 8;
    if (mayHaveTicket && rng.chance(0.2))
      return { ...this.#asCommand(write, login), ticket: 'n2 1' } as Command;
    if (write.op === 'renew' && rng.chance(0.3))
      return { ...this.#asCommand(write, login), ahead: rng.pick([500, 40_000]) } as Command;
    if (rng.chance(0.6)) return this.#asCommand(write, login);
    const user = this.#model.accounts.userOf(login)?.id;
    const usableSessions = [...this.#model.sessions].filter(
      ([, { owner }]) => owner === user || rng.chance(0.1),
    );
    if (usableSessions.length === 0 && rng.chance(0.9))
      return this.#asCommand({ op: 'session', ttl: 10 }, login);
    const session = usableSessions.length === 0 ? rng.between(1, 20) : rng.pick(usableSessions)[0];
    // Some sequence numbers are skipped and arrive late, and some are reused.
    const last = this.#lastSeq.get(session) ?? 0;
    const seq = Math.max(1, last + rng.pick([1, 1, 1, 1, 1, 1, 3, 0, -1]));
    this.#lastSeq.set(session, Math.max(last, seq));
    const ackField = sometimes(rng, seq > 1 ? 0.2 : 0, () => ({
      answered: Math.max(1, seq - rng.between(1, 4)),
    }));
    const sessionWrite = { ...write, session, seq, ...ackField };
    this.#retryable.push({ write: sessionWrite, login });
    if (this.#retryable.length > MAX_RETRYABLE_WRITES) this.#retryable.shift();
    return this.#asCommand(sessionWrite, login);
  }

  #retry(): Command {
    const { write, login } = this.#rng.pick(this.#retryable);
    return this.#asCommand(write, this.#rng.chance(0.8) ? login : this.requests.login(write));
  }

  #asCommand(write: WriteRequest, login: Login): Command {
    const rng = this.#rng;
    const { accounts } = this.#model;
    return {
      ...write,
      ...this.#validationFields(write),
      ...(login !== undefined && accounts.users.size > 0 && { [loginField(write.op)]: login }),
      ...sometimes(rng, 0.1, () => ({ who: 'certificate.example' })),
      ...sometimes(rng, needsTime(write) ? 1 : 0.3, () => this.#timestamp()),
    } as Command;
  }

  /** Any key counts as a secret, since the store does not ask why a value was withheld. */
  #validationFields(write: WriteRequest): object | undefined {
    const findings = this.#validate(write);
    if (findings === undefined || this.#model.level < FEATURE_LEVEL.withheldValues || this.#rng.chance(0.5))
      return findings;
    const secrets = new Set<object>(neverStored(write, findings).filter(({ op }) => op === 'set'));
    if (secrets.size === 0) return findings;
    return { ...findings, ...withoutValues(write, op => secrets.has(op)), withheld: true };
  }

  /** Runs the leader's validation. The model ignores its result, and validates the write itself. */
  #validate(write: WriteRequest): Findings | undefined {
    const policies = [...this.#model.policies.byPrefix.values()].filter(({ schema }) => schema !== undefined);
    const violations = runToCompletion(
      findViolations(key => policies.filter(policy => isInDocument(policy, key)), write),
    );
    if (violations.length > 0) return { violations };
    // The model takes the leader's word for a rule that spans keys.
    const mayViolate = this.#model.level >= FEATURE_LEVEL.standardSchemas && KEY_WRITES.includes(write.op);
    return sometimes(this.#rng, mayViolate ? 0.03 : 0, () => ({
      documentViolation: { key: '/ü', prefix: '/', rule: 'required', reason: 'is required' },
    }));
  }

  /** A third of the `time` entries land exactly on the expiry of a lease or session, or 1 ms before it. */
  #timeEntry(): Command {
    const rng = this.#rng;
    const { leases, sessions, time } = this.#model;
    const deadlines = [...leases.values(), ...sessions.values()]
      .map(({ renewedAt, ttl }) => renewedAt + ttl * 1_000 + 250)
      .filter(expiry => expiry > time && expiry < time + 3_000);
    const isAtDeadline = deadlines.length > 0 && rng.chance(0.33);
    return {
      op: 'time',
      ...this.#timestamp(),
      at: isAtDeadline ? rng.pick(deadlines) - rng.below(2) : time + rng.exponential(400),
      ...sometimes(rng, 0.4, () => ({ most: rng.pick([1, 2, 3, 512]) })),
      ...sometimes(rng, 0.2, () => ({
        renewed: [...leases.keys(), 999].filter(() => rng.chance(0.5)).map(id => this.#lastRenewal(id)),
      })),
    };
  }

  /** Half of the conditions hold. */
  #lastRenewal(id: LeaseId): LastRenewal {
    const rng = this.#rng;
    const { leases, level, time } = this.#model;
    const at = Math.max(0, time - rng.below(2_000));
    if (level < FEATURE_LEVEL.conditionalClosing || rng.chance(0.5)) return [id, at];
    return [id, at, (leases.get(id)?.renewedAt ?? 0) + rng.below(2)];
  }

  #rejectedLogins(): Command {
    const rng = this.#rng;
    const logins = listOf(
      rng.between(1, 3),
      () => [rng.pick(['', 'ann']), rng.between(1, 9), '192.0.2.1'] as const,
    );
    return { op: 'refused', logins, ...this.#timestamp() };
  }

  /** A new leader's clock can be slightly behind its predecessor's. */
  #timestamp(): { readonly at: number; readonly epoch?: number } {
    const rng = this.#rng;
    const stamp = Math.max(0, this.#model.time + rng.pick([0, 0, -20, rng.below(60)]));
    return { at: stamp, ...sometimes(rng, 0.3, () => ({ epoch: EPOCH_MS + rng.below(5_000) })) };
  }
}
