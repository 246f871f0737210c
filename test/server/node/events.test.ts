import { expect } from 'chai';
import type { NodeStatus } from '../../../server/api/lines/status.ts';
import { EventDetector } from '../../../server/node/events.ts';
import { notice as noticeOf } from '../../../src/wire/notice.ts';
import { EMPTY_LOG } from '../../../src/wire/status.ts';

const members = ['n1', 'n2', 'n3'].map(id => ({ id, address: `${id}:7001`, role: 'voter' as const }));

const HEALTHY: NodeStatus = {
  ...EMPTY_LOG,
  ...{ rev: 0, node: 'n1', address: 'n1:7001', cluster: 'c', instance: 'i', origin: 'o', level: 1 },
  ancestors: undefined,
  hold: undefined,
  stalled: undefined,
  behind: undefined,
  ...{ stage: 8, role: 'follower', removed: undefined, lost: undefined, notices: [], leader: null },
  ...{ keys: 0, bytes: 0, memory: undefined, watches: 0, members },
};

const leader = (id: string) => ({ id, address: `${id}:7001` });

const withNotices = (...messages: string[]) => ({
  notices: messages.map(text => noticeOf('disk-full', text)),
});

/** The events that are reported for a node that is polled in these states, one second apart. */
function eventsFor(...statuses: Partial<NodeStatus>[]): string[] {
  const events = new EventDetector();
  if (statuses.every(status => status.term === undefined)) {
    statuses = statuses.map(status => ({ ...status, term: 1, leader: leader('n2') }));
    events.detect({ ...HEALTHY, ...statuses[0] }, 0);
  }
  return statuses.flatMap((status, second) =>
    events.detect({ ...HEALTHY, ...status }, second * 1_000).map(({ message }) => message),
  );
}

describe('the events of a node', () => {
  it('a new leader is reported once for each term', () => {
    const [leaderN1, leaderN2] = [leader('n1'), leader('n2')];
    expect(
      eventsFor(
        { term: 1, leader: leaderN2 },
        { term: 1, leader: leaderN2 },
        { term: 1 }, // the leader is silent for a moment
        { term: 1, leader: leaderN2 },
        { term: 2, leader: leaderN1, role: 'leader' },
        { term: 3 },
        { term: 3, leader: leaderN2 },
      ),
    ).to.deep.equal([
      'n1 follows n2 (term 1)',
      'n1 leads (term 2)',
      'n1 is no longer the leader (term 2)',
      'n1 follows n2 (term 3)',
    ]);
  });

  it('a missing leader is reported once after five seconds, and its return is reported too', () => {
    const silence = Array.from({ length: 9 }, () => ({ term: 1 }));
    const lines = eventsFor({ term: 1, leader: leader('n2') }, ...silence, { term: 1, leader: leader('n2') });
    expect(lines).to.have.length(3);
    expect(lines[1]).to.include('n1 has had no leader for 5 s');
    expect(lines[2]).to.equal(lines[0]);
  });

  it('members that join, become voters or leave are reported', () => {
    const learner = { id: 'n4', address: 'n4:7001', role: 'learner' as const };
    const voter = { ...learner, role: 'voter' as const };
    expect(
      eventsFor({}, { members: [...members, learner] }, { members: [...members, voter] }, {}),
    ).to.deep.equal(['n4 joined as a learner', 'n4 is now a voter', 'n4 is no longer a member']);
  });

  it('a problem is reported when it appears, when it is resolved, and when it recurs', () => {
    const notice = 'the disk is full';
    const idleSeconds = Array.from({ length: 11 }, () => ({}));
    const lines = eventsFor(
      {},
      withNotices(notice),
      withNotices(notice),
      ...idleSeconds,
      withNotices(notice),
      withNotices(notice),
    );
    expect(lines).to.deep.equal([notice, `solved: ${notice}`, notice]);
  });

  it('a flapping problem is not reported as resolved', () => {
    const notice = 'the memory is full';
    const flapping = Array.from({ length: 120 }, (_, second) =>
      second % 3 === 0 ? withNotices(notice) : {},
    );
    expect(eventsFor({}, ...flapping)).to.deep.equal([notice]);
  });

  it('full memory is one problem, although the figures in its notice change', () => {
    const growing = Array.from({ length: 30 }, (_, second) => ({
      notices: [noticeOf('memory-full', `keys take ${80 + second} MB`)],
    }));
    const idleSeconds = Array.from({ length: 11 }, () => ({}));
    expect(eventsFor({}, ...growing, ...idleSeconds)).to.deep.equal([
      'keys take 80 MB',
      'solved: keys take 80 MB',
    ]);
  });

  it('simultaneous problems are reported separately', () => {
    const [disk, memory] = ['the disk is full', 'the memory is full'];
    const twoNotices = withNotices(disk, memory);
    const diskNotices = Array.from({ length: 12 }, () => withNotices(disk));
    expect(eventsFor({}, withNotices(disk), twoNotices, ...diskNotices)).to.deep.equal([
      disk,
      memory,
      `solved: ${memory}`,
    ]);
  });

  it('a notice is logged whole, with its code, whatever punctuation it contains', () => {
    const message = 'start the node that has the data; if there is none, create a new cluster';
    const status = { ...HEALTHY, cluster: null, notices: [noticeOf('awaiting-bootstrap', message)] };
    expect(new EventDetector().detect(status, 0)).to.deep.equal([
      { event: 'attention', level: 'warn', message, node: 'n1', code: 'awaiting-bootstrap' },
    ]);
  });

  it('a member whose handshake fails is not reported as unreachable', () => {
    const withInactiveN3 = members.map(member => ({ ...member, active: member.id !== 'n3' }));
    const status = {
      ...HEALTHY,
      term: 1,
      role: 'leader' as const,
      leader: leader('n1'),
      members: withInactiveN3,
    };
    const connections = { isUp: () => false, isRejected: (id: string) => id === 'n3' };
    const events = new EventDetector();
    const logged = [0, 6_000]
      .flatMap(now => events.detect(status, now, connections))
      .map(({ message }) => message);
    expect(logged.at(-1)).to.equal(
      'n3 at n3:7001 is reachable, but the handshake with it fails: see raftline status',
    );
  });

  it('a member that does not respond is reported, but a quick restart is not', () => {
    const withN3 = (active: boolean) => ({
      ...{ term: 1, role: 'leader' as const, leader: leader('n1') },
      members: members.map(member => ({ ...member, active: member.id !== 'n3' || active })),
    });
    const statuses = (count: number, active: boolean) => Array.from({ length: count }, () => withN3(active));
    const unreachableNotice =
      'n3 at n3:7001 does not respond to its leader n1: start it again, or run raftline remove-node n3 if it is lost';
    const leaderLine = 'n1 leads (term 1)';
    expect(eventsFor(...statuses(2, true), ...statuses(4, false), ...statuses(20, true))).to.deep.equal([
      leaderLine,
    ]);
    expect(eventsFor(...statuses(2, true), ...statuses(60, false), ...statuses(12, true))).to.deep.equal([
      leaderLine,
      unreachableNotice,
      `solved: ${unreachableNotice}`,
    ]);
    const asFollower = Array.from({ length: 20 }, () => ({ term: 2, leader: leader('n2') }));
    expect(
      eventsFor(...statuses(10, false), ...asFollower),
      'only a leader knows that it is solved',
    ).to.deep.equal([
      leaderLine,
      unreachableNotice,
      'n1 is no longer the leader (term 1)',
      'n1 follows n2 (term 2)',
    ]);
  });

  it('a missing-leader report names the disconnected members, and those whose handshake fails', () => {
    const events = new EventDetector();
    const lines = Array.from({ length: 7 }, (_, second) =>
      events.detect({ ...HEALTHY, term: 1 }, second * 1_000, {
        isUp: () => false,
        isRejected: id => id === 'n2',
      }),
    ).flat();
    expect(lines.map(({ message }) => message)).to.deep.equal([
      'n1 has had no leader for 5 s, and has no connection to n3, and its handshake with n2 fails (see raftline status): writes and linearizable reads are blocked',
    ]);
  });

  it('snapshots are reported at most once a minute', () => {
    const statuses = Array.from({ length: 62 }, (_, index) => ({ snapshot: { index, term: 1, bytes: 9 } }));
    expect(eventsFor(...statuses)).to.deep.equal([
      'n1 saved a snapshot up to entry 1 (9 bytes)',
      'n1 saved a snapshot up to entry 61 (9 bytes)',
    ]);
  });

  it('a missing leader is reported after exactly five seconds, but not by a removed node or one without a cluster', () => {
    const eventCounts = (changes: Partial<NodeStatus>) => {
      const events = new EventDetector();
      return [1_000, 5_999, 6_000].map(now => events.detect({ ...HEALTHY, ...changes }, now).length);
    };
    expect(eventCounts({})).to.deep.equal([0, 0, 1]);
    expect(eventCounts({ removed: true })).to.deep.equal([0, 0, 0]);
    expect(eventCounts({ cluster: null })).to.deep.equal([0, 0, 0]);
  });

  it('a missing-leader report leaves out the connected members', () => {
    const reportWith = (connections?: Parameters<EventDetector['detect']>[2]) => {
      const events = new EventDetector();
      return [0, 5_000].flatMap(now => events.detect(HEALTHY, now, connections))[0];
    };
    expect(reportWith()?.message).to.equal(
      'n1 has had no leader for 5 s: writes and linearizable reads are blocked',
    );
    expect(reportWith({ isUp: id => id === 'n2', isRejected: () => false })).to.deep.include({
      away: ['n3'],
      rejected: [],
    });
    expect(reportWith({ isUp: () => false, isRejected: () => true })?.message).to.include(
      '5 s, and its handshake with n2, n3 fails',
    );
  });

  it('a leader that is re-elected, or replaced within a term, is reported again', () => {
    expect(
      eventsFor(
        { term: 1, leader: leader('n2') },
        { term: 2, leader: leader('n2') },
        { term: 2, leader: leader('n3') },
      ),
    ).to.deep.equal(['n1 follows n2 (term 1)', 'n1 follows n2 (term 2)', 'n1 follows n3 (term 2)']);
  });

  it('the members and the snapshot that a node finds when it joins a cluster are not reported as changes', () => {
    const snapshot = { index: 5, term: 1, bytes: 9 };
    expect(eventsFor({ cluster: null, members: members.slice(1) }, { snapshot }, { snapshot })).to.deep.equal(
      [],
    );
    expect(eventsFor({ members: [] }, {})).to.deep.equal([]);
  });

  it('a problem counts as solved after exactly ten seconds', () => {
    const linesAfter = (seconds: number) => eventsFor({}, withNotices('full'), ...Array(seconds).fill({}));
    expect([linesAfter(9), linesAfter(10)]).to.deep.equal([['full'], ['full', 'solved: full']]);
  });

  it('a problem that ended before its node lost the leadership is still reported as solved', () => {
    const leading = { term: 1, role: 'leader' as const, leader: leader('n1') };
    const following = Array(10).fill({ term: 2, leader: leader('n2') });
    expect(eventsFor({ ...leading, ...withNotices('full') }, leading, ...following)).to.include(
      'solved: full',
    );
  });

  it('only a leader reports a silent member, after exactly five seconds without interruption', () => {
    const polls = (count: number, silent: string[], role: NodeStatus['role'] = 'leader') =>
      Array(count).fill({
        role,
        members: members.map(member => ({ ...member, active: !silent.includes(member.id) })),
      });
    const reported = (...statuses: Partial<NodeStatus>[]) =>
      eventsFor({}, ...statuses).map(line => line.slice(0, 2));
    expect(reported(...polls(6, ['n2', 'n3']))).to.deep.equal(['n2', 'n3']);
    expect(reported(...polls(4, ['n3']), ...polls(1, ['n2']), ...polls(5, ['n3']))).to.deep.equal([]);
    expect(reported(...polls(9, ['n3'], 'follower'))).to.deep.equal([]);
  });
});
