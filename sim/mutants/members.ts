import type { Mutant } from './mutant.ts';

const STATE_FILE = 'src/raft/state.ts';
const CONFIGURATION_FILE = 'src/raft/configuration.ts';

/** Bugs in bootstrap and membership changes. */
export const MEMBERSHIP_MUTANTS: readonly Mutant[] = [
  {
    name: 'a node without data begins a cluster before the others have answered',
    file: 'server/node/bootstrap.ts',
    find: "return this.#observations.get(id)?.is === 'ready' || isEmptyMember;",
    replace: "return this.#observations.get(id)?.is !== 'member' || isEmptyMember;",
    caughtBy: 'nodes that have lost their data do not outvote the last copy',
  },
  {
    name: 'a learner counts',
    file: CONFIGURATION_FILE,
    find: 'export function quorumOf({ voters, old }: Configuration): Quorum {',
    replace:
      'export function quorumOf({ nodes, voters: some, old }: Configuration): Quorum {\n    const voters = old === undefined ? Object.keys(nodes) : some;',
    caughtBy: 'a learner does not count for a majority',
  },
  {
    name: 'in a joint configuration, the new voters decide alone',
    file: CONFIGURATION_FILE,
    find: 'new Quorum(voters, old)',
    replace: 'new Quorum(voters)',
    caughtBy: 'the new voters alone cannot commit a joint configuration',
  },
  {
    name: 'in a joint configuration, the old voters decide alone',
    file: CONFIGURATION_FILE,
    find: 'new Quorum(voters, old)',
    replace: 'new Quorum(old)',
    caughtBy: 'the old voters alone cannot commit a joint configuration',
  },
  {
    name: 'a truncated configuration still counts',
    file: STATE_FILE,
    find: `if (this.configurationIndex >= from)
            this.#setConfigurations(this.#configurations.filter(indexed => indexed.index < from));`,
    replace: '',
    caughtBy: 'a configuration that is truncated no longer counts',
  },
  {
    name: 'of two truncated configurations, one still counts',
    file: STATE_FILE,
    find: 'this.#configurations.filter(indexed => indexed.index < from)',
    replace: 'this.#configurations.slice(0, -1)',
    // Each change waits for the previous one, so no log in a simulation has two configurations that can be truncated.
    caughtBy: {
      file: 'test/stages/8-membership/paper.test.ts',
      title: 'a configuration whose entry is truncated is reverted, even if two are truncated at once',
    },
  },
  {
    name: 'a majority is counted by a configuration that was truncated',
    file: STATE_FILE,
    find: 'this.#setConfigurations(this.#configurations.filter(indexed => indexed.index < from))',
    replace: 'this.#configurations = this.#configurations.filter(indexed => indexed.index < from)',
    caughtBy: 'a configuration that is truncated no longer counts',
  },
  {
    name: 'a leader that is removed counts itself',
    file: 'stages/4-log-replication/replication.ts',
    find: 'state.quorum.majorityValue(id =>',
    replace:
      '(state.quorum.has(state.id) ? state.quorum : new state.quorum.constructor([state.id, ...state.quorum.voters])).majorityValue(id =>',
    caughtBy: 'a removed leader does not count itself, and steps down',
  },
];
