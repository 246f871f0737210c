import { expect } from 'chai';
import { ourChoice } from '../../../lab/exercises/choices.ts';
import { configurationWithVoters } from '../../../sim/core/model-disk.ts';
import type { Configuration } from '../../../src/raft/configuration.ts';
import { DEFAULT_TIMING } from '../../../src/raft/core.ts';
import type { InitialState } from '../../../src/raft/state.ts';
import { Raft } from '../../../stages/8-membership/raft.ts';
import { itReacts, listOf } from '../../shared/reactions.ts';
import { initialState, ScriptedNode } from '../../shared/scripted-node.ts';

type Node = ScriptedNode<Raft>;

const { electionTicks } = DEFAULT_TIMING;
const REMOVAL_NOTICE_TICKS = 4 * electionTicks;
const THREE_VOTERS = configurationWithVoters(['n1', 'n2', 'n3']);
const FOUR_VOTERS = configurationWithVoters(['n1', 'n2', 'n3', 'n4']);
const THREE_AND_LEARNER = { ...FOUR_VOTERS, voters: THREE_VOTERS.voters };
const WITHOUT_N1 = configurationWithVoters(['n2', 'n3']);

function start(changes: Partial<InitialState> = {}): Node {
  return new ScriptedNode(new Raft({ ...initialState(), ...changes }, DEFAULT_TIMING, () => 0));
}

/** A node that starts with these configurations in its log. */
function startWith(configurations: readonly Configuration[], commit: number): Node {
  const entries = configurations.map((command, index) => ({ index: index + 1, term: 0, command, size: 64 }));
  return start({ entries, commit });
}

/** Commits the whole log with acknowledgements from n2 and n3. The caller runs the next Ready cycle. */
function commitAll(node: Node): void {
  node.runReady();
  node.acknowledge('n2', 'n3');
}

/** Deposes the node: n2 leads the next term, and sends it `command` as a committed configuration. */
function deposeWith(node: Node, command: Configuration): Node {
  const { index, term } = node.state.log.last;
  const entries = [{ index: index + 1, term: node.depose().state.term, command, size: 64 }];
  node.receive('n2', { type: 'append', prevIndex: index, prevTerm: term, entries, commit: index + 1 });
  return node;
}

describe('stage 8: what a node derives from its configurations', () => {
  it('a follower stays connected to the members of the committed configuration and of all later ones', () => {
    const node = startWith([configurationWithVoters(['n1', 'n2']), configurationWithVoters(['n1', 'n4'])], 1);
    expect(node.raft.membership.peerAddresses, 'the peerAddresses of n1').to.have.all.keys('n2', 'n4');
  });

  it('a node’s `memberSince` is the index of the latest configuration that includes it', () => {
    expect(
      startWith([FOUR_VOTERS, THREE_VOTERS, WITHOUT_N1], 0).raft.membership.memberSince,
      'the memberSince of n1',
    ).to.equal(2);
  });

  it('a member is removed only when its removal is committed', () => {
    const isRemoved = (commit: number) => startWith([WITHOUT_N1], commit).raft.membership.isRemoved;
    expect([0, 1].map(isRemoved), 'whether n1 is removed before the commit, and after it').to.deep.equal([
      false,
      true,
    ]);
  });

  it('a node that is in no configuration counts as removed only if it was once a member', () => {
    const isRemoved = (wasMember: boolean) =>
      start({ configuration: WITHOUT_N1, wasMember }).raft.membership.isRemoved;
    expect(
      [false, true].map(isRemoved),
      'whether n1 is removed if it never was a member, and if it was',
    ).to.deep.equal([false, true]);
  });

  it('a message from a non-leader does not undo a node’s removal', () => {
    const node = start();
    node.raft.membership.markRemoved();
    node.receive('n2', { type: 'vote', pre: true, granted: false });
    expect(node.raft.membership.isRemoved, 'the isRemoved of n1').to.equal(true);
  });
});

describe('stage 8: promoting a learner (thesis §4.2.1)', () => {
  /** A leader that waits to promote n4, which lacks the last entry. */
  function promotingLeader(force = false): Node {
    const node = start({ configuration: THREE_AND_LEARNER }).lead();
    node.propose();
    commitAll(node);
    node.raft.membership.proposeChange(FOUR_VOTERS, force);
    return node;
  }

  /** Whom the leader waits for after `ticks`. n4 keeps replying, while the silent n5 keeps the change pending. */
  function describeWaitAfter(ticks: number, { votersCommit = true } = {}): string {
    const fiveVoters = configurationWithVoters([...FOUR_VOTERS.voters, 'n5']);
    const node = start({ configuration: { ...fiveVoters, voters: THREE_VOTERS.voters } }).lead();
    node.propose();
    node.acknowledge('n4');
    node.raft.membership.proposeChange(fiveVoters, false);
    node.propose();
    node.runReady();
    if (votersCommit) node.acknowledge('n2');
    node.tick(ticks, ['n2', 'n4']);
    const lagging = node.raft.membership.laggingVoters;
    if (lagging !== undefined) return `waits for ${listOf(lagging.toSorted())}`;
    const outcome = node.state.quorum.has('n5') ? 'has given n5 a vote' : 'has no pending change';
    return `${outcome}, although n5 lacks an entry`;
  }

  it('proposing a configuration without voters throws an invariant error', () => {
    expect(
      () =>
        start()
          .lead()
          .raft.membership.proposeChange({ ...THREE_VOTERS, voters: [] }, true),
      'a change to no voters at n1',
    ).to.throw('has no voters');
  });

  it(ourChoice('a forced change appends the joint configuration at once, although the learner lags'), () => {
    expect(promotingLeader(true).state.configuration.old).to.deep.equal(THREE_VOTERS.voters);
  });

  it(ourChoice('a new learner is probed at the end of the log'), () => {
    const node = start().lead();
    node.raft.membership.proposeChange(THREE_AND_LEARNER, false);
    expect(node.sent('append', 'n4').map(({ prevIndex }) => prevIndex)).to.deep.equal([2]);
  });

  it('a learner that caught up too slowly needs another catch-up round before promotion', () => {
    const node = promotingLeader();
    node.tick(electionTicks, ['n2', 'n4']);
    node.acknowledge('n4');
    node.propose();
    node.tick(2, ['n2', 'n4']);
    expect(node.raft.membership.laggingVoters, 'the laggingVoters of n1').to.deep.equal(['n4']);
    node.acknowledge('n4');
    node.runReady();
    expect(node.state.configuration.old, 'the old voters of n1').to.deep.equal(THREE_VOTERS.voters);
  });

  for (const [title, ticks, expected] of [
    [
      'a change waits for each new voter that lags, and not for one that has caught up',
      electionTicks - 1,
      'waits for [n5]',
    ],
    [
      'a learner that was caught up counts as lagging after an election timeout without progress',
      electionTicks,
      'waits for [n4, n5]',
    ],
  ] as const) {
    const state = 'n1 was asked to promote n4, which had the whole log, and n5, which lacks an entry';
    const message = `a write that neither acknowledges; then ${ticks} ticks pass, of an election timeout of ${electionTicks}`;
    itReacts(title, { state, message, expected }, () => describeWaitAfter(ticks));
  }

  it(
    ourChoice('a learner does not count as lagging for entries that the voters have not committed either'),
    () => {
      expect(describeWaitAfter(electionTicks, { votersCommit: false })).to.equal('waits for [n5]');
    },
  );

  it(
    ourChoice(
      'a learner with the whole log is promoted only if it was heard from in the last two election timeouts',
    ),
    () => {
      const isPromoted = (silentTicks: number, hasReturned = false) => {
        const node = start({ configuration: THREE_AND_LEARNER }).lead();
        node.tick(silentTicks, ['n2']);
        if (hasReturned) node.acknowledge('n4');
        node.raft.membership.proposeChange(FOUR_VOTERS, false);
        return node.state.configuration.old !== undefined;
      };
      expect(isPromoted(electionTicks)).to.equal(true);
      expect(isPromoted(2 * electionTicks)).to.equal(false);
      expect(isPromoted(2 * electionTicks, true)).to.equal(true);
    },
  );

  it('a pending membership change does not start during a leadership transfer', () => {
    const node = promotingLeader();
    node.raft.election.transferLeadership('n2');
    node.acknowledge('n4');
    node.runReady();
    expect(node.state.configuration.old, 'the old voters of n1').to.equal(undefined);
  });

  it('a re-elected leader has dropped the pending membership change of its earlier term', () => {
    expect(promotingLeader().depose().lead().state.configuration, 'the configuration of n1').to.deep.equal(
      THREE_AND_LEARNER,
    );
  });
});

describe('stage 8: removing a member (thesis §4.2.2)', () => {
  /** A leader that has appended the removal of the learner n4. */
  function removingN4(): Node {
    const node = start({ configuration: THREE_AND_LEARNER }).lead();
    node.raft.membership.proposeChange(THREE_VOTERS, false);
    return node;
  }

  /** A leader that has committed its own removal. n2 and n3 lack its last entry. */
  function retiringLeader(): Node {
    const node = start().lead();
    node.raft.membership.proposeChange(WITHOUT_N1, false);
    commitAll(node);
    commitAll(node);
    node.propose();
    node.runReady();
    return node;
  }

  it(
    ourChoice(
      'a removed node keeps receiving entries for four election timeouts after its removal is committed',
    ),
    () => {
      const node = removingN4();
      node.tick(2 * REMOVAL_NOTICE_TICKS, ['n2']);
      commitAll(node);
      node.tick(REMOVAL_NOTICE_TICKS, ['n2']);
      expect(node.state.progress.has('n4')).to.equal(true);
      node.tick(1);
      expect(node.state.progress.has('n4')).to.equal(false);
    },
  );

  it(
    ourChoice('a later membership change does not extend the time for which a removed node receives entries'),
    () => {
      const node = removingN4();
      commitAll(node);
      node.tick(REMOVAL_NOTICE_TICKS, ['n2']);
      node.raft.membership.proposeChange({ ...THREE_VOTERS, origin: 'abc' }, false);
      commitAll(node);
      node.tick(1);
      expect(node.state.progress.has('n4')).to.equal(false);
    },
  );

  it('a re-elected leader keeps replicating to a node that it removed earlier, if another leader re-added the node', () => {
    const node = deposeWith(removingN4(), THREE_AND_LEARNER).lead();
    node.tick(2 * REMOVAL_NOTICE_TICKS, ['n2']);
    expect(node.state.progress.has('n4'), 'whether n1 replicates to n4').to.equal(true);
  });

  it(ourChoice('a removed leader waits at most one election timeout for its successor to catch up'), () => {
    const node = retiringLeader();
    node.tick(electionTicks - 1, ['n2', 'n3']);
    expect(node.state.role).to.equal('leader');
    node.tick(1, ['n2', 'n3']);
    expect(node.state.role).to.equal('follower');
  });

  it('a leader that was removed and added again can lead again', () => {
    expect(deposeWith(retiringLeader(), THREE_VOTERS).lead().state.role, 'the role of n1').to.equal('leader');
  });
});

describe(ourChoice("stage 8: a follower's read without a heartbeat round"), () => {
  const JOINT = { ...FOUR_VOTERS, voters: ['n1', 'n2', 'n4'], old: THREE_VOTERS.voters };

  /** The peers whose ReadIndex request the leader grants at once, while this configuration is uncommitted. */
  function grantedPeers(command: Configuration): string[] {
    const node = start().lead();
    node.raft.propose([{ command, size: 64 }]);
    node.runReady();
    return node.state.peers.filter(peer => {
      node.receive(peer, { type: 'read-index', number: 1 });
      return node.sent('read-index-answer', peer).length > 0;
    });
  }

  it('a learner does not count', () => {
    expect(grantedPeers(THREE_AND_LEARNER)).to.deep.equal(['n2', 'n3']);
  });

  it('a joint configuration needs a majority of both sets of voters', () => {
    expect(grantedPeers(JOINT)).to.deep.equal(['n2']);
  });

  it('a leader that is being removed does not count itself', () => {
    expect(grantedPeers(WITHOUT_N1)).to.deep.equal([]);
  });
});
