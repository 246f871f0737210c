import { configurationWithVoters } from '../../../sim/core/model-disk.ts';
import { DEFAULT_TIMING } from '../../../src/raft/core.ts';
import { Raft } from '../../../stages/5-heartbeats/raft.ts';
import { itReacts, listOf, nodeIds } from '../../shared/reactions.ts';
import { initialState, ScriptedNode } from '../../shared/scripted-node.ts';

const { electionTicks, heartbeatTicks } = DEFAULT_TIMING;

/** n1 as the leader, after its first round of heartbeats. */
function leaderOf(voterCount: number, learnerCount = 0): ScriptedNode<Raft> {
  const members = configurationWithVoters(nodeIds(voterCount + learnerCount));
  const configuration = { ...members, voters: nodeIds(voterCount) };
  const node = new ScriptedNode(new Raft({ ...initialState(), configuration }, DEFAULT_TIMING, 'n1'));
  node.runReady();
  return node;
}

/** A leader may start a round as soon as a read waits, or only when the next one is due. */
function startRound(node: ScriptedNode<Raft>): void {
  const { round } = node.raft.heartbeats;
  node.runReady();
  for (let ticks = 0; node.raft.heartbeats.round === round && ticks < heartbeatTicks; ticks += 1)
    node.tick(1);
}

function describeLeader(voterCount: number, learnerCount = 0): string {
  const learners = nodeIds(voterCount + learnerCount).slice(voterCount);
  const withoutVote = learnerCount === 0 ? '' : `, and ${listOf(learners)} without a vote`;
  return `n1 leads the voters ${listOf(nodeIds(voterCount))}${withoutVote}`;
}

describe('stage 5: rounds of heartbeats', () => {
  const state = `${describeLeader(3)}, and has sent its first round of heartbeats`;
  itReacts(
    'each heartbeat interval starts a round with the next number',
    { state, message: 'none: a heartbeat interval passes', expected: 'sends round 2' },
    () => {
      const node = leaderOf(3);
      for (let ticks = 0; ticks < heartbeatTicks; ticks += 1) node.raft.tick();
      const [heartbeat] = node.sent('heartbeat');
      return heartbeat === undefined ? 'sends no heartbeat' : `sends round ${heartbeat.round}`;
    },
  );

  itReacts(
    'a late response does not take back the response to a later round',
    {
      state: `${describeLeader(5)}; a read waits for round 2, to which n2 has responded`,
      message: 'the response of n2 to round 1, and then that of n3 to round 2',
      expected: 'serves the read',
    },
    () => {
      const node = leaderOf(5);
      node.raft.heartbeats.requestReadIndex(1);
      startRound(node);
      for (const round of [2, 1]) node.receive('n2', { type: 'heartbeat-answer', round });
      node.receive('n3', { type: 'heartbeat-answer', round: 2 });
      node.runReady();
      return node.reads.length > 0 ? 'serves the read' : 'keeps the read waiting';
    },
  );
});

describe('stage 5: the commit index in a heartbeat (§5.3)', () => {
  for (const [title, match] of [
    ['a heartbeat commits no entry that the follower has not acknowledged', 1],
    ['a heartbeat commits the entries that the follower has acknowledged', 3],
  ] as const) {
    itReacts(
      title,
      {
        state: `${describeLeader(3)}, and has committed 3 of its 4 entries; n3 has acknowledged ${match}`,
        message: 'none: a heartbeat interval passes',
        expected: `sends n3 the commit index ${match}`,
      },
      () => {
        const node = leaderOf(3);
        node.propose(4);
        node.runReady();
        node.receive('n2', { type: 'appended', match: 3 });
        node.receive('n3', { type: 'appended', match });
        for (let ticks = 0; ticks < heartbeatTicks; ticks += 1) node.raft.tick();
        const [heartbeat] = node.sent('heartbeat', 'n3');
        return heartbeat === undefined
          ? 'sends no heartbeat'
          : `sends n3 the commit index ${heartbeat.commit}`;
      },
    );
  }
});

describe('stage 5: the quorum check (exercise 5/check-quorum)', () => {
  const describeQuorum = (hasQuorum: boolean) => (hasQuorum ? 'has a quorum' : 'has no quorum');
  for (const [title, voters, learners, before, responsive, hasQuorum] of [
    ['three of five voters are a quorum', 5, 0, ['n2', 'n3'], ['n2', 'n3'], true],
    ['two of five voters are no quorum', 5, 0, ['n2'], ['n2'], false],
    ['two of four voters are no quorum', 4, 0, ['n2'], ['n2'], false],
    ['a sole voter is a quorum', 1, 0, [], [], true],
    ['responses from before the last check do not count', 3, 0, ['n2', 'n3'], [], false],
    ['a lost quorum can be regained', 3, 0, [], ['n2'], true],
    ['nodes without a vote do not count', 3, 2, ['n4', 'n5'], ['n4', 'n5'], false],
  ] as const) {
    itReacts(
      title,
      {
        state: `${describeLeader(voters, learners)}; before the last check, it heard from ${listOf(before)}`,
        message: `until the next check, heartbeat responses from ${listOf(responsive)}`,
        expected: describeQuorum(hasQuorum),
      },
      () => {
        const node = leaderOf(voters, learners);
        node.tick(2 * electionTicks, before);
        node.tick(electionTicks, responsive);
        return describeQuorum(node.state.hasQuorum);
      },
    );
  }
});

describe('stage 5: confirming a read (exercises 5/stale-read and 5/wrong-round)', () => {
  const describeRead = (isServed: boolean) => (isServed ? 'serves the read' : 'keeps the read waiting');
  for (const [title, voters, lastRound, responders, round, isServed] of [
    ['a majority confirms a read', 5, 2, ['n2', 'n3'], 2, true],
    ['two of five voters do not confirm a read', 5, 2, ['n2'], 2, false],
    ['a repeated response counts once', 5, 2, ['n2', 'n2'], 2, false],
    ['two of four voters do not confirm a read', 4, 2, ['n2'], 2, false],
    ['a round that started before a read does not confirm it', 3, 2, ['n2', 'n3'], 1, false],
    ['a later round confirms a read too', 3, 3, ['n2'], 3, true],
    ['a read does not wait for a later round', 3, 3, ['n2'], 2, true],
  ] as const) {
    const rounds = lastRound === 2 ? 'round 2' : 'rounds 2 and 3';
    itReacts(
      title,
      {
        state: `${describeLeader(voters)}; it sent heartbeat round 1, then a read arrived, then it sent ${rounds}`,
        message: `responses to round ${round} from ${listOf(responders)}`,
        expected: describeRead(isServed),
      },
      () => {
        const node = leaderOf(voters);
        node.raft.heartbeats.requestReadIndex(1);
        for (let started = 1; started < lastRound; started += 1) startRound(node);
        for (const id of responders) node.receive(id, { type: 'heartbeat-answer', round });
        node.runReady();
        return describeRead(node.reads.length > 0);
      },
    );
  }
});

describe('stage 5: followers (thesis §6.4)', () => {
  const follower = () => new ScriptedNode(new Raft(initialState(), DEFAULT_TIMING, 'n2'));

  itReacts(
    'a follower acknowledges the round of a heartbeat',
    {
      state: 'n1 follows n2, and its memory is not full',
      message: 'a heartbeat of round 4',
      expected: 'acknowledges round 4',
    },
    () => {
      const node = follower();
      node.receive('n2', { type: 'heartbeat', commit: 0, round: 4 });
      const [response] = node.sent('heartbeat-answer', 'n2');
      if (response === undefined) return 'does not respond';
      return `acknowledges round ${response.round}${response.full ? ', and says that it is full' : ''}`;
    },
  );

  for (const [title, leader, asked] of [
    ['a follower asks its leader for the read index', 'n2', ['n2']],
    ['a node that knows no leader asks nobody for the read index', null, []],
  ] as const) {
    itReacts(
      title,
      { state: `n1 follows ${leader ?? 'nobody'}`, message: 'a read', expected: `asks ${listOf(asked)}` },
      () => {
        const { raft, state } = follower();
        state.leader = leader;
        raft.heartbeats.requestReadIndex(1);
        const { messages, messagesAfterSync } = raft.ready();
        return `asks ${listOf([...messages, ...messagesAfterSync].map(({ to }) => String(to)))}`;
      },
    );
  }

  itReacts(
    'a confirmed read index goes to the follower that asked for it',
    {
      state: `${describeLeader(5)}; n4 asked for the index of its read 7, and then n1 sent round 2`,
      message: 'responses to round 2 from [n2, n3]',
      expected: 'answers [7] to n4, and serves [] itself',
    },
    () => {
      const node = leaderOf(5);
      node.receive('n4', { type: 'read-index', number: 7 });
      startRound(node);
      for (const id of ['n2', 'n3']) node.receive(id, { type: 'heartbeat-answer', round: 2 });
      const [answered, served] = [node.sent('read-index-answer', 'n4'), node.reads].map(reads =>
        listOf(reads.map(({ number }) => number)),
      );
      return `answers ${answered} to n4, and serves ${served} itself`;
    },
  );
});
