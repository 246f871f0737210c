import { expect } from 'chai';
import { ourChoice } from '../../../lab/exercises/choices.ts';
import { CoreCluster } from '../../../sim/core/core-cluster.ts';
import { entriesOf } from '../../../sim/core/core-invariants.ts';
import { configurationWithVoters, type DiskOptions, diskWith } from '../../../sim/core/model-disk.ts';
import type { AppendEntries, Message } from '../../../src/raft/messages.ts';
import { CommittedEntryConflictError } from '../../../src/raft/safety-errors.ts';
import { State } from '../../../src/raft/state.ts';
import { Raft } from '../../../stages/4-log-replication/raft.ts';
import { Replication } from '../../../stages/4-log-replication/replication.ts';

const NODES = ['n1', 'n2', 'n3'];
const BASE = { index: 0, term: 0 };

/** One node with its log, and only the replication part of Raft. */
class Server {
  readonly state: State;
  readonly replication: Replication;

  constructor(terms: readonly number[], details: DiskOptions & { readonly nodes?: readonly string[] } = {}) {
    const configuration = configurationWithVoters(details.nodes ?? NODES);
    this.state = new State({ id: 'n1', configuration, base: BASE, ...diskWith(terms, details) });
    this.replication = new Replication(this.state, { hasFixedLeader: false });
  }

  lead(): this {
    this.state.role = 'leader';
    this.replication.becomeLeader();
    return this;
  }

  get terms(): readonly number[] {
    return entriesOf(this.state).map(({ term }) => term);
  }

  /** Delivers entries of these terms after the given position, and returns the reply. */
  receive(prevIndex: number, prevTerm: number, terms: readonly number[], commit = 0): Message | undefined {
    const entries = terms.map((term, position) => {
      const index = prevIndex + 1 + position;
      return { index, term, command: `${index}:${term}`, size: 64 };
    });
    const { term } = this.state;
    this.replication.step('n2', { type: 'append', term, prevIndex, prevTerm, entries, commit });
    return this.takeReply();
  }

  takeReply(): Message | undefined {
    const { mark, messages, messagesAfterSync } = this.state.ready();
    this.state.onDurable(mark);
    return [...messages, ...messagesAfterSync][0]?.message;
  }

  /** The messages that a Ready cycle sends to a node. */
  sent(to: string): readonly AppendEntries[] {
    this.replication.broadcast();
    return this.state
      .ready()
      .messages.flatMap(envelope =>
        envelope.to === to && envelope.message.type === 'append' ? [envelope.message] : [],
      );
  }

  acknowledge(from: string, match: number): void {
    this.replication.step(from, { type: 'appended', term: this.state.term, match });
  }

  propose(count = 1): void {
    this.replication.propose(Array.from({ length: count }, () => ({ command: 'x', size: 64 })));
  }

  /** Makes this server's whole log durable. */
  sync(): void {
    this.state.onDurable(this.state.ready().mark);
    if (this.state.role === 'leader') this.replication.advanceCommitIndex();
  }
}

describe('stage 4: the Raft paper’s rules for followers', () => {
  it('a follower rejects AppendEntries if it has no entry at prevLogIndex (Figure 2, AppendEntries 2)', () => {
    const server = new Server([1, 1]);
    expect(server.receive(3, 1, [1]), 'the response of n1').to.include({
      type: 'append-refused',
      prevIndex: 3,
    });
    expect(server.terms, 'the terms in the log of n1').to.deep.equal([1, 1]);
  });

  it('a follower rejects AppendEntries if its entry at prevLogIndex does not match prevLogTerm (Figure 2, AppendEntries 2)', () => {
    const server = new Server([1, 1, 2]);
    expect(server.receive(3, 3, [3]), 'the response of n1').to.include({
      type: 'append-refused',
      prevIndex: 3,
    });
    expect(server.terms, 'the terms in the log of n1').to.deep.equal([1, 1, 2]);
  });

  it('the hint of a rejection never lies beyond the rejected entry', () => {
    expect(new Server([1, 1, 2, 2], { term: 3 }).receive(3, 3, [3]), 'the rejection of n1')
      .to.have.property('hint')
      .within(0, 3);
  });

  it('an empty log accepts the first entry (§5.3)', () => {
    const server = new Server([], { term: 1 });
    expect(server.receive(0, 0, [1]), 'the response of n1').to.include({ type: 'appended', match: 1 });
  });

  it('a follower removes a conflicting entry and all that follow it (Figure 2, AppendEntries 3)', () => {
    const server = new Server([1, 2, 2, 2], { term: 3 });
    expect(server.receive(1, 1, [3]), 'the response of n1').to.include({ type: 'appended', match: 2 });
    expect(server.terms, 'the terms in the log of n1').to.deep.equal([1, 3]);
  });

  it(ourChoice('a node stops, and keeps its log, if a leader contradicts a committed entry (§5.4)'), () => {
    const server = new Server([1, 2, 2, 2], { term: 4, commit: 3 });
    expect(() => server.receive(1, 1, [4])).to.throw(
      CommittedEntryConflictError,
      /n1 is stopping with its data intact: .* up to entry 3, .* n2, has a conflicting entry 2 of term 4/,
    );
    expect(() => server.receive(3, 3, [4])).to.throw(
      CommittedEntryConflictError,
      /a conflicting entry 3 of term 3/,
    );
    expect(server.terms).to.deep.equal([1, 2, 2, 2]);
    expect(server.receive(3, 2, [4])).to.include({ type: 'appended', match: 4 });
  });

  it(ourChoice('a node stops if a leader contradicts an entry that was compacted'), () => {
    const server = new Server([1, 2, 2, 3], { term: 4, commit: 4 });
    server.state.ready();
    server.state.compact({ index: 4, term: 3 });
    server.state.compactLog(4);
    expect(server.receive(1, 1, [2, 2])).to.include({ type: 'appended', match: 4 });
    expect(() => server.receive(1, 1, [4])).to.throw(
      CommittedEntryConflictError,
      /a conflicting entry 2 of term 4/,
    );
  });

  it('a follower appends the entries that it lacks (Figure 2, AppendEntries 4)', () => {
    const server = new Server([1], { term: 2 });
    expect(server.receive(1, 1, [1, 2, 2]), 'the response of n1').to.include({ type: 'appended', match: 4 });
    expect(server.terms, 'the terms in the log of n1').to.deep.equal([1, 1, 2, 2]);
  });

  it('a stale AppendEntries whose entries are all in the log truncates nothing (Figure 2, AppendEntries 3)', () => {
    const server = new Server([1, 1, 1, 1]);
    expect(server.receive(0, 0, [1, 1]), 'the response of n1').to.include({ type: 'appended', match: 2 });
    expect(server.terms, 'the terms in the log of n1').to.deep.equal([1, 1, 1, 1]);
    expect(server.receive(1, 1, []), 'the response of n1').to.include({ type: 'appended', match: 1 });
    expect(server.terms, 'the terms in the log of n1').to.deep.equal([1, 1, 1, 1]);
  });

  it('a follower adopts the commit index of the leader (Figure 2, AppendEntries 5)', () => {
    const server = new Server([1, 1, 1]);
    server.receive(3, 1, [1], 2);
    expect(server.state.commitIndex, 'the commit index of n1').to.equal(2);
  });

  it('a follower commits no entry beyond the last one in the AppendEntries (Figure 2, AppendEntries 5)', () => {
    const server = new Server([1, 2, 2], { term: 3 });
    server.receive(1, 1, [], 3);
    expect(server.state.commitIndex, 'the commit index of n1').to.equal(1);
  });

  it('a follower acknowledges entries only when they are durable (Figure 2, “updated on stable storage before responding”)', () => {
    const server = new Server([1]);
    const entry = { index: 2, term: 1, command: 'x', size: 64 };
    const append = {
      type: 'append',
      term: 1,
      prevIndex: 1,
      prevTerm: 1,
      entries: [entry],
      commit: 0,
    } as const;
    server.replication.step('n2', append);
    const { messages, messagesAfterSync, entries } = server.state.ready();
    expect(messages, 'the messages that n1 sends before its fsync').to.deep.equal([]);
    expect(entries, 'the entries that n1 writes').to.have.length(1);
    expect(messagesAfterSync, 'the messages that n1 sends after its fsync').to.have.length(1);
  });

  it(
    ourChoice('a rejection carries a hint that lets the leader skip a whole conflicting term (§5.3)'),
    () => {
      const server = new Server([1, 1, 2, 2, 2, 3, 3], { term: 4 });
      expect(server.receive(7, 2, [4])).to.include({ hint: 5, hintTerm: 2 });
      expect(server.receive(20, 4, [4])).to.include({ hint: 7, hintTerm: 3 });
    },
  );
});

describe('stage 4: the Raft paper’s rules for leaders', () => {
  it('a new leader initializes nextIndex to its last log index + 1 (Figure 2, nextIndex)', () => {
    const server = new Server([1, 1, 1]).lead();
    expect(server.sent('n2')[0], 'the first AppendEntries to n2').to.include({ prevIndex: 3, prevTerm: 1 });
  });

  it('a new leader initializes the matchIndex of every follower to 0 (Figure 2, matchIndex)', () => {
    const server = new Server([1, 1, 1]).lead();
    expect(
      [...server.state.progress.values()].map(({ matchIndex: match }) => match),
      'the matchIndex of n2 and of n3',
    ).to.deep.equal([0, 0]);
  });

  it('a re-elected leader resets the progress of its followers (Figure 2, “reinitialized after election”)', () => {
    const server = new Server([1, 1, 1]).lead();
    server.acknowledge('n2', 2);
    server.lead();
    expect(server.state.progress.get('n2')?.matchIndex, 'the matchIndex of n2').to.equal(0);
  });

  it(ourChoice('a leader ignores an acknowledgement of entries that it does not have itself'), () => {
    const server = new Server([1, 1, 1]).lead();
    server.acknowledge('n2', 4);
    server.acknowledge('n3', 1_000_000);
    expect([...server.state.progress.values()].map(({ matchIndex: match }) => match)).to.deep.equal([0, 0]);
  });

  it('a leader appends each command to its log with its own term (Figure 2, leaders)', () => {
    const server = new Server([1, 1], { term: 4 }).lead();
    server.propose(2);
    expect(server.terms, 'the terms in the log of n1').to.deep.equal([1, 1, 4, 4]);
  });

  it('a proposal returns the index of its first entry, by which the host finds its result', () => {
    const { replication } = new Server([1, 1]).lead();
    const proposal = { command: 'x', size: 64 };
    expect(replication.propose([proposal, proposal]), 'the index that propose returns').to.equal(3);
  });

  it('a leader sends each follower the entries that it lacks, with prevLogIndex and prevLogTerm (Figure 2, leaders)', () => {
    const server = new Server([1, 2], { term: 3 }).lead();
    server.acknowledge('n2', 1);
    server.propose();
    const [append] = server.sent('n3');
    expect(append, 'the AppendEntries to n3').to.include({ prevIndex: 2, prevTerm: 2, term: 3 });
    expect(
      append?.entries.map(({ index }) => index),
      'the indexes of the entries sent to n3',
    ).to.deep.equal([3]);
  });

  it('a stale acknowledgement does not lower the matchIndex of a follower (Figure 2, matchIndex)', () => {
    const server = new Server([1, 1, 1]).lead();
    server.acknowledge('n2', 3);
    server.acknowledge('n2', 1);
    expect(server.state.progress.get('n2')?.matchIndex, 'the matchIndex of n2').to.equal(3);
  });

  it('after a rejection, a leader decrements nextIndex and retries (Figure 2, leaders)', () => {
    const server = new Server([1, 1, 2, 2, 3], { term: 3 }).lead();
    server.sent('n2');
    server.replication.step('n2', { type: 'append-refused', term: 3, prevIndex: 5, hint: 2, hintTerm: 1 });
    const [append] = server.sent('n2');
    expect(append?.prevIndex, 'the prevIndex of the retry').to.be.below(5);
    expect(append?.entries[0]?.index, 'the first entry of the retry').to.equal(Number(append?.prevIndex) + 1);
  });

  it(ourChoice('after a rejection, a leader skips all entries that the hint rules out (§5.3)'), () => {
    const server = new Server([1, 1, 2, 2, 3], { term: 3 }).lead();
    server.sent('n2');
    const rejection = { type: 'append-refused', term: 3, prevIndex: 5, hint: 2, hintTerm: 1 } as const;
    server.replication.step('n2', rejection);
    const [append] = server.sent('n2');
    expect(append).to.include({ prevIndex: 2, prevTerm: 1 });
    expect(append?.entries.map(({ index }) => index)).to.deep.equal([3, 4, 5]);
  });

  it(ourChoice('a stale rejection does not change the progress of a follower'), () => {
    const server = new Server([1, 1, 1]).lead();
    server.sent('n2');
    server.acknowledge('n2', 3);
    const rejection = { type: 'append-refused', term: 1, prevIndex: 2, hint: 0, hintTerm: 0 } as const;
    server.replication.step('n2', rejection);
    expect(server.state.progress.get('n2')).to.include({ nextIndex: 4, matchIndex: 3, mode: 'stream' });
  });

  it(
    ourChoice(
      'a leader probes with one message at a time until the logs match, and then pipelines (thesis §10.2.2)',
    ),
    () => {
      const server = new Server([1]).lead();
      expect(server.sent('n2')).to.have.length(1);
      server.propose();
      expect(server.sent('n2')).to.have.length(0);
      server.acknowledge('n2', 1);
      expect(server.sent('n2')).to.have.length(1);
      server.propose();
      expect(server.sent('n2')).to.have.length(1);
    },
  );

  it(ourChoice('a leader sends new entries while it writes them to its own disk (thesis §10.2.1)'), () => {
    const server = new Server([1]).lead();
    server.propose();
    server.replication.broadcast();
    const { messages, messagesAfterSync, entries } = server.state.ready();
    expect(messages).to.have.length(2);
    expect(messagesAfterSync).to.have.length(0);
    expect(entries).to.have.length(1);
  });

  it('an entry of the current term is committed once a majority has it (Figure 2, leaders; §5.3)', () => {
    const server = new Server([1], { nodes: ['n1', 'n2', 'n3', 'n4', 'n5'], commit: 1 }).lead();
    server.propose();
    server.sync();
    server.acknowledge('n2', 2);
    expect(server.state.commitIndex, 'the commit index of n1').to.equal(1);
    server.acknowledge('n3', 2);
    expect(server.state.commitIndex, 'the commit index of n1').to.equal(2);
  });

  it('a leader counts itself only for entries that are durable on its own disk', () => {
    const server = new Server([1], { commit: 1 }).lead();
    server.propose();
    server.acknowledge('n2', 2);
    expect(server.state.commitIndex, 'the commit index of n1').to.equal(1);
    server.sync();
    expect(server.state.commitIndex, 'the commit index of n1').to.equal(2);
  });

  it(
    ourChoice(
      'a majority of followers can commit an entry before the leader has it on disk (thesis §10.2.1)',
    ),
    () => {
      const server = new Server([1], { commit: 1 }).lead();
      server.propose();
      server.acknowledge('n2', 2);
      server.acknowledge('n3', 2);
      expect(server.state.commitIndex).to.equal(2);
    },
  );

  it('a leader commits no entry of an earlier term by counting replicas (§5.4.2)', () => {
    const server = new Server([1, 2, 2], { term: 4, commit: 1 }).lead();
    server.acknowledge('n2', 3);
    server.acknowledge('n3', 3);
    expect(server.state.commitIndex, 'the commit index of n1').to.equal(1);
  });

  it('committing an entry of the current term commits all entries before it (§5.4.2)', () => {
    const server = new Server([1, 2, 2], { term: 4, commit: 1 }).lead();
    server.propose();
    server.sync();
    server.acknowledge('n2', 4);
    expect(server.state.commitIndex, 'the commit index of n1').to.equal(4);
    server.state.lastApplied = server.state.applyingIndex;
    expect(
      server.state.ready().committed.map(({ index }) => index),
      'the indexes that n1 applies',
    ).to.deep.equal([2, 3, 4]);
  });

  it('a leader sends its commit index with the next message (§5.3)', () => {
    const server = new Server([1]).lead();
    for (const node of ['n2', 'n3']) server.acknowledge(node, 1);
    server.propose();
    server.sync();
    server.sent('n2');
    server.acknowledge('n2', 2);
    expect(server.sent('n2')[0], 'the next AppendEntries to n2').to.include({ commit: 2 });
  });
});

describe('stage 4: the Raft paper’s rules for a whole cluster', () => {
  const makeCluster = (disks = {}) =>
    new CoreCluster({ nodes: NODES, disks, make: initialState => new Raft(initialState, 'n1') });

  it('every node applies committed entries in the order of the log (Figure 2, all servers)', () => {
    const cluster = makeCluster();
    cluster.propose('n1', 'a');
    cluster.propose('n1', 'b', 'c');
    expect(cluster.applied('n1'), 'the commands that n1 has applied').to.deep.equal([]);
    cluster.deliverAll();
    for (const id of NODES)
      expect(cluster.applied(id), `the commands that ${id} has applied`).to.deep.equal(['a', 'b', 'c']);
  });

  it('term, vote, log and commit index survive a crash (Figure 2, persistent state)', () => {
    const cluster = makeCluster();
    cluster.propose('n1', 'a', 'b');
    cluster.deliverAll();
    const before = cluster.durable('n2');
    cluster.crash('n2');
    cluster.restart('n2');
    const { term, votedFor } = cluster.core('n2').state;
    expect({ term, votedFor }, 'the term and vote of n2 after its restart').to.deep.equal(before.vote);
    expect(cluster.entries('n2'), 'the log of n2').to.deep.equal(before.entries);
    expect(cluster.applied('n2'), 'the commands that n2 has applied').to.deep.equal(['a', 'b']);
  });

  it('a minority of slow or crashed nodes does not delay commits (§2, §5.3)', () => {
    const cluster = makeCluster();
    cluster.crash('n3');
    cluster.propose('n1', 'a');
    cluster.deliverAll();
    expect(cluster.applied('n1'), 'the commands that n1 has applied').to.deep.equal(['a']);
  });

  it('no entry is committed without a majority (§5.3)', () => {
    const cluster = makeCluster();
    cluster.crash('n2');
    cluster.crash('n3');
    cluster.propose('n1', 'a');
    cluster.deliverAll();
    expect(cluster.applied('n1'), 'the commands that n1 has applied').to.deep.equal([]);
  });

  it('a leader retries until every node has all entries (§5.3)', () => {
    const cluster = makeCluster();
    cluster.crash('n3');
    cluster.propose('n1', 'a', 'b', 'c');
    cluster.deliverAll();
    cluster.restart('n3');
    cluster.deliverAll();
    expect(cluster.applied('n3'), 'the commands that n3 has applied').to.deep.equal(['a', 'b', 'c']);
  });

  it('a duplicated message is idempotent (§5.5)', () => {
    const cluster = makeCluster();
    cluster.propose('n1', 'a');
    cluster.duplicate('n1', 'n2');
    cluster.deliverRound();
    cluster.duplicate('n2', 'n1');
    cluster.deliverAll();
    expect(cluster.entries('n2'), 'the log of n2').to.have.length(1);
    expect(cluster.applied('n1'), 'the commands that n1 has applied').to.deep.equal(['a']);
  });

  it('messages that arrive in any order lead to the same log (§5.3)', () => {
    const cluster = makeCluster();
    cluster.deliverAll();
    for (const command of ['a', 'b', 'c', 'd']) cluster.propose('n1', command);
    cluster.reverse('n1', 'n2');
    cluster.deliverAll();
    expect(cluster.applied('n2'), 'the commands that n2 has applied').to.deep.equal(['a', 'b', 'c', 'd']);
  });
});
