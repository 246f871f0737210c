import type { Mutant } from './mutant.ts';

const RENEWALS_FILE = 'server/replica/leases/renewals.ts';

/** Bugs that show only where several features meet. */
export const COMBINATION_MUTANTS: readonly Mutant[] = [
  {
    name: 'the log evicts entries that are handed out but not applied',
    file: 'src/raft/state.ts',
    find: 'this.log.evictThrough(Math.min(this.lastApplied,',
    replace: 'this.log.evictThrough(Math.min(this.#applyingIndex,',
    morePatches: [
      {
        file: 'src/raft/state.ts',
        find: 'this.log.shrinkCache(this.lastApplied,',
        replace: 'this.log.shrinkCache(this.#applyingIndex,',
      },
    ],
    caughtBy: { run: 'world', property: 'derived state equals its source' },
  },
  {
    name: 'heartbeats keep a leader whose entries do not arrive',
    file: 'server/peers/stall-detector.ts',
    find: 'return this.#stalledMs >= MAIN_CONNECTION_STALL_MS;',
    replace: 'return false;',
    caughtBy: 'a leader whose large packets are lost is replaced',
  },
  {
    name: 'a new leader does not catch up with the cluster time of its voters',
    file: 'server/replica/leases/cluster-time.ts',
    find: 'if (!isSuperseded && !isKnown)',
    replace: 'if (false)',
    caughtBy: {
      file: 'test/server/replica/leases/cluster-time.test.ts',
      title: 'a candidate catches up with the latest timestamp of its voters',
    },
  },
  {
    name: 'rejected grants postpone the closing of a lease',
    file: RENEWALS_FILE,
    find: 'if (isDue && this.#findOpen',
    replace: 'if (isDue && isInFlight(state, open.awaited)) continue; if (isDue && this.#findOpen',
    caughtBy: {
      file: 'test/server/replica/leases/renewals.test.ts',
      title: 'does not wait for a request that will be rejected',
    },
  },
  {
    name: 'the closing of a lease overrides a renewal in flight',
    file: RENEWALS_FILE,
    find: 'return isInFlight(state, awaited) ?',
    replace: 'return false ?',
    caughtBy: 'the closing of a lease does not undo a renewal in flight',
  },
  {
    name: 'a full batch of leases is never closed',
    file: RENEWALS_FILE,
    find: 'this.#hasClosingBacklog = due.length === THRESHOLDS.leasesPerMessage;',
    replace: 'if (due.length === THRESHOLDS.leasesPerMessage) return [];',
    caughtBy: { run: 'world', property: 'no lease expires late' },
  },
  {
    name: 'a registry that is over maxProperties accepts every leased key',
    file: 'config/schema/document-validation.ts',
    find: 'includesLeased && hasGrown(earlier, finding)',
    replace: 'false',
    caughtBy: 'a registry that is over maxProperties accepts no further leased key',
  },
  {
    name: 'a sensitive value that its schema rejects is logged',
    file: 'server/replica/writes/withheld-values.ts',
    find: 'const { policies, sessions } = store;',
    replace: 'const { policies, sessions } = store; return found;',
    caughtBy: { run: 'world', property: 'no secret is logged' },
  },
  {
    name: 'a node replies to hash while it loads a snapshot',
    file: 'server/node/client-requests.ts',
    find: 'if (needsLoad && router !== undefined)',
    replace: 'if (false)',
    caughtBy: {
      file: 'test/server/node/client-requests.test.ts',
      title: 'a hash request waits while a snapshot loads, and a status request does not',
    },
  },
];
