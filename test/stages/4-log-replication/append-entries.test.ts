import { expect } from 'chai';
import { ourChoice } from '../../../lab/exercises/choices.ts';
import type { AppendEntries, Message } from '../../../src/raft/messages.ts';
import { Progress } from '../../../src/raft/progress.ts';
import { CommittedEntryConflictError } from '../../../src/raft/safety-errors.ts';
import { type InitialState, State } from '../../../src/raft/state.ts';
import { Raft } from '../../../stages/4-log-replication/raft.ts';
import { Replication } from '../../../stages/4-log-replication/replication.ts';
import { initialState, ScriptedNode } from '../../shared/scripted-node.ts';

const MIB = 1_048_576;
const AFTER_SNAPSHOT = { base: { index: 5, term: 1 }, vote: { term: 1, votedFor: null } };

/** A leader that has sent its first probes. */
function leader(entries: number, changes: Partial<InitialState> = {}): ScriptedNode<Raft> {
  const node = new ScriptedNode(new Raft({ ...initialState(Array(entries).fill(1)), ...changes }, 'n1'));
  node.runReady();
  return node;
}

describe('stage 4: the consistency check of AppendEntries (§5.3)', () => {
  /** A follower in term 3, whose log has the terms 1, 1 and 2, and which has committed entry 2. */
  const follower = () => new State(initialState([1, 1, 2], { term: 3, commit: 2 }));

  function repliesTo(
    state: State,
    append: Pick<AppendEntries, 'prevIndex' | 'prevTerm'> & Partial<AppendEntries>,
  ): Message[] {
    const replication = new Replication(state, { hasFixedLeader: false });
    replication.step('n2', { type: 'append', term: state.term, entries: [], commit: 0, ...append });
    const { messages, messagesAfterSync } = state.ready();
    return [...messages, ...messagesAfterSync].map(({ message }) => message);
  }

  it('a follower rejects an empty AppendEntries whose previous entry has another term, and commits nothing', () => {
    const state = follower();
    expect(repliesTo(state, { prevIndex: 3, prevTerm: 3, commit: 3 })[0], 'the response of n1').to.include({
      type: 'append-refused',
      term: 3,
      prevIndex: 3,
    });
    expect(state.commitIndex, 'the commit index of n1').to.equal(2);
  });

  it('a follower rejects an empty AppendEntries whose previous entry it lacks', () => {
    expect(repliesTo(follower(), { prevIndex: 4, prevTerm: 2 })[0], 'the response of n1').to.include({
      type: 'append-refused',
      term: 3,
      prevIndex: 4,
    });
  });

  it(ourChoice('a rejection is the only reply, and its hint names the last entry that may match'), () => {
    expect(repliesTo(follower(), { prevIndex: 3, prevTerm: 3 })).to.deep.equal([
      { type: 'append-refused', term: 3, prevIndex: 3, hint: 3, hintTerm: 2 },
    ]);
  });

  it(ourChoice('a follower stops if an AppendEntries contradicts its last committed entry'), () => {
    const entries = [{ index: 2, term: 3, command: 'x', size: 64 }];
    expect(() => repliesTo(follower(), { prevIndex: 1, prevTerm: 1, entries })).to.throw(
      CommittedEntryConflictError,
    );
  });

  it(
    ourChoice(
      'an AppendEntries from before the log base gets one reply, which acknowledges the commit index',
    ),
    () => {
      const state = new State({ ...initialState(), ...AFTER_SNAPSHOT });
      expect(repliesTo(state, { prevIndex: 2, prevTerm: 1 })).to.deep.equal([
        { type: 'appended', term: 1, match: 5 },
      ]);
    },
  );
});

describe(ourChoice('stage 4: where a leader resumes replication'), () => {
  it('a new leader tracks only its current peers', () => {
    const state = new State(initialState());
    state.progress.set('former', new Progress(1));
    new Replication(state, { hasFixedLeader: false }).becomeLeader();
    expect([...state.progress.keys()]).to.deep.equal(['n2', 'n3']);
  });

  it('a late rejection of the last acknowledged entry does not interrupt pipelined replication', () => {
    const node = leader(3);
    node.acknowledge('n2');
    node.receive('n2', { type: 'append-refused', prevIndex: 3, hint: 0, hintTerm: 0 });
    expect(node.state.progress.get('n2')?.mode).to.equal('stream');
  });

  it('without snapshot support, a leader throws if a follower needs a compacted entry', () => {
    const node = leader(0, AFTER_SNAPSHOT);
    expect(() => node.receive('n2', { type: 'append-refused', prevIndex: 5, hint: 0, hintTerm: 0 })).to.throw(
      'a follower needs entry 1,',
    );
  });
});

describe(ourChoice('stage 4: flow control (thesis §10.2.2)'), () => {
  /** Proposes entries in separate Ready cycles, and counts the AppendEntries that n2 gets without acknowledging any. */
  function appendsInFlight(entries: number, size: number): number {
    const node = leader(0);
    node.acknowledge('n2');
    let appends = 0;
    for (let done = 0; done < entries; done += 1) {
      node.propose(1, size);
      appends += node.sent('append', 'n2').length;
    }
    return appends;
  }

  it('at most 128 AppendEntries messages are in flight to one follower', () => {
    expect(appendsInFlight(140, 64)).to.equal(128);
  });

  it('a leader stops sending when 4 MiB are in flight to one follower', () => {
    expect(appendsInFlight(10, MIB)).to.equal(4);
  });
});

describe(ourChoice('stage 4: entries that the leader has only on its disk'), () => {
  /** A leader with 5,000 entries, of which those up to `evicted` are only on disk. */
  function leaderWithEvictedEntries(evicted: number): ScriptedNode<Raft> {
    const node = leader(5_000);
    node.acknowledge('n3');
    node.runReady();
    node.state.log.shrinkCache(evicted, 0);
    return node;
  }

  function diskReadsAfter(node: ScriptedNode<Raft>, match: number): AppendEntries['stored'][] {
    node.receive('n2', { type: 'append-refused', prevIndex: 5_000, hint: match, hintTerm: 1 });
    node.receive('n2', { type: 'appended', match });
    return node.sent('append', 'n2').map(({ stored }) => stored);
  }

  it('the host reads at most 4,096 entries from disk per AppendEntries, one batch at a time', () => {
    const node = leaderWithEvictedEntries(4_500);
    expect(diskReadsAfter(node, 10)).to.deep.equal([{ from: 11, to: 4_106 }]);
    expect(node.sent('append', 'n2')).to.deep.equal([]);
  });

  it('the host never reads an entry from disk that is still cached in memory', () => {
    expect(diskReadsAfter(leaderWithEvictedEntries(4_500), 4_000)).to.deep.equal([
      { from: 4_001, to: 4_500 },
    ]);
  });

  it('the last entry of the log is read from the disk like any other', () => {
    expect(diskReadsAfter(leaderWithEvictedEntries(5_000), 4_999)).to.deep.equal([
      { from: 5_000, to: 5_000 },
    ]);
  });

  it('a probe reads nothing from the disk', () => {
    const node = leaderWithEvictedEntries(4_500);
    node.receive('n2', { type: 'append-refused', prevIndex: 5_000, hint: 10, hintTerm: 1 });
    expect(node.sent('append', 'n2')).to.deep.equal([
      { type: 'append', term: 1, prevIndex: 10, prevTerm: 1, commit: 5_000, entries: [] },
    ]);
  });
});
