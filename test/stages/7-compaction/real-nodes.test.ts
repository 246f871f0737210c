import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import type { Client } from '../../../client/client.ts';
import { addEventsListener } from '../../../server/ports/events.ts';
import { DEFAULT_COMPACTION_LIMITS } from '../../../server/replica/snapshots/compaction.ts';
import { eventually } from '../../shared/cluster.ts';
import { IS_MUTATION_RUN, long, RUNS_LONG_TESTS, slow } from '../../shared/long.ts';
import { simulated } from '../../shared/simulated.ts';
import { TestCluster, type TestClusterOptions } from '../../shared/test-cluster.ts';

/** Shows what still breaks at stage 6 and how stage 7 fixes it, with whole nodes and real files. */
describe(
  'compaction by whole nodes',
  simulated(() => {
    const cluster = TestCluster.forEachTest();
    let client: Client;

    async function start(stage: number, options: TestClusterOptions = {}): Promise<void> {
      await cluster.bootstrap({ stage, nodes: RUNS_LONG_TESTS || IS_MUTATION_RUN ? 3 : 1, ...options });
      client = cluster.client();
    }

    async function write(count: number): Promise<void> {
      for (let done = 0; done < count; done += 200) {
        await Promise.all(
          Array.from({ length: 200 }, (_, index) => client.set(`/k/${index % 50}`, `${done + index}`)),
        );
      }
    }

    const findFollower = async () => {
      const leader = await cluster.leader();
      return cluster.ids.find(id => id !== leader) ?? '';
    };

    long.it('stage 6 still breaks: every entry stays in the log, however few keys there are', async () => {
      await start(6);
      await write(2_000);
      for (const id of cluster.ids) {
        await eventually(`${id} has them all`, async () => (await cluster.status(id)).log.last > 2_000);
        expect((await cluster.status(id)).log.first).to.equal(1);
      }
      const { error } = await cluster.request('n1', { op: 'snapshot' });
      expect(error).to.include({ code: 'WRONG_STAGE', stage: 7 });
    });

    slow.it(
      'compaction limits the length of the log, and a restarted cluster has the same data',
      async () => {
        await start(7, { limits: { ...DEFAULT_COMPACTION_LIMITS, entries: 400 } });
        await write(2_400);
        for (const id of cluster.ids) {
          await eventually(`${id} has compacted its log`, async () => {
            const { log, snapshot, applied } = await cluster.status(id);
            return applied > 2_400 && snapshot.index > 1_000 && log.last - log.first < 2_000;
          });
          const names = readdirSync(join(cluster.node(id).directory, 'snapshots')).filter(
            name => !name.endsWith('.tmp'),
          );
          expect(names.length, `${names}`).to.be.within(1, 3);
        }
        await cluster.waitForEqualState(...cluster.ids);
        const before = await cluster.request('n1', { op: 'hash' });
        for (const id of cluster.ids) cluster.node(id).kill();
        await Promise.all(cluster.ids.map(id => cluster.node(id).restart()));
        await cluster.leader();
        // Read first: until the new leader commits an entry, all nodes may agree on an earlier applied index.
        expect((await client.get('/k/49')).value).to.equal('2399');
        await cluster.waitForEqualState(...cluster.ids);
        expect((await cluster.request('n1', { op: 'hash' })).hash).to.equal(before.hash);
      },
    );

    long.it('a follower that lacks compacted entries catches up while others write', async () => {
      await start(7);
      await write(200);
      const follower = await findFollower();
      cluster.node(follower).kill();
      await write(1_600);
      for (const id of cluster.ids.filter(other => other !== follower)) {
        const { ok, index, term } = await cluster.request(id, { op: 'snapshot' });
        expect(ok).to.equal(true);
        expect((await cluster.status(id)).snapshot).to.include({ index, term });
      }
      const pendingWrites = write(1_000);
      await cluster.node(follower).restart();
      await pendingWrites;
      await cluster.waitForEqualState(...cluster.ids);
      const { snapshot, log } = await cluster.status(follower);
      expect(snapshot.index).to.be.greaterThan(1_600);
      expect(log.first, 'the log begins right behind the snapshot').to.equal(snapshot.index + 1);
      cluster.node(follower).kill();
      await cluster.node(follower).restart();
      await cluster.waitForEqualState(...cluster.ids);
    });

    long.it(
      'the snapshot command compacts the log at once, and returns the same snapshot if there are no new entries',
      async () => {
        await start(7);
        await write(1_600);
        const id = await findFollower();
        await cluster.waitForEqualState(...cluster.ids);
        const first = await cluster.request(id, { op: 'snapshot' });
        expect(first).to.include({ ok: true });
        const { log, snapshot } = await cluster.status(id);
        expect(snapshot).to.include({ index: first.index, term: first.term });
        expect(snapshot.bytes).to.be.greaterThan(1_000);
        expect(first.index - log.first, 'a tail for slow followers').to.be.within(0, 1_000);
        const secondSnapshot = await cluster.request(id, { op: 'snapshot' });
        expect(secondSnapshot).to.include({ ok: true, index: first.index, term: first.term });
      },
    );

    long.it('a node starts despite a corrupt snapshot if it does not need that snapshot', async () => {
      await start(7);
      await write(1_000);
      const id = await findFollower();
      const { index, term } = await cluster.request(id, { op: 'snapshot' });
      const path = join(cluster.node(id).directory, 'snapshots', `${index}-${term}.ndjson`);
      cluster.node(id).kill();
      const bytes = readFileSync(path);
      bytes[700] = (bytes[700] ?? 0) ^ 1;
      writeFileSync(path, bytes);
      const output: string[] = [];
      const stopListening = addEventsListener(({ message }) => output.push(message));
      await cluster.node(id).restart().finally(stopListening);
      expect(output.join('\n'))
        .to.include(path)
        .and.to.match(/corrupt at byte \d+.*not needed/);
      await cluster.waitForEqualState(...cluster.ids);
    });
  }),
);
