import type { MakeCore } from '../../sim/core/core-cluster.ts';
import { DEFAULT_TIMING } from '../../src/raft/core.ts';
import { itReacts } from './reactions.ts';
import { initialState, ScriptedNode } from './scripted-node.ts';

type Node = ScriptedNode<ReturnType<MakeCore>>;

/** A message, and a state in term 2 in which it has an effect. */
interface Case {
  readonly name: string;
  readonly message: Parameters<Node['receive']>[1];
  readonly state: string;
  readonly prepare: (node: Node) => unknown;
  readonly effect: string;
  readonly hasEffect: (node: Node) => boolean;
}

const CASES: readonly Case[] = [
  {
    name: 'a vote',
    message: { type: 'vote', pre: false, granted: true },
    state: 'is a candidate, and needs one more vote',
    prepare: node => node.campaign(),
    effect: 'becomes the leader',
    hasEffect: ({ state }) => state.role === 'leader',
  },
  {
    name: 'an acknowledgement',
    message: { type: 'appended', match: 2 },
    state: 'leads, and has sent its no-op',
    prepare: node => node.elect(),
    effect: 'commits the no-op',
    hasEffect: ({ state }) => state.commitIndex === 2,
  },
  {
    name: 'a rejection of AppendEntries',
    message: { type: 'append-refused', prevIndex: 1, hint: 0, hintTerm: 0 },
    state: 'leads, and has sent its no-op',
    prepare: node => node.elect(),
    effect: 'sends earlier entries',
    hasEffect: node => node.sent('append', 'n2').length > 0,
  },
  {
    name: 'a heartbeat response',
    message: { type: 'heartbeat-answer', round: 99 },
    state: 'leads, and a read waits for one more heartbeat response',
    prepare: node => node.lead().raft.heartbeats?.requestReadIndex(1),
    effect: 'serves the read',
    hasEffect: ({ raft }) => raft.ready().reads.length > 0,
  },
  {
    name: 'a ReadIndex request',
    message: { type: 'read-index', number: 1 },
    state: 'leads, and has committed its no-op',
    prepare: node => node.lead(),
    effect: 'sends the read index',
    hasEffect: node => node.sent('read-index-answer').length > 0,
  },
  {
    name: 'a ReadIndex response',
    message: { type: 'read-index-answer', number: 1, index: 1 },
    state: 'follows n2, and has asked for a read index',
    prepare: node => node.depose().raft.heartbeats?.requestReadIndex(1),
    effect: 'serves the read',
    hasEffect: ({ raft }) => raft.ready().reads.length > 0,
  },
  {
    name: 'a heartbeat',
    message: { type: 'heartbeat', commit: 1, round: 2 },
    state: 'follows n2, and has an uncommitted entry',
    prepare: node => node.depose(),
    effect: 'commits the entry',
    hasEffect: ({ state }) => state.commitIndex === 1,
  },
  {
    name: 'a TimeoutNow',
    message: { type: 'timeout-now' },
    state: 'follows n2',
    prepare: node => node.depose(),
    effect: 'starts an election',
    hasEffect: ({ state }) => state.role === 'candidate',
  },
];

const SNAPSHOT_CASE: Case = {
  name: 'an InstallSnapshot',
  message: { type: 'install', lastIndex: 5, lastTerm: 1, offset: 0, chunk: ['a'], bytes: 2, hash: 'h' },
  state: 'follows n2, and lacks the entries of the snapshot',
  prepare: node => node.depose(),
  effect: 'stores the chunk',
  hasEffect: ({ raft }) => raft.ready().snapshotChunks.length > 0,
};

/** Sends each message in the current term too. A test that a message is ignored could not fail if it never had an effect. */
export function testEarlierTerms(stage: number, make: MakeCore): void {
  describe(`stage ${stage}: messages from an earlier term (§5.1)`, () => {
    for (const { name, message, state, prepare, effect, hasEffect } of stage < 7
      ? CASES
      : [...CASES, SNAPSHOT_CASE]) {
      for (const [title, term, expected] of [
        [`after ${name} from the current term, a node ${effect}`, 2, effect],
        [`${name} from an earlier term changes nothing`, 1, 'ignores it'],
      ] as const) {
        itReacts(
          title,
          { state: `in term 2, n1 ${state}`, message: `${name} of term ${term} from n2`, expected },
          () => {
            const node = new ScriptedNode(make(initialState([1]), DEFAULT_TIMING, () => 0));
            prepare(node);
            node.runReady();
            node.receive('n2', { ...message, term });
            return hasEffect(node) ? effect : 'ignores it';
          },
        );
      }
    }
  });
}
