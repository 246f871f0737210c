/** Creates the parts of a replica, and connects them. The Ready loop in replica.ts drives them. */

import { DEFAULT_TIMING, type Timing } from '../../src/raft/core.ts';
import type { Entry } from '../../src/raft/log.ts';
import { type ForwardedService, RequestForwarder } from '../peers/forwarding.ts';
import { isCommand } from '../state/command-levels.ts';
import { estimateReplyBytes } from '../state/reply-size.ts';
import { ClusterFeatureLevel } from './cluster/cluster-level.ts';
import { ClusterStatus } from './cluster/cluster-status.ts';
import { ConsistencyChecker } from './cluster/consistency.ts';
import { Health } from './cluster/health.ts';
import { LeaderPreference } from './cluster/leader-preference.ts';
import { LeadershipTransfers } from './cluster/leadership-transfers.ts';
import { type AdmissionOptions, MembershipChanges } from './cluster/membership.ts';
import { ClusterOrigin } from './cluster/origin.ts';
import { StallPoll } from './cluster/stall-poll.ts';
import type { ReplicaContext } from './context.ts';
import { ClusterTime } from './leases/cluster-time.ts';
import { LeaseReads } from './leases/lease-reads.ts';
import { Renewals } from './leases/renewals.ts';
import { StoreMemory } from './memory/store-memory.ts';
import { Reads } from './reads/reads.ts';
import { RequestRouter } from './request-router.ts';
import { Compaction, type CompactionLimits } from './snapshots/compaction.ts';
import { IncomingSnapshot } from './snapshots/incoming-snapshot.ts';
import { SnapshotLoader } from './snapshots/loader.ts';
import { Watches } from './watches/watches.ts';
import { Applier } from './writes/applier.ts';
import { FailedLoginReports } from './writes/failed-logins.ts';
import { LeaderEntries } from './writes/leader-entries.ts';
import { Writes } from './writes/writes.ts';

export interface ComponentOptions extends Partial<AdmissionOptions> {
  readonly stage: { readonly number: number };
  readonly timing?: Timing | undefined;
  /** Uniformly distributed in [0, 1). */
  readonly random: () => number;
  /** Generates the secret that signs auth tokens. Missing where no client can request a token. */
  readonly newTokenKey?: () => string;
  /** From stage 7: when the log is compacted. */
  readonly limits?: CompactionLimits | undefined;
  /** Called before this node stops because its state at this index differs from the majority's. */
  readonly onOutvoted?: (index: number) => void;
}

export type Components = Readonly<ReturnType<typeof createComponents>>;

export function createComponents(context: ReplicaContext, options: ComponentOptions) {
  const { store, transport, clock, leaderTimeout, scheduleReadyCycle } = context;
  const { stage, random, newTokenKey, timing = DEFAULT_TIMING, limits = {}, onOutvoted = () => {} } = options;
  const { cluster = '', queryStatus = unsupportedStatusQuery, directoryIdOf = () => undefined } = options;
  const firstRequestId = Math.floor(random() * 2 ** 47);

  // ---- The cluster ----
  const clusterStatus = new ClusterStatus(context);
  const storeMemory = new StoreMemory(context);
  const health = new Health(context, timing);
  const stallPoll = new StallPoll(context, health, timing, random);
  const featureLevel = new ClusterFeatureLevel(context);
  const preference = new LeaderPreference(context, health, timing);
  const transfers = new LeadershipTransfers(context, preference, timing);
  const origin = new ClusterOrigin(context, random);
  const admission = { cluster, queryStatus, directoryIdOf };
  const membership = new MembershipChanges(context, origin, clusterStatus, admission);
  const consistency = new ConsistencyChecker(context, onOutvoted);

  function advanceMembership(): void {
    origin.proposeIfMissing();
    membership.checkProgress();
  }

  // ---- Reads, watches and leases ----
  const reads = new Reads(context, firstRequestId);
  const watches = new Watches(context, reads, clusterStatus, timing);
  const time = new ClusterTime(context, timing);
  const renewals = new Renewals(context, time, reads);
  const leaseReads = new LeaseReads(context, { time, renewals, reads });

  // ---- Writes ----
  const service: ForwardedService = {
    stage: stage.number,
    estimateReply: request => estimateReplyBytes(store, request),
    execute: (request, responder) => router.route(request, responder),
  };
  const forwarding = new RequestForwarder(
    transport,
    service,
    clock,
    firstRequestId,
    leaderTimeout / 2,
    context.ledger.heap.capacityBytes,
  );
  const writes = new Writes(context, { forwarding, time, featureLevel, renewals });
  const failedLogins = new FailedLoginReports(context);
  const leaderEntries = new LeaderEntries(context, time, featureLevel, failedLogins, renewals, newTokenKey);
  const applier = new Applier(context, { time, renewals, watches, writes, forwarding }, onApplied);

  let wasUnstarted = false;

  function onApplied(entry: Entry): void {
    if (entry.index === consistency.awaitedIndex) consistency.captureHash();
    compaction.onApplied(entry);
    const { command } = entry;
    const hasStarted = wasUnstarted && !store.isUnstarted;
    wasUnstarted = store.isUnstarted;
    if (command === null || (isCommand(command) && command.op === 'upgrade') || hasStarted) {
      // The level rises before the origin is chosen, so a client that knows its cluster also sees that level.
      leaderEntries.propose();
      scheduleReadyCycle(); // writes have been waiting for this entry
    }
    // A no-op or a configuration may unblock the next phase of a membership change. A removed leader must reply now,
    // since it may be stopped at any moment.
    if (!isCommand(command)) advanceMembership();
  }

  // ---- Snapshots ----
  const loader = new SnapshotLoader(context, {
    onLoading(index: number): void {
      applier.discard();
      reads.setPaused(true);
      writes.onSnapshotRestored(index);
    },
    onShortHeap: () => watches.evictAll(),
    onLoaded(): void {
      time.reset();
      renewals.reset();
      reads.setPaused(false);
      consistency.onSnapshotRestored();
    },
  });
  const compaction: Compaction = new Compaction(context, limits, snapshot => loader.start(snapshot));
  const incomingSnapshot = new IncomingSnapshot(context, compaction);

  const handlers = { writes, reads, leaseReads, watches, transfers, membership, compaction, forwarding };
  const router: RequestRouter = new RequestRouter(context, { ...handlers, level: featureLevel });

  return {
    ...handlers,
    router,
    renewals,
    applier,
    leaderEntries,
    failedLogins,
    time,
    loader,
    incomingSnapshot,
    clusterStatus,
    storeMemory,
    health,
    stallPoll,
    preference,
    featureLevel,
    consistency,
    advanceMembership,
  };
}

/** The default for a replica that cannot add members. */
function unsupportedStatusQuery(): never {
  throw new Error('this replica cannot query other nodes');
}
