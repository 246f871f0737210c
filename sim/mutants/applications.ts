import type { Mutant } from './mutant.ts';

const CLUSTER_TIME_FILE = 'server/replica/leases/cluster-time.ts';

/** Bugs in the order of requests, transactions, sessions, leases and watches. */
export const APPLICATION_MUTANTS: readonly Mutant[] = [
  {
    name: 'a request does not wait for writes that the client sent before it',
    file: 'server/api/lines/pipeline.ts',
    find: '(route === undefined || route !== this.#route)',
    replace: 'route !== this.#route && route !== undefined',
    caughtBy: 'a client never reads older data than it has already seen',
  },
  {
    name: 'a session evicts a result that its client has not received',
    file: 'server/state/commands.ts',
    find: 'sessions.dropResultsThrough(existing, answered)',
    replace: 'sessions.dropResultsThrough(existing, answered && seq - 1)',
    caughtBy: 'a session evicts only the results that its client has received',
  },
  {
    name: 'a failed transaction is applied in part',
    file: 'server/state/transaction.ts',
    find: `yield* rollBack(store, lastId);
        return outcome;`,
    replace: 'if (store.hasChanged)\n            store.commit();\n        return outcome;',
    caughtBy: 'a transaction is applied completely or not at all',
  },
  {
    name: 'the removal of many keys is visible before it is complete',
    file: 'server/state/commands.ts',
    find: 'const copy = new Store(store);',
    replace: 'const copy = store;',
    caughtBy: 'reads and watches see the removal of many keys as one step',
  },
  {
    name: 'a session expires at a different time on each node',
    file: 'server/state/sessions.ts',
    find: 'if (isDue(deadlineOf(session), now))',
    replace: 'if (isDue(deadlineOf(session) - (globalThis.lives = (globalThis.lives ?? 0) + 1) * 100, now))',
    caughtBy: 'a session that is in use expires at no node',
  },
  {
    name: "a new leader's time is ahead of the last one's, and leases expire early",
    file: CLUSTER_TIME_FILE,
    find: 'this.#offsetMs = clusterTime - this.#servedAt;',
    replace: 'this.#offsetMs = clusterTime - this.#servedAt + 3_000;',
    caughtBy: 'a lease expires on time under a new leader',
  },
  {
    name: 'a lease expires by the clock of the new leader',
    file: CLUSTER_TIME_FILE,
    find: 'Math.floor(clockTime + this.#offsetMs - outageMs)',
    replace: 'Math.floor(clockTime)',
    caughtBy: 'a lease expires on time under a new leader',
  },
  {
    name: 'cluster time counts an outage',
    file: CLUSTER_TIME_FILE,
    find: 'this.#offsetMs -= this.#outageMs(clockTime);',
    replace: '',
    caughtBy: 'a lease outlasts a freeze of all nodes',
  },
  {
    name: 'a watch that resumes at another node misses what happened meanwhile',
    file: 'server/replica/watches/watch-registry.ts',
    find: 'Math.max(1, from ?? rev + 1)',
    replace: 'Math.max(1, from ?? 0, rev + 1)',
    caughtBy: 'a watch resumes at another node without a gap',
  },
  {
    name: 'a follower applies entries before they are committed',
    file: 'server/replica/replica.ts',
    find: 'applier.add(ready.committed);',
    replace: `const early = this.core.state.role === 'leader' ? [] : ready.entries;
        applier.add([...new Set([...ready.committed, ...early])].filter(({ index }) => index > this.core.state.lastApplied));`,
    caughtBy: 'a watch at a follower receives only committed changes',
  },
];
