/** Fills real heaps. A node that aborts closes its connections, which fails the test. */

import { once } from 'node:events';
import { connect, type Socket } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import { expect } from 'chai';
import { generateKeyPair } from '../../../client/age/age.ts';
import type { Cluster } from '../../../lab/cluster/cluster.ts';
import { TOO_MANY_REQUESTS } from '../../../server/net/client-limits.ts';
import { Rng } from '../../../sim/core/rng.ts';
import { parseAddress } from '../../../src/wire/address.ts';
import { LineClient, type Reply } from '../../../tools/shared/line-client.ts';
import { addVoters, connectedLeader, eventually, startCluster } from '../../shared/cluster.ts';
import { full, long } from '../../shared/long.ts';
import { readBackup } from '../../shared/read-backup.ts';
import { FLAGS_WITH_MARGIN } from '../../shared/recommended-heap.ts';

const SEED = Number(process.env.SEED ?? 1);
const MEBIBYTE = 1_048_576;
/** Only turns a hang into a failure. Garbage collection makes a node with a nearly full heap slow. */
const TIMEOUT_MS = 200_000;
const WRITERS = 4;
/** Two bytes per character, and just too long for three to share a page of the heap. */
const AWKWARD_VALUE = `€${'x'.repeat(43_199)}`;
/** Just too long for two to share a page, so half of its memory shows in no measurement of objects. */
const HALF_PAGE_VALUE = 'x'.repeat(130_000);

const set = (key: string, value: string, fields = {}) => ({ op: 'set', key, value, ...fields });
const txn = (ops: readonly object[]) =>
  Object.fromEntries([
    ['op', 'txn'],
    ['then', ops],
  ]);
const batch = (prefix: string, value: string, fields = {}, length = 128) =>
  txn(Array.from({ length }, (_, index) => set(`${prefix}/${index}`, value, fields)));
/** Removes every key, and then rolls that back. */
const FAILING_REMOVAL = txn([
  { op: 'remove', prefix: '/' },
  { op: 'remove', key: '/first', if: [{ key: '/first', value: 'other' }] },
]);

let cluster: Cluster;
/** A node reads its list at each start, so a test can give it another heap. */
const nodeFlagsById = new Map<string, string[]>();

async function start(
  heapMebibytes: number | ((id: string) => number),
  nodes: number,
  flags: readonly string[] = [],
  heapFlags: readonly string[] = [],
): Promise<void> {
  const heapOf = typeof heapMebibytes === 'number' ? () => heapMebibytes : heapMebibytes;
  const nodeFlags = (id: string) => {
    const flagsOfNode = [`--max-old-space-size=${heapOf(id)}`, ...heapFlags];
    nodeFlagsById.set(id, flagsOfNode);
    return flagsOfNode;
  };
  cluster = await startCluster({ nodes, waiting: nodes - 1, nodeFlags, flags });
  await accept(set('/first', ''));
}

function send(request: object, id = 'n1'): Promise<Reply> {
  return LineClient.request(cluster.node(id).address, { ...request, timeout: TIMEOUT_MS }, TIMEOUT_MS);
}

/** Sends a request once, and expects it to succeed. */
async function accept(request: object): Promise<Reply> {
  const reply = await send(request);
  expect(reply.error?.message).to.equal(undefined);
  return reply;
}

/** Sends up to `count` writes from several connections, and resolves with the first rejection. */
async function write(count: number, writeOf: (index: number) => object): Promise<Reply['error']> {
  let next = 0;
  let rejection: Reply['error'];
  const writer = async (): Promise<void> => {
    const client = await LineClient.connect(cluster.node('n1').address);
    while (rejection === undefined && next < count) {
      const { error } = await client.request({ ...writeOf(next++), timeout: TIMEOUT_MS }, TIMEOUT_MS);
      rejection ??= error;
    }
    await client.close();
  };
  await Promise.all(Array.from({ length: WRITERS }, writer));
  return rejection;
}

/** Writes until the node is full, and returns the share of the heap that its data takes, with the reserve for removals. */
async function fill(heapMebibytes: number, writeOf: (index: number) => object): Promise<number> {
  expect(await write(Number.POSITIVE_INFINITY, writeOf)).to.include({ code: 'NO_SPACE', definite: true });
  const { keys, versions, leases, removals, snapshots } = (await accept({ op: 'status' })).memory;
  return (keys + versions + leases + removals + snapshots) / (heapMebibytes * MEBIBYTE);
}

/** Fills a heap of 128 MiB with keys, and then with roles. */
async function fillToCeiling(): Promise<void> {
  await fill(128, index => set(`/k/${index}`, 'x'.repeat(500_000)));
  const roleOf = (index: number) => {
    const read = Array.from({ length: 100 }, (_, item) => `/${index}/${item}/`.padEnd(1_000, 'p'));
    return { op: 'set-role', role: `role${index}`, read };
  };
  expect(await write(Number.POSITIVE_INFINITY, roleOf)).to.include({ code: 'NO_SPACE' });
}

/** Grants up to this many thousands of leases, and resolves with the ids of each thousand. */
async function grantLeases(thousands: number): Promise<unknown[][]> {
  const client = await LineClient.connect(cluster.node('n1').address);
  const batches: unknown[][] = [];
  while (batches.length < thousands) {
    for (let count = 0; count < 1_000; count += 1)
      client.send({ op: 'grant', ttl: 3_600, timeout: TIMEOUT_MS });
    const leases: unknown[] = [];
    while (leases.length < 1_000) leases.push(JSON.parse(await client.readLine(TIMEOUT_MS)).lease);
    if (leases.includes(undefined)) break;
    batches.push(leases);
  }
  await client.close();
  return batches;
}

async function restart(id = 'n1'): Promise<void> {
  await cluster.node(id).kill();
  await cluster.node(id).start();
}

function backUp(): Promise<number> {
  return readBackup(connect(parseAddress(cluster.node('n1').address)), TIMEOUT_MS);
}

async function expectCatchUp(id: string): Promise<void> {
  const isEqual = async () => (await send({ op: 'hash' }, id)).hash === (await accept({ op: 'hash' })).hash;
  await eventually(`${id} has the state of its leader`, isEqual, TIMEOUT_MS);
}

/** A seeded mix of writes. `scale` makes them larger, and favours the values that fill a heap at the least cost. */
function mixedWrites(rng: Rng, scale: number, lease: number, session: number): (index: number) => object {
  let [seq, count] = [0, 0];
  const textOf = (length: number) =>
    (rng.chance(0.5) ? 'é' : rng.chance(0.5) ? '€' : '😀').padEnd(length, 'x');
  return () => {
    const prefix = `/${['plain', 'kept', 'kept/ключ'][rng.below(3)]}`;
    const key = `${prefix}/${rng.chance(0.2) ? rng.below(++count) : ++count}`;
    const fields = rng.chance(0.3) ? { lease } : {};
    const kind = rng.below(20);
    if (kind < 8) return batch(key, textOf(rng.below(30 * scale)), fields);
    if (kind < 12) return batch(key, AWKWARD_VALUE, fields, scale ** 2);
    if (kind < 17) return set(key, textOf(rng.below(40_000 * scale)), fields);
    if (kind === 17) return set(key, textOf(rng.below(200_000 * scale)), { ttl: 3_600 });
    if (kind === 18) return { op: 'remove', prefix: `${prefix}/${rng.below(count)}/` };
    return { op: 'add', key: `${prefix}/counter`, by: 1, session, seq: ++seq };
  };
}

long.describe('a node whose memory fills up', function () {
  this.timeout(3 * TIMEOUT_MS);

  afterEach(async () => {
    const output = cluster.nodes.flatMap(({ stderr }) => stderr);
    cluster.killAll();
    await cluster.stop();
    expect(output.join('\n')).not.to.match(/out of memory\n|FATAL|Warning/);
  });

  for (const heap of [128, 512])
    (heap === 128 ? long : full).it(
      `a full heap of ${heap} MiB survives a backup, a snapshot install, restarts and removals @newest`,
      async () => {
        await start(heap, 2, ['--tail-entries', '1', '--catch-up-bytes', '1']);
        const { id, address } = cluster.node('n2');
        await accept({ op: 'add-learner', node: { id, address } });
        await accept({ op: 'set-policy', prefix: '/kept/', keepVersions: 3 });
        const { lease } = await accept({ op: 'grant', ttl: 3_600 });
        const { session } = await accept({ op: 'session' });
        const writeOf = mixedWrites(new Rng(SEED), heap / 128, lease, session);
        while ((await accept({ op: 'status' })).bytes < 0.4 * heap * MEBIBYTE)
          expect(await write(50, writeOf)).to.equal(undefined);
        await expectCatchUp('n2');
        await cluster.node('n2').kill();
        expect(await fill(heap, writeOf)).to.be.above(0.55);
        const { index } = await accept({ op: 'snapshot' });
        await cluster.node('n2').start();
        expect(await backUp()).to.be.above(0.15 * heap * MEBIBYTE);
        await expectCatchUp('n2');
        expect((await send({ op: 'status' }, 'n2')).snapshot.index).to.equal(index);
        await accept({ op: 'revoke', lease });
        await accept({ op: 'remove', prefix: '/' });
        await restart();
        await accept({ op: 'set-policy', prefix: '/kept/', keepVersions: 1 });
        await accept({ op: 'purge', prefix: '/' });
        expect(await write(50, () => set('/again', AWKWARD_VALUE))).to.equal(undefined);
        await expectCatchUp('n2');
      },
    );

  it('the tiny keys of a full heap can be removed at once, although a policy keeps their versions', async () => {
    await start(64, 1);
    expect(await write(500, index => batch(`/k/${index}`, ''))).to.equal(undefined);
    await accept({ op: 'set-policy', prefix: '/', keepVersions: 5 });
    const { lease } = await accept({ op: 'grant', ttl: 3_600 });
    expect(await fill(64, index => batch(`/k/leased/${index}`, '', { lease }))).to.be.above(0.6);
    expect((await send(FAILING_REMOVAL)).error?.code).to.equal('CONFLICT');
    await accept({ op: 'remove', prefix: '/k/' });
    await restart();
    expect((await accept({ op: 'purge', prefix: '/' })).purged).to.equal(500 * 128);
  });

  it('two-byte values that pack poorly are rejected in time, also while a stalled backup holds their old versions', async () => {
    await start(128, 1);
    expect(await write(450, index => set(`/k/${index}`, AWKWARD_VALUE))).to.equal(undefined);
    const stalled = connect(parseAddress(cluster.node('n1').address)).on('error', () => {});
    stalled.write(`${JSON.stringify({ op: 'backup', timeout: TIMEOUT_MS })}\n`);
    await once(stalled, 'readable');
    expect(await fill(128, index => set(`/k/${index}`, AWKWARD_VALUE))).to.be.above(0.75);
    stalled.destroy();
    await eventually(
      'the backup has ended',
      async () => (await accept({ op: 'status' })).memory.snapshots === 0,
    );
    await accept({ op: 'snapshot' });
    expect(await write(10, index => set(`/k/${index}`, AWKWARD_VALUE))).to.equal(undefined);
    expect(await fill(128, index => set(`/k/${index}`, AWKWARD_VALUE))).to.be.above(0.55);
    expect((await send(set('/more', ''))).error?.message).to.include('keys and their values');
  });

  full.it('stalled backups end before the leases that were renewed behind them fill the heap', async () => {
    await start(128, 1);
    const batches = await grantLeases(60);
    await fill(128, index => set(`/k/${index}`, 'x'.repeat(1_000_000)));
    const backups: Socket[] = [];
    while (backups.length < 7) {
      const stalled = connect(parseAddress(cluster.node('n1').address)).on('error', () => {});
      backups.push(stalled.end(`${JSON.stringify({ op: 'backup', timeout: TIMEOUT_MS })}\n`));
      await once(stalled, 'readable');
      for (const leases of batches) await accept({ op: 'renew', leases });
    }
    for (const stalled of backups) stalled.destroy();
    expect(await backUp()).to.be.above(50_000_000);
  });

  full.it('stalled backups end before old values that take twice their size fill the heap', async () => {
    await start(128, 1);
    const backups: Socket[] = [];
    while (backups.length < 5) {
      expect(await write(150, index => set(`/k/${index}`, HALF_PAGE_VALUE))).to.equal(undefined);
      const stalled = connect(parseAddress(cluster.node('n1').address)).on('error', () => {});
      backups.push(stalled.end(`${JSON.stringify({ op: 'backup', timeout: TIMEOUT_MS })}\n`));
      await once(stalled, 'readable');
    }
    for (const stalled of backups) stalled.destroy();
    expect(await backUp()).to.be.above(150 * HALF_PAGE_VALUE.length);
  });

  it('sessions that retain values of twice their size make the memory full in time', async () => {
    await start(128, 1);
    const sessions: number[] = [];
    while (sessions.length < 20) sessions.push((await accept({ op: 'session' })).session);
    const overwrite = (index: number) =>
      set('/k', HALF_PAGE_VALUE, { prev: true, session: sessions[index % sessions.length], seq: index + 1 });
    expect((await write(1_000, overwrite))?.message).to.include('results retained by client sessions');
    await restart();
    await accept({ op: 'remove', key: '/k' });
  });

  full.it('a heap full of leases survives their renewal during a snapshot', async () => {
    await start(128, 1);
    const batches = await grantLeases(Number.POSITIVE_INFINITY);
    const snapshot = accept({ op: 'snapshot' });
    expect(await write(batches.length, index => ({ op: 'renew', leases: batches[index] }))).to.equal(
      undefined,
    );
    await snapshot;
  });

  full.it('a follower loads a snapshot in which 60 MB of roles have changed', async () => {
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

  full.it(
    'a node at its ceiling parses wide values and large requests within the margin of the recommended heap',
    async () => {
      const objectOf = (length: number, member: unknown) =>
        JSON.stringify(
          Object.fromEntries(Array.from({ length }, (_, index) => [`k${index.toString(36)}`, member])),
        );
      const [outlineKey, outline] = ['/e/.raftline-outline', objectOf(110_000, 'null')];
      const compare = (key: string, ...values: string[]) =>
        send({
          large: true,
          ...txn([{ op: 'remove', key: '/none' }]),
          if: values.map(value => ({ key, value })),
        });
      await start(128, 1, [], FLAGS_WITH_MARGIN);
      const { recipient } = await generateKeyPair();
      await accept({ op: 'set-policy', prefix: '/e/', encrypt: ['password'], recipients: [recipient] });
      await accept({ large: true, ...set(outlineKey, outline) });
      await fillToCeiling();
      const wideText = '€'.padEnd(2_090_000, 'x');
      await accept({ op: 'validate', prefix: '/e/' });
      expect((await compare(outlineKey, outline)).error).to.equal(undefined);
      expect((await compare('/e/x', objectOf(150_000, {}))).error).to.equal(undefined);
      // This line takes 8 MB, about twice what the account `requests` has left at the ceiling.
      const { error } = await compare('/k', wideText, wideText);
      expect(error?.message).to.be.oneOf([undefined, TOO_MANY_REQUESTS.message]);
      await accept({ op: 'remove', prefix: '/k/' });
    },
  );

  full.it('nodes at their ceiling send and receive a long backlog of tiny entries', async () => {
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

  full.it(
    'a follower with a smaller heap applies a backlog, and removes more keys than it has a reserve for',
    async () => {
      await start(id => (id === 'n3' ? 96 : 512), 3, ['--election-timeout', '2000']);
      expect(await write(3_000, index => batch(`/${index}`, ''))).to.equal(undefined);
      await addVoters(cluster.nodes, LineClient.request);
      await expectCatchUp('n3');
      expect((await send(FAILING_REMOVAL)).ok).to.equal(false);
      await accept({ op: 'remove', prefix: '/' });
      await expectCatchUp('n3');
    },
  );

  full.it('a follower that removes keys in place keeps its idle clients', async () => {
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
    for (let count = 0; count < 1_500; count += 1) await request(set('/x', ''));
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

  it('a long history yields to writes, and keeps the memory that is left', async () => {
    await start(128, 1, ['--history-time', '1d']);
    expect(await write(900, index => set(`/k/${index % 40}`, AWKWARD_VALUE))).to.equal(undefined);
    const { memory, notice } = await accept({ op: 'status' });
    expect(memory.history).to.be.above(32 * MEBIBYTE);
    expect(notice).to.include('lacks the memory for 86400 seconds of history');
  });
});
