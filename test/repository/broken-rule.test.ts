import { expect } from 'chai';
import { ourChoice } from '../../lab/exercises/choices.ts';
import { Violation } from '../../sim/checks/violation.ts';
import { Raft } from '../../stages/6-election/raft.ts';
import { describeBrokenRule, type Failure, mostBasicFirst } from '../shared/broken-rule.ts';
import { wrongReaction } from '../shared/reactions.ts';
import { checkScenario } from '../shared/scenario-file.ts';

const failure = (title: string, error: Failure['error']): Failure => ({
  title,
  file: 'stages/6-election/a',
  error,
});
const assertionIn = (caller: string) =>
  Object.assign(new Error('expected 1 to equal 2'), {
    expected: '2',
    actual: '1',
    stack: `AssertionError\n    at ${caller} (test/a.test.ts:7:1)`,
  });

const REACTION = failure(
  'an equal log gets the vote',
  wrongReaction({
    state: 'n1 has not voted',
    message: 'a RequestVote',
    expected: 'grants',
    actual: 'denies',
  }),
);
const ASSERTION = failure('a candidate increments its term', assertionIn('Context.<anonymous>'));
const SET_UP = failure('a transfer completes', assertionIn('clusterWithLeader'));
const SEARCH = failure(
  'no invariant is violated',
  Object.assign(new Error('two lead', { cause: new Violation('Election Safety', 'two lead') }), {
    history: ['1. n1 times out'],
  }),
);

describe('the end of a failed run of a stage', () => {
  it('a wrong reaction is the most basic failure, and a failed set-up the least', () => {
    expect(mostBasicFirst([SET_UP, SEARCH, ASSERTION, REACTION])).to.deep.equal([
      REACTION,
      ASSERTION,
      SEARCH,
      SET_UP,
    ]);
  });

  it('the history that the search found is followed by the most basic rule', () => {
    expect(describeBrokenRule([SEARCH, REACTION])).to.deep.equal([
      '1. n1 times out',
      '',
      'The most basic of the 2 failures:',
      '  rule:     an equal log gets the vote',
      '  state:    n1 has not voted',
      '  message:  a RequestVote',
      '  expected: grants',
      '  actual:   denies',
      '  test:     test/stages/6-election/a.test.ts',
      '  also:     no invariant is violated',
    ]);
  });

  it('a test of our own choice is reported as a broken rule only if it violates a safety property', () => {
    const suite = ourChoice('backoff');
    expect(describeBrokenRule([{ ...REACTION, suite }])).to.deep.equal([]);
    expect(describeBrokenRule([{ ...SEARCH, suite }])).to.include('The broken rule:');
  });

  it('an assertion shows both values and its line, and a violation shows the rule of the paper', () => {
    expect(describeBrokenRule([ASSERTION])).to.include.members([
      '  expected: 2',
      '  actual:   1',
      '  test:     test/a.test.ts:7',
    ]);
    expect(describeBrokenRule([SEARCH]).join('\n')).to.contain('At most one leader can be elected in a term');
  });

  it('a scenario fails at the first command with another effect, and suggests a new trace only for new commands', () => {
    const script = 'cluster n1 n2\ntime-out n1';
    const check = (trace?: string) => checkScenario((...args) => new Raft(...args), 'a.txt', script, trace);
    const trace = check();
    expect(check(trace)).to.equal(trace);
    expect(() => check(trace.replace('pre-candidate', 'leader')))
      .to.throw(
        /^expected "n1: leader in term 0", but got "n1: pre-candidate in term 0"\nstate: n1: follower/,
      )
      .with.property('scenario', 'a.txt:2');
    for (const outdated of [`${trace}\n> deliver`, trace.replace('time-out', 'tick')])
      expect(() => check(outdated)).to.throw('UPDATE_SCENARIOS=1');
  });
});
