import type { Plant } from './plant.ts';

const STATE = 'src/raft/state.js';
const CONFIGURATION = 'src/raft/configuration.js';
const MEMBERSHIP = 'stages/8-membership/membership.js';

/** Bugs in changes of the members, and in versions of the program. */
export const MEMBER_PLANTS: readonly Plant[] = [
  {
    name: 'a node without data begins a cluster before the others have answered',
    file: 'src/node/newcomer.js',
    find: "return this.#sights.get(id)?.is === 'ready' || isAlone;",
    replace: "return this.#sights.get(id)?.is !== 'member' || isAlone;",
    caughtBy: 'nodes that have lost their data do not outvote the last copy',
  },
  {
    name: 'a learner counts',
    file: CONFIGURATION,
    find: 'export function quorumOf({ voters, old }) {',
    replace:
      'export function quorumOf({ nodes, voters: some, old }) {\n    const voters = old === undefined ? Object.keys(nodes) : some;',
    caughtBy: 'a learner does not count for a majority',
  },
  {
    name: 'a learner asks for votes',
    file: MEMBERSHIP,
    find: '!this.#isDismissed && configurations.some(isVoter)',
    replace: '!this.#isDismissed',
    caughtBy: 'a learner without a leader does not ask for votes',
  },
  {
    name: 'in a joint configuration, the new voters decide alone',
    file: CONFIGURATION,
    find: 'new Quorum(voters, old)',
    replace: 'new Quorum(voters)',
    caughtBy: 'the new voters alone cannot commit a joint configuration',
  },
  {
    name: 'in a joint configuration, the old voters decide alone',
    file: CONFIGURATION,
    find: 'new Quorum(voters, old)',
    replace: 'new Quorum(old)',
    caughtBy: 'the old voters alone cannot commit a joint configuration',
  },
  {
    name: 'the final configuration follows before the joint one is committed',
    file: MEMBERSHIP,
    find: 'commit < configurationIndex || commit < leadsFrom',
    replace: 'commit < leadsFrom',
    caughtBy: 'a change of the members waits for the previous one',
  },
  {
    name: 'a change of the members begins before the no-op is committed',
    file: MEMBERSHIP,
    find: "if (commit < leadsFrom)\n            return 'no-op';",
    replace: '',
    caughtBy: "no change of the members begins before the leader's no-op is committed",
  },
  {
    name: 'a new leader finishes a change of the members before its no-op is committed',
    file: MEMBERSHIP,
    find: 'commit < configurationIndex || commit < leadsFrom',
    replace: 'commit < configurationIndex',
    caughtBy: 'a new leader commits its no-op before it ends a joint configuration',
  },
  {
    name: 'a change of the members begins while another is under way',
    file: MEMBERSHIP,
    find: 'this.#waiting !== undefined || !isSettled',
    replace: 'this.#waiting !== undefined',
    caughtBy: 'a change of the members waits for the previous one',
  },
  {
    name: 'a truncated configuration still counts',
    file: STATE,
    find: 'if (this.configurationIndex >= from)\n            this.#configure(this.#configurations.filter(placed => placed.index < from));',
    replace: '',
    caughtBy: 'a configuration that is truncated no longer counts',
  },
  {
    name: 'of two truncated configurations, one still counts',
    file: STATE,
    find: 'this.#configurations.filter(placed => placed.index < from)',
    replace: 'this.#configurations.slice(0, -1)',
    // Each change waits for the previous one, so no log in a simulation has two configurations that can be truncated.
    caughtBy: {
      file: 'test/stages/8-membership/paper.test.js',
      title: 'a configuration whose entry is truncated no longer counts, even if there were two',
    },
  },
  {
    name: 'a majority is counted by a configuration that was truncated',
    file: STATE,
    find: 'this.#configure(this.#configurations.filter(placed => placed.index < from))',
    replace: 'this.#configurations = this.#configurations.filter(placed => placed.index < from)',
    caughtBy: 'a configuration that is truncated no longer counts',
  },
  {
    name: 'a leader that is removed counts itself',
    file: 'stages/4-log-replication/replication.js',
    find: 'state.quorum.reached(id =>',
    replace:
      '(state.quorum.has(state.id) ? state.quorum : new state.quorum.constructor([state.id, ...state.quorum.voters])).reached(id =>',
    caughtBy: 'a removed leader does not count itself, and steps down',
  },
  {
    name: 'entries that a node had before its removal count when it is added again',
    file: MEMBERSHIP,
    find: 'progress.has(id) && !isBack',
    replace: 'progress.has(id)',
    caughtBy: 'a node that is added again without its data gets everything',
  },
  {
    name: 'a leader appends a command that a member does not know yet',
    file: 'src/replica/cluster-level.js',
    find: 'return level >= LEVEL || levelNeededBy(request) <= level;',
    replace: 'return true;',
    caughtBy: 'a new operation is refused until every member knows it',
  },
  {
    name: 'the level of a cluster goes up although a member does not know it',
    file: 'src/replica/cluster-level.js',
    find: '(known(node) ?? 0) < level',
    replace: '(known(node) ?? level) === 0',
    caughtBy: 'a new operation is refused until every member knows it',
  },
  {
    name: 'the level of a cluster goes up although an operator holds it',
    file: 'src/replica/cluster-level.js',
    find: 'this.hold !== undefined && this.#releases.length === 0',
    replace: 'false',
    caughtBy: 'a level that is held stays until it is released',
  },
  {
    name: 'a node skips a command that it does not know',
    file: 'src/replica/changes.js',
    find: 'levelOf(command) > LEVEL',
    replace: 'false',
    caughtBy: 'a node that does not know the level of its cluster stops',
  },
  {
    name: 'a change that waited in an earlier term begins when its leader leads again',
    file: MEMBERSHIP,
    find: 'lead() {\n        this.#waiting = undefined;',
    replace: 'lead() {',
    caughtBy: 'a change of the members that has not begun ends with the term of its leader',
  },
  {
    name: 'a leader forgets a member that it had removed in an earlier term',
    file: MEMBERSHIP,
    find: 'this.#leaving.clear();',
    replace: '',
    caughtBy: 'a node that another leader has added again gets every entry',
  },
  {
    name: 'a leader that was removed once steps down whenever it is elected',
    file: MEMBERSHIP,
    find: 'this.#leaving.clear();\n        this.#isRetiring = false;',
    replace: 'this.#leaving.clear();',
    caughtBy: 'a leader that was removed can lead when it is a member again',
  },
];
