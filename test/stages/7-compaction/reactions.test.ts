import { ourChoice } from '../../../lab/exercises/choices.ts';
import { DEFAULT_TIMING } from '../../../src/raft/core.ts';
import { State } from '../../../src/raft/state.ts';
import { Raft } from '../../../stages/7-compaction/raft.ts';
import { Snapshots } from '../../../stages/7-compaction/snapshots.ts';
import { itReacts, listOf } from '../../shared/reactions.ts';
import { initialState, ScriptedNode, termsOf } from '../../shared/scripted-node.ts';

const describeSnapshot = (index: number, term: number) =>
  `a snapshot that ends with entry ${index} of term ${term}`;

describe('stage 7: the log after a snapshot is installed (exercise 7/log-after-snapshot)', () => {
  const describeLog = (index: number, terms: readonly number[]) =>
    `has a log that starts after entry ${index}, with the terms ${listOf(terms)}`;
  for (const [title, log, index, term, retained] of [
    ['the entries after a matching entry stay', [1, 1, 1], 2, 1, [1]],
    ['the entries that stay may be of a later term', [1, 1, 2], 2, 1, [2]],
    ['a log with an earlier term at that index is discarded', [1, 1, 1], 2, 2, []],
    ['a log with a later term at that index is discarded', [1, 3, 3], 2, 2, []],
    ['a log that has the term at another index is discarded', [1, 1, 2], 2, 2, []],
    ['a log that ends before the snapshot is discarded', [1, 1, 1], 5, 1, []],
  ] as const) {
    itReacts(
      title,
      {
        state: `a follower whose log has entries of the terms ${listOf(log)}`,
        message: describeSnapshot(index, term),
        expected: describeLog(index, retained),
      },
      () => {
        const state = new State(initialState(log, { term: 4 }));
        state.restore({ index, term }, state.configuration);
        return describeLog(state.log.base.index, termsOf(state));
      },
    );
  }
});

describe(ourChoice('stage 7: retaining the log for followers (exercise 7/log-retention)'), () => {
  for (const [title, match, isHeld, base] of [
    ['the entries that a follower has not acknowledged are retained', 3, true, 3],
    ['nothing is retained for a follower that is down', 3, false, 6],
    ['nothing is retained for a follower that has everything', 6, true, 6],
  ] as const) {
    itReacts(
      title,
      {
        state: `the leader has sent 6 entries; n2 has acknowledged all, and n3 the first ${match}; the log is ${isHeld ? '' : 'not '}held for n3`,
        message: 'the host asks to discard the entries up to 6, which a snapshot covers',
        expected: `discards the entries up to ${base}`,
      },
      () => {
        const node = new ScriptedNode(new Raft(initialState(), DEFAULT_TIMING, () => 0)).lead();
        node.propose(5);
        node.runReady();
        node.acknowledge('n2');
        node.receive('n3', { type: 'appended', match });
        node.runReady();
        const { snapshots } = node.raft;
        snapshots.compact(node.state.log.last);
        const { index } = snapshots.compactLog(6, { minIndex: 0, isHeldFor: id => id === 'n2' || isHeld });
        return `discards the entries up to ${index}`;
      },
    );
  }
});

describe('stage 7: stale snapshots (exercise 7/stale-snapshot)', () => {
  const LOG = [1, 1, 1, 1, 1];
  const describeDecision = (isInstalled: boolean) => `${isInstalled ? 'installs' : 'ignores'} the snapshot`;
  for (const [title, role, index, term, isInstalled] of [
    ['a snapshot before the commit index is ignored', 'follower', 2, 1, false],
    ['a snapshot at the commit index is ignored', 'follower', 3, 1, false],
    ['a snapshot that conflicts with uncommitted entries is installed', 'follower', 4, 2, true],
    ['a snapshot beyond the log is installed', 'follower', 9, 2, true],
    ['a leader installs no snapshot', 'leader', 9, 2, false],
  ] as const) {
    itReacts(
      title,
      {
        state: `a ${role} whose log has the terms ${listOf(LOG)}; 3 entries are committed, and none is applied yet`,
        message: describeSnapshot(index, term),
        expected: describeDecision(isInstalled),
      },
      () => {
        const state = new State(initialState(LOG, { term: 2, commit: 3 }));
        state.role = role;
        return describeDecision(new Snapshots(state).needsSnapshot({ index, term }));
      },
    );
  }
});

describe('stage 7: a follower acknowledges only what is known to match the leader', () => {
  const state = 'a follower in term 2 has 5 entries of term 1, and a snapshot of the 3 that are committed';
  const cases: readonly (readonly [
    string,
    string,
    readonly number[],
    (node: ScriptedNode<Raft>) => unknown,
  ])[] = [
    [
      'an installed snapshot is acknowledged up to its last entry',
      describeSnapshot(4, 1),
      [4],
      node => node.raft.snapshots.restore({ index: 4, term: 1 }, node.state.configuration),
    ],
    [
      'a stale snapshot is acknowledged only up to the commit index',
      describeSnapshot(2, 1),
      [2, 3],
      node =>
        node.receive('n2', {
          type: 'install',
          lastIndex: 2,
          lastTerm: 1,
          offset: 0,
          chunk: [],
          bytes: 0,
          hash: '',
        }),
    ],
    [
      'a snapshot that ends at the commit index is acknowledged at once',
      describeSnapshot(3, 1),
      [3],
      node =>
        node.receive('n2', {
          type: 'install',
          lastIndex: 3,
          lastTerm: 1,
          offset: 0,
          chunk: [],
          bytes: 0,
          hash: '',
        }),
    ],
    [
      'an AppendEntries about compacted entries is acknowledged only up to the commit index',
      'AppendEntries with prevIndex 1, prevTerm 1 and no entries',
      [1, 2, 3],
      node => node.receive('n2', { type: 'append', prevIndex: 1, prevTerm: 1, entries: [], commit: 1 }),
    ],
  ];
  for (const [title, message, matches, deliver] of cases) {
    const expected = `acknowledges entry ${matches.join(' or ')}`;
    itReacts(title, { state, message, expected }, () => {
      const node = new ScriptedNode(
        new Raft(initialState([1, 1, 1, 1, 1], { commit: 3 }), DEFAULT_TIMING, () => 0),
      );
      node.depose().runReady();
      node.state.compact({ index: 3, term: 1 });
      node.state.compactLog(3);
      deliver(node);
      const [response] = node.sent('appended');
      if (response === undefined) return 'does not respond';
      return matches.includes(response.match) ? expected : `acknowledges entry ${response.match}`;
    });
  }
});

describe('stage 7: what `restore` tells the host (Figure 13, steps 6 and 7)', () => {
  for (const [title, index, term, logContinues] of [
    ['the log on disk continues after a snapshot that ends with one of its entries', 2, 1, true],
    ['the log on disk is reset to a snapshot that conflicts with it', 2, 2, false],
    ['the log on disk is reset to a snapshot that ends beyond it', 5, 1, false],
  ] as const) {
    itReacts(
      title,
      {
        state: 'a follower has 3 durable entries of term 1',
        message: `the host calls restore with ${describeSnapshot(index, term)}`,
        expected: `returns ${logContinues}`,
      },
      () => {
        const state = new State(initialState([1, 1, 1], { term: 2 }));
        return `returns ${new Snapshots(state).restore({ index, term }, state.configuration)}`;
      },
    );
  }
});

describe('stage 7: a change of leader during a transfer (§7)', () => {
  itReacts(
    'an installed snapshot is acknowledged to the current leader',
    {
      state: 'n1 got a snapshot from n2 in term 1, and has since heard from n3, the leader of term 2',
      message: `the host calls restore with ${describeSnapshot(4, 1)}`,
      expected: 'acknowledges it to [n3] in term 2',
    },
    () => {
      const node = new ScriptedNode(new Raft(initialState([1]), DEFAULT_TIMING, () => 0));
      node.receive('n2', {
        type: 'install',
        lastIndex: 4,
        lastTerm: 1,
        offset: 0,
        chunk: [],
        bytes: 0,
        hash: '',
      });
      node.receive('n3', { type: 'heartbeat', term: 2, commit: 0, round: 1 });
      node.runReady();
      node.raft.snapshots.restore({ index: 4, term: 1 }, node.state.configuration);
      const { messages, messagesAfterSync } = node.raft.ready();
      const sent = [...messages, ...messagesAfterSync].filter(({ message }) => message.type === 'appended');
      return `acknowledges it to ${listOf(sent.map(({ to }) => to))} in term ${sent[0]?.message.term}`;
    },
  );
});

describe('stage 7: compaction (§7)', () => {
  itReacts(
    'a node discards the entries that the host names, and no more',
    {
      state: 'a follower has applied 5 entries, and has taken a snapshot of them',
      message: 'the host asks to discard the entries up to 3',
      expected: 'has a snapshot up to entry 5 and a log after entry 3, and returns entry 3',
    },
    () => {
      const state = new State(initialState([1, 1, 1, 1, 1], { commit: 5 }));
      const snapshots = new Snapshots(state);
      state.ready();
      snapshots.compact({ index: 5, term: 1 });
      const { index } = snapshots.compactLog(3, { minIndex: 0, isHeldFor: () => false });
      return `has a snapshot up to entry ${state.snapshot.index} and a log after entry ${state.log.base.index}, and returns entry ${index}`;
    },
  );
});
