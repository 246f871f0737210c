/*
 * The sizes at which a node changes how it does something: when it evicts from a cache, splits a batch, or divides work
 * into steps. No threshold changes a result or the replicated state, so any positive integer is correct for each, and the
 * defaults are chosen for speed alone. Limits that a client or an operator can observe are in `wire/limits.ts`.
 *
 * With the defaults, a small simulated cluster would never fill a cache or interrupt a command. So each seed of the
 * simulator chooses its own values, often tiny ones, as FoundationDB does with its knobs.
 */

const KIB = 1_024;
const MIB = 1_024 * KIB;

export const DEFAULT_THRESHOLDS = {
  // ---- The log ----

  /** How much of the applied log stays in memory for lagging followers. */
  logCacheBytes: 8 * MIB,
  /** Eviction copies the remaining entries, which is not worthwhile for a log cache smaller than this. */
  minEvictionBytes: 256 * KIB,
  /** The limit for the entries of one AppendEntries. */
  appendBatchBytes: 256 * KIB,
  /** The entries read from disk for one message. Each follower gets one such message per Ready cycle. */
  diskReadBytes: MIB,

  // ---- Writes ----

  /** The minimum limit on uncommitted bytes. A 5 Mbit/s link carries this much within the default election timeout. */
  minProposalWindowBytes: 256 * KIB,
  /**
   * Forwarded requests queue while the unanswered ones and their estimated replies exceed this size. It protects the
   * leader, which can neither stop reading nor hold back a reply.
   */
  forwardWindowBytes: 4 * MIB,
  /** The leader does not send a larger result to a node that can take it from its own log. */
  sentResultCharacters: 256 * KIB,
  /** How many leases and keys one entry may expire. Such an entry takes about 6 ms to apply; writes run in between. */
  expiriesPerEntry: 512,

  // ---- Leases ----

  /** How long a node collects the renewals of a fleet, and the most that it collects. They must fit into one `renew`. */
  renewalBatchMs: 50,
  renewalsPerBatch: 1_000,
  /** A renewal waits only if this many other connections have renewed within that time. Fewer would save little. */
  fleetConnections: 4,
  /** How many leases one heartbeat reports as renewed, and one entry closes or extends. */
  leasesPerMessage: 1_000,
  /** How long the leader collects the leases whose window is about to end, before it extends them with one fsync. */
  leaseExtensionMs: 1_000,
  /** The most leases that are renewed in memory, however much of it is free. */
  openLeases: 1_048_576,

  // ---- Long work. A step takes about a millisecond. ----

  /** A command that touches this many keys, leases or sessions runs in steps, so as not to block other requests. */
  longCommandItems: 2_048,
  /** How many small writes of single keys a step applies. Every other entry ends its step. */
  smallWritesPerStep: 32,
  /** How many keys or leases a step removes or rolls back. */
  removalsPerStep: 256,
  /** How many keys or events a step visits. */
  visitsPerStep: 1_024,
  /** How many watch events a step serialises. */
  serializedEventsPerStep: 64,
  /** How many units of work a step of a validation does. */
  validationWorkPerStep: 2_000,
  /** The text that a validation keeps on the heap in each of its caches: of names, of parsed values and of outlines. */
  validationCacheCharacters: 64 * KIB,
  /** A document with more findings is evaluated a second time, to tell the new ones from the old. */
  keptFindings: 8,
  /** A dry run waits for an earlier entry to be applied, if applying it to a copy takes this many steps. */
  lookaheadStepsPerEntry: 64,
  /** A long read that has run for this long lets the other clients go first, and then continues. */
  readTurnMs: 500,
  /** A paused read keeps what it has collected. While this many are paused, the current one runs to its end. */
  pausedReads: 2,

  // ---- Reads and watches ----

  /** A smaller reply is cheap to build, so it is not cached for identical reads. */
  sharedReplyBytes: 4 * KIB,
  /** Applying entries pauses while more than this much history (in `History.characters`) is waiting for dispatch. */
  undispatchedCharacters: 256 * KIB,
  /** From this many watchers on, a group gets several revisions per message, since one message each would be too slow. */
  readAheadWatchers: 64,
  /** The events of consecutive revisions that a watcher gets at once. A longer revision is a batch of its own. */
  watchBatchBytes: 64 * KIB,
  /** A revision that would take a batch beyond this many scanned events starts the next batch. */
  watchBatchScannedEvents: 1_024,
  /** Batches are cached for the other watchers of a group: ordinary ones up to a size, and long ones up to a number. */
  watchBatchCacheBytes: 2 * MIB,
  cachedLongWatchBatches: 16,
  /** The cache of events is emptied as a whole when it reaches this size. Deleting the oldest items of a `Map` is slow. */
  eventCacheBytes: 8 * MIB,
  /** A revision above either of these sizes is large: encoding it at once would block the node. */
  largeRevisionEvents: 20_000,
  largeRevisionBytes: 8 * MIB,
  /**
   * A chunk of a large revision, which a protocol encodes in one step, ends at either of these sizes. The events of a
   * revision are cached only if there are no more than in one chunk.
   */
  revisionChunkEvents: 1_024,
  revisionChunkBytes: MIB,
  /** A longer notification is serialised in parts of about this length, as its client reads them. */
  notificationPartCharacters: 64 * KIB,
  /** The bound of the `DeletionSummary`. As with a shorter history, a lower one makes more resumed etcd watches fail. */
  deletionSummaryEntries: 4_096,

  // ---- Snapshots ----

  /** How much of a snapshot a follower gets per Ready cycle, in chunks of the usual size. */
  snapshotChunksPerCycle: 8,
  backupChunkBytes: 64 * KIB,

  // ---- Shutdown ----

  /** A stopping node releases its clients gradually, until this many are left. */
  clientsReleasedAtOnce: 16,
};

export type Thresholds = Readonly<typeof DEFAULT_THRESHOLDS>;

/** The thresholds of all nodes in this thread. Read one where it is used, and do not copy it into a constant. */
export const THRESHOLDS: Thresholds = { ...DEFAULT_THRESHOLDS };

/** For simulations and tests, before their nodes start. The thresholds that are not given return to their defaults. */
export function setThresholds(thresholds: Partial<Thresholds> = {}): void {
  Object.assign(THRESHOLDS, DEFAULT_THRESHOLDS, thresholds);
}
