import type { Mutant } from './mutant.ts';

const STATE_FILE = 'src/raft/state.js';
const CONFIGURATION_FILE = 'src/raft/configuration.js';
const MEMBERSHIP_FILE = 'stages/8-membership/membership.js';

/** Bugs in membership changes and feature levels. */
export const MEMBERSHIP_MUTANTS: readonly Mutant[] = [
  {
    name: 'a node without data begins a cluster before the others have answered',
    file: 'src/node/bootstrap.js',
    find: "return this.#observations.get(id)?.is === 'ready' || isEmptyMember;",
    replace: "return this.#observations.get(id)?.is !== 'member' || isEmptyMember;",
    caughtBy: 'nodes that have lost their data do not outvote the last copy',
  },
  {
    name: 'a membership change relies on voters that are only presumed active',
    file: 'src/replica/membership.js',
    find: '!this.#hasMajorityRespondedAfter(round, to)',
    replace: 'false',
    caughtBy: 'a new leader rejects a change whose majority needs a voter that is down',
  },
  {
    name: 'a learner counts',
    file: CONFIGURATION_FILE,
    find: 'export function quorumOf({ voters, old }) {',
    replace:
      'export function quorumOf({ nodes, voters: some, old }) {\n    const voters = old === undefined ? Object.keys(nodes) : some;',
    caughtBy: 'a learner does not count for a majority',
  },
  {
    name: 'a learner asks for votes',
    file: MEMBERSHIP_FILE,
    find: '!this.#isReportedRemoved && configurations.some(isVoter)',
    replace: '!this.#isReportedRemoved',
    caughtBy: 'a learner without a leader does not ask for votes',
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
    name: 'the final configuration follows before the joint one is committed',
    file: MEMBERSHIP_FILE,
    find: 'commitIndex < configurationIndex || commitIndex < termStartIndex',
    replace: 'commitIndex < termStartIndex',
    caughtBy: 'a membership change waits for the previous one',
  },
  {
    name: 'a membership change starts before the no-op is committed',
    file: MEMBERSHIP_FILE,
    find: `if (commitIndex < termStartIndex)
            return 'no-op';`,
    replace: '',
    caughtBy: "no membership change starts before the leader's no-op is committed",
  },
  {
    name: 'a new leader finishes a membership change before its no-op is committed',
    file: MEMBERSHIP_FILE,
    find: 'commitIndex < configurationIndex || commitIndex < termStartIndex',
    replace: 'commitIndex < configurationIndex',
    caughtBy: 'a new leader commits its no-op before it completes a joint configuration',
  },
  {
    name: 'a membership change starts while another is under way',
    file: MEMBERSHIP_FILE,
    find: 'this.#pendingChange !== undefined || !isStable',
    replace: 'this.#pendingChange !== undefined',
    caughtBy: 'a membership change waits for the previous one',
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
      file: 'test/stages/8-membership/paper.test.js',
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
    file: 'stages/4-log-replication/replication.js',
    find: 'state.quorum.majorityValue(id =>',
    replace:
      '(state.quorum.has(state.id) ? state.quorum : new state.quorum.constructor([state.id, ...state.quorum.voters])).majorityValue(id =>',
    caughtBy: 'a removed leader does not count itself, and steps down',
  },
  {
    name: 'entries that a node had before its removal count when it is added again',
    file: MEMBERSHIP_FILE,
    find: 'progress.has(id) && !isReadded',
    replace: 'progress.has(id)',
    caughtBy: 'a node that is added again without its data gets everything',
  },
  {
    name: 'a leader appends a command that a member does not know yet',
    file: 'src/replica/cluster-level.js',
    find: 'return level >= MAX_FEATURE_LEVEL || levelNeededBy(request) <= level;',
    replace: 'return true;',
    caughtBy: 'a new operation is rejected until every member supports it',
  },
  {
    name: 'the feature level is raised although a member does not know it',
    file: 'src/replica/cluster-level.js',
    find: '(levelOf(node) ?? 0) < level',
    replace: '(levelOf(node) ?? level) === 0',
    caughtBy: 'a new operation is rejected until every member supports it',
  },
  {
    name: 'the feature level is raised although an operator holds it',
    file: 'src/replica/cluster-level.js',
    find: 'this.hold !== undefined && this.#releaseRequests.length === 0',
    replace: 'false',
    caughtBy: 'a held feature level stays until it is released',
  },
  {
    name: 'a node skips a command that it does not know',
    file: 'src/replica/writes.js',
    find: 'requiredFeatureLevel(command) > MAX_FEATURE_LEVEL',
    replace: 'false',
    caughtBy: 'a node that does not support the feature level of its cluster stops',
  },
  {
    name: 'a change that waited in an earlier term begins when its leader leads again',
    file: MEMBERSHIP_FILE,
    find: `becomeLeader() {
        this.#pendingChange = undefined;`,
    replace: 'becomeLeader() {',
    caughtBy: 'a pending membership change is dropped when the term of its leader ends',
  },
  {
    name: 'a leader forgets a member that it had removed in an earlier term',
    file: MEMBERSHIP_FILE,
    find: 'this.#ticksSinceRemoval.clear();',
    replace: '',
    caughtBy: 'a node that another leader has added again gets every entry',
  },
  {
    name: 'a leader that was removed once steps down whenever it is elected',
    file: MEMBERSHIP_FILE,
    find: `this.#ticksSinceRemoval.clear();
        this.#isRetiring = false;`,
    replace: 'this.#ticksSinceRemoval.clear();',
    caughtBy: 'a leader that was removed can lead when it is a member again',
  },
];
