import { expect } from 'chai';
import { durableLogView, keysView, messageViewOf, viewOf } from '../../../server/replica/view.ts';
import { Store } from '../../../server/state/store.ts';
import { configurationOf } from '../../../src/raft/configuration.ts';
import { Progress } from '../../../src/raft/progress.ts';
import { State } from '../../../src/raft/state.ts';
import { FakeNode, NODES } from './fake-node.ts';

const CONFIGURATION = configurationOf({ nodes: NODES, voters: ['n1', 'n2'] });
const entriesOf = (commands: readonly unknown[], first: number) =>
  commands.map((command, offset) => ({ index: first + offset, term: 2, command, size: 1 }));

/** A node whose log has these commands after index 5. */
function stateWith(commands: readonly unknown[], commit = 5): State {
  const [vote, base] = [
    { term: 2, votedFor: 'n2' },
    { index: 5, term: 1 },
  ];
  return new State({
    id: 'n1',
    configuration: CONFIGURATION,
    vote,
    base,
    entries: entriesOf(commands, 6),
    commit,
  });
}

const view = (state: State, chapters = {}) => viewOf({ state, ...chapters } as never, new Store());

describe('the view of a node in the lab', () => {
  it('a node without elections shows no vote and no timer', () => {
    expect(view(stateWith([]))).to.deep.equal({
      ...{ role: 'follower', term: 2, votedFor: null, leader: null, rev: 0, size: 0, keys: [] },
      ...{ voters: ['n1', 'n2'], members: ['n1', 'n2', 'n3'] },
      log: { base: 5, snapshot: 5, commit: 5, last: 5, entries: [] },
    });
  });

  it('a node shows its vote, its outgoing voters and its removal, and its timer unless it leads', () => {
    const state = stateWith([{ ...CONFIGURATION, old: ['n3'] }]);
    const timer = { elapsed: 1, timeout: 9 };
    const chapters = { election: { timer }, membership: { isRemoved: true } };
    expect(view(state, chapters)).to.deep.include({ votedFor: 'n2', timer, old: ['n3'], isRemoved: true });
    state.role = 'leader';
    expect(view(state, chapters)).to.not.have.property('timer');
  });

  it('only a leader shows the nextIndex and matchIndex of its followers', () => {
    const state = stateWith([]);
    state.progress.set('n2', new Progress(6));
    expect(view(state)).to.not.have.property('progress');
    state.role = 'leader';
    expect(view(state).progress).to.deep.equal([{ id: 'n2', matchIndex: 0, nextIndex: 6 }]);
  });

  it('each entry has a short description', () => {
    const set = { op: 'set', key: '/a', value: 'v' };
    const commands = [
      null,
      CONFIGURATION,
      { ...CONFIGURATION, old: ['n3'] },
      7,
      set,
      { op: 'remove', prefix: '/p' },
    ];
    const texts = ['no-op', 'voters n1,n2, learners n3', 'voters n3 and n1,n2', '7', 'set /a v', 'remove /p'];
    expect(view(stateWith(commands)).log?.entries.map(([, text]) => text)).to.deep.equal(texts);
  });

  it('the description of a configuration names its learners', () => {
    const nodes = { n1: 'a:1', n2: 'a:2', n3: 'a:3', n4: 'a:4' };
    const commands = [
      { ...CONFIGURATION, nodes },
      { ...CONFIGURATION, nodes, old: ['n3'] },
    ];
    expect(view(stateWith(commands)).log?.entries.map(([, text]) => text)).to.deep.equal([
      'voters n1,n2, learners n3,n4',
      'voters n3 and n1,n2, learners n4',
    ]);
  });

  it('only the entry of a set has its key and value as fields, which are truncated', () => {
    const commands = [
      { op: 'set', key: '/a b', value: 'v'.repeat(41) },
      { op: 'remove', key: '/a' },
    ];
    const value = `${'v'.repeat(40)}…`;
    expect(view(stateWith(commands)).log?.entries).to.deep.equal([
      [2, `set /a b ${value}`, { key: '/a b', value }],
      [2, 'remove /a'],
    ]);
  });

  it('the last 40 entries are shown, without a description if they are no longer in memory', () => {
    const state = stateWith(Array.from({ length: 45 }, (_, offset) => 6 + offset));
    state.log.shrinkCache(12, 0);
    const texts = view(state).log?.entries.map(([, text]) => text) ?? [];
    expect([texts.length, ...texts.slice(0, 3), texts[39]]).to.deep.equal([40, '', '', '13', '50']);
  });

  it('the durable view ends at the last durable entry', () => {
    const state = stateWith(['a', 'b'], 6);
    state.append(entriesOf(['c'], 8));
    expect(durableLogView(state)).to.deep.equal({
      base: 5,
      snapshot: 5,
      commit: 6,
      last: 7,
      entries: [
        [2, 'a'],
        [2, 'b'],
      ],
    });
  });

  it('the first twelve keys are shown', () => {
    const node = new FakeNode();
    for (let n = 10; n < 30; n += 1) node.apply({ op: 'set', key: `/${n}`, value: 'v' });
    const { keys, size } = keysView(node.store);
    expect([size, keys.length, keys[0]]).to.deep.equal([20, 12, ['/10', 'v']]);
  });

  it('a message shows only the fields that it has', () => {
    const full = { type: 'vote', term: 0, granted: false, pre: true };
    expect(messageViewOf({ ...full, ...{ entries: [1] } })).to.deep.equal({ ...full, entries: 1 });
    for (const fields of [{}, { entries: [], pre: false }])
      expect(messageViewOf({ type: 'append', ...fields })).to.deep.equal({ type: 'append' });
  });
});
