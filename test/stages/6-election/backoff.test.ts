import { expect } from 'chai';
import { ourChoice } from '../../../lab/exercises/choices.ts';
import { DEFAULT_TIMING } from '../../../src/raft/core.ts';
import { Raft } from '../../../stages/6-election/raft.ts';
import { initialState, ScriptedNode } from '../../shared/scripted-node.ts';

type Node = ScriptedNode<Raft>;

const VOTE_REQUEST = {
  type: 'request-vote',
  pre: false,
  transfer: false,
  lastIndex: 9,
  lastTerm: 9,
} as const;
const MAX_TICKS = 1_000;

/** Its last entry is of term 7. */
function start(term = 7): Node {
  return new ScriptedNode(new Raft(initialState([7], { term }), DEFAULT_TIMING, () => 0));
}

/** Ticks until the node asks for pre-votes. Returns how many election timeouts that took. */
function waitForPreVote(node: Node): number {
  node.runReady();
  for (let ticks = 1; ticks <= MAX_TICKS; ticks += 1) {
    node.raft.tick();
    if (node.runReady().some(({ type }) => type === 'request-vote'))
      return ticks / DEFAULT_TIMING.electionTicks;
  }
  throw new Error('the node never asks for pre-votes');
}

function grantPreVote(node: Node): void {
  node.receive('n2', { type: 'vote', term: node.state.term + 1, pre: true, granted: true });
}

/** Lets the node start elections in which no vote arrives. Returns how many election timeouts each one lasted. */
function failElections(node: Node, count: number): number[] {
  waitForPreVote(node);
  return Array.from({ length: count }, () => {
    grantPreVote(node);
    return waitForPreVote(node);
  });
}

/** Lets a pre-candidate win, lead for some ticks, and step down. */
function lead(node: Node, ticks: number): void {
  grantPreVote(node);
  node.runReady();
  node.receive('n2', { type: 'vote', pre: false, granted: true });
  // A message from a follower must not count as hearing from a leader.
  node.receive('n2', { type: 'heartbeat-answer', round: 0 });
  for (let tick = 0; tick < ticks; tick += 1) node.raft.election.tick();
  node.raft.election.stepDown();
}

describe(ourChoice('stage 6: backoff'), () => {
  it('a candidate doubles its timeout after each failed election, up to a limit', () => {
    expect(failElections(start(), 6)).to.deep.equal([1, 2, 4, 8, 16, 16]);
  });

  it('a voter gives each election as much time as its candidate does', () => {
    const node = start();
    const timeouts = [8, 9, 10].map(term => {
      node.receive('n2', { ...VOTE_REQUEST, term });
      return waitForPreVote(node);
    });
    expect(timeouts).to.deep.equal([1, 2, 4]);
  });

  it('a pre-candidate repeats its request without backoff', () => {
    const node = start();
    failElections(node, 3);
    expect(waitForPreVote(node)).to.equal(1);
  });

  it('a node that restarts resumes the backoff of the terms after its last entry', () => {
    const timeouts = [7, 8, 9, 10, 20].map(term => waitForPreVote(start(term)));
    expect(timeouts).to.deep.equal([1, 1, 2, 4, 16]);
  });

  it('the backoff ends when a node hears from a leader', () => {
    const node = start();
    failElections(node, 3);
    node.receive('n2', { type: 'heartbeat', commit: 0, round: 1 });
    expect(failElections(node, 2)).to.deep.equal([1, 2]);
  });

  it('the backoff of a leader ends once it has led for as long as its timeout', () => {
    const timeoutTicks = 8 * DEFAULT_TIMING.electionTicks;
    const timeouts = [timeoutTicks - 1, timeoutTicks].map(ticks => {
      const node = start();
      failElections(node, 3);
      lead(node, ticks);
      return waitForPreVote(node);
    });
    expect(timeouts).to.deep.equal([8, 1]);
  });

  it('brief leaderships do not add up to a long one', () => {
    const node = start();
    failElections(node, 4);
    const timeouts = [1, 2].map(() => {
      lead(node, 15 * DEFAULT_TIMING.electionTicks);
      return waitForPreVote(node);
    });
    expect(timeouts).to.deep.equal([16, 16]);
  });
});
