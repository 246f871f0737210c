import { Quorum } from '../../../src/raft/configuration.ts';
import type { Envelope, Ready } from '../../../src/raft/messages.ts';
import { State } from '../../../src/raft/state.ts';
import { Replication } from '../../../stages/4-log-replication/replication.ts';
import { itReacts, listOf, nodeIds } from '../../shared/reactions.ts';
import { initialState, termsOf } from '../../shared/scripted-node.ts';

const TERM = 4;

/** An AppendEntries of the current term. Entries are given by their terms. */
type Append = readonly [prevIndex: number, prevTerm: number, terms: readonly number[], commit?: number];

class Follower {
  readonly state: State;
  readonly #replication: Replication;

  constructor(terms: readonly number[]) {
    this.state = new State(initialState(terms, { term: TERM }));
    this.#replication = new Replication(this.state, { hasFixedLeader: false });
  }

  /** Runs a Ready cycle after the message. Its writes do not become durable. */
  receive([prevIndex, prevTerm, terms, commit = 0]: Append): Ready {
    const entries = terms.map((term, offset) => ({
      index: prevIndex + 1 + offset,
      term,
      command: 'x',
      size: 64,
    }));
    this.#replication.step('n2', { type: 'append', term: TERM, prevIndex, prevTerm, entries, commit });
    return this.state.ready();
  }
}

function describeFollower(terms: readonly number[]): string {
  return `a follower in term ${TERM}, whose log has entries of the terms ${listOf(terms)}`;
}

function describeAppend([prevIndex, prevTerm, terms, commit]: Append): string {
  const entries = terms.length === 0 ? 'no entries' : `entries of the terms ${listOf(terms)}`;
  const leaderCommit = commit === undefined ? '' : `, leaderCommit ${commit}`;
  return `AppendEntries with prevIndex ${prevIndex}, prevTerm ${prevTerm}${leaderCommit} and ${entries}`;
}

/** `logAfter` is undefined if the follower must reject the message. */
function itAppends(
  title: string,
  log: readonly number[],
  append: Append,
  logAfter?: readonly number[],
): void {
  const describeOutcome = (isAccepted: boolean, terms: readonly number[]) =>
    `${isAccepted ? 'accepts' : 'rejects'} it, and its log is ${listOf(terms)}`;
  const expected = describeOutcome(logAfter !== undefined, logAfter ?? log);
  itReacts(title, { state: describeFollower(log), message: describeAppend(append), expected }, () => {
    const follower = new Follower(log);
    const { messages, messagesAfterSync } = follower.receive(append);
    const isAccepted = [...messages, ...messagesAfterSync].some(({ message }) => message.type === 'appended');
    return describeOutcome(isAccepted, termsOf(follower.state));
  });
}

describe('stage 4: the consistency check (exercise 4/consistency-check)', () => {
  itAppends('entries after a matching entry are accepted', [1, 1], [2, 1, [4]], [1, 1, 4]);
  itAppends('an empty log accepts the first entry', [], [0, 0, [4]], [4]);
  itAppends('entries after a gap are rejected', [1, 1], [3, 1, [4]]);
  itAppends('entries after an entry of an earlier term are rejected', [1, 2], [2, 3, [4]]);
  itAppends('entries after an entry of a later term are rejected', [1, 3], [2, 2, [4]]);
  itAppends('a message without entries is checked like any other', [1, 2], [2, 3, []]);
  itAppends('a message without entries is rejected after a gap', [1], [2, 1, []]);
  itAppends('the matching entry need not be the last one', [1, 2, 2], [1, 1, [4]], [1, 4]);
});

describe('stage 4: conflicting entries (exercise 4/conflict)', () => {
  itAppends('missing entries are appended', [1], [1, 1, [4, 4]], [1, 4, 4]);
  itAppends('a delayed message removes nothing', [1, 4, 4, 4], [1, 1, [4]], [1, 4, 4, 4]);
  itAppends('a message without entries removes nothing', [1, 4, 4], [1, 1, []], [1, 4, 4]);
  itAppends('a message may overlap the end of the log', [1, 4], [1, 1, [4, 4]], [1, 4, 4]);
  itAppends('a conflict removes all entries after it', [1, 2, 2, 2], [1, 1, [4]], [1, 4]);
  itAppends('a conflict may follow matching entries', [1, 2, 2], [1, 1, [2, 4]], [1, 2, 4]);
  itAppends('an entry of a later term is a conflict too', [1, 3], [1, 1, [2, 4]], [1, 2, 4]);
});

describe('stage 4: the index that a majority has (exercise 4/majority)', () => {
  for (const [title, indexes, index] of [
    ['three of five logs are a majority', [7, 7, 4, 9, 5], 7],
    ['a longer log also has the earlier entries', [3, 8, 5], 5],
    ['two of four logs are no majority', [9, 9, 4, 2], 4],
    ['one of two logs is no majority', [6, 0], 0],
    ['indexes are compared as numbers', [100, 9, 10], 10],
    ['one log of one is a majority', [6], 6],
    ['without voters, no entry has a majority', [], 0],
  ] as const) {
    const ids = nodeIds(indexes.length);
    itReacts(
      title,
      {
        state: `a leader counts the logs of ${indexes.length} voters`,
        message: `the logs are acknowledged up to ${listOf(indexes)}`,
        expected: `returns ${index}`,
      },
      () => `returns ${new Quorum(ids).majorityValue(id => indexes[ids.indexOf(id)] ?? 0)}`,
    );
  }
});

describe('stage 4: the commit index of a follower (exercise 4/unchecked-commit)', () => {
  const cases: readonly (readonly [string, readonly number[], Append, number])[] = [
    ['a message without entries commits no unverified entry', [1, 2, 2], [1, 1, [], 3], 1],
    ['a message with known entries commits no unverified entry', [1, 1, 2], [1, 1, [1], 3], 2],
    ['the entries of a message can be committed by the same message', [1], [1, 1, [4, 4], 3], 3],
    ['a follower commits no more than its leader', [1], [1, 1, [4, 4], 2], 2],
  ];
  for (const [title, log, append, index] of cases) {
    const state = `${describeFollower(log)}, none of them committed`;
    itReacts(
      title,
      { state, message: describeAppend(append), expected: `commits up to entry ${index}` },
      () => {
        const follower = new Follower(log);
        follower.receive(append);
        return `commits up to entry ${follower.state.commitIndex}`;
      },
    );
  }
});

describe('stage 4: acknowledgements (exercise 4/lost-write)', () => {
  const NEW_ENTRY: Append = [1, 1, [4]];
  const acknowledgements = (envelopes: readonly Envelope[], when: string) =>
    envelopes.flatMap(({ message }) =>
      message.type === 'appended' && message.match > 1 ? [`acknowledges entry ${message.match} ${when}`] : [],
    );
  const cases: readonly (readonly [string, boolean, Append])[] = [
    ['a new entry is acknowledged when it is durable', false, NEW_ENTRY],
    ['a repeated entry is acknowledged when it is durable', true, NEW_ENTRY],
    ['a message without entries acknowledges only durable entries', true, [2, 4, []]],
  ];
  for (const [title, isWriting, append] of cases) {
    const state = isWriting
      ? `${describeFollower([1, 4])}; entry 2 is still being written`
      : describeFollower([1]);
    const expected = 'acknowledges entry 2 after the fsync';
    itReacts(title, { state, message: describeAppend(append), expected }, () => {
      const follower = new Follower([1]);
      if (isWriting) follower.receive(NEW_ENTRY);
      const { messages, messagesAfterSync } = follower.receive(append);
      const [first = 'never acknowledges entry 2'] = [
        ...acknowledgements(messages, 'before the fsync'),
        ...acknowledgements(messagesAfterSync, 'after the fsync'),
      ];
      return first;
    });
  }
});
