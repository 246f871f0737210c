import { ourChoice } from '../../../lab/exercises/choices.ts';
import { DEFAULT_TIMING } from '../../../src/raft/core.ts';
import type { Envelope, RequestVote } from '../../../src/raft/messages.ts';
import { Raft } from '../../../stages/6-election/raft.ts';
import { itReacts, listOf, nodeIds } from '../../shared/reactions.ts';
import { initialState, ScriptedNode, termsOf } from '../../shared/scripted-node.ts';

const { electionTicks } = DEFAULT_TIMING;

type Node = ScriptedNode<Raft>;

function nodeWith(...args: Parameters<typeof initialState>): Node {
  return new ScriptedNode(new Raft(initialState(...args), DEFAULT_TIMING, () => 0));
}

function voteRequest(term: number, lastIndex = 0, lastTerm = 0): RequestVote {
  return { type: 'request-vote', term, pre: false, transfer: false, lastIndex, lastTerm };
}

const describeVote = (isGranted: boolean) => (isGranted ? 'grants its vote' : 'denies its vote');

function requestVote(node: Node, request: RequestVote): string {
  node.receive('n2', request);
  const [response] = node.sent('vote', 'n2');
  if (response === undefined) return 'does not respond';
  return response.pre ? 'responds as if to a PreVote' : describeVote(response.granted);
}

/** Ticks until the node starts its next PreVote phase, and returns the number of ticks. */
function ticksUntilCampaign(node: Node): number {
  for (let ticks = 1; ticks <= 100 * electionTicks; ticks += 1) {
    node.raft.tick();
    if (node.sent('request-vote').length > 0) return ticks;
  }
  return Number.POSITIVE_INFINITY;
}

describe('stage 6: the election restriction (exercise 6/up-to-date)', () => {
  const LOG = [1, 2, 3];
  for (const [title, lastIndex, lastTerm, isGranted] of [
    ['a longer log that ends in an earlier term gets no vote', 9, 2, false],
    ['a shorter log that ends in the same term gets no vote', 2, 3, false],
    ['an equal log gets the vote', 3, 3, true],
    ['a longer log that ends in the same term gets the vote', 4, 3, true],
    ['a shorter log that ends in a later term gets the vote', 1, 4, true],
  ] as const) {
    itReacts(
      title,
      {
        state: `n1 has not voted in term 5, and its log has entries of the terms ${listOf(LOG)}`,
        message: `a RequestVote of term 5 with lastIndex ${lastIndex} and lastTerm ${lastTerm}`,
        expected: describeVote(isGranted),
      },
      () => requestVote(nodeWith(LOG, { term: 5 }), voteRequest(5, lastIndex, lastTerm)),
    );
  }
});

describe('stage 6: a message of a later term (exercise 6/later-term)', () => {
  const ROLES = {
    follower: () => nodeWith([], { term: 1, vote: 'n3' }),
    candidate: () => nodeWith().campaign(),
    leader: () => nodeWith().lead(),
  };
  const rejection = { type: 'append-refused', term: 5, prevIndex: 0, hint: 0, hintTerm: 0 } as const;
  const denial = { type: 'vote', term: 5, pre: false, granted: false } as const;
  const heartbeat = { type: 'heartbeat', term: 5, commit: 0, round: 1 } as const;
  for (const [title, role, description, message, vote, leader] of [
    ['a leader steps down', 'leader', 'an AppendEntries rejection', rejection, null, null],
    ['a candidate gives up', 'candidate', 'a denied vote', denial, null, null],
    ['a follower follows the new leader', 'follower', 'a heartbeat', heartbeat, null, 'n2'],
    ['a follower can vote again', 'follower', 'a RequestVote', voteRequest(5), 'n2', null],
  ] as const) {
    const describeNode = (state: Pick<Node['state'], 'role' | 'term' | 'votedFor' | 'leader'>) =>
      `is a ${state.role} in term ${state.term}, with votedFor ${state.votedFor} and leader ${state.leader}`;
    itReacts(
      `in a later term, ${title}`,
      {
        state: `n1 is a ${role} in term 1, and has voted in that term`,
        message: `${description} of term 5 from n2`,
        expected: describeNode({ role: 'follower', term: 5, votedFor: vote, leader }),
      },
      () => {
        const node = ROLES[role]();
        node.receive('n2', message);
        return describeNode(node.state);
      },
    );
  }
});

describe('stage 6: the election timeout (exercise 6/election-timeout)', () => {
  const CAMPAIGNS = 20;
  for (const [title, first, later, min, max] of [
    ['the shortest timeout is electionTicks', 0, 0, 10, 11],
    ['the timeouts are spread evenly', 0.5, 0.5, 14, 16],
    ['the longest timeout is twice electionTicks', 0.999, 0.999, 19, 21],
    ['each campaign draws a new timeout', 0, 0.999, 19, 21],
  ] as const) {
    const values =
      first === later ? `always returns ${later}` : `returned ${first} at startup, and ${later} since`;
    const expected = `campaigns every ${min} to ${max} ticks`;
    itReacts(
      title,
      {
        state: `electionTicks is ${electionTicks}, and random() ${values}`,
        message: `no message arrives, so ${CAMPAIGNS} campaigns fail`,
        expected,
      },
      () => {
        let value: number = first;
        const node = new ScriptedNode(new Raft(initialState(), DEFAULT_TIMING, () => value));
        value = later;
        ticksUntilCampaign(node);
        const waits = Array.from({ length: CAMPAIGNS }, () => ticksUntilCampaign(node));
        if (waits.every(ticks => ticks >= min && ticks <= max)) return expected;
        return `campaigns every ${[...new Set([Math.min(...waits), Math.max(...waits)])].join(' to ')} ticks`;
      },
    );
  }
});

describe('stage 6: changes of role', () => {
  const describeNode = ({ state }: Node) =>
    `is a ${state.role}, with votedFor ${state.votedFor} and leader ${state.leader}`;

  itReacts(
    'a candidate restarts its election timer (Figure 2, candidates)',
    {
      state: 'n1 has waited for almost an election timeout',
      message: 'none: n1 becomes a candidate',
      expected: 'has a timer at 0 ticks',
    },
    () => {
      const node = nodeWith().timeOut();
      if (node.state.role === 'pre-candidate') node.tick(electionTicks - 1);
      node.campaign();
      return `has a timer at ${node.raft.election.timer.elapsed} ticks`;
    },
  );

  itReacts(
    'an elected node names itself as the leader',
    {
      state: 'n1 is a candidate',
      message: 'the votes of a majority',
      expected: 'is a leader, with votedFor n1 and leader n1',
    },
    () => describeNode(nodeWith().elect()),
  );

  itReacts(
    'a leader that steps down in its own term keeps its vote, and names no leader',
    {
      state: 'n1 leads term 1',
      message: 'none: n1 steps down',
      expected: 'is a follower, with votedFor n1 and leader null',
    },
    () => {
      const node = nodeWith().lead();
      node.raft.election.stepDown();
      return describeNode(node);
    },
  );
});

describe('stage 6: one vote in a term (exercise 6/one-vote)', () => {
  for (const [title, vote, isGranted] of [
    ['the first candidate gets the vote', null, true],
    ['a second candidate gets no vote', 'n3', false],
    ['a node that has voted for itself has no vote left', 'n1', false],
    ['a repeated request gets the same response', 'n2', true],
  ] as const) {
    itReacts(
      title,
      {
        state: `n1 is in term 2, and has voted for ${vote ?? 'nobody'}`,
        message: 'a RequestVote of term 2 from n2, whose log is up to date',
        expected: describeVote(isGranted),
      },
      () => requestVote(nodeWith([], { term: 2, vote }), voteRequest(2)),
    );
  }
});

describe(ourChoice('stage 6: an optimisation beyond Figure 2'), () => {
  itReacts(
    'no vote is granted in a term that has a leader, since the candidate cannot win',
    {
      state: 'n1 is in term 2, has voted for nobody, and follows n3',
      message: 'a RequestVote of term 2 from n2, whose log is up to date',
      expected: describeVote(false),
    },
    () => {
      const node = nodeWith([], { term: 2 });
      node.receive('n3', { type: 'heartbeat', commit: 0, round: 1 });
      return requestVote(node, voteRequest(2));
    },
  );
});

describe('stage 6: entries of earlier terms (exercise 6/current-term)', () => {
  for (const [title, match, commitIndex] of [
    ['an entry of an old term is not committed by counting', 2, 1],
    ['an entry of the previous term is not committed by counting', 3, 1],
    ['the first entry of the current term commits all entries before it', 4, 4],
    ['the last entry of the current term is committed by counting', 5, 5],
  ] as const) {
    itReacts(
      title,
      {
        state:
          'n1 leads three nodes in term 4; its log has the terms [1, 2, 3, 4, 4], and its commit index is 1',
        message: `n2 acknowledges the entries up to ${match}`,
        expected: `has the commit index ${commitIndex}`,
      },
      () => {
        const node = nodeWith([1, 2, 3], { commit: 1 }).elect();
        node.propose();
        node.runReady();
        node.receive('n2', { type: 'appended', match });
        return `has the commit index ${node.state.commitIndex}`;
      },
    );
  }
});

describe('stage 6: the first entry of a term (exercise 6/no-op)', () => {
  for (const commit of [1, 2]) {
    itReacts(
      `a new leader appends one no-op, ${commit === 2 ? 'even if its whole log is committed' : 'to commit earlier entries'}`,
      {
        state: `n1 is a candidate in term 2; its log has the terms [1, 1], and its commit index is ${commit}`,
        message: 'the votes of a majority',
        expected: 'has a log with the terms [1, 1, 2]',
      },
      () => `has a log with the terms ${listOf(termsOf(nodeWith([1, 1], { commit }).elect().state))}`,
    );
  }

  for (const [title, match, expected] of [
    ['a read waits until the no-op is committed', 2, 'keeps the read waiting'],
    ['a read is served once the no-op is committed', 3, 'serves the read'],
  ] as const) {
    itReacts(
      title,
      {
        state: 'n1 was elected with two committed entries in its log, and a read is waiting',
        message: `n2 acknowledges the entries up to ${match}, and responds to every heartbeat`,
        expected,
      },
      () => {
        const node = nodeWith([1, 1], { commit: 2 }).elect();
        node.raft.heartbeats.requestReadIndex(1);
        node.runReady();
        node.receive('n2', { type: 'appended', match });
        node.runReady();
        node.receive('n2', { type: 'heartbeat-answer', round: node.raft.heartbeats.round });
        node.runReady();
        return node.reads.length > 0 ? 'serves the read' : 'keeps the read waiting';
      },
    );
  }
});

describe('stage 6: durable votes (exercise 6/two-leaders)', () => {
  const hasVote = (envelopes: readonly Envelope[]) =>
    envelopes.some(({ message }) => message.type === 'vote' && message.granted);
  for (const [title, isRepeated] of [
    ['a vote is sent when it is durable', false],
    ['a repeated vote is sent when it is durable', true],
  ] as const) {
    itReacts(
      title,
      {
        state: `n1 is in term 1, and ${isRepeated ? 'is still writing its vote for n2 to disk' : 'has not voted'}`,
        message: 'a RequestVote of term 1 from n2',
        expected: 'sends its vote after the fsync',
      },
      () => {
        const node = nodeWith([], { term: 1 });
        if (isRepeated) {
          node.receive('n2', voteRequest(1));
          node.raft.ready();
        }
        node.receive('n2', voteRequest(1));
        const { messages, messagesAfterSync } = node.raft.ready();
        if (hasVote(messages)) return 'sends its vote before the fsync';
        return hasVote(messagesAfterSync) ? 'sends its vote after the fsync' : 'never sends its vote';
      },
    );
  }
});

describe('stage 6: counting votes (exercise 6/old-votes)', () => {
  const grant = (node: Node, pre: boolean, voters: readonly string[]) => {
    const term = node.state.term + (pre ? 1 : 0);
    for (const id of voters) node.receive(id, { type: 'vote', term, pre, granted: true });
    node.runReady();
  };
  const FIRST = 'n1 is a candidate of five nodes in term 1, with the pre-votes of n2 and n3';
  const TIMED_OUT = 'n1 got the vote of n2 in term 1, timed out, and is a pre-candidate of five nodes';
  const SECOND = 'n1 got the vote of n2 in term 1, timed out, and is a candidate of five nodes in term 2';
  for (const [title, state, voters, role] of [
    ['votes of an earlier term do not count', SECOND, ['n5'], 'candidate'],
    ['pre-votes do not count as votes', FIRST, ['n4'], 'candidate'],
    [ourChoice('votes do not count as pre-votes of the next campaign'), TIMED_OUT, ['n4'], 'pre-candidate'],
    ['a majority of one term elects a leader', SECOND, ['n4', 'n5'], 'leader'],
  ] as const) {
    const pre = state === TIMED_OUT;
    const message = `a granted ${pre ? 'pre-vote' : 'vote'} from each of ${listOf(voters)}`;
    itReacts(title, { state, message, expected: `is a ${role}` }, () => {
      const node = nodeWith([], { voters: nodeIds(5) }).timeOut();
      grant(node, true, ['n2', 'n3']);
      if (state !== FIRST) {
        grant(node, false, ['n2']);
        ticksUntilCampaign(node);
      }
      if (state === SECOND) grant(node, true, ['n2', 'n3']);
      grant(node, pre, voters);
      return `is a ${node.state.role}`;
    });
  }
});

describe('stage 6: the responses that count in a campaign', () => {
  for (const [title, role, pre, granted, term, roleAfter] of [
    ['a granted vote counts', 'candidate', false, true, 1, 'leader'],
    ['a denied vote does not count', 'candidate', false, false, 1, 'candidate'],
    ['a late pre-vote does not count as a vote', 'candidate', true, true, 1, 'candidate'],
    ['a granted pre-vote counts', 'pre-candidate', true, true, 2, 'candidate'],
    [ourChoice('a late vote does not count as a pre-vote'), 'pre-candidate', false, true, 1, 'pre-candidate'],
  ] as const) {
    const state = `n1 is a ${role} of three nodes in term 1`;
    const message = `a ${granted ? 'granted' : 'denied'} ${pre ? 'pre-vote' : 'vote'} of term ${term} from n2`;
    itReacts(title, { state, message, expected: `is a ${roleAfter}` }, () => {
      const node = nodeWith().campaign();
      if (role === 'pre-candidate') ticksUntilCampaign(node);
      node.receive('n2', { type: 'vote', term, pre, granted });
      return `is a ${node.state.role}`;
    });
  }
});

describe('stage 6: what restarts the election timer (Figure 2, followers)', () => {
  const WAITED_TICKS = electionTicks - 1;
  const heartbeat = { type: 'heartbeat', commit: 0, round: 1 } as const;
  const append = { type: 'append', prevIndex: 0, prevTerm: 0, entries: [], commit: 0 } as const;
  const describeTimer = (isRestarted: boolean) => (isRestarted ? 'restarts its timer' : 'lets its timer run');
  for (const [title, name, message, term, isRestarted] of [
    ['a heartbeat of the current leader restarts the timer', 'a heartbeat', heartbeat, 2, true],
    ['AppendEntries of the current leader restarts the timer', 'AppendEntries', append, 2, true],
    ['a heartbeat of an earlier term does not restart the timer', 'a heartbeat', heartbeat, 1, false],
    ['AppendEntries of an earlier term does not restart the timer', 'AppendEntries', append, 1, false],
    ['RequestVote of an earlier term does not restart the timer', 'RequestVote', voteRequest(1), 1, false],
  ] as const) {
    itReacts(
      `${title} (§5.2)`,
      {
        state: `n1 is a follower in term 2, and has heard nothing for ${WAITED_TICKS} ticks`,
        message: `${name} of term ${term} from n2`,
        expected: describeTimer(isRestarted),
      },
      () => {
        const node = nodeWith([1], { term: 2 });
        node.tick(WAITED_TICKS);
        node.receive('n2', { ...message, term });
        return describeTimer(ticksUntilCampaign(node) >= WAITED_TICKS);
      },
    );
  }
});
