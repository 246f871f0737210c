import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import type { Cluster } from '../../../lab/cluster/cluster.ts';
import { DataDirectory } from '../../../server/disk/data-directory.ts';
import { REAL_FILE_SYSTEM } from '../../../server/disk/file-system.ts';
import { addEventsListener } from '../../../server/ports/events.ts';
import { MAX_FEATURE_LEVEL } from '../../../server/state/command-levels.ts';
import { NEXT_PROGRAM } from '../../../tools/chaos/next-program.ts';
import { LineClient } from '../../../tools/shared/line-client.ts';
import { eventually, startCluster } from '../../shared/cluster.ts';
import { long } from '../../shared/long.ts';
import { failureOf } from '../../shared/scripted-server.ts';
import { simulated } from '../../shared/simulated.ts';
import { TestCluster } from '../../shared/test-cluster.ts';
import { allowWarnings } from '../../shared/warnings.ts';
import { contents } from '../disk/journal-helpers.ts';
import { ScriptedPeer } from './scripted-peer.ts';

const PUT = { op: 'put', key: '/new', value: 'by a new operation' };

const MEMBERS = ['n1', 'n2', 'n3'];

describe(
  'a node of another version',
  simulated(() => {
    allowWarnings();
    const cluster = TestCluster.forEachTest({ nodes: 1 });
    const newNode = new ScriptedPeer('n2');

    it('a new node whose version is too old for the feature level of the cluster is rejected', async () => {
      const add = () =>
        cluster.request('n1', { op: 'add-learner', node: { id: 'n2', address: newNode.address } });
      newNode.replies.status = { stage: 8, level: MAX_FEATURE_LEVEL - 1 };
      const { error } = await add();
      expect(error?.code).to.equal('CLUSTER_MISMATCH');
      expect(error?.message).to.match(
        /n2.*earlier version.*start it with the version that the other nodes run/,
      );
      newNode.replies.status = { stage: 8, level: MAX_FEATURE_LEVEL };
      expect((await add()).error).to.equal(undefined);
    });

    it('a member before 0.13.0 is refused when it dials, and both nodes learn the step', async () => {
      newNode.replies.status = { stage: 8, level: MAX_FEATURE_LEVEL };
      await cluster.request('n1', { op: 'add-learner', node: { id: 'n2', address: newNode.address } });
      const { cluster: id } = await cluster.status('n1');
      const dial = (fields: object) => newNode.dial(cluster.node('n1'), { cluster: id, ...fields });
      const logged: string[] = [];
      const stopListening = addEventsListener(({ message }) => logged.push(message));
      const [{ error }] = [await dial({ incarnation: undefined }), await dial({ incarnation: undefined })];
      stopListening();
      expect(error?.message).to.match(/n2.* before 0.13.0.*upgrade one release at a time, or stop all nodes/);
      expect(logged).to.deep.equal([error?.message]);
      expect(await dial({})).to.include({ ok: true });
    });

    it('a node refuses a data directory of a higher feature level, and leaves it unchanged', async () => {
      const node = cluster.node('n1');
      await node.stop();
      new DataDirectory(REAL_FILE_SYSTEM, node.directory).updateIdentity({ level: MAX_FEATURE_LEVEL + 1 });
      const before = contents(node.directory);
      const { message } = await failureOf(node.start());
      expect(message).to.match(/use the version of raftline that wrote .* Nothing was changed/);
      expect(contents(node.directory)).to.deep.equal(before);
    });
  }),
);

// On real time, since the next version is another program.
long.describe('stage 8: a mixed-version cluster', function () {
  this.timeout(120_000);
  let cluster: Cluster;
  let data: string;
  const request = (id: string, message: object) => LineClient.request(cluster.node(id).address, message);

  beforeEach(async () => {
    data = mkdtempSync(join(tmpdir(), 'raftline-test-'));
    cluster = await startCluster({ stage: 8, nodes: 3, data, hasFailover: true });
  });
  afterEach(async () => {
    await cluster.stop();
    rmSync(data, { recursive: true, force: true });
  });

  /** Starts a node again with the next version. */
  async function upgrade(id: string): Promise<void> {
    await cluster.node(id).stop();
    cluster.node(id).program = NEXT_PROGRAM;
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
});
