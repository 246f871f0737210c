import type { Mutant } from './mutant.ts';

const HEARTBEATS_FILE = 'stages/5-heartbeats/heartbeats.ts';
/** Counts one majority of all voters, where a joint configuration needs one of each set. */
const ONE_MAJORITY = '((has) => quorum.voters.filter(has).length * 2 > quorum.voters.length)';

/**
 * Bugs in derived state, and bugs that show only while something else is in flight. They test the checks in
 * `checks/derived-state.ts` and `checks/quorums.ts`, and the aim of requests and faults (`world/activities.ts`).
 */
export const IN_FLIGHT_MUTANTS: readonly Mutant[] = [
  {
    name: 'a set-role in flight goes unnoticed, so a removal skips validation',
    file: 'server/replica/writes/rule-change-gate.ts',
    find: "'set-role': 'access',",
    replace: '',
    caughtBy: { run: 'world', property: 'no write breaks a schema' },
  },
  {
    name: 'a long search for plain text goes on under the old policies',
    file: 'server/replica/writes/encryption-gate.ts',
    find: 'known?.policies === policies',
    replace: 'known !== undefined',
    caughtBy: { run: 'world', property: 'no secret is logged' },
  },
  {
    name: 'a follower that installs a snapshot does not learn its open leases',
    file: 'server/replica/components.ts',
    find: 'renewals.reset();',
    replace: '',
    caughtBy: { run: 'world', property: 'derived state equals its source' },
  },
  {
    name: 'the rule for stalled links is off for gRPC',
    file: 'server/peers/peers.ts',
    find: 'const { bytesReceived } = main.connection;',
    replace: 'const bytesReceived = main.connection.sendReply ? undefined : main.connection.bytesReceived;',
    // grpc-js cannot run in a simulation.
    caughtBy: {
      file: 'test/server/peers/transports.test.ts',
      title: 'over grpc a node names the peer whose entries are stuck',
    },
  },
  {
    name: 'CheckQuorum counts one majority in a joint configuration',
    file: HEARTBEATS_FILE,
    find: 'this.#state.hasQuorum = quorum.hasMajority(',
    replace: `this.#state.hasQuorum = ${ONE_MAJORITY}(`,
    caughtBy: 'the old voters alone neither confirm a read nor keep the leader of a joint configuration',
  },
  {
    name: 'ReadIndex counts one majority in a joint configuration',
    file: HEARTBEATS_FILE,
    find: 'if (!quorum.hasMajority(',
    replace: `if (!${ONE_MAJORITY}(`,
    caughtBy: 'the old voters alone neither confirm a read nor keep the leader of a joint configuration',
  },
];
