import { configurationWithVoters } from '../../../sim/core/model-disk.ts';
import { type Configuration, quorumOf } from '../../../src/raft/configuration.ts';
import { DEFAULT_TIMING } from '../../../src/raft/core.ts';
import { State } from '../../../src/raft/state.ts';
import { Raft } from '../../../stages/8-membership/raft.ts';
import { itReacts, listOf, nodeIds } from '../../shared/reactions.ts';
import { initialState, ScriptedNode } from '../../shared/scripted-node.ts';

const FIVE_MEMBERS = configurationWithVoters(nodeIds(5));
const JOINT = { ...FIVE_MEMBERS, old: nodeIds(3), voters: ['n3', 'n4', 'n5'] };
const WITH_LEARNERS = { ...FIVE_MEMBERS, voters: nodeIds(3) };

function describeConfiguration({ nodes, voters, old }: Configuration): string {
  if (old !== undefined) return `the joint configuration from ${listOf(old)} to ${listOf(voters)}`;
  const learners = Object.keys(nodes).filter(id => !voters.includes(id));
  return `the voters ${listOf(voters)}${learners.length === 0 ? '' : ` and the learners ${listOf(learners)}`}`;
}

/** n1 as the leader of three voters. Its no-op, entry 1, is committed. */
function leader(): ScriptedNode<Raft> {
  return new ScriptedNode(new Raft(initialState(), DEFAULT_TIMING, () => 0)).lead();
}

describe('stage 8: joint consensus (exercise 8/joint)', () => {
  const describeQuorum = (isQuorum: boolean) => (isQuorum ? 'is elected' : 'is not elected');
  for (const [title, configuration, granted, isQuorum] of [
    ['the new voters alone are no quorum', JOINT, ['n3', 'n4', 'n5'], false],
    ['the old voters alone are no quorum', JOINT, ['n1', 'n2', 'n3'], false],
    ['a majority of each set is a quorum', JOINT, ['n2', 'n3', 'n4'], true],
    ['the two majorities need not overlap', JOINT, ['n1', 'n2', 'n4', 'n5'], true],
    ['outside a change, one majority is a quorum', WITH_LEARNERS, ['n1', 'n2'], true],
    ['learners are not part of a quorum', WITH_LEARNERS, ['n1', 'n4', 'n5'], false],
  ] as const) {
    itReacts(
      title,
      {
        state: `a candidate has ${describeConfiguration(configuration)}`,
        message: `the votes of ${listOf(granted)}, its own included`,
        expected: describeQuorum(isQuorum),
      },
      () => describeQuorum(quorumOf(configuration).hasMajority(id => granted.some(voter => voter === id))),
    );
  }
});

describe('stage 8: the two phases of a change (§6)', () => {
  const TWO_VOTERS = configurationWithVoters(nodeIds(2));
  const joint = { ...TWO_VOTERS, old: nodeIds(3) };
  for (const [title, peer, configuration] of [
    ['the joint configuration stays until it is committed', 'n3', joint],
    ['the final configuration follows once the joint one is committed', 'n2', TWO_VOTERS],
  ] as const) {
    const state = 'n1 leads three voters, and was asked to remove n3';
    const expected = `has ${describeConfiguration(configuration)}`;
    itReacts(title, { state, message: `${peer} acknowledges the whole log`, expected }, () => {
      const node = leader();
      node.raft.membership.proposeChange(TWO_VOTERS, true);
      node.runReady();
      node.acknowledge(peer);
      node.runReady();
      return `has ${describeConfiguration(node.state.configuration)}`;
    });
  }
});

describe('stage 8: one change at a time (exercise 8/one-change)', () => {
  const describeDecision = (isAllowed: boolean) => (isAllowed ? 'starts the change' : 'rejects the change');
  const acknowledge = (node: ScriptedNode<Raft>) => node.acknowledge('n2', 'n3');
  /** The phases of a change, each with the step that leads to it. */
  const PHASES: readonly (readonly [string, boolean, (node: ScriptedNode<Raft>) => void])[] = [
    [
      'the joint configuration is not committed',
      false,
      node => {
        node.raft.membership.proposeChange(configurationWithVoters(nodeIds(2)), true);
        node.runReady();
      },
    ],
    ['the joint configuration is committed, and the final one is not appended', false, acknowledge],
    ['the final configuration is not committed', false, node => node.runReady()],
    ['the final configuration is committed', true, acknowledge],
    ['the final configuration is committed, and a later write is not', true, node => node.propose()],
    [
      'the final configuration and a later write are committed',
      true,
      node => {
        node.runReady();
        acknowledge(node);
      },
    ],
  ];
  for (const [index, [phase, isAllowed]] of PHASES.entries()) {
    itReacts(
      `a second change is ${isAllowed ? 'allowed' : 'rejected'} when ${phase}`,
      {
        state: `the leader was asked to remove n3; ${phase}`,
        message: 'a request for another membership change',
        expected: describeDecision(isAllowed),
      },
      () => {
        const node = leader();
        for (const [, , step] of PHASES.slice(0, index + 1)) step(node);
        return describeDecision(node.raft.membership.changeBlocker === undefined);
      },
    );
  }
});

describe('stage 8: truncated configurations (exercise 8/truncated-configuration)', () => {
  const describeVoters = (voters: readonly string[]) => `counts majorities among ${listOf(voters)}`;
  for (const [title, from, voterCount] of [
    ['a configuration before the truncated entries stays in effect', 4, 5],
    ['the previous configuration replaces a truncated one', 3, 4],
    ['two configurations can be truncated at once', 2, 3],
  ] as const) {
    itReacts(
      title,
      {
        state: 'a follower of [n1, n2, n3] has 4 entries: entry 2 adds the voter n4, and entry 3 adds n5',
        message: `an AppendEntries of a new leader, which conflicts from entry ${from} on`,
        expected: describeVoters(nodeIds(voterCount)),
      },
      () => {
        const state = new State(initialState([1], { term: 2 }));
        const commands = [configurationWithVoters(nodeIds(4)), FIVE_MEMBERS, 'x'];
        state.append(commands.map((command, offset) => ({ index: 2 + offset, term: 1, command, size: 64 })));
        state.truncate(from);
        return describeVoters(state.quorum.voters);
      },
    );
  }
});

describe('stage 8: whose log counts for a commit (exercise 8/removed-leader)', () => {
  const WITHOUT_LEADER = configurationWithVoters(['n2', 'n3']);
  const describeCommit = (isCommitted: boolean) =>
    isCommitted ? 'commits the entry' : 'does not commit the entry';
  for (const [title, configuration, isDurable, acknowledged, isCommitted] of [
    ['a removed leader does not count itself', WITHOUT_LEADER, true, ['n2'], false],
    ['the remaining voters commit without the leader', WITHOUT_LEADER, true, ['n2', 'n3'], true],
    ['a leader that votes counts itself', WITH_LEARNERS, true, ['n2'], true],
    ['a leader counts only its durable entries', WITH_LEARNERS, false, ['n2'], false],
    ['learners do not count', WITH_LEARNERS, true, ['n4', 'n5'], false],
    ['the old voters alone commit nothing', JOINT, true, ['n2', 'n3'], false],
    ['the new voters alone commit nothing', JOINT, true, ['n4', 'n5'], false],
    ['a majority of each set commits', JOINT, true, ['n3', 'n4'], true],
  ] as const) {
    itReacts(
      title,
      {
        state: `n1 leads with ${describeConfiguration(configuration)}; its last entry is ${isDurable ? '' : 'not yet '}on its own disk`,
        message: `${listOf(acknowledged)} acknowledge that entry`,
        expected: describeCommit(isCommitted),
      },
      () => {
        const initial = { ...initialState(), configuration: WITH_LEARNERS };
        const node = new ScriptedNode(new Raft(initial, DEFAULT_TIMING, () => 0)).lead();
        node.raft.propose([{ command: configuration, size: 64 }]);
        if (isDurable) node.runReady();
        node.acknowledge(...acknowledged);
        return describeCommit(node.state.commitIndex === node.state.log.last.index);
      },
    );
  }
});

/** n1 after a restart in term 1, with these configurations in its log after the first one. */
function restartedWith(
  first: Configuration,
  later: readonly Configuration[],
  commit: number,
): ScriptedNode<Raft> {
  const entries = later.map((command, offset) => ({ index: offset + 1, term: 1, command, size: 64 }));
  const initial = { ...initialState([], { term: 1 }), configuration: first, entries, commit };
  return new ScriptedNode(new Raft(initial, DEFAULT_TIMING, () => 0));
}

describe('stage 8: who may campaign (§6, thesis §4.2.2)', () => {
  const describeCampaign = (campaigns: boolean) => (campaigns ? 'asks for votes' : 'asks for no votes');
  const VOTER = configurationWithVoters(nodeIds(4));
  const LEARNER = { ...VOTER, voters: ['n2', 'n3', 'n4'] };
  const JOINING = { ...VOTER, old: LEARNER.voters };
  const LEAVING = { ...LEARNER, old: VOTER.voters };
  for (const [title, committed, latest, campaigns] of [
    ['a node campaigns by its latest configuration, even if that is not committed', LEARNER, JOINING, true],
    ['a new voter campaigns in a committed joint configuration', JOINING, undefined, true],
    ['an old voter campaigns in a committed joint configuration', LEAVING, undefined, true],
    ['a node campaigns until the configuration without its vote is committed', LEAVING, LEARNER, true],
    [
      'a node stops campaigning once the configuration without its vote is committed',
      LEARNER,
      undefined,
      false,
    ],
  ] as const) {
    const uncommitted =
      latest === undefined ? '' : `, and after it, not committed, ${describeConfiguration(latest)}`;
    itReacts(
      title,
      {
        state: `n1 once was a voter; it has committed ${describeConfiguration(committed)}${uncommitted}`,
        message: 'none: its election timeout passes',
        expected: describeCampaign(campaigns),
      },
      () => {
        const node = restartedWith(VOTER, latest === undefined ? [committed] : [committed, latest], 1);
        node.tick(2 * DEFAULT_TIMING.electionTicks);
        return describeCampaign(node.state.role !== 'follower');
      },
    );
  }
});

describe('stage 8: a new leader takes over a change from its log (§6)', () => {
  const FINAL = configurationWithVoters(nodeIds(4));
  const joint = { ...FINAL, old: nodeIds(3) };
  const first = { ...FINAL, voters: nodeIds(3) };
  for (const commit of [0, 1]) {
    const state = `n1 was elected in term 2, and its log has ${describeConfiguration(joint)} of term 1, ${commit === 1 ? '' : 'not '}committed`;
    itReacts(
      `a new leader finishes the ${commit === 1 ? 'committed' : 'uncommitted'} joint configuration of an earlier term (§6)`,
      {
        state,
        message: 'every node acknowledges the whole log',
        expected: `has ${describeConfiguration(FINAL)}`,
      },
      () => `has ${describeConfiguration(restartedWith(first, [joint], commit).lead().state.configuration)}`,
    );
  }

  itReacts(
    'a new leader starts no change before the change of an earlier leader is complete (§6)',
    {
      state: `n1 was elected with ${describeConfiguration(joint)} in its log, and has just committed its no-op`,
      message: 'a request for another membership change',
      expected: "has the changeBlocker 'change'",
    },
    () => {
      const node = restartedWith(first, [joint], 0).elect();
      node.runReady();
      node.acknowledge(...node.state.peers);
      return `has the changeBlocker '${node.raft.membership.changeBlocker}'`;
    },
  );
});

describe('stage 8: a leader that removes itself (§6)', () => {
  for (const [title, isCommitted, role] of [
    ['a removed leader leads until the new configuration is committed (§6)', false, 'leader'],
    ['a removed leader steps down once the new configuration is committed (§6)', true, 'follower'],
  ] as const) {
    itReacts(
      title,
      {
        state: 'n1 leads, has committed the joint configuration, and has appended the voters [n2, n3]',
        message: `for two election timeouts, n2 and n3 respond to heartbeats, and ${isCommitted ? '' : 'do not '}acknowledge that entry; they acknowledge no later write`,
        expected: `is a ${role}`,
      },
      () => {
        const node = leader();
        node.raft.membership.proposeChange(configurationWithVoters(['n2', 'n3']), true);
        node.runReady();
        node.acknowledge('n2', 'n3');
        node.runReady();
        if (isCommitted) node.acknowledge('n2', 'n3');
        node.propose();
        node.tick(2 * DEFAULT_TIMING.electionTicks, ['n2', 'n3']);
        return `is a ${node.state.role}`;
      },
    );
  }
});
