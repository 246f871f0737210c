import { setTimeout as sleep } from 'node:timers/promises';
import { expect } from 'chai';
import { LineClient } from '../../../tools/shared/line-client.ts';
import { addVoters, connectedLeader, eventually } from '../../shared/cluster.ts';
import { full } from '../../shared/long.ts';
import {
  accept,
  batch,
  cluster,
  expectCatchUp,
  FAILING_REMOVAL,
  fillToCeiling,
  nodeFlagsById,
  send,
  set,
  start,
  stopAfterEach,
  TIMEOUT_MS,
  write,
} from './full-heap-cluster.ts';

full.describe('a follower whose memory fills up', function () {
  stopAfterEach(this);

  it('a follower loads a snapshot in which 60 MB of roles have changed', async () => {
    // A snapshot in progress keeps the replaced roles, so the others would be full with the heap of n3.
    await start(id => (id === 'n3' ? 128 : 512), 3, ['--election-timeout', '2000']);
    const roleOf = (letter: string) => (index: number) => {
      const read = Array.from({ length: 128 }, (_, item) => `/${index}/${item}/`.padEnd(1_000, letter));
      return { op: 'set-role', role: `role${index}`, read };
    };
    expect(await write(470, roleOf('a'))).to.equal(undefined);
    await addVoters(cluster.nodes, LineClient.request);
    await expectCatchUp('n3');
    await cluster.node('n3').kill();
    expect(await write(470, roleOf('b'))).to.equal(undefined);
    // The log is kept since the previous snapshot.
    for (const id of ['n1', 'n2', 'n1', 'n2']) {
      await accept(set('/x', ''));
      expect((await send({ op: 'snapshot' }, id)).ok).to.equal(true);
    }
    await cluster.node('n3').start();
    await expectCatchUp('n3');
  });

  it('nodes at their ceiling send and receive a long backlog of tiny entries', async () => {
    // The leader resends entries that a follower has dropped after an election timeout.
    await start(128, 2, ['--election-timeout', '2000']);
    const { id, address } = cluster.node('n2');
    await accept({ op: 'add-learner', node: { id, address } });
    await fillToCeiling();
    await expectCatchUp('n2');
    for (const node of ['n1', 'n2']) expect((await send({ op: 'snapshot' }, node)).ok).to.equal(true);
    await cluster.node('n2').kill();
    const client = await LineClient.connect(cluster.node('n1').address);
    for (let thousands = 0; thousands < 60; thousands += 1) {
      for (let count = 0; count < 1_000; count += 1)
        client.send({ op: 'remove', key: 'a', timeout: TIMEOUT_MS });
      for (let count = 0; count < 1_000; count += 1)
        expect(JSON.parse(await client.readLine(TIMEOUT_MS)).error).to.equal(undefined);
    }
    await client.close();
    await accept({ op: 'remove', key: '/first' });
    await cluster.node('n2').start();
    await expectCatchUp('n2');
  });

  it('a follower with a smaller heap applies a backlog, and removes more keys than it has a reserve for', async () => {
    await start(id => (id === 'n3' ? 96 : 512), 3, ['--election-timeout', '2000']);
    expect(await write(3_000, index => batch(`/${index}`, ''))).to.equal(undefined);
    await addVoters(cluster.nodes, LineClient.request);
    await expectCatchUp('n3');
    expect((await send(FAILING_REMOVAL)).ok).to.equal(false);
    await accept({ op: 'remove', prefix: '/' });
    await expectCatchUp('n3');
  });

  it('a follower that removes keys in place keeps its idle clients', async () => {
    await start(id => (id === 'n3' ? 128 : 512), 3, ['--election-timeout', '2000']);
    expect(await write(3_500, index => batch(`/${index}`, ''))).to.equal(undefined);
    await addVoters(cluster.nodes, LineClient.request);
    await expectCatchUp('n3');
    const clients: LineClient[] = [];
    while (clients.length < 1_000) clients.push(await LineClient.connect(cluster.node('n3').address));
    await sleep(1_500); // a node never closes a connection in its first second
    await accept({ op: 'remove', prefix: '/' });
    await expectCatchUp('n3');
    expect((await send({ op: 'status' }, 'n3')).connections).to.be.at.least(1_000);
    await Promise.all(clients.map(client => client.close()));
  });

  it('a follower that cannot hold the versions of a removal says how much heap it needs, and catches up with that', async () => {
    await start(id => (id === 'n3' ? 64 : 512), 3, ['--election-timeout', '2000']);
    expect(await write(1_300, index => batch(`/${index}`, ''))).to.equal(undefined);
    await accept({ op: 'set-policy', prefix: '/', keepVersions: 2 });
    await addVoters(cluster.nodes, LineClient.request);
    await expectCatchUp('n3');
    await accept({ op: 'remove', prefix: '/' });
    const follower = cluster.node('n3');
    await eventually('the follower has stopped', () => follower.exit !== undefined, TIMEOUT_MS);
    const output = follower.stderr.join('\n');
    expect(follower.exit, output).to.include({ status: 1 });
    nodeFlagsById.get('n3')?.splice(0, 1, /--max-old-space-size=\d+/.exec(output)?.[0] ?? '');
    await follower.start();
    await expectCatchUp('n3');
  });

  it('a deposed leader loads a snapshot, although it has validated a write that never committed', async () => {
    await start(128, 3, ['--election-timeout', '2000']);
    await accept({ op: 'set-policy', prefix: '/app/', schema: { type: 'object', required: ['name'] } });
    await accept(set('/app/name', 'a'));
    expect(await write(64, index => set(`/k/${index}`, 'x'.repeat(1_000_000)))).to.equal(undefined);
    await addVoters(cluster.nodes, LineClient.request);
    const leader = cluster.node(await connectedLeader(cluster));
    const followers = cluster.nodes.filter(node => node !== leader);
    await Promise.all(followers.map(node => node.kill()));
    await LineClient.request(leader.address, { ...set('/app/port', '80'), timeout: 300 });
    leader.pause();
    await Promise.all(followers.map(node => node.start()));
    const client = await LineClient.connect(followers[0]?.address ?? '');
    const request = (fields: object) => client.request({ ...fields, timeout: TIMEOUT_MS }, TIMEOUT_MS);
    await eventually('a new leader commits', async () => (await request(set('/x', ''))).ok, TIMEOUT_MS);
    const overwrites = Array(1_500).fill(set('/x', '', { timeout: TIMEOUT_MS }));
    client.send(...overwrites);
    await client.readReplies(overwrites.length, TIMEOUT_MS);
    // The log is kept since the previous snapshot.
    for (const { id } of [...followers, ...followers]) {
      await request(set('/x', ''));
      expect((await send({ op: 'snapshot' }, id)).ok).to.equal(true);
    }
    const { rev } = await request(set('/x', ''));
    await client.close();
    leader.resume();
    await eventually(
      'it has caught up',
      async () => (await send({ op: 'status' }, leader.id)).rev === rev,
      TIMEOUT_MS,
    );
  });
});
