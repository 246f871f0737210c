import type { Mutant } from './mutant.ts';

const CLUSTER_TIME_FILE = 'src/replica/cluster-time.js';

/** Bugs in replies, sessions, leases, watches and access control. */
export const APPLICATION_MUTANTS: readonly Mutant[] = [
  {
    name: 'the response to one ReadIndex request confirms a later read',
    file: 'src/replica/reads.js',
    find: 'this.#lastReadId += 1;',
    replace: '',
    caughtBy: 'a duplicated reply confirms only one read',
  },
  {
    name: 'a repeated ReadIndex request makes the response to the first one useless',
    file: 'src/replica/reads.js',
    find: 'if (batch.firstReadId === 0)',
    replace: 'if (batch.index === undefined)',
    caughtBy: 'everything works between nodes that are far apart',
  },
  {
    name: 'a write is authorized with the permissions that the user had when it was requested',
    file: 'src/state/commands.js',
    find: 'access.isOn ? authorizeWrite(store, command) : undefined',
    replace: 'undefined',
    caughtBy: 'a removed user changes nothing after the removal',
  },
  {
    name: 'a new leader allows a transfer of leadership before it has applied all permissions',
    file: 'src/replica/request-router.js',
    find: 'store.access.isOn || hasStalePermissions',
    replace: 'store.access.isOn',
    caughtBy: 'a new leader does not use outdated permissions',
  },
  {
    name: 'a restarted node answers before it has applied its committed entries',
    file: 'src/node/raft-node.js',
    find: 'replica.applyRecoveredEntries();',
    replace: '',
    caughtBy: 'a restarted node keeps all permissions that it knew before',
  },
  {
    name: 'a write goes to the new leader while earlier ones are still at the old one',
    file: 'src/replica/writes.js',
    find: 'if (inFlight === 0)',
    replace: 'if (inFlight >= 0)',
    caughtBy: 'writes of one connection keep their order when the leader changes',
  },
  {
    name: 'rejected writes are resent in the order of their rejections',
    file: 'src/replica/writes.js',
    find: '.sort((a, b) => a.sequence - b.sequence)',
    replace: '',
    caughtBy: 'writes of one connection keep their order when the leader changes',
  },
  {
    name: 'a leader accepts a write that was forwarded to it in an earlier term',
    file: 'src/replica/writes.js',
    find: '(responder.term ?? state.term) === state.term',
    replace: 'true',
    caughtBy: 'a leader accepts no write that was forwarded to it in an earlier term',
  },
  {
    name: 'a request does not wait for writes that the client sent before it',
    file: 'src/api/lines/pipeline.js',
    find: '(route === undefined || route !== this.#route)',
    replace: 'route !== this.#route && route !== undefined',
    caughtBy: 'a client never reads older data than it has already seen',
  },
  {
    name: 'a node answers a read before it has the revisions that its client has seen',
    file: 'src/replica/request-router.js',
    find: 'pipeline === undefined || pipeline.rev <= store.rev',
    replace: 'true',
    caughtBy: 'a client never reads older data than it has already seen',
  },
  {
    name: 'an unknown outcome is called definite',
    file: 'src/replica/writes.js',
    find: 'failed(failure(code, message, { definite: false, leader }))',
    replace: 'failed(failure(code, message, { definite: true, leader }))',
    caughtBy: 'a write that timed out and is committed later did not get a definite error',
  },
  {
    name: 'a write gets the result of the entry that replaced it',
    file: 'src/replica/writes.js',
    find: 'if (proposed.term === term && outcome !== undefined)',
    replace: 'if (outcome !== undefined)',
    caughtBy: 'a write whose entry was replaced is not acknowledged',
  },
  {
    name: 'a retried write is applied again',
    file: 'src/state/commands.js',
    find: 'if (retainedResult !== undefined) {',
    replace: 'if (false) {',
    caughtBy: 'a write in a session is applied once, however often it is sent',
  },
  {
    name: 'a session evicts a result that its client has not received',
    file: 'src/state/commands.js',
    find: 'sessions.dropResultsThrough(existing, answered)',
    replace: 'sessions.dropResultsThrough(existing, answered && seq - 1)',
    caughtBy: 'a session evicts only the results that its client has received',
  },
  {
    name: 'a failed transaction is applied in part',
    file: 'src/state/transaction.js',
    find: `yield* rollBack(store, lastId);
        return rejected;`,
    replace: 'if (store.hasChanged)\n            store.commit();\n        return rejected;',
    caughtBy: 'a transaction is applied completely or not at all',
  },
  {
    name: 'a leader accepts more than the other nodes have memory for',
    file: 'src/replica/full-memory.js',
    find: 'progress.get(voter)?.isFull !== true',
    replace: 'true',
    caughtBy: 'with full memory, a cluster rejects new data and still accepts removals',
  },
  {
    name: 'the removal of many keys is visible before it is complete',
    file: 'src/state/commands.js',
    find: 'const copy = new Store(store);',
    replace: 'const copy = store;',
    caughtBy: 'reads and watches see the removal of many keys as one step',
  },
  {
    name: 'a snapshot is made while its last entry is being applied',
    file: 'src/replica/compaction.js',
    find: 'this.#isWriting || this.#state.isApplying || ',
    replace: 'this.#isWriting || ',
    caughtBy: 'reads and watches see the removal of many keys as one step',
  },
  {
    name: 'a node accepts entries for which it has no memory',
    file: 'src/replica/replica.js',
    find: '!(carriesData(message) && this.#memory.isExhausted)',
    replace: 'carriesData',
    caughtBy: 'a node without free memory accepts no entries, and keeps running',
  },
  {
    name: 'a session expires at a different time on each node',
    file: 'src/state/sessions.js',
    find: 'if (isDue(deadlineOf(session), now))',
    replace: 'if (isDue(deadlineOf(session) - (globalThis.lives = (globalThis.lives ?? 0) + 1) * 100, now))',
    caughtBy: 'a session that is in use expires at no node',
  },
  {
    name: "a new leader's time is ahead of the last one's, and leases expire early",
    file: CLUSTER_TIME_FILE,
    find: 'this.#offsetMs = clusterTime - clock.now();',
    replace: 'this.#offsetMs = clusterTime - clock.now() + 3_000;',
    caughtBy: 'a lease expires on time under a new leader',
  },
  {
    name: 'a lease expires by the clock of the new leader',
    file: CLUSTER_TIME_FILE,
    find: 'Math.floor(clock.now() + this.#offsetMs)',
    replace: 'Math.floor(clock.now())',
    caughtBy: 'a lease expires on time under a new leader',
  },
  {
    name: 'a watch that resumes at another node misses what happened meanwhile',
    file: 'src/replica/watch-registry.js',
    find: 'Math.max(1, from ?? rev + 1)',
    replace: 'Math.max(1, from ?? 0, rev + 1)',
    caughtBy: 'a watch resumes at another node without a gap',
  },
  {
    name: 'a follower applies entries before they are committed',
    file: 'src/replica/replica.js',
    find: `if (ready.committed.length > 0)
            this.#entriesToApply = ready.committed;`,
    replace: `const early = this.#state.role === 'leader' ? [] : ready.entries;
        const due = [...new Set([...ready.committed, ...early])].filter(({ index }) => index > this.#state.lastApplied);
        if (due.length > 0)
            this.#entriesToApply = due;`,
    caughtBy: 'a watch at a follower receives only committed changes',
  },
];
