export interface UserUsage {
  /** The number of keys whose last writer is this user, including deleted keys that have kept versions. */
  readonly keys: number;
  /** The size of those keys and their values in UTF-8, plus that of the kept versions that this user wrote. */
  readonly bytes: number;
  readonly leases: number;
  readonly sessions: number;
}

type MutableUsage = { -readonly [Name in keyof UserUsage]: number };

const NO_USAGE: UserUsage = { keys: 0, bytes: 0, leases: 0, sessions: 0 };

/**
 * Each user's quota usage. It is derived from the owners of keys, leases and sessions, so it is not hashed or stored.
 * It is tracked even without a quota, so that a quota set later sees the same usage on every node.
 */
export class QuotaUsage {
  #usageByUser: Map<number, MutableUsage>;
  /** Whether a copy shares the map, which must then be cloned before it is modified. */
  #isShared: boolean;

  /** Creates an empty table, or a copy of `source` in O(1). */
  constructor(source?: QuotaUsage) {
    this.#isShared = source !== undefined;
    this.#usageByUser = source === undefined ? new Map() : source.#share();
  }

  #share() {
    this.#isShared = true;
    return this.#usageByUser;
  }

  /** Returns the live counters: copy them to keep the current values. */
  forUser(user: number | undefined): UserUsage {
    return (user === undefined ? undefined : this.#usageByUser.get(user)) ?? NO_USAGE;
  }

  /** The deltas may be negative. */
  addKeys(user: number, keys: number, bytes: number): void {
    const usage = this.#copyOnWrite(user);
    usage.keys += keys;
    usage.bytes += bytes;
    this.#deleteIfEmpty(user, usage);
  }

  add(user: number, resource: 'leases' | 'sessions', sign: 1 | -1): void {
    const usage = this.#copyOnWrite(user);
    usage[resource] += sign;
    this.#deleteIfEmpty(user, usage);
  }

  #copyOnWrite(user: number): MutableUsage {
    if (this.#isShared) {
      this.#usageByUser = new Map([...this.#usageByUser].map(([id, usage]) => [id, { ...usage }]));
      this.#isShared = false;
    }
    let usage = this.#usageByUser.get(user);
    if (usage === undefined) {
      usage = { ...NO_USAGE };
      this.#usageByUser.set(user, usage);
    }
    return usage;
  }

  #deleteIfEmpty(user: number, { keys, bytes, leases, sessions }: MutableUsage): void {
    if (keys === 0 && bytes === 0 && leases === 0 && sessions === 0) this.#usageByUser.delete(user);
  }
}
