import { cpSync, rmSync } from 'node:fs';
import { expect } from 'chai';
import type { Reply } from '../../../tools/shared/line-client.ts';
import { eventually } from '../../shared/cluster.ts';
import { slow } from '../../shared/long.ts';
import { runInProcess } from '../../shared/program.ts';
import { simulated } from '../../shared/simulated.ts';
import { TestCluster } from '../../shared/test-cluster.ts';

/**
 * A node starts from an old copy of its data directory, and votes twice in a term. Two leaders of that term then commit
 * different entries at the same index. From then on, nothing in Raft can tell the logs apart.
 */
describe(
  'two histories after an old copy of a data directory was restored',
  simulated(() => {
    /** The errors with which the nodes have exited. */
    const exits: string[] = [];
    const cluster = TestCluster.forEachTest({ onThrow: error => exits.push((error as Error).message) });
    const dataOf = (id: string) => cluster.node(id).directory;
    const start = (...ids: string[]) => Promise.all(ids.map(id => cluster.node(id).start()));

    function kill(...ids: string[]): void {
      for (const id of ids) cluster.node(id).kill();
    }

    /** Two nodes elect a leader and set a key. Then both are killed. Returns the log position of the write. */
    async function write(ids: readonly [string, string], value: string): Promise<string> {
      await start(...ids);
      const leader = await cluster.leader(...ids);
      expect(await cluster.request(leader, { op: 'set', key: '/which', value })).to.include({ ok: true });
      let position = '';
      await eventually('both nodes have the write', async () => {
        const [first, other] = (await Promise.all(ids.map(id => cluster.status(id)))) as [Reply, Reply];
        position = `${first.term} ${first.applied}`;
        return first.hash === other.hash && position === `${other.term} ${other.applied}`;
      });
      kill(...ids);
      return position;
    }

    /**
     * Stops all nodes once they have the same state, and copies their directories. By then all know the cluster's origin.
     * Otherwise each half would choose its own later, and nodes of different clusters do not compare their states.
     */
    async function copyAll(): Promise<void> {
      await cluster.leader();
      await eventually('all have the same state', async () => {
        const statuses = await Promise.all(cluster.ids.map(id => cluster.status(id)));
        const states = new Set(statuses.map(({ origin, applied, hash }) => `${origin} ${applied} ${hash}`));
        return states.size === 1 && statuses[0]?.origin !== undefined;
      });
      kill(...cluster.ids);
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

    slow.it('the node whose state differs from the majority stops, and refuses to start again', async () => {
      await divergeHistories();
      await start(...cluster.ids);
      const node = cluster.node('n1');
      await eventually('n1 stops', () => node.state === 'stopped');
      expect(exits.join('\n'))
        .to.include('n1 is stopping with its data intact: it has diverged')
        .and.not.include('bug');
      const leader = await cluster.leader('n2', 'n3');
      await eventually(
        'the other nodes accept writes',
        async () => (await cluster.request(leader, { op: 'set', key: '/on', value: 'x' })).ok,
      );
      for (const id of ['n2', 'n3'])
        expect((await cluster.request(id, { op: 'get', key: '/which' })).value).to.equal('B');

      const rejection = await node.start().catch((error: Error) => error.message);
      expect(rejection)
        .to.include('n1 has diverged from the majority of voters at entry')
        .and.to.include('Keep this directory');
      const { status, out, err } = await runInProcess(['log', '--data', dataOf('n1')]);
      expect(status).to.equal(1);
      expect(out).to.include('"value":"A"');
      expect(err).to.include('n1 has diverged from the majority of voters at entry');
    });
  }),
);
