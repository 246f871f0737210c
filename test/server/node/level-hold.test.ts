import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import type { Cluster } from '../../../lab/cluster/cluster.ts';
import { NEXT_PROGRAM } from '../../../tools/chaos/next-program.ts';
import { LineClient, type Reply } from '../../../tools/shared/line-client.ts';
import { eventually, startCluster } from '../../shared/cluster.ts';
import { long } from '../../shared/long.ts';
import { PROGRAM, runInProcess } from '../../shared/program.ts';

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

// On real time, since the other version is another program.
long.describe('stage 8: an upgrade with a held feature level', function () {
  this.timeout(300_000);
  const newProgram = PREVIOUS_RELEASE === undefined ? NEXT_PROGRAM : PROGRAM;
  let cluster: Cluster;
  let data: string;
  /** The feature level of the earlier version. */
  let level: number;
  const written: string[] = [];
  const sendRequest = (id: string, message: object) => LineClient.request(cluster.node(id).address, message);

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
