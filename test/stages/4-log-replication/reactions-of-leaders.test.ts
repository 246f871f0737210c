import { ourChoice } from '../../../lab/exercises/choices.ts';
import { Raft } from '../../../stages/4-log-replication/raft.ts';
import { itReacts } from '../../shared/reactions.ts';
import { initialState, ScriptedNode } from '../../shared/scripted-node.ts';

type Node = ScriptedNode<Raft>;

const newLeader = (): Node => new ScriptedNode(new Raft(initialState([1, 1, 1]), 'n1'));

function describeNextIndex({ state }: Node): string {
  return `has the nextIndex ${state.progress.get('n2')?.nextIndex} for n2`;
}

describe('stage 4: nextIndex (Figure 2, leaders)', () => {
  itReacts(
    'nextIndex starts just after the last entry of the leader',
    {
      state: 'n1 has 3 entries',
      message: 'none: n1 becomes the leader',
      expected: 'has the nextIndex 4 for n2',
    },
    () => describeNextIndex(newLeader()),
  );

  itReacts(
    'AppendEntries names the entry just before nextIndex',
    {
      state: 'n1 leads with 3 entries, and has the nextIndex 4 for n2',
      message: 'none: n1 sends its first AppendEntries',
      expected: 'sends prevIndex 3',
    },
    () => `sends prevIndex ${newLeader().sent('append', 'n2')[0]?.prevIndex}`,
  );

  for (const [title, description, message, nextIndex] of [
    [
      ourChoice('after a rejection, nextIndex is just after the last entry that may match'),
      'n2 rejects it, because its log ends at entry 1',
      { type: 'append-refused', prevIndex: 3, hint: 1, hintTerm: 1 },
      2,
    ],
    [
      'after an acknowledgement, nextIndex is just after the acknowledged entry',
      'n2 acknowledges the entries up to 3',
      { type: 'appended', match: 3 },
      4,
    ],
  ] as const) {
    const state = 'n1 leads with 3 entries, and has sent an AppendEntries with prevIndex 3';
    itReacts(
      title,
      { state, message: description, expected: `has the nextIndex ${nextIndex} for n2` },
      () => {
        const node = newLeader();
        node.runReady();
        node.receive('n2', message);
        return describeNextIndex(node);
      },
    );
  }

  itReacts(
    ourChoice('while the logs match, nextIndex is just after the last entry that was sent'),
    {
      state: 'n1 leads, and n2 has acknowledged its 3 entries',
      message: 'a write, which n1 sends as entry 4',
      expected: 'has the nextIndex 5 for n2',
    },
    () => {
      const node = newLeader();
      node.acknowledge('n2');
      node.propose();
      node.runReady(); // a fixed leader sends only durable entries
      node.runReady();
      return describeNextIndex(node);
    },
  );
});
