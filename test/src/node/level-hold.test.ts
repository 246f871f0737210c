import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import type { Cluster } from '../../../lab/cluster/cluster.ts';
import { DIST_DIR, makeVariant, NEXT_VERSION_PATCHES } from '../../../sim/mutants/variants.ts';
import { ClusterFeatureLevel } from '../../../src/replica/cluster/cluster-level.ts';
import { type LevelHold, MAX_FEATURE_LEVEL } from '../../../src/state/command-levels.ts';
import { LineClient, type Reply } from '../../../tools/shared/line-client.ts';
import { eventually, startCluster } from '../../shared/cluster.ts';
import { long } from '../../shared/long.ts';
import { PROGRAM, runInProcess } from '../../shared/program.ts';
import { responderOf } from '../../shared/responders.ts';
import { date, simulated } from '../../shared/simulated.ts';
import { MixedCluster, NEW_REQUEST, OLD_LEVEL } from './mixed-cluster.ts';
import { identityOf } from './scripted-peer.ts';

/**
 * By default, these tests upgrade from this version to a simulated next one with a new operation. If RAFTLINE_EARLIER
 * names the dist/raftline.cjs of the last release, they upgrade from that release to this version.
 */
const PREVIOUS_RELEASE = process.env.RAFTLINE_EARLIER;
const UNSUPPORTED_REQUEST =
  PREVIOUS_RELEASE === undefined
    ? { op: 'put', key: '/new', value: 'by a new operation' }
    : { op: 'add', key: '/new', by: 1 };

const IDS = ['n1', 'n2', 'n3'];

describe('propagating a feature level hold', () => {
  /**
   * The nodes that n1 notifies. `levels` has the feature levels of the nodes that have connected to n1, and
   * `connectedIds` the nodes that n1 has connected to.
   */
  function notifiedNodes(
    levels: Readonly<Record<string, number>>,
    connectedIds: readonly string[],
  ): string[] {
    const nodes = { n1: 'a:1', n2: 'a:2', n3: 'a:3' };
    const hold = { level: 3, since: 1 };
    const level = new ClusterFeatureLevel({
      store: { level: 3 },
      state: { id: 'n1', role: 'follower', term: 1, leader: 'n2', configuration: { nodes } },
      levelOf: (id: string) => levels[id],
      holds: { latest: () => hold, hold: () => true },
      transport: { isUp: (id: string) => connectedIds.includes(id) },
    } as unknown as ConstructorParameters<typeof ClusterFeatureLevel>[0]);
    const notified: string[] = [];
    const forwarding = { forward: (_: object, __: object, { id }: { id: string }) => notified.push(id) };
    const responder = responderOf({ deadline: 0, reply: () => {} });
    level.holdEverywhere({}, responder, { forwarding, reads: {} } as never);
    return notified;
  }

  it('a node that connected before the hold is notified of it, even if the node’s version is still unknown', () => {
    expect(notifiedNodes({ n2: 4 }, ['n2', 'n3'])).to.deep.equal(['n2', 'n3']);
  });

  it('unreachable nodes and nodes of an older version are not contacted', () => {
    expect(notifiedNodes({ n2: 4 }, ['n2'])).to.deep.equal(['n2']);
    expect(notifiedNodes({ n2: 4, n3: 3 }, ['n2', 'n3'])).to.deep.equal(['n2']);
  });
});

it('if the feature level rises while a hold request is being confirmed, the raised level is held', () => {
  const store = { level: 1, rev: 0 };
  let hold: LevelHold | undefined;
  const level = new ClusterFeatureLevel({
    store,
    state: { id: 'n1', role: 'leader', term: 1, configuration: { nodes: { n1: 'a:1' } } },
    holds: {
      latest: () => hold,
      hold: (heldLevel: number) => {
        hold = { level: heldLevel, since: 1 };
        return true;
      },
    },
  } as unknown as ConstructorParameters<typeof ClusterFeatureLevel>[0]);
  const replies: unknown[] = [];
  const reads = {
    confirm(_: object, run: () => void) {
      store.level = MAX_FEATURE_LEVEL - 1;
      run();
    },
  };
  level.holdEverywhere({}, responderOf({ deadline: 0, reply: outcome => replies.push(outcome) }), {
    reads,
  } as never);
  expect(replies).to.deep.equal([{ ok: true, rev: 0, level: MAX_FEATURE_LEVEL - 1 }]);
  expect(hold?.level).to.equal(MAX_FEATURE_LEVEL - 1);
});

long.describe(
  'a held feature level',
  simulated(() => {
    const mixed = new MixedCluster();
    const { cluster } = mixed;
    const upgradeN3 = (fields: object = {}) => mixed.announce({ level: MAX_FEATURE_LEVEL, ...fields });
    const storedHolds = () => cluster.nodes.map(node => identityOf(node)?.hold?.level);

    it('a held feature level survives leader changes until released, and rejections mention the hold', async () => {
      const heldFrom = date();
      const held = `the level of the cluster is held at ${OLD_LEVEL}: raftline hold-level off releases it\n`;
      // The scripted node would never confirm the hold.
      await mixed.oldNode.disconnect();
      expect(await cluster.run('hold-level', 'on')).to.deep.equal({ status: 0, out: held, err: '' });
      await upgradeN3();
      for (const id of cluster.ids) {
        await cluster.elect(id);
        const { error } = await cluster.request(id, NEW_REQUEST);
        expect(error).to.include({ code: 'CHANGE_IN_PROGRESS', definite: true, retry: false });
        expect(error?.message).to.match(/the feature level is held.*raftline hold-level off releases it/);
        const { level, hold } = await cluster.status(id);
        expect(level).to.equal(OLD_LEVEL);
        expect(hold.refused).to.include(NEW_REQUEST.op);
        expect(hold.since).to.be.within(heldFrom, date());
      }
      expect((await cluster.run('status')).out).to.match(
        new RegExp(
          `The feature level has been held at ${OLD_LEVEL} since .* Disabled until then: .*${NEW_REQUEST.op}`,
        ),
      );
      const released = `the level of the cluster is ${MAX_FEATURE_LEVEL}, and nobody holds it\n`;
      expect(await cluster.run('hold-level', 'off')).to.deep.equal({ status: 0, out: released, err: '' });
      expect((await cluster.request('n1', NEW_REQUEST)).ok).to.equal(true);
      expect((await cluster.status('n1')).hold).to.equal(undefined);
      const { error } = await cluster.request('n1', { op: 'hold-level', on: true });
      expect(error?.message).to.match(/already.*restore a backup/);
    });

    it('a node that is told to hold the level at its start holds it for the whole cluster, and others do not', async () => {
      await cluster.node('n1').restart();
      expect(storedHolds()).to.deep.equal([undefined, undefined]);
      await cluster.stop('n1');
      await cluster.start('n1', { holdsLevel: true });
      await upgradeN3();
      expect([storedHolds(), await mixed.levels()]).to.deep.equal([
        [OLD_LEVEL, OLD_LEVEL],
        [OLD_LEVEL, OLD_LEVEL],
      ]);
    });

    it('a hold in a handshake is stored, unless the cluster is already past its level', async () => {
      await mixed.announce({ level: OLD_LEVEL, held: OLD_LEVEL - 1, since: 1 });
      expect(storedHolds()).to.deep.equal([undefined, undefined]);
      await upgradeN3({ held: OLD_LEVEL, since: 1 });
      expect([storedHolds(), await mixed.levels()]).to.deep.equal([
        [OLD_LEVEL, OLD_LEVEL],
        [OLD_LEVEL, OLD_LEVEL],
      ]);
    });
  }),
);

// On real time, since the other version is another program.
long.describe('stage 8: an upgrade with a held feature level', function () {
  this.timeout(300_000);
  const next = join(DIST_DIR, 'next', `held-${process.pid}`);
  let newProgram = PROGRAM;
  let cluster: Cluster;
  let data: string;
  /** The feature level of the earlier version. */
  let level: number;
  const written: string[] = [];
  const sendRequest = (id: string, message: object) => LineClient.request(cluster.node(id).address, message);

  before(() => {
    if (PREVIOUS_RELEASE !== undefined) return;
    const tree = makeVariant(next, ['bin', 'src', 'stages', 'client', 'cli', 'lab'], NEXT_VERSION_PATCHES);
    newProgram = join(tree, 'bin/raftline.js');
  });
  after(() => rmSync(next, { recursive: true, force: true }));
  beforeEach(async () => {
    data = mkdtempSync(join(tmpdir(), 'raftline-test-'));
    written.length = 0;
    cluster = await startCluster({
      stage: 8,
      nodes: 3,
      data,
      hasFailover: true,
      program: PREVIOUS_RELEASE ?? PROGRAM,
    });
    // Access control needs the highest feature level of every released version.
    await sendUntilOk('n1', { op: 'set-user', user: 'ann' });
    await sendUntilOk('n1', { op: 'get', key: '/new' }); // so that n1 has applied the feature level
    level = (await sendRequest('n1', { op: 'status' })).level;
  });
  afterEach(async () => {
    await cluster.stop();
    rmSync(data, { recursive: true, force: true });
  });

  /** Sends a request until it succeeds, since there may be no leader for a moment. */
  async function sendUntilOk(id: string, request: object): Promise<Reply> {
    let reply: Reply | undefined;
    await eventually(
      () => `${id} does ${JSON.stringify(request)}: ${JSON.stringify(reply)}`,
      async () => {
        reply = await sendRequest(id, request).catch(() => undefined);
        if (reply?.error?.retry === false) throw new Error(reply.error.message);
        return reply?.ok === true;
      },
    );
    return reply as Reply;
  }

  /** Starts a node again with a version of the program, and writes a key through it. */
  async function restart(id: string, program: string): Promise<void> {
    const node = cluster.node(id);
    await node.stop();
    node.program = program;
    await node.start();
    const key = `/written/${written.length}`;
    await sendUntilOk(id, { op: 'set', key, value: id });
    written.push(key);
  }

  /** Upgrades all nodes, holding the feature level after n1's upgrade. */
  async function upgrade(): Promise<void> {
    await restart('n1', newProgram);
    const message = `the level of the cluster is held at ${level}: raftline hold-level off releases it\n`;
    expect(await runInProcess(['hold-level', 'on', '--address', cluster.node('n1').address])).to.deep.equal({
      status: 0,
      out: message,
      err: '',
    });
    for (const id of ['n2', 'n3']) await restart(id, newProgram);
    await eventually('the leader knows that all members support a higher feature level', async () => {
      const statuses = await Promise.all(IDS.map(id => sendRequest(id, { op: 'status' })));
      const leader = statuses.find(({ role }) => role === 'leader');
      return leader?.members.every((member: { level?: number }) => Number(member.level) > level) === true;
    });
  }

  it('every node can be downgraded, and keeps everything written since the upgrade', async () => {
    await upgrade();
    const { lease } = await sendUntilOk('n1', { op: 'grant', ttl: 3_600 });
    await sendUntilOk('n2', { op: 'set', key: '/leased', value: '1', lease });
    const { session } = await sendUntilOk('n3', { op: 'session' });
    await sendUntilOk('n3', { op: 'set', key: '/once', value: '1', session, seq: 1 });
    const [condition, removal] = [
      { key: '/once', exists: true },
      { op: 'remove', key: '/once' },
    ];
    await sendUntilOk('n1', { op: 'txn', if: condition, then: [removal] });
    await sendUntilOk('n2', { op: 'set-role', role: 'web', read: ['/written/'] });
    for (const id of IDS) await sendUntilOk(id, { op: 'snapshot' });
    for (const id of IDS) await restart(id, PREVIOUS_RELEASE ?? PROGRAM);
    for (const id of IDS) {
      expect(
        (await sendRequest(id, UNSUPPORTED_REQUEST)).error?.code,
        'the operation of the later version',
      ).to.equal('UNKNOWN_OP');
      for (const key of written)
        expect((await sendUntilOk(id, { op: 'get', key })).value, key).to.be.a('string');
      expect((await sendUntilOk(id, { op: 'get', key: '/leased' })).lease).to.equal(lease);
    }
    await eventually('all nodes have the same state', async () => {
      const hashes = await Promise.all(IDS.map(id => sendRequest(id, { op: 'hash' })));
      return new Set(hashes.map(({ applied, hash }) => `${applied} ${hash}`)).size === 1;
    });
  });
});
