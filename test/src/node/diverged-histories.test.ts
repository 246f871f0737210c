import { cpSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import type { Cluster } from '../../../lab/cluster/cluster.ts';
import type { NodeProcess } from '../../../lab/cluster/node-process.ts';
import type { Reply } from '../../../tools/shared/line-client.ts';
import { eventually, leaderOf, requesterFor, startCluster } from '../../shared/cluster.ts';
import { long } from '../../shared/long.ts';
import { runInProcess } from '../../shared/program.ts';

/**
 * A node starts from an old copy of its data directory, and votes twice in a term. Two leaders of that term then commit
 * different entries at the same index. From then on, nothing in Raft can tell the logs apart.
 */
describe('two histories after an old copy of a data directory was restored', function () {
  this.timeout(120_000);
  let directory: string;
  let cluster: Cluster;
  const request = requesterFor(() => cluster);
  const dataOf = (id: string) => join(directory, id);

  beforeEach(async () => {
    directory = mkdtempSync(join(tmpdir(), 'raftline-test-'));
    cluster = await startCluster({ nodes: 3, data: directory });
  });
  afterEach(async () => {
    await cluster.stop();
    rmSync(directory, { recursive: true, force: true });
  });

  const start = (...ids: string[]) => Promise.all(ids.map(id => cluster.node(id).start()));
  const stop = (...ids: string[]) => Promise.all(ids.map(id => cluster.node(id).kill()));

  /** Two nodes elect a leader and set a key. Then both are killed. Returns the log position of the write. */
  async function write(ids: readonly [string, string], value: string): Promise<string> {
    await start(...ids);
    const leader = await leaderOf(ids, request);
    expect(await request(leader, { op: 'set', key: '/which', value })).to.include({ ok: true });
    let position = '';
    await eventually('both nodes have the write', async () => {
      const [first, other] = (await Promise.all(ids.map(id => request(id, { op: 'status' })))) as [
        Reply,
        Reply,
      ];
      position = `${first.term} ${first.applied}`;
      return first.hash === other.hash && position === `${other.term} ${other.applied}`;
    });
    await stop(...ids);
    return position;
  }

  /**
   * Stops all nodes once they have the same state, and copies their directories. By then all know the cluster's origin.
   * Otherwise each half would choose its own later, and nodes of different clusters do not compare their states.
   */
  async function copyAll(): Promise<void> {
    await leaderOf(cluster.ids, request);
    await eventually('all have the same state', async () => {
      const statuses = await Promise.all(cluster.ids.map(id => request(id, { op: 'status' })));
      const states = new Set(statuses.map(({ origin, applied, hash }) => `${origin} ${applied} ${hash}`));
      return states.size === 1 && statuses[0]?.origin !== undefined;
    });
    await stop(...cluster.ids);
    for (const id of cluster.ids) cpSync(dataOf(id), `${dataOf(id)}.copy`, { recursive: true });
  }

  function restoreOldCopy(id: string): void {
    rmSync(dataOf(id), { recursive: true });
    cpSync(`${dataOf(id)}.copy`, dataOf(id), { recursive: true });
  }

  /** Makes `/which` hold A on n1 and B on n2 and n3, written at the same log index and term. */
  async function divergeHistories(): Promise<void> {
    // Occasionally an election needs two terms, or a node is stopped with an entry that the others lack. Then the logs
    // differ in a way that Raft detects by itself.
    for (;;) {
      await copyAll();
      const first = await write(['n1', 'n3'], 'A');
      restoreOldCopy('n3');
      if ((await write(['n2', 'n3'], 'B')) === first) return;
      for (const id of cluster.ids) restoreOldCopy(id);
      await start(...cluster.ids);
    }
  }

  long.it('the node whose state differs from the majority stops, and refuses to start again', async () => {
    await divergeHistories();
    await start(...cluster.ids);
    const node = cluster.node('n1');
    await eventually('n1 stops permanently', async () => {
      // If a node is slow to respond, no state has a majority. Then a node stops, and asks for all nodes to be started.
      const isTied = ({ stderr }: NodeProcess) => stderr.some(line => line.includes('Start every node'));
      const exited = cluster.nodes.filter(({ state }) => state === 'ended');
      await Promise.all(exited.filter(isTied).map(node => node.start()));
      return node.exit !== undefined && !isTied(node);
    });
    expect(node.stderr.join('\n'))
      .to.include('n1 is stopping with its data intact: it has diverged')
      .and.not.include('bug');
    const leader = await leaderOf(['n2', 'n3'], request);
    await eventually(
      'the other nodes accept writes',
      async () => (await request(leader, { op: 'set', key: '/on', value: 'x' })).ok,
    );
    for (const id of ['n2', 'n3'])
      expect((await request(id, { op: 'get', key: '/which' })).value).to.equal('B');

    const rejection = await node.start().catch((error: Error) => error.message);
    expect(rejection)
      .to.include('n1 has diverged from the majority of voters at entry')
      .and.to.include('keep this directory'.slice(1));
    const { status, out, err } = await runInProcess(['log', '--data', dataOf('n1')]);
    expect(status).to.equal(1);
    expect(out).to.include('"value":"A"');
    expect(err).to.include('n1 has diverged from the majority of voters at entry');
  });
});
