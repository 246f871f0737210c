import { expect } from 'chai';
import { formatMemory, formatStatus } from '../../../../cli/commands/cluster/status.ts';
import { ClusterHealth } from '../../../../cli/health/cluster-health.ts';
import { healthReportOf } from '../../../../cli/health/health-report.ts';
import type { MemberProbe } from '../../../../cli/health/member-probes.ts';
import type { MemberStatus, StatusReply } from '../../../../client/results.ts';
import { DEFAULT_TIMING } from '../../../../src/raft/core.ts';
import { notice as noticeOf } from '../../../../src/wire/notice.ts';
import { freeAddress } from '../../../../tools/shared/free-ports.ts';
import { long, slow } from '../../../shared/long.ts';
import { InProcessProgram, runInProcess } from '../../../shared/program.ts';
import { reply, startScriptedServer } from '../../../shared/scripted-server.ts';
import { advance, now, simulated, simulation } from '../../../shared/simulated.ts';
import { TestCluster } from '../../../shared/test-cluster.ts';

const address = (id: string) => `10.0.0.${id.slice(1)}:7001`;

/** The status reply of a node in a cluster of three that n1 leads. */
function statusOf(id: string, changes: Partial<StatusReply> = {}): StatusReply {
  const members = ['n1', 'n2', 'n3'].map((member): MemberStatus => {
    return { id: member, address: address(member), role: 'voter', ...(id === 'n1' && { lag: 0 }) };
  });
  return {
    ok: true,
    rev: 12,
    node: id,
    address: address(id),
    version: '0.1.0',
    cluster: 'c1',
    stage: 6,
    role: id === 'n1' ? 'leader' : 'follower',
    term: 4,
    leader: { id: 'n1', address: address('n1') },
    commit: 40,
    applied: 40,
    log: { first: 1, last: 40, bytes: 4_000 },
    snapshot: { index: 0, term: 0, bytes: 0 },
    keys: 1_234,
    connections: 1,
    watches: 0,
    uptime: 93_784,
    members,
    ...changes,
  };
}

/** Why a member is unreachable. */
interface Failure {
  readonly ok?: never;
  readonly reason: string;
  readonly isRefused: boolean;
}

function probesOf(statuses: Readonly<Record<string, StatusReply | Failure>>): MemberProbe[] {
  return Object.entries(statuses).map(([id, status]) => {
    const member: MemberStatus = { id, address: address(id), role: 'voter' };
    return status.ok ? { member, is: 'responding', status } : { member, is: 'unreachable', ...status };
  });
}

function deniedProbe(id: string, reason = 'log in first'): MemberProbe {
  return { member: { id, address: address(id), role: 'voter' }, is: 'denied', reason };
}

const collectFindings = (seed: StatusReply, probes: MemberProbe[]) =>
  new ClusterHealth(seed, probes).findings;
const isClusterAvailable = (seed: StatusReply, probes: MemberProbe[]) =>
  new ClusterHealth(seed, probes).state !== 'unavailable';
const describeStatus = (seed: StatusReply, probes: MemberProbe[]) =>
  formatStatus(healthReportOf(seed, probes));

const n1 = statusOf('n1');
const n2 = statusOf('n2');
const n3 = statusOf('n3');
const refused = (id: string): Failure => ({
  reason: `${address(id)} refused the connection (ECONNREFUSED)`,
  isRefused: true,
});

describe('the output of raftline status', () => {
  it('for a removed node, the only finding is the advice to stop the node', () => {
    const notice = 'n2 was removed from its cluster: stop it';
    expect(
      collectFindings(
        { ...n2, removed: true, notices: [noticeOf('peer-rejected', notice)] },
        probesOf({ n2 }),
      ),
    ).to.deep.equal([`${notice}.`]);
  });

  it('status prints a table with a row for every member', () => {
    const text = describeStatus(n1, probesOf({ n1, n2, n3: refused('n3') }));
    expect(text.split('\n')).to.deep.equal([
      'n1 at 10.0.0.1:7001 of cluster c1: revision 12, 1,234 keys; stage 6, version 0.1.0, up 1 d 2 h',
      '',
      'MEMBER  ADDRESS        ROLE      TERM  COMMIT  APPLIED  LAG  REACHABLE',
      'n1      10.0.0.1:7001  leader       4      40       40    0  yes',
      'n2      10.0.0.2:7001  follower     4      40       40    0  yes',
      'n3      10.0.0.3:7001  voter        –       –        –    0  NO',
      '',
      'n3 does not answer: 10.0.0.3:7001 refused the connection (ECONNREFUSED).',
      '2 of 3 voters answer: the cluster cannot tolerate another failure.',
    ]);
  });

  it('status fails when the leader cannot commit, even if the leader denies the status request', () => {
    const notice = 'the cluster cannot commit writes';
    const leader = statusOf('n1', { stalled: ['commit'], notices: [noticeOf('member-stuck', notice)] });
    expect(isClusterAvailable(n2, probesOf({ n1: leader, n2, n3 }))).to.equal(false);
    expect(collectFindings(n2, probesOf({ n1: leader, n2, n3 }))).to.deep.equal([`${notice}.`]);
    const follower = statusOf('n2', { stalled: ['commit'], notices: [noticeOf('member-stuck', notice)] });
    const withoutStatus = [deniedProbe('n1'), ...probesOf({ n2: follower, n3 })];
    expect(isClusterAvailable(follower, withoutStatus)).to.equal(false);
  });

  it('a stuck voter does not count towards the majority', () => {
    const members = n1.members.map(member => (member.id === 'n3' ? { ...member, stuck: true } : member));
    const leader = statusOf('n1', { members });
    const statuses = probesOf({ n1: leader, n2, n3 });
    expect(isClusterAvailable(leader, statuses)).to.equal(true);
    expect(collectFindings(leader, statuses)).to.deep.equal([
      'n3 does not count towards the majority: the cluster cannot tolerate another failure.',
    ]);
  });

  it('status fails when a majority of disks are stalled, even if an older-version leader reports no stall', () => {
    const stalled = (id: string) => statusOf(id, { stalled: ['disk'] });
    const statuses = probesOf({ n1, n2: stalled('n2'), n3: stalled('n3') });
    expect(isClusterAvailable(n1, statuses)).to.equal(false);
    expect(collectFindings(n1, statuses)).to.deep.equal([
      'n2, n3 do not count towards the majority: the cluster cannot commit writes.',
    ]);
  });

  it('status lists the features that are unavailable while the feature level is held', () => {
    const hold = { since: Date.UTC(2026, 11, 24, 2, 10), refused: ['add', 'set-role limits'] };
    const statuses = probesOf({ n1, n2: statusOf('n2', { level: 3, hold }), n3 });
    expect(collectFindings(n1, statuses)).to.deep.equal([
      'All is well: all 3 members answer, and n1 leads.',
      'The feature level has been held at 3 since 2026-12-24 02:10 UTC, so the upgrade can be rolled back. Release it with raftline hold-level off. Disabled until then: add, set-role limits.',
    ]);
  });

  it('a member that has lost its data does not count as an available voter', () => {
    const first = statusOf('n1', { origin: 'o1' });
    const notice = 'n3 has lost its data';
    const statuses = probesOf({
      n1: first,
      n2: refused('n2'),
      n3: statusOf('n3', { notices: [noticeOf('lost-data', notice)], leader: null }),
    });
    const findings = collectFindings({ ...first, role: 'candidate', leader: null }, statuses);
    expect(findings).to.include(`${notice}.`);
    expect(findings.join('\n')).to.match(
      /Only 1 of 3 voters answers, and 2 are needed.* raftline recover --help\./,
    );
  });

  it('status reports members whose state hashes differ at the same log index', () => {
    const first = statusOf('n1', { hash: 'a-12' });
    const sameHash = statusOf('n2', { hash: 'a-12' });
    const other = statusOf('n3', { hash: 'b-12' });
    expect(collectFindings(first, probesOf({ n1: first, n2: sameHash, n3: other }))).to.deep.equal([
      'The state of n3 has diverged from that of n1, n2 at or before entry 40: copy each data directory first, then compare them with raftline log --data DIR.',
    ]);
    const laggingN3 = statusOf('n3', { hash: 'b-11', applied: 39 });
    expect(collectFindings(first, probesOf({ n1: first, n2: sameHash, n3: laggingN3 }))[0]).to.match(
      /^All is well/,
    );
  });

  const formerLeader = statusOf('n2', {
    role: 'leader',
    term: 3,
    leader: { id: 'n2', address: address('n2') },
  });
  const withLaggard = statusOf('n1', {
    members: n1.members.map(member => (member.id === 'n3' ? { ...member, lag: 5_210 } : member)),
  });
  const otherCluster = statusOf('n2', {
    role: 'leader',
    cluster: 'c2',
    leader: { id: 'n2', address: address('n2') },
  });
  const candidate = statusOf('n2', { role: 'candidate', term: 5, leader: null });
  const lost = 'n3 has lost its data, and so its votes: remove it with remove-node';
  const wiped = statusOf('n3', { role: 'candidate', leader: null, notices: [noticeOf('lost-data', lost)] });
  const leaderWithoutN3 = statusOf('n1', {
    notices: [noticeOf('lost-data', lost)],
    members: n1.members.map(member => ({ ...member, active: member.id !== 'n3' })),
  });
  for (const [title, statuses, findings] of [
    [
      'a member has lost its data, and is ignored by the cluster',
      { n1: leaderWithoutN3, n2, n3: wiped },
      [
        `${lost}.`,
        'n3 has no leader, but n1 is the leader of term 4.',
        'The leader n1 gets no response from n3, which this machine can reach: the cluster cannot tolerate another failure.',
      ],
    ],
    [
      'a member has lost its data, and waits for a cluster',
      {
        n1,
        n2,
        n3: statusOf('n3', { role: 'uninitialised', cluster: null, notices: [noticeOf('lost-data', lost)] }),
      },
      [`${lost}.`, '2 of 3 voters answer: the cluster cannot tolerate another failure.'],
    ],
    [
      'the cluster is healthy, but cannot tolerate a failure',
      { n1, n2 },
      [
        'All is well: all 2 members answer, and n1 leads.',
        'With two voters, a single failure stops writes. A cluster of three voters tolerates one failure.',
      ],
    ],
    ['all is well', { n1, n2, n3 }, ['All is well: all 3 members answer, and n1 leads.']],
    [
      'a majority is lost',
      { n1, n2: refused('n2'), n3: refused('n3') },
      [
        'n2 does not answer: 10.0.0.2:7001 refused the connection (ECONNREFUSED).',
        'n3 does not answer: 10.0.0.3:7001 refused the connection (ECONNREFUSED).',
        'Only 1 of 3 voters answers, and 2 are needed: writes and linearizable reads are blocked. If the others are permanently lost, see raftline recover --help.',
      ],
    ],
    [
      'a majority is working, although the client cannot reach it',
      {
        n1: statusOf('n1', { members: n1.members.map(member => ({ ...member, active: true })) }),
        n2: { reason: 'it did not answer', isRefused: false },
        n3: { reason: 'it did not answer', isRefused: false },
      },
      [
        'n2 does not answer: it did not answer.',
        'n3 does not answer: it did not answer.',
        'Only 1 of 3 voters answers from this machine, but the leader n1 reaches a majority, so writes still commit.',
      ],
    ],
    [
      'a former leader does not know the new one yet',
      { n1, n2: formerLeader, n3 },
      ['n2 considers n2 the leader, but n1 is the leader of term 4.'],
    ],
    [
      'a member knows no leader',
      { n1, n2: candidate, n3 },
      ['n2 has no leader, but n1 is the leader of term 4.'],
    ],
    [
      'no member leads',
      { n2: candidate },
      ['There is no leader among the reachable members: writes are blocked until one is elected.'],
    ],
    ['a member is far behind', { n1: withLaggard, n2, n3 }, ['n3 is 5,210 entries behind the leader.']],
    [
      'another node responds at the address of a member',
      { n1, n2: n3, n3 },
      [
        '10.0.0.2:7001 is configured for n2, but n3 responds there.',
        '2 of 3 voters answer: the cluster cannot tolerate another failure.',
      ],
    ],
    [
      'a member belongs to another cluster, whose leader is ignored',
      { n1: statusOf('n1', { role: 'follower' }), n2: otherCluster, n3 },
      [
        'n2 belongs to another cluster (c2), so its vote does not count.',
        'There are two clusters, and each may have data that the other lacks. n1 has revision 12 and 1,234 keys of cluster c1. n2 has revision 12 and 1,234 keys of cluster c2. Keep every data directory, and choose one cluster (see raftline recover --help).',
        '2 of 3 voters answer: the cluster cannot tolerate another failure.',
        'There is no leader among the reachable members: writes are blocked until one is elected.',
      ],
    ],
    [
      'one member was removed, and another belongs to no cluster yet',
      { n1, n2: statusOf('n2', { removed: true }), n3: statusOf('n3', { cluster: null }) },
      [
        'n2 reports that it was removed from the cluster.',
        'n3 belongs to no cluster yet.',
        'Only 1 of 3 voters answers, and 2 are needed: writes and linearizable reads are blocked. If the others are permanently lost, see raftline recover --help.',
      ],
    ],
  ] as const) {
    it(`status reports that ${title}`, () => {
      const [contacted = n1] = Object.values(statuses).filter(status => 'node' in status);
      expect(collectFindings(contacted, probesOf(statuses))).to.deep.equal(findings);
    });
  }

  it('status shows no log indexes for a removed node or a node from another cluster', () => {
    const text = describeStatus(
      n1,
      probesOf({ n1, n2: otherCluster, n3: statusOf('n3', { removed: true }) }),
    );
    expect(text).to.match(/^n2 +10.0.0.2:7001 +another cluster +– +– +– +0 {2}yes$/m);
    expect(text).to.match(/^n3 +10.0.0.3:7001 +removed +– +– +– +0 {2}yes$/m);
  });

  it('a cluster is healthy if its leader is in contact with a majority', () => {
    const isolatedLeader = statusOf('n1', {
      members: n1.members.map(member => ({ ...member, active: member.id === 'n1' })),
    });
    for (const [statuses, expected] of [
      [{ n1, n2, n3 }, true],
      [{ n1, n2, n3: refused('n3') }, true],
      [{ n1, n2: refused('n2'), n3: refused('n3') }, false],
      [{ n2, n3, n1: refused('n1') }, false],
      [{ n1: isolatedLeader, n2, n3 }, false],
      [{ n1, n2: otherCluster, n3: otherCluster }, false],
      [{ n1: statusOf('n1', { role: 'single' }) }, true],
    ] as const) {
      const [contacted = n1] = Object.values(statuses).filter(status => 'node' in status);
      expect(
        isClusterAvailable(contacted, probesOf(statuses)),
        JSON.stringify(Object.keys(statuses)),
      ).to.equal(expected);
    }
  });

  it('a member that denies status requests from remote clients still counts as available', () => {
    const reason = 'without access control, this node serves only clients on its own machine';
    const statuses = [deniedProbe('n1', reason), ...probesOf({ n2 }), deniedProbe('n3', reason)];
    expect(isClusterAvailable(n2, statuses)).to.equal(true);
    expect(collectFindings(n2, statuses)).to.deep.equal([
      'All is well: all 3 members answer, and n1 leads.',
      `The status of n1, n3 cannot be read from this machine: ${reason}.`,
    ]);
    const leaderless = statusOf('n2', { leader: null, role: 'candidate' });
    expect(
      isClusterAvailable(leaderless, [deniedProbe('n1'), ...probesOf({ n2: leaderless }), deniedProbe('n3')]),
    ).to.equal(false);
  });

  it('status reports a split brain if two clusters were bootstrapped with the same node list', () => {
    const [first, second] = [statusOf('n1', { origin: 'o1' }), statusOf('n2', { origin: 'o2' })];
    const statuses = probesOf({ n1: first, n2: second, n3: statusOf('n3', { origin: 'o1' }) });
    expect(isClusterAvailable(first, statuses)).to.equal(false);
    const findings = collectFindings(first, statuses).join('\n');
    expect(findings)
      .to.match(/n1 has revision 12 and 1,234 keys of cluster c1, origin o1/)
      .and.match(/n2 has revision 12 and 1,234 keys of cluster c1, origin o2/)
      .and.match(/raftline recover --help/);
  });

  it('when a majority of voters report lost data, status recommends recover, not remove-node', () => {
    const isolated = statusOf('n1', { role: 'candidate', leader: null });
    const wipedAt = (id: string) =>
      statusOf(id, {
        ...{ role: 'uninitialised', cluster: null, leader: null, lost: true },
        notices: [noticeOf('lost-data', `run raftline remove-node ${id}`)],
      });
    const statuses = probesOf({ n1: isolated, n2: wipedAt('n2'), n3: wipedAt('n3') });
    const findings = collectFindings(isolated, statuses).join('\n');
    expect(findings).to.match(
      /^n2, n3 have lost their data.* n1 still has the data.*recover --data DIR --survivor/,
    );
    expect(findings).not.to.include('remove-node');
    expect(isClusterAvailable(isolated, statuses)).to.equal(false);
  });

  it('a node that has lost its data points to the members that may still have it', () => {
    const notices = [noticeOf('lost-data', 'lost')];
    const empty = statusOf('n1', { role: 'uninitialised', cluster: null, lost: true, notices });
    const probes = probesOf({ n1: empty, n2: refused('n2') });
    expect(collectFindings(empty, probes)).to.deep.equal([
      'lost.',
      'Start n2, which may have the only copy of the data, and must not be emptied.',
    ]);
    expect(collectFindings(empty, [...probes, deniedProbe('n3')])).to.deep.equal([
      'lost.',
      'n3 is a member of a cluster: see raftline status --address 10.0.0.3:7001.',
    ]);
  });

  it('a cluster with a notice is degraded, whatever the notice says', () => {
    const stateWith = (other: StatusReply) => new ClusterHealth(n1, probesOf({ n1, n2: other, n3 })).state;
    expect(stateWith(n2)).to.equal('healthy');
    const notices = [noticeOf('certificate-expiring', 'All is well until Monday')];
    expect(stateWith({ ...n2, notices })).to.equal('degraded');
  });

  it('status of a single node does not mention majorities', () => {
    const singleNode = statusOf('n1', { role: 'single' });
    expect(collectFindings(singleNode, probesOf({ n1: singleNode }))).to.deep.equal([
      'This is a single node with one copy of the data: no other node can take over when it fails.',
    ]);
    const waiting = statusOf('n1', { role: 'uninitialised', members: [] });
    expect(collectFindings(waiting, probesOf({ n1: waiting }))[0]).to.include('belongs to no cluster yet');
  });
});

describe(
  'raftline status',
  simulated(() => {
    it('status queries every member, and names any member that does not respond', async () => {
      const deadAddress = await freeAddress();
      const members: MemberStatus[] = [];
      const localStatus = (id: string) => statusOf(id, { members, address: '' });
      const first = await startScriptedServer((request, socket) =>
        reply(socket, request.id, localStatus('n1')),
      );
      const second = await startScriptedServer((request, socket) =>
        reply(socket, request.id, localStatus('n2')),
      );
      members.push(
        { id: 'n1', address: first.address, role: 'voter', lag: 0 },
        { id: 'n2', address: second.address, role: 'voter', lag: 3, active: true },
        { id: 'n3', address: deadAddress, role: 'voter', lag: 9, active: true },
      );
      const { status, out } = await runInProcess(['status', '--address', first.address]);
      expect(status).to.equal(0);
      expect(out).to.match(/^n2 .* 3 {2}yes$/m);
      expect(out).to.match(/^n3 .* 9 {2}NO$/m);
      expect(out).to.include(`n3 does not answer: ${deadAddress} refused the connection (ECONNREFUSED).`);
      expect(first.received, 'the seed node is queried only once').to.have.length(1);
      await second.close();
      members.splice(1, 2, ...members.slice(1).map(member => ({ ...member, active: false })));
      expect((await runInProcess(['status', '--address', first.address])).status).to.equal(1);
      expect((await runInProcess(['status', '--json', '--address', first.address])).status).to.equal(0);
      await first.close();
    });
  }),
);

describe(
  'raftline status with slow members',
  simulated(() => {
    const cluster = TestCluster.forEachTest({});

    long.it('a member that only takes long over the login counts as running', async () => {
      const [leader = '', seed = ''] = await cluster.idsFromLeader();
      await cluster.request(leader, { op: 'set-user', user: 'root', password: 'secret', all: true });
      await cluster.request(leader, { op: 'access', on: true });
      // Wrong passwords make the right one wait for their hashes.
      const logins = cluster.ids
        .filter(id => id !== seed)
        .flatMap(id =>
          Array.from({ length: 15 }, (_, n) =>
            cluster.request(id, { op: 'auth', user: 'root', password: `${n}` }),
          ),
        );
      await advance(50);
      cluster.env = { RAFTLINE_USER: 'root', RAFTLINE_PASSWORD: 'secret' };
      const { status, out } = await cluster.run('status', '--address', cluster.address(seed));
      await Promise.all(logins);
      expect(out).to.include('the login takes over 1.5 s').and.not.include('recover');
      expect(status).to.equal(0);
    });

    long.it('the quorum is not lost while a follower hears from its leader', async () => {
      const [leader = '', seed = '', other = ''] = await cluster.idsFromLeader();
      const host = simulation().createHost('operator');
      simulation().network.partition([[host.name], [leader, other]]);
      const program = new InProcessProgram(['status', '--address', cluster.address(seed)], {}, host);
      const { status, out } = await program.finish();
      expect(out).to.include(`${seed} still hears from the leader ${leader}`).and.not.include('recover');
      expect(status).to.equal(0);
    });

    long.it('the quorum is lost if the silent members have just stopped', async () => {
      const [leader = '', seed = '', other = ''] = await cluster.idsFromLeader();
      for (const id of [leader, other]) cluster.node(id).pause();
      const { status, out } = await cluster.run('status', '--address', cluster.address(seed));
      expect(out).to.include('raftline recover');
      expect(status).to.equal(1);
    });
  }),
);

slow.describe(
  'raftline status at a machine that cannot reach every member',
  simulated(() => {
    const cluster = TestCluster.forEachTest();

    function runStatus(seed: string, ...flags: string[]) {
      const host = simulation().createHost('operator');
      return {
        host,
        finish: () =>
          new InProcessProgram(['status', '--address', cluster.address(seed), ...flags], {}, host).finish(),
      };
    }

    for (const [role, index] of [
      ['the leader', 0],
      ['a follower', 1],
    ] as const) {
      it(`through a tunnel to ${role}, the cluster is available although the other members refuse`, async () => {
        await cluster.bootstrap();
        const seed = (await cluster.idsFromLeader())[index] ?? '';
        const { host, finish } = runStatus(seed);
        for (const id of cluster.ids) if (id !== seed) simulation().network.refuse(host.name, id);
        const { status, out } = await finish();
        expect(out)
          .to.include('refused the connection')
          .and.include('answers from this machine')
          .and.not.match(/blocked|recover/);
        expect(status).to.equal(0);
      });
    }

    for (const [nodes, seedIndex, survivors] of [
      [3, 0, 1],
      [5, 1, 2],
    ] as const)
      it(`the quorum is lost if only the leader's side of ${survivors} of ${nodes} is left, and has not noticed yet`, async () => {
        await cluster.bootstrap({ nodes });
        const ids = await cluster.idsFromLeader();
        for (const id of ids.slice(survivors)) cluster.node(id).kill();
        const { status, out } = await runStatus(ids[seedIndex] ?? '').finish();
        expect(out).to.include('raftline recover');
        expect(status).to.equal(1);
      });

    it('the quorum is lost although a leader with a long election timeout has not noticed', async () => {
      await cluster.bootstrap({ timing: { ...DEFAULT_TIMING, electionTicks: 3_000 / DEFAULT_TIMING.tick } });
      const [leader = '', ...followers] = await cluster.idsFromLeader();
      for (const id of followers) cluster.node(id).kill();
      const { status, out } = await runStatus(leader).finish();
      expect(out).to.include('writes and linearizable reads are blocked').and.not.include('still commit');
      expect(status).to.equal(1);
    });

    for (const [lookupMs, finding, elapsedMs] of [
      [20_000, 'n2 does not answer: ADDRESS could not be resolved in time', 3_000],
      [2_500, 'All is well', 2_500],
    ] as const)
      it(`with --timeout 3s and a lookup of ${lookupMs} ms, status prints after ${elapsedMs} ms`, async () => {
        await cluster.start('n1');
        await cluster.initialise('n1');
        await cluster.start('n2');
        const [ip = '', port = ''] = cluster.address('n2').split(':');
        const { names, lookupFaults } = simulation().network;
        const name = `n2-${lookupMs}.test`;
        names.set(name, [ip]);
        await cluster.request('n1', { op: 'add-learner', node: { id: 'n2', address: `${name}:${port}` } });
        await advance(1_000);
        lookupFaults.set(name, { delayMs: lookupMs, fails: false });
        const startedAt = now();
        const { status, out } = await runStatus('n1', '--timeout', '3s').finish();
        lookupFaults.clear();
        expect(out).to.include(finding.replace('ADDRESS', `${name}:${port}`));
        expect(now() - startedAt).to.be.closeTo(elapsedMs, 200);
        expect(status).to.equal(0);
      });
  }),
);

describe('the memory in the status on a terminal', () => {
  it('the accounts with a megabyte or more are listed, largest first, and nothing for an older node', () => {
    const memory = { keys: 2_400_000, log: 999_999, runtime: 8_000_000 };
    expect(formatMemory({ node: 'n1', memory })).to.equal('\n\nMemory of n1: runtime 8 MB, keys 2 MB');
    expect(formatMemory({ node: 'n1' })).to.equal('');
  });
});
