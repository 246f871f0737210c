import assert from 'node:assert';
import { expect } from 'chai';
import type { StateHashCheck } from '../../../../server/peers/heartbeat-extensions.ts';
import { ConsistencyChecker } from '../../../../server/replica/cluster/consistency.ts';
import { apply } from '../../../../server/state/commands.ts';
import { Store } from '../../../../server/state/store.ts';
import type { Clock } from '../../../../src/ports/clock.ts';
import { configurationOf } from '../../../../src/raft/configuration.ts';
import { StateDivergedError } from '../../../../src/raft/safety-errors.ts';
import { State } from '../../../../src/raft/state.ts';
import { FakeNode } from '../fake-node.ts';

/** The last committed entry. */
const LAST_INDEX = 7;

interface Member {
  readonly id: string;
  readonly state: State;
  readonly store: Store;
  readonly consistency: ConsistencyChecker;
  /** Why the member stopped: `outvoted` forbids a restart, while `undecided` allows one. */
  stopped?: 'outvoted' | 'undecided';
}

/**
 * Members that have applied the same entries, and their state hashes. The first leads, and sends its hash checks with
 * heartbeats. A member without a hash is down, or runs an older version.
 */
class Members {
  readonly all: readonly Member[];
  #now = 0;

  constructor(valueById: Readonly<Record<string, string | undefined>>, learners: readonly string[] = []) {
    const ids = Object.keys(valueById);
    const nodes = Object.fromEntries(ids.map(id => [id, `${id}:1`]));
    const configuration = configurationOf({ nodes, voters: ids.filter(id => !learners.includes(id)) });
    const clock = { now: () => this.#now } as Clock;
    const running = Object.entries(valueById).filter(([, value]) => value !== undefined);
    this.all = running.map(([id, value = '']) => {
      const last = { index: LAST_INDEX, term: 2 };
      const vote = { term: 2, votedFor: null };
      const state = new State({ id, configuration, vote, base: last, entries: [], commit: LAST_INDEX });
      state.leader = ids[0] ?? null;
      if (id === ids[0]) state.role = 'leader';
      const store = new Store();
      apply(store, { op: 'set', key: '/which', value });
      const member: Member = {
        id,
        state,
        store,
        consistency: new ConsistencyChecker({ state, store, clock }, index => {
          expect(index).to.equal(LAST_INDEX);
          member.stopped = 'outvoted';
        }),
      };
      return member;
    });
  }

  get #running(): readonly Member[] {
    return this.all.filter(({ stopped }) => stopped === undefined);
  }

  /** The members that have stopped, with their reasons. */
  get stopped(): Readonly<Record<string, string | undefined>> {
    return Object.fromEntries(
      this.all.flatMap(({ id, stopped }) => (stopped === undefined ? [] : [[id, stopped]])),
    );
  }

  #run(member: Member, work: (consistency: ConsistencyChecker) => void): void {
    try {
      if (member.stopped === undefined) work(member.consistency);
    } catch (error) {
      expect(error).to.be.instanceOf(StateDivergedError);
      member.stopped ??= 'undecided';
    }
  }

  /** Lets this many seconds pass, with ten heartbeats in each. */
  pass(seconds: number): this {
    for (let heartbeats = 0; heartbeats < seconds * 10; heartbeats += 1) {
      const [leader, ...followers] = this.all;
      if (leader?.stopped !== undefined) return this;
      this.#now += 100;
      for (const member of this.#running) this.#run(member, consistency => consistency.sweep());
      for (const follower of followers) {
        if (leader !== undefined) this.#deliver(leader, follower);
        if (leader !== undefined) this.#deliver(follower, leader);
      }
    }
    return this;
  }

  #deliver(from: Member, to: Member): void {
    if (from.stopped !== undefined) return;
    const note: Partial<StateHashCheck> = from.consistency.annotate(to.id, {});
    this.#run(to, consistency => consistency.onHashCheck(from.id, note));
  }
}

describe('comparing members’ state hashes at the same log index', () => {
  it('members with equal states continue', () => {
    const members = new Members({ n1: 'A', n2: 'A', n3: 'A', n4: undefined }, ['n3']);
    expect(members.pass(20).stopped).to.deep.equal({});
  });

  it('a member whose state differs from that of most voters stops permanently', () => {
    expect(new Members({ n1: 'B', n2: 'B', n3: 'A' }).pass(2).stopped).to.deep.equal({ n3: 'outvoted' });
  });

  it('a leader whose state differs from that of most voters stops', () => {
    expect(new Members({ n1: 'A', n2: 'B', n3: 'B' }).pass(2).stopped).to.deep.equal({ n1: 'outvoted' });
  });

  it('the states of learners do not count, and a learner with a different state stops', () => {
    const members = new Members({ n1: 'A', n2: 'B', n3: 'B', n4: 'A' }, ['n2', 'n3']);
    expect(members.pass(2).stopped).to.deep.equal({ n2: 'outvoted', n3: 'outvoted' });
  });

  it('if no state hash has a majority, a node waits for more replies, and then stops but is allowed to restart', () => {
    const members = new Members({ n1: 'A', n2: 'B', n3: undefined });
    expect(members.pass(4).stopped).to.deep.equal({});
    expect(members.pass(4).stopped).to.deep.equal({ n2: 'undecided' });
  });

  it('if too few voters respond to form a majority, the smaller group of matching states stops', () => {
    const members = new Members({ n1: 'A', n2: 'B', n3: 'B', n4: undefined, n5: undefined });
    expect(members.pass(8).stopped).to.deep.equal({ n1: 'undecided' });
  });

  it('if the states of a cluster’s only two members differ, one of them stops', () => {
    expect(new Members({ n1: 'A', n2: 'B' }).pass(2).stopped).to.deep.equal({ n2: 'undecided' });
  });

  it('states are compared only at the same log index, even if a member is behind or ahead', () => {
    const members = new Members({ n1: 'B', n2: 'B', n3: 'A' });
    const [, , lateMember] = members.all;
    assert(lateMember);
    lateMember.state.lastApplied = LAST_INDEX - 1;
    expect(members.pass(3).stopped, 'behind').to.deep.equal({});
    lateMember.state.lastApplied = LAST_INDEX + 1;
    lateMember.consistency.captureHash();
    expect(members.pass(3).stopped, 'ahead').to.deep.equal({});
    lateMember.state.lastApplied = LAST_INDEX;
    expect(members.pass(3).stopped).to.deep.equal({ n3: 'outvoted' });
  });

  it('a follower does not answer a state hash request after its term has changed', () => {
    const members = new Members({ n1: 'A', n2: 'A', n3: 'A' });
    const [leader, follower] = members.all;
    assert(leader && follower);
    leader.consistency.sweep();
    const hashRequest = leader.consistency.annotate('n2', {});
    expect(hashRequest).to.deep.equal({ at: LAST_INDEX });
    follower.consistency.onHashCheck('n1', hashRequest);
    follower.state.setTermAndVote(3, 'n2');
    expect(follower.consistency.annotate('n1', {})).to.deep.equal({});
  });

  it('a re-elected leader does not compare state hashes from its earlier term with those of a later check', () => {
    const members = new Members({ n1: 'A', n2: 'A', n3: 'A', n4: 'A', n5: 'A' }).pass(1);
    const [first, , third] = members.all;
    assert(first && third);
    for (const { state, store } of members.all) {
      state.lastApplied = LAST_INDEX + 1;
      apply(store, { op: 'set', key: '/later', value: '' });
    }
    first.state.setTermAndVote(3, 'n2');
    first.state.role = 'follower';
    first.state.leader = 'n2';
    first.consistency.onHashCheck('n2', { at: LAST_INDEX + 1 });
    first.state.setTermAndVote(4, 'n1');
    first.state.role = 'leader';
    // n3's reply to n2's check arrives late, at n1.
    first.consistency.onHashCheck('n3', { at: LAST_INDEX + 1, hash: third.store.hash });
  });
});

describe('the messages of a consistency check', () => {
  let node: FakeNode;
  let checker: ConsistencyChecker;

  beforeEach(() => {
    node = new FakeNode();
    checker = new ConsistencyChecker(node.context, () => {});
  });

  function sweepAt(time: number, to = 'n2'): object {
    node.clock.time = time;
    checker.sweep();
    return checker.annotate(to, {});
  }

  it('a leader with a committed entry asks once a second, and at once in a new term', () => {
    node.state.commitIndex = 0;
    expect(sweepAt(0)).to.deep.equal({});
    node.state.commitIndex = 10;
    expect([500, 1_499, 1_500].map(time => sweepAt(time))).to.deep.equal([{ at: 10 }, {}, { at: 10 }]);
    node.lead();
    expect(sweepAt(1_500)).to.deep.equal({ at: 10 });
    node.follow('n2', 9);
    expect(sweepAt(9_000)).to.deep.equal({});
    checker.onHashCheck('n2', { at: 10 });
    expect(checker.annotate('n3', {}), 'a request from the earlier term').to.deep.equal({});
  });

  it('a dispute without a majority is decided after five seconds, and the next check follows a second later', () => {
    sweepAt(1_000);
    checker.onHashCheck('n2', { at: 10, hash: 'other' });
    const verdict = { at: 10, hash: node.store.hash };
    expect([5_999, 6_000, 6_999, 7_000].map(time => sweepAt(time))).to.deep.equal([
      {},
      verdict,
      verdict,
      { at: 10 },
    ]);
    expect(sweepAt(8_000)).to.deep.equal({ at: 10 });
  });

  it('a leader ignores answers for another index or without a hash, and tells only the outvoted node', () => {
    sweepAt(0);
    checker.annotate('n3', {});
    checker.onHashCheck('n3', { at: 10, hash: node.store.hash });
    checker.onHashCheck('n2', { at: 9, hash: 'other' });
    checker.onHashCheck('n2', { at: 10 });
    expect(checker.annotate('n2', {})).to.deep.equal({});
    checker.onHashCheck('n2', { at: 10, hash: 'other' });
    expect(['n2', 'n3'].map(to => checker.annotate(to, {}))).to.deep.equal([
      { at: 10, hash: node.store.hash, hasMajority: true },
      {},
    ]);
  });

  it('a follower stops only for its leader’s differing hash at the index that it has captured', () => {
    node.follow('n2');
    const verdict = { at: 10, hash: 'other' };
    checker.onHashCheck('n2', { at: 10 });
    checker.onHashCheck('n3', verdict);
    for (const check of [{}, { ...verdict, at: 9 }, { at: 10, hash: node.store.hash }])
      checker.onHashCheck('n2', check);
    expect(() => checker.onHashCheck('n2', verdict)).to.throw(StateDivergedError);
    checker.onSnapshotRestored();
    checker.onHashCheck('n2', verdict);
    checker.onHashCheck('n2', { at: 10 });
    checker.onHashCheck('n2', { at: 12 });
    checker.onHashCheck('n2', { ...verdict, at: 12 });
    node.state.lastApplied = 12;
    checker.onSnapshotRestored();
    expect([checker.annotate('n2', {}), checker.awaitedIndex]).to.deep.equal([
      { at: 12, hash: node.store.hash },
      0,
    ]);
  });
});
