import type { Mutant } from './mutant.ts';

const ADDRESSES_FILE = 'client/connection/addresses.ts';
const STALL_POLL_FILE = 'server/replica/cluster/stall-poll.ts';

/** Bugs that lose no data, but keep a healthy majority from serving. */
export const AVAILABILITY_MUTANTS: readonly Mutant[] = [
  {
    name: 'availability: each attempt to connect starts a lookup, and waits for it',
    file: 'src/ports/resolver.ts',
    find: 'promptAnswer(name: string): Promise<Addresses> {',
    replace: 'promptAnswer(name: string): Promise<Addresses> { return lookUpAll(this.#host.network, name);',
    caughtBy: 'nodes and clients reconnect by name while no name server answers',
  },
  {
    name: 'availability: a node dials the address in its own log, however old that is',
    file: 'server/peers/peers.ts',
    find: 'inbound.member > view.latestConfigIndex',
    replace: 'false',
    caughtBy: 'a node that was down finds a leader that has moved meanwhile',
  },
  {
    name: 'availability: a client with one address doubles its timeouts after every attempt',
    file: ADDRESSES_FILE,
    find: 'ATTEMPTS_PER_SINGLE_ADDRESS = 3',
    replace: 'ATTEMPTS_PER_SINGLE_ADDRESS = 1',
    morePatches: [{ file: ADDRESSES_FILE, find: '||= wasServing', replace: '= false' }],
    caughtBy: 'a client is served although its balancer keeps choosing a frozen node',
  },
  {
    name: 'availability: a stopping node refuses the clients that it has released',
    file: 'server/net/frontend.ts',
    find: 'const isOverLimit =',
    replace: 'if (this.isStopping) return void socket.destroy(); const isOverLimit =',
    caughtBy: { run: 'applications', property: 'a stopping node serves until it closes' },
  },
  {
    name: 'availability: the back-off of elections outlasts a repair',
    file: STALL_POLL_FILE,
    find: 'return this.#health.isDiskFast',
    replace: 'return false',
    morePatches: [
      { file: 'stages/8-membership/raft.ts', find: 'this.election.onLinkUp(peer);', replace: '' },
    ],
    caughtBy: {
      file: 'test/sim/stall-poll.test.ts',
      title: 'ends a back-off when a partition heals without a new connection',
    },
  },
  {
    name: 'availability: a follower that pauses protects its leader from that very leader',
    file: STALL_POLL_FILE,
    find: 'asker === leader',
    replace: 'false',
    morePatches: [
      { file: 'stages/6-election/election.ts', find: 'from === this.#state.leader', replace: 'false' },
    ],
    caughtBy: 'writes and locks outlast a follower that keeps pausing for 2100 to 2500 ms',
  },
  {
    name: 'availability: heartbeats keep a leader that cannot commit',
    file: STALL_POLL_FILE,
    find: 'hasUncommittedEntry || this.#health.isUnheard',
    replace: 'false',
    caughtBy: {
      file: 'test/sim/stall-poll.test.ts',
      title: 'replaces a leader whose disk hangs while the path from n1 to n3 is cut',
    },
  },
];
