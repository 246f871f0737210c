import { expect } from 'chai';
import { DEFAULT_COMPACTION_LIMITS } from '../../../server/replica/snapshots/compaction.ts';
import { eventually } from '../../shared/cluster.ts';
import { long } from '../../shared/long.ts';
import { advance, simulated } from '../../shared/simulated.ts';
import { TestCluster } from '../../shared/test-cluster.ts';
import { allowWarnings } from '../../shared/warnings.ts';

/** The compaction threshold in entries. The log may retain that many entries before the snapshot too, plus a tail. */
const COMPACT_AFTER_ENTRIES = 500;
const MAX_LOG_ENTRIES = 3 * COMPACT_AFTER_ENTRIES + 1_000;

long.describe(
  'five nodes under constant writes',
  simulated(() => {
    allowWarnings('refused');
    const limits = { ...DEFAULT_COMPACTION_LIMITS, entries: COMPACT_AFTER_ENTRIES };
    const cluster = TestCluster.forEachTest({ nodes: 5, limits });

    it('replacing all five nodes one by one, with crashes in between, loses no acknowledged write', async () => {
      const initialMembers = [...cluster.ids];
      let members = initialMembers;
      let client = cluster.client(members);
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
            await advance(5);
          }
        }),
      );
      for (const [round, id] of initialMembers.entries()) {
        const joined = `n${round + 6}`;
        await cluster.start(joined, { limits });
        expect(await cluster.addLearner(joined)).to.include({ ok: true });
        members = [...members, joined];
        expect(await cluster.setVoters(members)).to.include({ ok: true });
        // Replace the client: it knows only its initial addresses and the leaders that it was redirected to, and all
        // initial members are eventually removed.
        const before = client;
        client = cluster.client(members);
        await before.close();
        // In even rounds the node is killed before its removal. In every round the leader is killed afterwards.
        if (round % 2 === 0) cluster.node(id).kill();
        members = members.filter(other => other !== id);
        expect(await cluster.remove(id)).to.include({ ok: true });
        await cluster.stop(id);
        const leader = await cluster.leader();
        cluster.node(leader).kill();
        const others = members.filter(other => other !== leader);
        await cluster.leader(...others);
        await cluster.node(leader).restart();
        await eventually(`${joined} and the others have caught up`, async () => {
          const statuses = await Promise.all(members.map(other => cluster.status(other)));
          const maxCommit = Math.max(...statuses.map(({ commit }) => commit));
          return statuses.every(({ applied }) => maxCommit - applied < 200);
        });
      }
      await eventually(
        'the log has outgrown its limit',
        async () => (await cluster.status('n6')).log.last > MAX_LOG_ENTRIES,
      );
      isDone = true;
      await writeLoop;
      expect((await cluster.status('n6')).members.map(({ id }: { id: string }) => id)).to.have.members([
        'n6',
        'n7',
        'n8',
        'n9',
        'n10',
      ]);
      await client.close();

      const finalClient = cluster.client(members);
      const found = new Map<string, string | null>();
      for await (const { key, value } of finalClient.list('/written/', { values: true }))
        found.set(key, value);
      await finalClient.close();
      const lost = [...acknowledged].filter(([key, value]) => found.get(key) !== value);
      expect(lost).to.deep.equal([]);
      expect(acknowledged.size).to.be.greaterThan(500);
      await cluster.waitForEqualState(...members);
      for (const id of members) {
        await eventually(`${id} has compacted its log`, async () => {
          const { log, snapshot } = await cluster.status(id);
          return log.last - log.first < MAX_LOG_ENTRIES && snapshot.index > 0;
        });
      }
    });
  }),
);
