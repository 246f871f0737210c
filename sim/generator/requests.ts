import type { RoleLimits } from '../../src/wire/fields.ts';
import type { KeyOp } from '../../src/wire/key-ops.ts';
import { LIMITS, MAX_LEASE_TTL_SECONDS } from '../../src/wire/limits.ts';
import type { Request, RequestOf, WriteRequest } from '../../src/wire/ops.ts';
import type { Rng } from '../core/rng.ts';
import type { Login } from '../model/accounts.ts';
import type { Model, ModelRead } from '../model/model.ts';
import type { KeyRead } from '../model/reads.ts';
import { DOCUMENT_PREFIX } from './documents.ts';
import { KeyOperations, listOf, sometimes, weighted } from './key-operations.ts';
import { PolicyOperations } from './policy-operations.ts';

export interface GeneratorOptions {
  /** Only keys that start with this prefix, or sort after it, are written. */
  readonly root: string;
  /** The share of writes that have a large value or condition. */
  readonly largeShare?: number;
  /** The share of writes that set as many keys as a transaction can. */
  readonly bulkShare?: number;
  /** The share of writes that are transactions near the work limit. Each takes about a second. */
  readonly heavyShare?: number;
  /** An additional share of writes that change policies, so that many versions are kept. */
  readonly policyShare?: number;
  /** Set if another client relies on access control staying on. */
  readonly keepsAccessOn?: boolean;
}

const USERS = ['ann', 'bob', 'c'.repeat(LIMITS.name)];
const ROLES = ['dev', 'ops', 'web'];
/** Access control requires a user with all permissions, so the generator rarely restricts this user. */
const ADMIN = 'admin';
const MAX_BATCHED_RENEWALS = 1_000;

/** A transaction as the etcd port builds it from reads alone. It has no log entry. */
function withoutWrites(txn: Extract<KeyOp, { op: 'txn' }>): typeof txn {
  const readsOf = (ops: readonly KeyOp[] = []) =>
    ops.flatMap((op): KeyOp[] => {
      if (op.op === 'txn') return [withoutWrites(op)];
      return op.op === 'get' || op.op === 'range' ? [op] : [];
    });
  return { ...txn, then: readsOf(txn.then), else: readsOf(txn.else) };
}

/** Generates valid requests of every kind that the feature level of the model allows. */
export class RequestGenerator {
  readonly #rng: Rng;
  readonly #model: Model;
  readonly #options: GeneratorOptions;
  readonly #keys: KeyOperations;
  readonly #policies: PolicyOperations;

  constructor(rng: Rng, model: Model, options: GeneratorOptions) {
    this.#rng = rng;
    this.#model = model;
    this.#options = options;
    this.#keys = new KeyOperations(rng, model, options.root);
    this.#policies = new PolicyOperations(rng, model, this.#keys, options.root);
  }

  /** Any write, without the fields of a session. */
  write(): WriteRequest {
    const rng = this.#rng;
    const keys = this.#keys;
    const { largeShare = 0, bulkShare = 0, heavyShare = 0, policyShare = 0 } = this.#options;
    if (rng.chance(largeShare)) return this.largeWrite(0.2);
    if (heavyShare > 0 && rng.chance(heavyShare))
      return keys.retryUntilSupported(() => (rng.chance(0.9) ? keys.heaviestTxn() : keys.set()));
    if (rng.chance(bulkShare)) return keys.retryUntilSupported(() => keys.widestTxn());
    return keys.retryUntilSupported(() =>
      weighted<WriteRequest>(rng, [
        ...keys
          .writes()
          .map(([weight, make]) => [3 * weight, () => ({ ...make(), ...this.#policies.message() })] as const),
        [24, () => ({ ...keys.txn(), ...this.#policies.message() })],
        [1, () => ({ ...keys.txn(), dryRun: rng.chance(0.9) })],
        [0.5, () => keys.deepestTxn()],
        [0.5, () => ({ ...keys.set(), large: true })],
        [0.2, () => ({ ...keys.deepestTxn(1, rng.pick([8, 50, 129])), large: true })],
        [7, () => ({ op: 'grant', ttl: keys.ttl(), ...sometimes(rng, 0.4, () => this.#chosenLease()) })],
        [0.3, () => ({ op: 'grant', ttl: rng.pick([LIMITS.ttl + 1, MAX_LEASE_TTL_SECONDS]) })],
        [3, () => ({ op: 'renew', lease: keys.lease() })],
        [3, () => this.#batchedRenewal()],
        [2, () => ({ op: 'revoke', lease: keys.lease() })],
        [3, () => ({ op: 'session', ...sometimes(rng, 0.9, () => ({ ttl: keys.ttl() })) })],
        [1, () => ({ op: 'compact', rev: keys.revision() })],
        [1, () => ({ op: 'note-backup' })],
        [4 + 100 * policyShare, () => this.#policies.write()],
        [this.#model.accounts.users.size < USERS.length ? 30 : 10, () => this.#accountChange()],
      ]),
    );
  }

  /**
   * A write with a string of up to 1 MB, or more with `large`. With probability `conditionShare`, that string is in the condition of a `set`.
   */
  largeWrite(conditionShare: number): WriteRequest {
    const rng = this.#rng;
    const keys = this.#keys;
    const make = (): WriteRequest => {
      keys.largeValues = 1;
      if (rng.chance(conditionShare)) return keys.compareAndSet();
      return rng.chance(0.7) ? keys.set() : keys.txn();
    };
    let write = keys.retryUntilSupported(make);
    while (Buffer.byteLength(JSON.stringify(write)) > LIMITS.line - 1_000)
      write = keys.retryUntilSupported(make);
    keys.largeValues = 0;
    if (write.op !== 'set' || write.value === '' || this.#model.level < 8 || rng.chance(0.6)) return write;
    return { ...write, value: write.value.padStart(rng.pick([1_000_001, 1_100_000]), 'x'), large: true };
  }

  keyRead(): KeyRead {
    const rng = this.#rng;
    const keys = this.#keys;
    const listByAge = (): KeyRead => {
      const { after: _after, ...list } = keys.list();
      return { ...list, ...(rng.chance(0.5) ? { since: keys.revision() } : { before: keys.revision() }) };
    };
    return weighted<KeyRead>(rng, [
      [1, () => ({ op: 'get', key: keys.key() })],
      [2, () => keys.list()],
      [1, listByAge],
      [2, () => keys.range()],
      [2, () => ({ ...keys.range(), rev: keys.revision() })],
    ]);
  }

  read(): ModelRead {
    const rng = this.#rng;
    const keys = this.#keys;
    const limit = sometimes(rng, 0.5, () => ({ limit: rng.between(1, 3) }));
    const after = (names: readonly string[]) => sometimes(rng, 0.3, () => ({ after: rng.pick(names) }));
    return weighted<ModelRead>(rng, [
      [8, () => this.keyRead()],
      [1, () => ({ op: 'leases', lease: keys.lease() })],
      [1, () => ({ op: 'leases', ...limit, ...sometimes(rng, 0.5, () => ({ from: keys.lease() })) })],
      [1, () => ({ op: 'users', usage: rng.chance(0.8), ...limit, ...after(USERS) })],
      [1, () => ({ op: 'roles', ...limit, ...after(ROLES) })],
      [1, () => this.#policies.list()],
    ]);
  }

  /** Also the reads that the model cannot answer in full. */
  anyRead(): Request {
    const rng = this.#rng;
    const keys = this.#keys;
    const prefix = () => (rng.chance(0.4) ? rng.pick(['', DOCUMENT_PREFIX]) : keys.prefix());
    const changes = (): Request => ({
      op: 'changes',
      ...(rng.chance(0.7) ? { prefix: prefix() } : { key: keys.key() }),
      ...weighted<object>(rng, [
        [3, () => ({ from: 1 + keys.revision() })],
        // A simulation starts at the epoch.
        [2, () => ({ since: new Date(rng.below(60_000)).toISOString() })],
        [1, () => ({ after: `${keys.revision()}.${rng.below(2)}` })],
      ]),
      ...sometimes(rng, 0.3, () => ({ limit: rng.between(1, 5) })),
    });
    return weighted<Request>(rng, [
      [12, () => this.read()],
      [2, changes],
      [
        1,
        () => ({ op: 'validate', prefix: prefix(), ...sometimes(rng, 0.2, () => ({ after: keys.key() })) }),
      ],
      [0.5, () => ({ op: 'validate', key: keys.key(), value: keys.set().value })],
      [2, () => ({ ...withoutWrites(keys.txn()), isReadOnly: true })],
    ]);
  }

  /** Picks the login for a request: usually a restricted user's, and sometimes a revoked login. */
  login(request: Request): Login {
    const rng = this.#rng;
    const users = [...this.#model.accounts.users.values()];
    const needsAdmin = /user|role|access|compact|policy/.test(request.op);
    if (users.length === 0 || rng.chance(needsAdmin ? 0.7 : 0.2)) return 0;
    const { id, login } = rng.pick(users);
    if (rng.chance(0.03)) return rng.chance(0.5) ? undefined : rng.between(1, id + login);
    return login > 0 && rng.chance(0.7) ? login : id;
  }

  #chosenLease(): Pick<RequestOf<'grant'>, 'lease'> {
    return { lease: this.#rng.chance(0.2) ? this.#keys.lease() : this.#keys.newLease() };
  }

  #batchedRenewal(): WriteRequest {
    const count = this.#rng.chance(0.02) ? MAX_BATCHED_RENEWALS : this.#rng.between(0, 4);
    return { op: 'renew', leases: listOf(count, () => this.#keys.lease()) };
  }

  #accountChange(): WriteRequest {
    const rng = this.#rng;
    const { isOn, users, roles } = this.#model.accounts;
    const hasAdmin = users.get(ADMIN)?.all === true;
    return weighted<WriteRequest>(rng, [
      [
        hasAdmin ? 0 : 8,
        () => ({
          op: 'set-user',
          user: ADMIN,
          all: true,
          ...sometimes(rng, 0.8, () => this.#passwordHashField()),
        }),
      ],
      [roles.size > 0 ? 8 : 1, () => this.#setUser()],
      [1, () => ({ op: 'remove-user', user: rng.pick([...USERS, ADMIN]) })],
      [8, () => this.#setRole()],
      [0.7, () => ({ op: 'remove-role', role: rng.pick(ROLES) })],
      [
        isOn ? 1 : 6,
        () => ({ op: 'access', on: this.#options.keepsAccessOn === true || rng.chance(isOn ? 0.3 : 0.9) }),
      ],
    ]);
  }

  #setUser(): WriteRequest {
    const rng = this.#rng;
    const existingRoles = [...this.#model.accounts.roles.keys()];
    const roles = (): string[] =>
      rng.shuffled(rng.chance(0.9) ? existingRoles : ROLES).slice(0, rng.between(1, 3));
    return {
      op: 'set-user',
      user: rng.chance(0.05) ? ADMIN : rng.pick(USERS),
      ...sometimes(rng, 0.4, () => this.#passwordHashField()),
      ...sometimes(rng, 0.85, () => ({ roles: roles() })),
      ...sometimes(rng, 0.15, () => ({ all: rng.chance(0.5) })),
      ...sometimes(rng, 0.2, () => ({ seen: this.#keys.revision() })),
    };
  }

  #setRole(): WriteRequest {
    const rng = this.#rng;
    const prefix = (): string => (rng.chance(0.5) ? rng.pick(['', this.#options.root]) : this.#keys.prefix());
    const prefixes = (): string[] => listOf(rng.chance(0.02) ? LIMITS.conditions : rng.between(0, 3), prefix);
    const permissions = () => ({
      ...sometimes(rng, 0.6, () => ({ read: prefixes() })),
      ...sometimes(rng, 0.9, () => ({ write: prefixes() })),
      ...sometimes(rng, 0.15, () => ({ cluster: rng.chance(0.7) })),
      ...sometimes(rng, 0.2, () => ({ backup: rng.chance(0.7) })),
      ...sometimes(rng, 0.1, () => ({ all: rng.chance(0.5) })),
    });
    return {
      op: 'set-role',
      role: rng.pick(ROLES),
      ...sometimes(rng, 0.75, permissions),
      ...sometimes(rng, 0.6, () => ({ limits: this.#limits() })),
      ...sometimes(rng, 0.2, () => ({ seen: this.#keys.revision() })),
    };
  }

  /** Quotas that are low enough to be reached. A value of 0 removes the quota. */
  #limits(): RoleLimits {
    const rng = this.#rng;
    return {
      ...sometimes(rng, 0.5, () => ({ keys: rng.between(0, 5) })),
      ...sometimes(rng, 0.4, () => ({ bytes: rng.pick([0, rng.between(10, 150), LIMITS.value]) })),
      ...sometimes(rng, 0.5, () => ({ leases: rng.between(0, 2) })),
      ...sometimes(rng, 0.5, () => ({ sessions: rng.between(0, 2) })),
      ...sometimes(rng, 0.15, () => ({ watches: rng.between(0, 3) })),
      ...sometimes(rng, 0.15, () => ({ rate: rng.pick([0, 5, LIMITS.integer]) })),
    };
  }

  #passwordHashField(): { readonly hash: string } {
    const salt = `${this.#rng.below(1_000_000)}`.padStart(22, 'a');
    return { hash: `$scrypt$ln=10,r=8,p=1$${salt}$${'b'.repeat(43)}` };
  }
}
