import { expect } from 'chai';
import { deriveClusterId } from '../../../server/disk/data-directory.ts';
import { Bootstrap, type BootstrapOptions, hasClientData } from '../../../server/node/bootstrap.ts';
import { lostDataMessage } from '../../../server/peers/handshake.ts';
import { failure } from '../../../src/wire/errors.ts';
import { NEW_CLUSTER_OFFSET } from '../../../src/wire/limits.ts';
import { formatNotices, notice as noticeOf } from '../../../src/wire/notice.ts';
import { failed, type Outcome } from '../../../src/wire/reply.ts';
import { long } from '../../shared/long.ts';
import { advance, now, simulated, simulation } from '../../shared/simulated.ts';

const listOf = (...ids: string[]) => ids.map(id => ({ id, address: `${id}:7001` }));
const NODES = listOf('n1', 'n2', 'n3');
const CLUSTER = deriveClusterId(NODES);

const AWAY = failed(failure('NODE_UNREACHABLE', 'no reply'));
const REJECTS = failed(failure('NODE_UNREACHABLE', 'it has another secret', { rejected: true }));
const NEEDS_LOGIN = failed(failure('UNAUTHENTICATED', 'log in'));
const EMPTY = { role: 'uninitialised', cluster: null, leader: null };
const EMPTY_MEMBER = { role: 'follower', cluster: CLUSTER, leader: null, log: { last: 1 }, commit: 1 };
const MEMBER = { ...EMPTY_MEMBER, rev: 5 };
const FOLLOWER = { ...MEMBER, leader: NODES[1] };
const WITHOUT_N1 = { members: NODES.slice(1) };

/** The node n1, which is empty, and what it does. The test sets the statuses of its peers. */
class EmptyNode {
  readonly bootstrap: Bootstrap;
  /** The times at which n2 was polled, rounded to 25 ms since timers fire slightly late. */
  readonly pollTimes: number[] = [];
  /** The data-directory ids in each attempt to start the cluster. */
  readonly starts: object[] = [];
  statuses: Record<string, object>;
  isDiskFull = false;
  saveAttempts = 0;
  changes = 0;

  constructor(statuses: Record<string, object>, options: Partial<BootstrapOptions>) {
    this.statuses = statuses;
    const startedAt = now();
    this.bootstrap = new Bootstrap({
      ...{
        id: 'n1',
        instance: 'disk-n1',
        nodes: NODES,
        isLost: false,
        comparesDirectories: true,
        delayMs: 0,
      },
      clock: simulation().main.clock,
      queryStatus: ({ id }, _timeout, done) => {
        if (id === 'n2') this.pollTimes.push(Math.round((now() - startedAt) / 25) * 25);
        const common = {
          ok: true,
          rev: 0,
          node: id,
          instance: `disk-${id}`,
          members: options.nodes ?? NODES,
        };
        done({ ...common, ...(this.statuses[id] ?? AWAY) } as Outcome);
      },
      startCluster: peers => {
        this.starts.push(peers);
        this.bootstrap.stop();
      },
      saveDataLoss: () => {
        this.saveAttempts += 1;
        return !this.isDiskFull;
      },
      onChange: () => {
        this.changes += 1;
      },
      ...options,
    });
    this.bootstrap.start();
  }

  handshake(from: string, expectedInstance?: string, cluster = CLUSTER): this {
    this.bootstrap.onHandshake({ cluster, from, expectedInstance });
    return this;
  }
}

long.describe(
  'the decision of an empty node to bootstrap',
  simulated(() => {
    const started: EmptyNode[] = [];
    afterEach(() => {
      for (const node of started.splice(0)) node.bootstrap.stop();
    });

    function start(statuses: Record<string, object> = {}, options: Partial<BootstrapOptions> = {}) {
      const node = new EmptyNode(statuses, options);
      started.push(node);
      return node;
    }

    it('a node bootstraps once all others are empty, and records their data-directory ids', async () => {
      const node = start({ n2: EMPTY, n3: EMPTY });
      await advance(5_000);
      expect(node).to.deep.include({
        starts: [{ n2: 'disk-n2', n3: 'disk-n3' }],
        pollTimes: [0],
        changes: 0,
      });
    });

    it('the interval between polls doubles up to a second, and polling ends when the node stops', async () => {
      const node = start();
      await advance(4_000);
      node.bootstrap.stop();
      await advance(4_000);
      expect(node.pollTimes).to.deep.equal([0, 25, 75, 175, 375, 775, 1_575, 2_575, 3_575]);
      expect(node.changes).to.equal(9);
    });

    it('a node bootstraps exactly when its delay ends', async () => {
      await advance(1_000);
      const node = start({ n2: EMPTY, n3: EMPTY }, { delayMs: 400 });
      await advance(390);
      expect(node.starts).to.deep.equal([]);
      await advance(20);
      expect(node.starts).to.have.length(1);
      expect(node.pollTimes).to.deep.equal([0, 25, 75, 175, 375, 400]);
    });

    it('a status that arrives after the node has stopped starts no cluster', () => {
      const pending: (() => void)[] = [];
      const node = start(
        {},
        {
          queryStatus: ({ id }, _timeout, done) =>
            pending.push(() => done({ ok: true, rev: 0, node: id, instance: id, members: NODES, ...EMPTY })),
        },
      );
      expect(node.bootstrap.mayJoinSoon, 'before any reply').to.equal(true);
      expect(node.bootstrap.notices).to.deep.equal([]);
      node.bootstrap.stop();
      for (const respond of pending) respond();
      expect(node.starts).to.deep.equal([]);
    });

    it('a node that is alone in its list bootstraps at once, and a node without a list never does', async () => {
      const [alone, unlisted] = [start({}, { nodes: listOf('n1') }), start({}, { nodes: undefined })];
      await advance(1_000);
      expect([alone.starts, unlisted.starts]).to.deep.equal([[{}], []]);
      expect([alone, unlisted, start()].map(node => node.bootstrap.isAlone)).to.deep.equal([
        true,
        false,
        false,
      ]);
      expect(unlisted.bootstrap).to.deep.include({ mayJoinSoon: false, notices: [], members: [] });
      expect(alone.bootstrap.members).to.deep.equal([{ id: 'n1', address: 'n1:7001', role: 'voter' }]);
    });

    const otherList =
      'n1 waits, since n3 was started with a different --nodes list: start both with the same list';
    const unreached = 'n1 has no data, and waits until n3 can reach it';
    const obstacles: [string, object, mayJoinSoon: boolean, notice: string][] = [
      [
        'is down',
        AWAY,
        true,
        'n1 has no data, and waits for n3, since a new cluster could overwrite its data: start it, or bootstrap without it (see raftline init --help)',
      ],
      ['rejects it', REJECTS, false, 'it has another secret'],
      [
        'has another id',
        { ...EMPTY, node: 'n9' },
        false,
        'the node at n3:7001 is n9, not n3: start all nodes with the same, correct list',
      ],
      [
        'has no list',
        { ...EMPTY, members: undefined },
        false,
        'n1 waits, since n3 was started without --nodes: start both with the same list',
      ],
      ['has another list', { ...EMPTY, ...WITHOUT_N1 }, false, otherList],
      ['reports no data-directory id', { ...EMPTY, instance: undefined }, false, otherList],
      [
        'has lost its data',
        { ...EMPTY, lost: true },
        false,
        'n1 has no data, and will not bootstrap a cluster, since n3 lost the data of an earlier one: start the node that still has it, or create a new cluster if no node does (see "Lost disks" in docs/guides/backup-and-restore.md)',
      ],
      ['is a member that lists it', MEMBER, true, unreached],
      ['is a member without data that has not connected', EMPTY_MEMBER, true, unreached],
      ['requires a login', NEEDS_LOGIN, true, unreached],
      [
        'is a member that does not list it',
        { ...MEMBER, ...WITHOUT_N1 },
        false,
        'n1 is not a member of the cluster of n3: add it with raftline add-learner --node n1=n1:7001',
      ],
    ];
    for (const [condition, n3, mayJoinSoon, notice] of obstacles)
      it(`a node waits, says why, and ${mayJoinSoon ? 'holds' : 'rejects'} requests if a peer ${condition}`, () => {
        const { starts, bootstrap } = start({ n2: EMPTY, n3 });
        expect(starts).to.deep.equal([]);
        expect([bootstrap.mayJoinSoon, formatNotices(bootstrap.notices)]).to.deep.equal([
          mayJoinSoon,
          notice,
        ]);
      });

    it('the notice names every reason to wait', () => {
      expect(formatNotices(start().bootstrap.notices)).to.match(
        /for n2, n3, since .* their data: start them, or .* without them/,
      );
      expect(formatNotices(start({ n3: REJECTS }).bootstrap.notices)).to.match(
        /waits for n2, .*; it has another secret$/,
      );
      expect(
        formatNotices(start({ n2: MEMBER, n3: { ...MEMBER, ...WITHOUT_N1 } }).bootstrap.notices),
      ).to.equal('n1 has no data, and waits until n2, n3 can reach it');
    });

    it('after a loss of data, no new cluster is suggested while a node that may have the only copy is missing', () => {
      for (const n3 of [AWAY, REJECTS])
        expect(formatNotices(start({ n2: { ...EMPTY, lost: true }, n3 }).bootstrap.notices))
          .to.include('bring back n3, which may have the only copy')
          .and.not.match(/new cluster|bootstrap without|raftline init/);
    });

    it('requests stop waiting after three seconds if the cluster has a leader without this node', async () => {
      const nodes = [FOLLOWER, MEMBER, NEEDS_LOGIN].map(n2 => start({ n2 }).bootstrap);
      await advance(2_990);
      expect(nodes.map(node => node.mayJoinSoon)).to.deep.equal([true, true, true]);
      expect(nodes[0]?.isOverdue).to.equal(false);
      await advance(20);
      expect(nodes.map(node => node.mayJoinSoon)).to.deep.equal([false, true, true]);
      expect(nodes[0]?.isOverdue).to.equal(true);
    });

    it('a peer that had data and is empty now counts as lost, unlike one that never had any', async () => {
      const nodes = [MEMBER, NEEDS_LOGIN, EMPTY_MEMBER, AWAY].map(n3 => start({ n2: EMPTY, n3 }));
      for (const node of nodes) node.statuses.n3 = EMPTY;
      await advance(100);
      expect(nodes.map(({ starts }) => starts.length)).to.deep.equal([0, 0, 1, 1]);
    });

    it('a member has data if it has a revision, or entries that it does not know to be committed', () => {
      const statuses = [MEMBER, { ...EMPTY_MEMBER, log: { last: 2 } }, EMPTY_MEMBER, {}];
      expect(statuses.map(status => hasClientData({ rev: 0, ...status }))).to.deep.equal([
        true,
        true,
        false,
        false,
      ]);
    });

    it('a founder that knows the data directory of this node makes it bootstrap at once', () => {
      for (const comparesDirectories of [true, false])
        expect(start({}, { comparesDirectories }).handshake('n2', 'disk-n1').starts).to.deep.equal([{}]);
    });

    it('a handshake from outside the list, or for another cluster, starts no cluster and is no sign of data loss', () => {
      const node = start().handshake('n9', 'disk-n1').handshake('n2', 'disk-n1', 'other');
      node.handshake('n9', undefined, 'other');
      expect([node.starts, node.bootstrap.isLost]).to.deep.equal([[], false]);
    });

    it('a node bootstraps when a majority of the nodes are members that have never met it', () => {
      const node = start({ n2: MEMBER, n3: MEMBER }).handshake('n2');
      expect(node.starts).to.deep.equal([]);
      expect(node.handshake('n3').starts).to.deep.equal([{}]);
    });

    it('half of the nodes are not enough to bootstrap', () => {
      const nodes = listOf('n1', 'n2', 'n3', 'n4');
      const node = start({}, { nodes });
      for (const id of ['n2', 'n3']) node.handshake(id, undefined, deriveClusterId(nodes));
      expect(node.starts).to.deep.equal([]);
    });

    it('a member that has never met this node counts as empty only if it has no data', () => {
      const startsWith = (n3: object) => start({ n2: EMPTY, n3 }).handshake('n3').starts;
      expect([EMPTY_MEMBER, MEMBER, AWAY].map(startsWith)).to.deep.equal([[{ n2: 'disk-n2' }], [], []]);
    });

    it('before stage 8, a node bootstraps when a majority are members of its cluster, and never counts as lost', () => {
      const options = { comparesDirectories: false };
      expect(start({ n2: MEMBER, n3: MEMBER }, options).starts).to.have.length(1);
      expect(start({ n2: MEMBER, n3: { ...MEMBER, cluster: 'other' } }, options).starts).to.deep.equal([]);
      const node = start({ n2: EMPTY, n3: EMPTY_MEMBER }, options)
        .handshake('n3')
        .handshake('n3', 'old disk');
      expect([node.starts, node.bootstrap.isLost]).to.deep.equal([[], false]);
    });

    it('a node has lost its data if any member expects another directory, or a founder has another cluster', () => {
      for (const node of [start().handshake('n9', 'old disk'), start().handshake('n2', undefined, 'other')])
        expect(node.bootstrap).to.deep.include({
          isLost: true,
          mayJoinSoon: false,
          notices: [noticeOf('lost-data', lostDataMessage('n1'))],
        });
    });

    it('a loss of data is announced once, and saved again only until the disk accepts it', () => {
      const node = Object.assign(start(), { isDiskFull: true, changes: 0 });
      expect(node.handshake('n2', 'old disk')).to.include({ saveAttempts: 1, changes: 1 });
      node.isDiskFull = false;
      expect(node.handshake('n2', 'old disk').handshake('n2', 'old disk')).to.include({
        saveAttempts: 2,
        changes: 1,
      });
      expect(start({}, { isLost: true }).handshake('n2', 'old disk').saveAttempts).to.equal(0);
    });

    it('a node that has lost its data never bootstraps', () => {
      const node = start({ n2: EMPTY, n3: EMPTY }, { isLost: true }).handshake('n2', 'disk-n1');
      const alone = start({}, { isLost: true, nodes: listOf('n1') });
      expect([node.starts, alone.starts]).to.deep.equal([[], []]);
      expect(formatNotices(alone.bootstrap.notices)).to.include('restart n1 with --join');
    });

    it('an empty node has lost its data if its cluster, or a successor, has a leader and does not list it', () => {
      const removed = { ...FOLLOWER, ...WITHOUT_N1 };
      const recovered = { ...removed, cluster: 'other', rev: NEW_CLUSTER_OFFSET };
      for (const n2 of [removed, recovered]) {
        const node = start({ n2 }).handshake('n2', 'disk-n1');
        expect([node.bootstrap.mayRejoin, node.saveAttempts, node.starts]).to.deep.equal([true, 1, []]);
      }
      for (const change of [{ cluster: 'other' }, { leader: null }, { members: [] }, { members: NODES }])
        expect(start({ n2: { ...removed, ...change } }).bootstrap.isLost, JSON.stringify(change)).to.equal(
          false,
        );
      expect(start({ n2: removed }, { comparesDirectories: false }).bootstrap.isLost).to.equal(false);
    });

    it('a node does not advise bootstrapping while a peer is a member', () => {
      expect(formatNotices(start({ n2: MEMBER }).bootstrap.notices)).to.equal(
        'n1 has no data, and waits until n2 can reach it',
      );
    });

    it('a lost node may rejoin once no follower of a leader lists it, even after it is listed again', async () => {
      const removed = { ...FOLLOWER, ...WITHOUT_N1 };
      const mayRejoin = (statuses: Record<string, object>, isLost = true) =>
        start(statuses, { isLost }).bootstrap.mayRejoin;
      expect(mayRejoin({}), 'no peer responds').to.equal(false);
      expect(mayRejoin({ n2: { ...MEMBER, ...WITHOUT_N1 } }), 'no leader').to.equal(false);
      expect(mayRejoin({ n2: removed, n3: FOLLOWER }), 'still listed').to.equal(false);
      expect(mayRejoin({ n2: { ...removed, cluster: 'other' } }, false), 'not lost').to.equal(false);
      const node = start({ n2: removed, n3: MEMBER }, { isLost: true });
      expect(node.bootstrap.mayRejoin).to.equal(true);
      node.statuses = { n2: FOLLOWER, n3: FOLLOWER };
      await advance(100);
      expect(node.bootstrap.mayRejoin).to.equal(true);
    });
  }),
);
