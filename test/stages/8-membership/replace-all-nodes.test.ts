import { setTimeout as pause } from 'node:timers/promises';
import { expect } from 'chai';
import type { Cluster } from '../../../lab/cluster/cluster.ts';
import { eventually, leaderOf, requesterFor, startCluster } from '../../shared/cluster.ts';
import { long } from '../../shared/long.ts';
import { connectWithLongTimeout } from '../../shared/patient-client.ts';

/** The compaction threshold in entries. The log may retain that many entries before the snapshot too, plus a tail. */
const COMPACT_AFTER_ENTRIES = 500;
const MAX_LOG_ENTRIES = 3 * COMPACT_AFTER_ENTRIES + 1_000;

long.describe('five nodes under constant writes', function () {
  this.timeout(240_000);
  let cluster: Cluster;
  const request = requesterFor(() => cluster);

  before(async () => {
    cluster = await startCluster({ nodes: 5, flags: ['--compact-entries', String(COMPACT_AFTER_ENTRIES)] });
  });
  after(() => cluster.stop());

  it('replacing all five nodes one by one, with crashes in between, loses no acknowledged write', async () => {
    const initialMembers = [...cluster.ids];
    let client = connectWithLongTimeout(cluster.addresses);
    const acknowledged = new Map<string, string>();
    let isDone = false;
    const writeLoop = Promise.all(
      [0, 1, 2, 3].map(async writer => {
        for (let number = 0; !isDone; number += 1) {
          const key = `/written/${writer}/${number % 400}`;
          try {
            await client.set(key, String(number), { timeout: 5_000 });
            acknowledged.set(key, String(number));
          } catch {
            acknowledged.delete(key); // either the old or the new value is valid
          }
          await pause(5);
        }
      }),
    );
    for (const [round, id] of initialMembers.entries()) {
      const joined = await cluster.add();
      // Replace the client: it knows only its initial addresses and the leaders that it was redirected to, and all
      // initial members are eventually removed.
      const before = client;
      client = connectWithLongTimeout(cluster.addresses);
      await before.close();
      // In even rounds the node is killed before its removal. In every round the leader is killed afterwards.
      if (round % 2 === 0) await cluster.node(id).kill();
      await cluster.remove(id);
      const leader = await leaderOf(cluster.ids, request);
      await cluster.node(leader).kill();
      const others = cluster.ids.filter(other => other !== leader);
      await leaderOf(others, request);
      await cluster.node(leader).restart();
      await eventually(`${joined.id} and the others have caught up`, async () => {
        const statuses = await Promise.all(cluster.ids.map(other => request(other, { op: 'status' })));
        const maxCommit = Math.max(...statuses.map(({ commit }) => commit));
        return statuses.every(({ applied }) => maxCommit - applied < 200);
      });
    }
    // Keep waiting as long as there is progress, however slow the machine is.
    const lastLogIndex = async () =>
      (await request(cluster.ids[0] ?? '', { op: 'status' })).log.last as number;
    for (let last = await lastLogIndex(); last <= MAX_LOG_ENTRIES; ) {
      const before = last;
      await eventually(`more than ${before} entries were written`, async () => {
        last = await lastLogIndex();
        return last > before + 50;
      });
    }
    isDone = true;
    await writeLoop;
    expect(cluster.ids).to.deep.equal(['n6', 'n7', 'n8', 'n9', 'n10']);
    await client.close();

    const finalClient = connectWithLongTimeout(cluster.addresses);
    const found = new Map<string, string | null>();
    for await (const { key, value } of finalClient.list('/written/', { values: true })) found.set(key, value);
    await finalClient.close();
    const lost = [...acknowledged].filter(([key, value]) => found.get(key) !== value);
    expect(lost).to.deep.equal([]);
    expect(acknowledged.size).to.be.greaterThan(500);
    await eventually('all nodes have the same applied index and hash', async () => {
      const hashes = await Promise.all(cluster.ids.map(id => request(id, { op: 'hash' })));
      const [first] = hashes;
      return hashes.every(({ applied, hash }) => applied === first?.applied && hash === first?.hash);
    });
    for (const id of cluster.ids) {
      await eventually(`${id} has compacted its log`, async () => {
        const { log, snapshot } = await request(id, { op: 'status' });
        return log.last - log.first < MAX_LOG_ENTRIES && snapshot.index > 0;
      });
    }
  });
});
