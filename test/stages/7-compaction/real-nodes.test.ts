import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import type { Client } from '../../../client/client.ts';
import type { Cluster } from '../../../lab/cluster/cluster.ts';
import { eventually, healCluster, leaderOf, requesterFor, startCluster } from '../../shared/cluster.ts';
import { long, RUNS_LONG_TESTS } from '../../shared/long.ts';
import { connectWithLongTimeout } from '../../shared/patient-client.ts';

/** Shows what still breaks at stage 6 and how stage 7 fixes it, with real nodes on a real disk. */
describe('compaction by real nodes', function () {
  this.timeout(120_000);
  let cluster: Cluster;
  let client: Client;
  let data: string;
  let output: string[];
  let runningConfig = '';
  const request = requesterFor(() => cluster);

  /** Starts a cluster, or reuses that of the previous test if its stage and flags are the same. */
  async function start(stage: number, ...flags: string[]): Promise<void> {
    const requestedConfig = [stage, ...flags].join(' ');
    if (runningConfig !== requestedConfig) {
      await stop();
      data = mkdtempSync(join(tmpdir(), 'raftline-test-'));
      output = [];
      cluster = await startCluster({
        stage,
        nodes: RUNS_LONG_TESTS ? 3 : 1,
        data,
        flags,
        onLine: (_, line) => output.push(line),
      });
      runningConfig = requestedConfig;
    }
    await healCluster(cluster);
    client = connectWithLongTimeout(cluster.addresses);
  }

  async function stop(): Promise<void> {
    if (runningConfig === '') return;
    runningConfig = '';
    await cluster.stop();
    rmSync(data, { recursive: true, force: true });
  }

  afterEach(() => client.close());
  after(stop);

  async function write(count: number): Promise<void> {
    for (let done = 0; done < count; done += 200) {
      await Promise.all(
        Array.from({ length: 200 }, (_, index) => client.set(`/k/${index % 50}`, `${done + index}`)),
      );
    }
  }

  async function waitForEqualHashes(): Promise<void> {
    await eventually('all nodes have the same applied index and hash', async () => {
      const hashes = await Promise.all(cluster.ids.map(id => request(id, { op: 'hash' })));
      return hashes.every(({ applied, hash }) => applied === hashes[0]?.applied && hash === hashes[0]?.hash);
    });
  }

  const findFollower = async () => {
    const leader = await leaderOf(cluster.ids, request);
    return cluster.ids.find(id => id !== leader) ?? '';
  };

  it('stage 6 still breaks: every entry stays in the log, however few keys there are', async () => {
    await start(6);
    await write(2_000);
    for (const id of cluster.ids) {
      await eventually(
        `${id} has them all`,
        async () => (await request(id, { op: 'status' })).log.last > 2_000,
      );
      expect((await request(id, { op: 'status' })).log.first).to.equal(1);
    }
    const { error } = await request('n1', { op: 'snapshot' });
    expect(error).to.include({ code: 'WRONG_STAGE', stage: 7 });
  });

  it('compaction limits the length of the log, and a restarted cluster has the same data', async () => {
    await start(7, '--compact-entries', '400');
    await write(2_400);
    for (const id of cluster.ids) {
      await eventually(`${id} has compacted its log`, async () => {
        const { log, snapshot, applied } = await request(id, { op: 'status' });
        return applied > 2_400 && snapshot.index > 1_000 && log.last - log.first < 2_000;
      });
      const names = readdirSync(join(data, id, 'snapshots')).filter(name => !name.endsWith('.tmp'));
      expect(names.length, `${names}`).to.be.within(1, 3);
    }
    await waitForEqualHashes();
    const before = await request('n1', { op: 'hash' });
    await Promise.all(cluster.nodes.map(node => node.kill()));
    await Promise.all(cluster.nodes.map(node => node.restart()));
    await leaderOf(cluster.ids, request);
    // Read first: until the new leader commits an entry, all nodes may agree on an earlier applied index.
    expect((await client.get('/k/49')).value).to.equal('2399');
    await waitForEqualHashes();
    expect((await request('n1', { op: 'hash' })).hash).to.equal(before.hash);
  });

  long.it('a follower that lacks compacted entries catches up while others write', async () => {
    await start(7);
    await write(200);
    const follower = await findFollower();
    await cluster.node(follower).kill();
    await write(1_600);
    for (const id of cluster.ids.filter(other => other !== follower)) {
      const { ok, index, term } = await request(id, { op: 'snapshot' });
      expect(ok).to.equal(true);
      expect((await request(id, { op: 'status' })).snapshot).to.include({ index, term });
    }
    const pendingWrites = write(1_000);
    await cluster.node(follower).restart();
    await pendingWrites;
    await waitForEqualHashes();
    const { snapshot, log } = await request(follower, { op: 'status' });
    expect(snapshot.index).to.be.greaterThan(1_600);
    expect(log.first, 'the log begins right behind the snapshot').to.equal(snapshot.index + 1);
    await cluster.node(follower).kill();
    await cluster.node(follower).restart();
    await waitForEqualHashes();
  });

  long.it(
    'the snapshot command compacts the log at once, and returns the same snapshot if there are no new entries',
    async () => {
      await start(7);
      await write(1_600);
      const id = await findFollower();
      await waitForEqualHashes();
      const first = await request(id, { op: 'snapshot' });
      expect(first).to.include({ ok: true });
      const { log, snapshot } = await request(id, { op: 'status' });
      expect(snapshot).to.include({ index: first.index, term: first.term });
      expect(snapshot.bytes).to.be.greaterThan(1_000);
      expect(first.index - log.first, 'a tail for slow followers').to.be.within(0, 1_000);
      const secondSnapshot = await request(id, { op: 'snapshot' });
      expect(secondSnapshot).to.include({ ok: true, index: first.index, term: first.term });
    },
  );

  long.it('a node starts despite a corrupt snapshot if it does not need that snapshot', async () => {
    await start(7);
    await write(1_000);
    const id = await findFollower();
    const { index, term } = await request(id, { op: 'snapshot' });
    const path = join(data, id, 'snapshots', `${index}-${term}.ndjson`);
    await cluster.node(id).kill();
    const bytes = readFileSync(path);
    bytes[700] = (bytes[700] ?? 0) ^ 1;
    writeFileSync(path, bytes);
    await cluster.node(id).restart();
    expect(output.join('\n'))
      .to.include(path)
      .and.to.match(/corrupt at byte \d+.*not needed/);
    await waitForEqualHashes();
  });
});
