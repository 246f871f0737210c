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
      node.runReady();
      for (const round of [2, 1]) node.receive('n2', { type: 'heartbeat-answer', round });
      node.receive('n3', { type: 'heartbeat-answer', round: 2 });
      node.runReady();
      return node.reads.length > 0 ? 'serves the read' : 'keeps the read waiting';
    },
  );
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
        node.runReady();
        node.tick((lastRound - 2) * heartbeatTicks);
        for (const id of responders) node.receive(id, { type: 'heartbeat-answer', round });
        node.runReady();
        return describeRead(node.reads.length > 0);
      },
    );
  }
});
