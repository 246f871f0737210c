import { mkdirSync, rmdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import { DataDirectory } from '../../../server/disk/data-directory.ts';
import { REAL_FILE_SYSTEM } from '../../../server/disk/file-system.ts';
import type { MemberState } from '../../../server/node/options.ts';
import { fencedNotice } from '../../../server/node/split-brain-guard.ts';
import { addEventsListener, type NodeEvent } from '../../../server/ports/events.ts';
import { MAX_FEATURE_LEVEL } from '../../../server/state/command-levels.ts';
import { systemError } from '../../../sim/disk/sim-disk.ts';
import { parseAddress } from '../../../src/wire/address.ts';
import { freeAddress } from '../../../tools/shared/free-ports.ts';
import { LineClient } from '../../../tools/shared/line-client.ts';
import { long } from '../../shared/long.ts';
import { failureOf, rejection } from '../../shared/scripted-server.ts';
import { advance, now, simulated } from '../../shared/simulated.ts';
import { TestCluster } from '../../shared/test-cluster.ts';
import type { TestNode, TestNodeOptions } from '../../shared/test-node.ts';
import { identityOf, ScriptedPeer } from './scripted-peer.ts';

const GET = { op: 'get', key: '/a' };

long.describe(
  'the lifecycle of a node',
  simulated(() => {
    const cluster = TestCluster.forEachTest();
    const peer = new ScriptedPeer('n2');
    const { writeIdentity } = DataDirectory.prototype;
    let node: TestNode;
    let events: NodeEvent[];
    let removeListener: () => void;

    beforeEach(async () => {
      node = cluster.node('n1');
      node.address = await freeAddress();
      events = [];
      removeListener = addEventsListener(event => events.push(event));
    });
    afterEach(() => {
      removeListener();
      setDiskFull(false);
    });

    /** Makes the writes of `node.json` fail. */
    function setDiskFull(isFull: boolean): void {
      const fail = () => {
        throw systemError('ENOSPC', 'write');
      };
      DataDirectory.prototype.writeIdentity = isFull ? fail : writeIdentity;
    }

    const status = () => cluster.status('n1');
    const alone = () => [{ id: 'n1', address: node.address }];
    const pair = () => [...alone(), { id: 'n2', address: peer.address }];
    const warnings = () => events.filter(({ event }) => event === 'attention').map(({ message }) => message);
    const init = (fields: object = {}) =>
      cluster.request('n1', { op: 'init', nodes: { n1: node.address, n2: peer.address }, ...fields });

    function recordStates(): MemberState[] {
      const states: MemberState[] = [];
      node.running?.onMemberState?.(state => states.push(state));
      return states;
    }

    /** Bootstraps a cluster with the scripted peer, which has no leader. Resolves with its id. */
    async function startPair(options: TestNodeOptions = {}): Promise<string> {
      peer.replies.status = { members: pair() };
      await node.start({ nodes: pair(), ...options });
      await advance(200);
      return (await status()).cluster;
    }

    /** Rounded to 100 ms. */
    async function durationOf(work: Promise<unknown>): Promise<number> {
      const startedAt = now();
      await work;
      return Math.round((now() - startedAt) / 100) * 100;
    }

    describe('while it is empty', () => {
      it('a node joins the cluster whose handshake expects its data directory, and only that one', async () => {
        await node.start();
        const states = recordStates();
        const { instance: expects } = await status();
        for (const fields of [
          { expects: undefined },
          { to: 'n9' },
          { cluster: 7 },
          { from: 7 },
          { protocol: 2 },
        ])
          expect((await peer.dial(node, { expects, ...fields })).error?.code).to.equal('NOT_INITIALISED');
        expect(states).to.deep.equal(['waiting']);
        expect((await peer.dial(node, { expects })).ok).to.equal(true);
        expect([states, identityOf(node)?.cluster]).to.deep.equal([['waiting', 'member'], 'c']);
        expect(recordStates(), 'a new listener').to.deep.equal(['member']);
      });

      it('before stage 8, a node cannot be added to a cluster', async () => {
        await node.start({ stage: 7 });
        await peer.dial(node, { expects: (await status()).instance });
        expect((await status()).cluster).to.equal(null);
      });

      it('a node that restarts before its first entry joins the same cluster again, whatever its --nodes', async () => {
        await node.start({ nodes: pair() });
        await peer.dial(node, { expects: (await status()).instance });
        await node.restart();
        const states = recordStates();
        expect((await peer.dial(node)).ok).to.equal(true);
        expect(states).to.deep.equal(['waiting', 'member']);
        await node.restart();
        await peer.dial(node, { expects: 'another disk' });
        expect((await status()).lost).to.equal(true);
      });

      it('a node that a member knows by another directory stays lost until it is removed or initialised by force', async () => {
        peer.replies.status = { role: 'leader', cluster: 'c', leader: pair()[1], members: pair() };
        await node.start({ nodes: pair() });
        const waiting = cluster.request('n1', GET);
        await peer.dial(node, { to: 'n9', expects: 'old disk' });
        expect((await status()).lost, 'the handshake is for another node').to.equal(undefined);
        await peer.dial(node, { expects: 'old disk' });
        expect(await durationOf(waiting), 'a waiting request fails at once').to.equal(0);
        await node.restart();
        const states = recordStates();
        await advance(5_000);
        expect([states, warnings()]).to.deep.equal([['lost'], []]);
        peer.replies.status = { ...peer.replies.status, members: pair().slice(1) };
        await advance(1_500);
        expect(states).to.deep.equal(['lost', 'released']);
        expect((await init({ forward: false })).error?.code).to.equal('CLUSTER_MISMATCH');
        expect((await init({ forward: false, force: true })).ok).to.equal(true);
      });

      it('a node logs what it waits for only after three seconds, and holds requests meanwhile', async () => {
        peer.replies.status = rejection('NODE_UNREACHABLE', true, true);
        await node.start({ nodes: pair() });
        expect(await durationOf(status())).to.equal(0);
        expect(await durationOf(cluster.request('n1', GET))).to.equal(2_000);
        expect(warnings()).to.deep.equal([]);
        await advance(2_000);
        expect(warnings()[0]).to.match(/^n1 has no data, and waits for n2/);
      });

      it('a node that has voted bootstraps without polling if its first entry was lost, unless it has lost its data', async () => {
        const id = await startPair();
        peer.replies.status = null;
        const restartWithoutLog = async (options: TestNodeOptions, beforeStart = () => {}) => {
          await node.stop();
          writeFileSync(join(node.directory, 'log', '0000000000000001.ndjson'), '');
          beforeStart();
          await node.start(options);
          return (await status()).cluster;
        };
        expect(await restartWithoutLog({ nodes: pair() })).to.equal(id);
        expect(await restartWithoutLog({})).to.equal(null);
        const markLost = () =>
          new DataDirectory(REAL_FILE_SYSTEM, node.directory).updateIdentity({ lost: true });
        expect(await restartWithoutLog({ nodes: pair() }, markLost)).to.equal(null);
      });
    });

    describe('as the only node in its --nodes', () => {
      const delays = [
        ['its bootstrap delay', { bootstrapDelayMs: 400 }, 400],
        ['at most half of the leader timeout', { bootstrapDelayMs: 9_000 }, 1_000],
        ['no time before stage 8', { bootstrapDelayMs: 400, stage: 7 }, 0],
      ] as const;
      for (const [delay, options, milliseconds] of delays)
        it(`a node has started only once it has a cluster, for which it waits ${delay}`, async () => {
          expect(await durationOf(node.start({ nodes: alone(), ...options }))).to.equal(milliseconds);
          expect(identityOf(node)).to.include({ cluster: (await status()).cluster, soleFounder: true });
        });

      it('a node bootstraps as soon as its disk has space, and fails to start after any other disk error', async () => {
        await node.start();
        await node.stop();
        const blocker = join(node.directory, 'node.json.tmp');
        mkdirSync(blocker);
        const error = await failureOf(node.start({ nodes: alone(), bootstrapDelayMs: 400 }));
        expect(error.message).to.include('EISDIR');
        rmdirSync(blocker);
        setDiskFull(true);
        const started = node.start();
        await advance(500);
        setDiskFull(false);
        await started;
        expect((await status()).cluster).to.be.a('string');
      });
    });

    describe('during init', () => {
      it('requests wait, a second init is rejected, and no handshake makes the node join another cluster', async () => {
        await node.start();
        peer.replies.hello = null;
        const first = init();
        await advance(100);
        const waited = durationOf(cluster.request('n1', GET));
        expect((await init()).error?.code).to.equal('CHANGE_IN_PROGRESS');
        expect((await peer.dial(node, { expects: (await status()).instance })).ok).to.equal(false);
        expect((await first).error?.code).to.equal('NODE_UNREACHABLE');
        expect(await waited, 'until init has failed').to.equal(1_400);
        peer.replies.hello = {};
        expect((await init()).members).to.deep.equal(pair().map(member => ({ ...member, role: 'voter' })));
        expect(identityOf(node))
          .to.deep.include({ peers: { n2: 'disk-n2' } })
          .and.not.have.property('absent');
      });

      it('a member accepts a forwarded init only for its own cluster, and records the ids in it', async () => {
        await node.start();
        expect((await init({ forward: false })).ok).to.equal(true);
        expect((await init({ forward: false, instances: { n2: 'first' } })).ok).to.equal(true);
        expect(identityOf(node)?.peers).to.deep.equal({ n2: 'first' });
        expect((await init({ forward: false, instances: { n2: 'second' } })).error?.code).to.equal(
          'CLUSTER_MISMATCH',
        );
        for (const fields of [{}, { forward: false, nodes: { n1: node.address } }])
          expect((await init(fields)).error?.code).to.equal('ALREADY_INITIALISED');
      });

      it('before stage 8, init compares no data-directory ids', async () => {
        await node.start({ stage: 7 });
        expect((await init({ forward: false, instances: { n1: 'another disk' } })).ok).to.equal(true);
      });
    });

    describe('as a member', () => {
      it('a handshake names the peer’s data directory: as a founder’s before stage 8, and as the expected one from then on', async () => {
        await startPair({ stage: 7 });
        expect(peer.lastHandshake).to.include({ founder: 'disk-n2' }).and.not.have.property('expects');
        expect(identityOf(node)).to.not.have.property('soleFounder');
        await node.stop();
        await startPair();
        expect(peer.lastHandshake).to.include({ expects: 'disk-n2', address: node.address, member: 1 });
      });

      it('a peer is accepted only once its data-directory id is durable', async () => {
        await node.start();
        const { cluster: id } = await init({ forward: false });
        setDiskFull(true);
        expect((await peer.dial(node, { cluster: id })).error?.code).to.equal('NO_SPACE');
        setDiskFull(false);
        expect((await peer.dial(node, { cluster: id })).ok).to.equal(true);
        expect(identityOf(node)?.peers).to.deep.equal({ n2: 'disk-n2' });
      });

      it('a node that learns of its removal records it, and stops serving and dialling', async () => {
        peer.replies.peer = rejection('CLUSTER_MISMATCH', true, false, { removed: true });
        await startPair();
        await advance(2_000);
        expect([recordStates(), identityOf(node)?.removed]).to.deep.equal([['removed'], true]);
        expect((await cluster.request('n1', GET)).error).to.include({ code: 'NOT_LEADER', removed: true });
        const { lastHandshake } = peer;
        await advance(3_000);
        expect(peer.lastHandshake).to.equal(lastHandshake);
      });

      it('a node logs its leadership at once, stores its feature level, and warns only if it has moved', async () => {
        await node.start({ nodes: alone() });
        await cluster.set('n1', '/a', '1');
        expect(events.map(({ event }) => event)).to.deep.equal(['leader']);
        await advance(200);
        expect(identityOf(node)).to.include({ level: MAX_FEATURE_LEVEL }).and.not.have.property('removed');
        await node.stop();
        node.address = '';
        await node.start({ holdsLevel: true });
        expect(warnings()[0]).to.match(/^n1 listens on \S+ but its address in the cluster is/);
        expect(identityOf(node), 'the highest level is not held').to.not.have.property('hold');
        expect((await cluster.request('n1', { ...GET, read: 'stale' })).value).to.equal('1');
      });

      it('a node logs that it has had no leader for five seconds', async () => {
        await startPair();
        await advance(5_200);
        expect(events.find(({ event }) => event === 'no-leader')?.away).to.deep.equal(['n2']);
      });

      it('the inspector sees the messages of a node, whether it listens from before or after the node has joined', async () => {
        peer.replies.peer = {};
        await node.start();
        const inspector = node.running?.inspector;
        const [early, late]: [string[], string[]] = [[], []];
        expect(inspector?.view()).to.equal(undefined);
        inspector?.onSend(to => early.push(to));
        await init();
        await advance(1_500);
        inspector?.onSend(to => late.push(to));
        await advance(1_500);
        expect([early[0], late[0]]).to.deep.equal(['n2', 'n2']);
        inspector?.setPace(0.01);
        late.length = 0;
        await advance(3_000);
        expect(late, 'its timers are slowed down').to.deep.equal([]);
      });

      const etcdCases = [
        ['a wildcard host as the advertised one', '0.0.0.0', '10.0.0.1', 'http://10.0.0.1:2379', true],
        ['its own host as it is', '10.0.0.5', '10.0.0.1', 'http://10.0.0.5:2379', true],
        [
          'a loopback host to peers on the same machine',
          '127.0.0.2',
          '127.0.0.1',
          'http://127.0.0.2:2379',
          true,
        ],
        [
          'a loopback host only in its own status if peers are remote',
          '127.0.0.1',
          '10.0.0.1',
          'http://127.0.0.1:2379',
          false,
        ],
      ] as const;
      for (const [rule, etcdHost, advertisedHost, url, isAnnounced] of etcdCases)
        it(`a node gives the URL of its etcd API with ${rule}`, async () => {
          await node.start({ etcd: { host: etcdHost, port: 2379 } });
          const advertised = `${advertisedHost}:${parseAddress(node.address).port}`;
          await init({ forward: false, nodes: { n1: advertised, n2: peer.address } });
          await advance(100);
          expect((await status()).members[0].etcd).to.equal(url);
          expect(peer.lastHandshake).to.include({ address: advertised });
          expect(peer.lastHandshake?.etcd).to.equal(isAnnounced ? url : undefined);
        });
    });

    describe('when an older cluster claims it', () => {
      /** Lets the peer call as a member of a cluster without a leader, which knows n1 by an older directory. */
      async function claim(): Promise<void> {
        peer.replies.status = { role: 'follower', cluster: 'c', leader: null, members: pair() };
        await peer.dial(node, { expects: 'ffffffffffffffff' });
        await advance(10);
      }

      it('a sole founder is fenced: it ends its requests, logs why, and accepts no peer and no init, even after a restart', async () => {
        await node.start({ nodes: alone() });
        await cluster.set('n1', '/a', '1');
        const { cluster: id } = await status();
        const states = recordStates();
        const watcher = await LineClient.connect(node.address);
        await watcher.request({ op: 'watch', prefix: '' });
        events.length = 0;
        await claim();
        expect(states).to.deep.equal(['member', 'fenced']);
        expect(identityOf(node)?.fencedBy).to.deep.equal(pair()[1]);
        expect(await watcher.readReply()).to.have.property('closed');
        await watcher.close();
        await advance(500);
        await node.restart();
        const notice = fencedNotice('n1', { id: 'n2', address: peer.address }).message;
        expect(events.map(({ message }) => message)).to.deep.equal([notice, notice]);
        expect(await status()).to.include({ lost: true, notice, cluster: null });
        expect((await peer.dial(node, { cluster: id })).error?.code).to.equal('NOT_INITIALISED');
        expect((await init({ force: true })).error).to.include({ code: 'CLUSTER_MISMATCH', message: notice });
      });

      it('a fenced node stops dialling its learners', async () => {
        await node.start({ nodes: alone() });
        await cluster.leader();
        peer.replies = {
          status: { stage: 8, level: MAX_FEATURE_LEVEL },
          peer: rejection('BUSY', true, true),
        };
        await cluster.request('n1', { op: 'add-learner', node: pair()[1] });
        await advance(1_000);
        await claim();
        const { lastHandshake } = peer;
        await advance(3_000);
        expect(peer.lastHandshake).to.be.an('object').and.equal(lastHandshake);
      });

      it('a fence is stored as soon as the disk has space', async () => {
        await node.start({ nodes: alone() });
        await advance(1_500);
        setDiskFull(true);
        await claim();
        await advance(500);
        expect([(await status()).lost, identityOf(node)?.fencedBy]).to.deep.equal([true, undefined]);
        setDiskFull(false);
        await advance(200);
        expect(identityOf(node)?.fencedBy).to.deep.equal(pair()[1]);
      });

      it('a cluster that an operator has created only reports the claim of a cluster without a leader', async () => {
        await node.start();
        await cluster.initialise('n1');
        await claim();
        expect((await status()).notice).to.match(/^n2 at \S+ runs another cluster/);
      });

      it('a sole founder that has added a voter only reports the claim of a cluster without a leader', async () => {
        await node.start({ nodes: alone() });
        await cluster.start('n3');
        await cluster.addLearner('n3', await cluster.leader('n1'));
        expect((await cluster.setVoters(['n1', 'n3'])).ok).to.equal(true);
        await claim();
        expect((await status()).notice).to.match(/^n2 at \S+ runs another cluster/);
      });
    });
  }),
);
