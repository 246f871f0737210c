/** What one user holds in the store. */
export interface UserUsage {
  /** The keys that the user was the last to write. */
  readonly keys: number;
  /** The bytes of UTF-8 in these keys and their values. */
  readonly bytes: number;
  /** The leases that the user has opened. */
  readonly leases: number;
  /** The sessions that the user has opened. */
  readonly sessions: number;
}

type MutableUsage = { -readonly [Name in keyof UserUsage]: number };

const NO_USAGE: UserUsage = { keys: 0, bytes: 0, leases: 0, sessions: 0 };

/**
 * What each user holds. This is not a part of the replicated state: it follows from the owners of the keys, leases
 * and sessions, and is counted along with them. So a limit that is set later finds everything counted, on every node alike.
 */
export class QuotaUsage {
  #usageByUser: Map<number, MutableUsage>;
  /** Whether a copy uses the same counts. They are copied before the next change. */
  #isShared: boolean;

  /** Without `from`, nobody holds anything. With it, this is a copy, made in O(1). */
  constructor(source?: QuotaUsage) {
    this.#isShared = source !== undefined;
    this.#usageByUser = source === undefined ? new Map() : source.#share();
  }

  #share() {
    this.#isShared = true;
    return this.#usageByUser;
  }

  /** Whether any key has an owner. */
  get hasKeys(): boolean {
    for (const { keys } of this.#usageByUser.values()) if (keys > 0) return true;
    return false;
  }

  /** What a user holds, by the id of the user. The counts change later: copy what you want to keep. */
  forUser(user: number | undefined): UserUsage {
    return (user === undefined ? undefined : this.#usageByUser.get(user)) ?? NO_USAGE;
  }

  /** Counts the keys of a user and their bytes. Numbers below 0 take away. */
  addKeys(user: number, keys: number, bytes: number): void {
    const usage = this.#copyOnWrite(user);
    usage.keys += keys;
    usage.bytes += bytes;
    this.#deleteIfEmpty(user, usage);
  }

  /** Counts a lease or a session of a user, or takes it away with -1. */
  add(user: number, resource: 'leases' | 'sessions', sign: 1 | -1): void {
    const usage = this.#copyOnWrite(user);
    usage[resource] += sign;
    this.#deleteIfEmpty(user, usage);
  }

  /** The counts of a user, for a change. */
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

  #deleteIfEmpty(user: number, { keys, leases, sessions }: MutableUsage): void {
    if (keys === 0 && leases === 0 && sessions === 0) this.#usageByUser.delete(user);
  }
}
