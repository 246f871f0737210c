import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import type { Cluster } from '../../../lab/cluster/cluster.ts';
import { DIST_DIR, makeVariant, NEXT_VERSION_PATCHES } from '../../../sim/variants.ts';
import { MAX_FEATURE_LEVEL } from '../../../src/state/command-levels.ts';
import { LineClient, type Reply } from '../../../tools/shared/line-client.ts';
import { eventually, startCluster } from '../../shared/cluster.ts';
import { long } from '../../shared/long.ts';
import { contents } from '../disk/journal-helpers.ts';

const PUT = { op: 'put', key: '/new', value: 'by a new operation' };

const MEMBERS = ['n1', 'n2', 'n3'];

// On real time, since the next version is another program.
long.describe('stage 8: a mixed-version cluster', function () {
  this.timeout(120_000);
  const next = join(DIST_DIR, 'next', String(process.pid));
  let program: string;
  let cluster: Cluster;
  let data: string;
  const request = (id: string, message: object) => LineClient.request(cluster.node(id).address, message);

  before(() => {
    const tree = makeVariant(next, ['bin', 'src', 'stages', 'client', 'cli', 'lab'], NEXT_VERSION_PATCHES);
    program = join(tree, 'bin/raftline.js');
  });
  after(() => rmSync(next, { recursive: true, force: true }));
  beforeEach(async () => {
    data = mkdtempSync(join(tmpdir(), 'raftline-test-'));
    cluster = await startCluster({ stage: 8, nodes: 4, waiting: 1, data, hasFailover: true });
  });
  afterEach(async () => {
    await cluster.stop();
    rmSync(data, { recursive: true, force: true });
  });

  /** Starts a node again with the next version. */
  async function upgrade(id: string): Promise<void> {
    await cluster.node(id).stop();
    cluster.node(id).program = program;
    await cluster.node(id).start();
  }

  async function makeLeader(id: string): Promise<void> {
    await eventually(`${id} leads`, async () => {
      const { leader } = await request(id, { op: 'transfer-leader', to: id });
      return leader?.id === id;
    });
  }

  function waitForLevel(id: string, level: number): Promise<void> {
    return eventually(
      `${id} is at feature level ${level}`,
      async () => (await request(id, { op: 'status' })).level === level,
    );
  }

  it('a new operation is accepted once every member supports it, and then works under any leader', async () => {
    await upgrade('n1');
    await makeLeader('n1');
    await waitForLevel('n2', MAX_FEATURE_LEVEL);
    await eventually('status at n1 says which nodes run an earlier version', async () =>
      /^n2, n3 run an earlier version/.test((await request('n1', { op: 'status' })).notice),
    );
    const { error } = await request('n1', PUT);
    expect(error).to.include({ code: 'CHANGE_IN_PROGRESS', definite: true, retry: true });
    expect(error?.nodes).to.deep.equal(['n2', 'n3']);
    expect((await request('n1', { op: 'set', key: '/old', value: '1' })).ok).to.equal(true);
    await upgrade('n2');
    await makeLeader('n3');
    expect((await request('n1', PUT)).error, 'through a follower that knows more than its leader').to.include(
      {
        code: 'CHANGE_IN_PROGRESS',
        definite: true,
      },
    );
    await upgrade('n3');
    await waitForLevel('n1', MAX_FEATURE_LEVEL + 1);
    await eventually('the new operation is accepted', async () => (await request('n1', PUT)).ok);
    for (const id of MEMBERS) {
      await makeLeader(id);
      expect((await request(id, { op: 'get', key: PUT.key })).value).to.equal(PUT.value);
    }
  });

  it('a member or a new node whose version is too old for the feature level of the cluster is rejected', async () => {
    const [node, newNode] = [cluster.node('n3'), cluster.node('n4')];
    const { program: oldProgram } = node;
    for (const id of MEMBERS) await upgrade(id);
    for (const id of MEMBERS) await waitForLevel(id, MAX_FEATURE_LEVEL + 1);
    const add = { op: 'add-learner', node: { id: newNode.id, address: newNode.address } };
    let error: Reply['error'];
    await eventually('a leader has examined n4', async () => {
      ({ error } = await request('n1', add));
      return error?.retry !== true;
    });
    expect(error?.code).to.equal('CLUSTER_MISMATCH');
    expect(error?.message).to.match(
      /n4.*earlier version.*start it with the version that the other nodes run/,
    );
    await node.stop();
    const before = contents(join(data, 'n3'));
    node.program = oldProgram;
    const failure = await node.start().catch((reason: Error) => reason.message);
    expect(failure).to.match(/use the version of raftline that wrote .* Nothing was changed/);
    expect(contents(join(data, 'n3'))).to.deep.equal(before);
    await upgrade('n3');
    await newNode.stop();
    newNode.program = program;
    await newNode.start();
    await eventually('n4 is added with the new version', async () => (await request('n1', add)).ok);
  });
});
