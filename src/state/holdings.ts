/** What one user holds in the store. */
export interface Holding {
  /** The keys that the user was the last to write. */
  readonly keys: number;
  /** The bytes of UTF-8 in these keys and their values. */
  readonly bytes: number;
  /** The leases that the user has opened. */
  readonly leases: number;
  /** The sessions that the user has opened. */
  readonly sessions: number;
}

type Counts = { -readonly [Name in keyof Holding]: number };

const NOTHING: Holding = { keys: 0, bytes: 0, leases: 0, sessions: 0 };

/**
 * What each user holds. This is not a part of the replicated state: it follows from the owners of the keys, leases
 * and sessions, and is counted along with them. So a limit that is set later finds everything counted, on every node alike.
 */
export class Holdings {
  #users: Map<number, Counts>;
  /** Whether a copy uses the same counts. They are copied before the next change. */
  #isShared: boolean;

  /** Without `from`, nobody holds anything. With it, this is a copy, made in O(1). */
  constructor(from?: Holdings) {
    this.#isShared = from !== undefined;
    this.#users = from === undefined ? new Map() : from.#share();
  }

  #share() {
    this.#isShared = true;
    return this.#users;
  }

  /** Whether any key has an owner. */
  get hasKeys(): boolean {
    for (const { keys } of this.#users.values()) if (keys > 0) return true;
    return false;
  }

  /** What a user holds, by the id of the user. The counts change later: copy what you want to keep. */
  of(user: number | undefined): Holding {
    return (user === undefined ? undefined : this.#users.get(user)) ?? NOTHING;
  }

  /** Counts the keys of a user and their bytes. Numbers below 0 take away. */
  addKeys(user: number, keys: number, bytes: number): void {
    const holding = this.#own(user);
    holding.keys += keys;
    holding.bytes += bytes;
    this.#tidy(user, holding);
  }

  /** Counts a lease or a session of a user, or takes it away with -1. */
  add(user: number, what: 'leases' | 'sessions', sign: 1 | -1): void {
    const holding = this.#own(user);
    holding[what] += sign;
    this.#tidy(user, holding);
  }

  /** The counts of a user, for a change. */
  #own(user: number): Counts {
    if (this.#isShared) {
      this.#users = new Map([...this.#users].map(([id, holding]) => [id, { ...holding }]));
      this.#isShared = false;
    }
    let holding = this.#users.get(user);
    if (holding === undefined) {
      holding = { ...NOTHING };
      this.#users.set(user, holding);
    }
    return holding;
  }

  #tidy(user: number, { keys, leases, sessions }: Counts): void {
    if (keys === 0 && leases === 0 && sessions === 0) this.#users.delete(user);
  }
}
