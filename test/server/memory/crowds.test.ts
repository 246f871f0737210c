/** Large values beside as many streams as a small real heap admits. A node that aborts fails the test. */

import { type ClientHttp2Session, connect as connectHttp2 } from 'node:http2';
import { connect } from 'node:net';
import { expect } from 'chai';
import type { Cluster } from '../../../lab/cluster/cluster.ts';
import { parseAddress } from '../../../src/wire/address.ts';
import { LineClient, type Reply } from '../../../tools/shared/line-client.ts';
import { startCluster, waitUntilReady } from '../../shared/cluster.ts';
import { full } from '../../shared/long.ts';
import { readBackup } from '../../shared/read-backup.ts';
import { FLAGS_WITH_MARGIN } from '../../shared/recommended-heap.ts';
import { framed, openCall } from '../../shared/small-heap-node.ts';
import { TIMEOUT_MS } from './workloads/probed-node.ts';
import { Silence } from './workloads/silence.ts';
import { txn } from './workloads/workload.ts';

/** A WatchRequest for the key `/w`. */
const WATCH_REQUEST = framed(Buffer.from([10, 4, 10, 2, ...Buffer.from('/w')]));
/** One character above U+00FF makes each value take 4 MB of heap. */
const LARGE_WRITE = {
  large: true,
  ...txn(['a', 'b'].map(name => ({ op: 'set', key: `/large/${name}`, value: '€'.padEnd(2_000_000, 'x') }))),
};

full.describe('a crowd of streams on a small heap', function () {
  this.timeout(3 * TIMEOUT_MS);
  let cluster: Cluster;
  const sessions: ClientHttp2Session[] = [];

  const send = (id: string, request: object): Promise<Reply> =>
    LineClient.request(cluster.node(id).address, { ...request, timeout: TIMEOUT_MS }, TIMEOUT_MS);

  /** Starts nodes with 60 MB of data. n1 is their leader. */
  async function start(nodes: number, flags: readonly string[] = []): Promise<void> {
    const nodeFlags = () => FLAGS_WITH_MARGIN;
    cluster = await startCluster({
      nodes,
      nodeFlags,
      flags: ['--etcd', '127.0.0.1:0', ...flags],
    });
    await waitUntilReady(cluster);
    for (let batch = 0; batch < 270; batch += 1) {
      const setOf = (index: number) => ({ op: 'set', key: `/${batch}/${index}`, value: 'v'.repeat(2_000) });
      const { error } = await send('n1', txn(Array.from({ length: 100 }, (_, index) => setOf(index))));
      expect(error).to.equal(undefined);
    }
  }

  /** Opens a thousand watches, and resolves with false if the node rejects one, or lets it wait. */
  async function openWatches(id: string): Promise<boolean> {
    const { address, etcdAddress } = cluster.node(id);
    let silence!: Silence;
    const keptWaiting = new Promise<false>(resolve => {
      silence = new Silence(address, () => resolve(false));
    });
    const watch = (session: ClientHttp2Session) =>
      new Promise<boolean>(resolve => {
        const call = openCall(session, '/etcdserverpb.Watch/Watch');
        call.once('data', () => resolve(true)).once('end', () => resolve(false));
        call.once('close', () => resolve(false)).write(WATCH_REQUEST);
      }).finally(() => silence.interrupt());
    const batch = Array.from({ length: 20 }, () => connectHttp2(`http://${etcdAddress}`));
    sessions.push(...batch.map(session => session.on('error', () => {})));
    const watches = Promise.all(batch.flatMap(session => Array.from({ length: 50 }, () => watch(session))));
    return Promise.race([watches.then(all => all.every(Boolean)), keptWaiting]).finally(() =>
      silence.close(),
    );
  }

  async function crowd(id: string): Promise<void> {
    while (await openWatches(id));
    expect(sessions.length).to.be.above(100);
  }

  afterEach(async () => {
    for (const session of sessions.splice(0)) session.destroy();
    const output = cluster.nodes.flatMap(({ stderr }) => stderr);
    cluster.killAll();
    await cluster.stop();
    expect(output.join('\n')).not.to.match(/FATAL|internal error/);
  });

  for (const transport of ['lines', 'grpc'])
    it(`a follower receives its first large entry over ${transport}`, async () => {
      await start(2, ['--transport', transport]);
      await crowd('n2');
      // The write needs the follower for its majority.
      expect((await send('n1', LARGE_WRITE)).error).to.equal(undefined);
    });

  for (const [transport, crowded, contacted] of [
    ['lines', 'n2', 'n1'],
    ['grpc', 'n1', 'n2'],
  ] as const)
    it(`${crowded} receives a transaction with 262,144 conditions from ${contacted} over ${transport}`, async () => {
      await start(2, ['--transport', transport]);
      await crowd(crowded);
      const removal = { op: 'remove', key: 'k', if: Array(128).fill({ mod: 0 }) };
      const write = { large: true, ...txn(Array(16).fill(txn(Array(128).fill(removal)))) };
      expect((await send(contacted, write)).error?.code).to.be.oneOf([undefined, 'BUSY']);
    });

  it('a leader receives a large forwarded write', async () => {
    await start(2);
    await crowd('n1');
    expect((await send('n2', LARGE_WRITE)).error?.code).to.be.oneOf([undefined, 'BUSY']);
  });

  it('a node backs up its large values', async () => {
    await start(1);
    expect((await send('n1', LARGE_WRITE)).error).to.equal(undefined);
    const socket = connect(parseAddress(cluster.node('n1').address));
    await crowd('n1');
    await readBackup(socket, TIMEOUT_MS);
  });
});
