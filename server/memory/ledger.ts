/**
 * The memory ledger of a node. Each consumer of memory has an account, which it charges before it allocates and
 * releases in the same place. The ledger is local: nothing replicated may depend on it.
 */
import type { Heap } from '../ports/memory.ts';

const MEBIBYTE = 1_048_576;

/** The most that an account may hold: this share of the heap, and at most this many bytes. */
interface Limit {
  readonly share: number;
  readonly bytes: number;
}

/** For memory that a node must allocate, such as committed state. The leader limits it by rejecting writes instead. */
const UNLIMITED: Limit = { share: 1, bytes: Number.POSITIVE_INFINITY };

const LIMITS = {
  keys: UNLIMITED,
  versions: UNLIMITED,
  leases: UNLIMITED,
  sessions: UNLIMITED,
  /** Users and roles. */
  access: UNLIMITED,
  /** A reserve for the temporary memory that removing all keys would need, since a lease expiry cannot be rejected. */
  removals: UNLIMITED,
  /** The revisions that the history must keep until watches have received them. */
  watches: UNLIMITED,
  /** The rest of the history. Above this limit, it keeps only the revisions that the `--history-*` flags require. */
  history: { share: 1 / 4, bytes: Number.POSITIVE_INFINITY },
  /** Open watches. They may take what the state leaves free, and are closed if it needs that memory. */
  watchers: UNLIMITED,
  /** The leases that are renewed in memory. Like the caches, they take no room from data: renewals can use the log. */
  renewals: { share: 1 / 32, bytes: Number.POSITIVE_INFINITY },
  /** The cache of loaded schemas. It also shrinks as the heap fills. */
  schemas: { share: 1 / 4, bytes: Number.POSITIVE_INFINITY },
  /** The cache of serialised watch events. */
  notifications: { share: 1 / 24, bytes: 256 * MEBIBYTE },
  /** Entries in memory. The limit applies to the writes that are queued or uncommitted at the leader. */
  log: { share: 1 / 8, bytes: 64 * MEBIBYTE },
  /** Overwritten or deleted data that stays in memory because a snapshot or backup in progress still refers to it. */
  snapshots: UNLIMITED,
  /** Messages to and from other nodes. */
  peers: { share: 1 / 8, bytes: 256 * MEBIBYTE },
  /** The connections of clients, and their unread input. With TLS, this limit lowers the connection limit. */
  connections: { share: 1 / 8, bytes: 512 * MEBIBYTE },
  /** The state of open calls and streams. */
  calls: { share: 1 / 4, bytes: Number.POSITIVE_INFINITY },
  /** The content of partially received and pending requests. */
  requests: { share: 1 / 8, bytes: 256 * MEBIBYTE },
  /** Replies and notifications that clients have not read, and the cached replies to identical reads. */
  replies: { share: 1 / 8, bytes: 256 * MEBIBYTE },
  /** Replaces the four accounts above for connections that have not logged in, while access control is on. */
  anonymous: { share: 1 / 16, bytes: 64 * MEBIBYTE },
  /** The logins that wait for the same password check as an earlier one. They outlive their connections. */
  logins: { share: 1 / 8, bytes: 256 * MEBIBYTE },
} satisfies Record<string, Limit>;

export type AccountName = keyof typeof LIMITS;

/** The bytes that one consumer holds. */
export class Account {
  readonly #configuredMaxBytes: number;
  #maxBytes: number;
  /** Frees the caches that are charged to this account. Called at the limit, before any client is disconnected. */
  dropCache: (() => void) | undefined;
  #bytes = 0;

  constructor(maxBytes: number) {
    this.#configuredMaxBytes = maxBytes;
    this.#maxBytes = maxBytes;
  }

  get maxBytes(): number {
    return this.#maxBytes;
  }

  /** Lowers the limit to the memory that is left, until the next call. */
  fitTo(bytes: number): void {
    this.#maxBytes = Math.min(this.#configuredMaxBytes, bytes);
  }

  get bytes(): number {
    return this.#bytes;
  }

  /** Charges bytes that are about to be allocated. Returns false, and charges nothing, if they exceed the limit. */
  reserve(bytes: number): boolean {
    if (this.#bytes + bytes > this.#maxBytes) return false;
    this.#bytes += bytes;
    return true;
  }

  /** Charges bytes unconditionally, even if they exceed the limit. */
  charge(bytes: number): void {
    this.#bytes += bytes;
  }

  release(bytes: number): void {
    this.#bytes -= bytes;
  }

  /** For a consumer that keeps its own total. */
  set(bytes: number): void {
    this.#bytes = bytes;
  }
}

export class Ledger {
  readonly heap: Heap;
  readonly accounts: { readonly [Name in AccountName]: Account };
  /** Closes some connections, and returns true, if a crowd of clients leaves the heap no room for this many bytes. */
  shedClients: ((bytes: number) => boolean) | undefined;

  /** `limits` replaces the limits that the accounts derive from the size of the heap. */
  constructor(heap: Heap, limits: { readonly [Name in AccountName]?: number } = {}) {
    this.heap = heap;
    const accounts = Object.entries(LIMITS).map(([name, { share, bytes }]) => {
      const maxBytes = limits[name as AccountName] ?? Math.min(bytes, Math.floor(share * heap.capacityBytes));
      return [name, new Account(maxBytes)];
    });
    this.accounts = Object.fromEntries(accounts);
  }
}
