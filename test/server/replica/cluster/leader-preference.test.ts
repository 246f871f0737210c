import { expect } from 'chai';
import { Health } from '../../../../server/replica/cluster/health.ts';
import { LeaderPreference } from '../../../../server/replica/cluster/leader-preference.ts';
import { DEFAULT_TIMING } from '../../../../src/raft/core.ts';
import { FakeNode } from '../fake-node.ts';

const RESPONSE = { type: 'heartbeat-answer', term: 2, round: 1 } as const;

describe('the preference for a leader', () => {
  let node: FakeNode;
  let health: Health;
  let preference: LeaderPreference;

  beforeEach(() => {
    node = new FakeNode();
    health = new Health(node.context);
    const priorityOf = (id: string) => (id === 'n3' ? 2 : 1);
    preference = new LeaderPreference({ ...node.context, priorityOf }, health, DEFAULT_TIMING);
  });

  function run(milliseconds: number, progress: object = {}, response: object = {}): void {
    node.setProgress('n3', { mode: 'stream', matchIndex: 10, isActive: true, wasActive: false, ...progress });
    for (let elapsed = 0; elapsed < milliseconds; elapsed += DEFAULT_TIMING.tick) {
      preference.onResponse('n3', { ...RESPONSE, ...response });
      preference.tick();
    }
  }

  for (const [problem, progress, response] of [
    ['lags', { matchIndex: 9 }, {}],
    ['is silent', { isActive: false }, {}],
    ['has no memory', {}, { full: true }],
    ['loads a snapshot', {}, { loading: true }],
    ['says that it is unfit', {}, { unfit: true }],
  ] as const)
    it(`a voter that ${problem} is chosen only ten seconds after that has ended`, () => {
      run(15_000, progress, response);
      run(9_900);
      expect(node.transfers).to.deep.equal([]);
      run(200);
      expect(node.transfers).to.deep.equal(['n3']);
    });

  const PROBLEMS = {
    'its disk is full': () => Object.assign(node.storage, { isFull: true }),
    'it is connected to no majority': () => node.disconnected.add('n2').add('n3'),
    'its disk is stalled': () => {
      for (let sample = 0; sample < 25; sample += 1) {
        node.clock.advance(250);
        health.sample(0, 1);
      }
    },
  };
  for (const [problem, cause] of Object.entries(PROBLEMS))
    it(`a follower says that it is unfit if ${problem}`, () => {
      node.follow('n2');
      expect(preference.annotate(RESPONSE)).to.equal(RESPONSE);
      cause();
      expect(preference.annotate(RESPONSE)).to.include({ unfit: true });
    });
});
