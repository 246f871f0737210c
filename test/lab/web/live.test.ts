import { expect } from 'chai';
import type { Cluster } from '../../../lab/cluster/cluster.ts';
import { LiveCluster } from '../../../lab/cluster/live.ts';
import type { NodeProcess } from '../../../lab/cluster/node-process.ts';
import { LiveLab } from '../../../lab/web/live.ts';
import { describeLeadership } from '../../../lab/web/sandbox/scene.ts';
import type { NodeView } from '../../../server/replica/view.ts';

const LEADER_VIEW: NodeView = {
  role: 'leader',
  term: 2,
  votedFor: 'n1',
  leader: 'n1',
  rev: 0,
  size: 0,
  keys: [],
};
const FOLLOWER_VIEW: NodeView = { ...LEADER_VIEW, role: 'follower', term: 1, votedFor: null };

/** A page that watches a lab with these processes. */
function labWith(processes: Parameters<typeof stateOf>[0]): LiveLab {
  const lab = new LiveLab(8, { execute: async () => '' });
  lab.handleEvent(stateOf(processes));
  return lab;
}

function stateOf(processes: Readonly<Record<string, 'running' | 'killed'>>) {
  return { type: 'state', stage: 8, processes, cuts: [], delays: [], pace: 1, load: 0 } as const;
}

const view = (node: string, view: NodeView) => ({ type: 'view', node, view }) as const;

describe('the web page of a running lab', () => {
  it('a killed node is not shown as the leader, even if its last report arrives later', () => {
    const lab = labWith({ n1: 'killed', n2: 'running' });
    lab.handleEvent(view('n1', LEADER_VIEW));
    expect(lab.scene.nodes.get('n1')?.view).to.equal(undefined);
    expect(lab.scene.leaders).to.deep.equal([]);
  });

  it('the page names no leader while the lab does not respond', () => {
    const lab = labWith({ n1: 'running' });
    lab.handleEvent(view('n1', LEADER_VIEW));
    expect(describeLeadership(lab.scene)).to.equal('n1 leads term 2.');
    lab.onDisconnect();
    expect(describeLeadership(lab.scene)).to.match(/lab does not respond/);
    expect(lab.scene.leaders).to.deep.equal([]);
    lab.handleEvent(stateOf({ n1: 'running' }));
    lab.handleEvent(view('n1', LEADER_VIEW));
    expect(describeLeadership(lab.scene)).to.equal('n1 leads term 2.');
  });

  it('the event list shows a joint configuration that came and went between two reports', () => {
    const lab = labWith({ n1: 'running' });
    const log = { base: 0, snapshot: 0, commit: 0, last: 0, entries: [] };
    const voters = ['n1', 'n2'];
    const configurations = [
      { index: 1, term: 2, voters, old: ['n1'] },
      { index: 2, term: 2, voters },
    ];
    lab.handleEvent(view('n1', { ...LEADER_VIEW, log, voters: ['n1'] }));
    lab.handleEvent(view('n1', { ...LEADER_VIEW, log: { ...log, last: 2, configurations }, voters }));
    expect(lab.scene.events.map(({ text }) => text)).to.deep.equal([
      'n1 needs a majority of n1, and of n1, n2',
      'n1 needs a majority of n1, n2',
    ]);
  });

  it("a page that is opened late shows earlier and later commands at the lab's time", () => {
    const lab = labWith({});
    lab.handleEvent({ ...stateOf({}), now: 60_000 });
    lab.handleEvent({ type: 'history', events: [{ kind: 'told', text: 'kill n1', at: 7_000 }] });
    lab.advance(100);
    lab.handleEvent({ type: 'told', text: 'start', now: 60_110 });
    expect(lab.scene.events.map(({ at }) => at)).to.deep.equal([7_000, 60_100]);
  });

  it('a page that reconnects shows each event once, and an earlier election in causal order', () => {
    const lab = labWith({});
    lab.handleEvent({ type: 'told', text: 'kill n1' });
    lab.onDisconnect();
    const events = [
      { at: 0, kind: 'told', text: 'kill n1' },
      { at: 900, kind: 'leader', text: 'n2 leads', election: 2 },
      { at: 950, kind: 'vote', text: 'n3 votes', election: 2 },
    ] as const;
    lab.handleEvent({ type: 'history', events, now: 60_000 });
    expect(lab.scene.events.map(({ at, text }) => `${at} ${text}`)).to.deep.equal([
      '0 kill n1',
      '900 n3 votes',
      '900 n2 leads',
    ]);
  });

  it('the event list shows an election in causal order, even if node reports arrive out of order', () => {
    const lab = labWith({ n1: 'running', n2: 'running', n3: 'running' });
    for (const id of ['n1', 'n2', 'n3']) lab.handleEvent(view(id, FOLLOWER_VIEW));
    lab.handleEvent(view('n2', { ...FOLLOWER_VIEW, term: 2, votedFor: 'n1' }));
    lab.handleEvent(view('n1', LEADER_VIEW));
    lab.advance(100);
    lab.handleEvent(view('n3', { ...FOLLOWER_VIEW, term: 2, votedFor: 'n1' }));
    expect(lab.scene.events.map(({ text }) => text)).to.deep.equal([
      'n1 is a candidate and asks for votes in term 2',
      'n2 votes for n1 in term 2',
      'n3 votes for n1 in term 2',
      'n1 leads term 2',
    ]);
  });
});

describe('the log of a dead node, on a page that is opened later', () => {
  const log = { base: 0, snapshot: 0, commit: 3, last: 3, entries: [] };

  /** Kills a node that has reported its log, and returns the log that a new page shows. */
  function logAfterKill({ isWatched }: { readonly isWatched: boolean }) {
    const node = { id: 'n1', state: 'running' };
    const watch = () => {
      cluster.isWatched = true;
      return () => {};
    };
    const cluster = { ...stateOf({}), stage: { number: 8 }, nodes: [node], isWatched, watch };
    const live = new LiveCluster(cluster as unknown as Cluster, () => {});
    live.report(node as NodeProcess, {
      raftline: 'report',
      view: { ...LEADER_VIEW, log },
      messages: [],
      counts: {},
    });
    node.state = 'killed';
    const page = labWith({});
    const stopWatching = live.watch(event => page.handleEvent(JSON.parse(event)));
    stopWatching();
    return page.scene.nodes.get('n1')?.storedLog;
  }

  it('is the last one that the node reported', () => {
    expect(logAfterKill({ isWatched: true })).to.deep.equal(log);
  });

  it('is unknown if the node had stopped reporting', () => {
    expect(logAfterKill({ isWatched: false })).to.equal(undefined);
  });
});
