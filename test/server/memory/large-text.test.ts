/** Requests whose text takes many times its size, on real nodes at their memory ceiling. A node that aborts fails the test. */

import { expect } from 'chai';
import type { Cluster } from '../../../lab/cluster/cluster.ts';
import { LineClient, type Reply } from '../../../tools/shared/line-client.ts';
import { startCluster, waitUntilReady } from '../../shared/cluster.ts';
import { full } from '../../shared/long.ts';
import { FLAGS_WITH_MARGIN } from '../../shared/recommended-heap.ts';
import { EtcdClient } from '../api/etcd/etcd-client.ts';
import { TIMEOUT_MS } from './workloads/probed-node.ts';
import { txn } from './workloads/workload.ts';

/** One character above U+00FF makes each of the others take two bytes. */
const textOf = (character: string, length: number): Buffer => Buffer.from('€'.padEnd(length, character));

const ESCAPED_VALUE = '€'.padEnd(349_000, '\u0001');
const LARGE_VALUE = '€'.padEnd(2_000_000, 'v');

const namesOf = (number: number) => Array.from({ length: 100 }, (_, index) => `/${number}/${index}`);

const comparing = (values: readonly Buffer[], key = Buffer.from('k')) => ({
  compare: values.map(value => ({ key, target: 3, value })),
  success: [{ requestDeleteRange: { key: 'none' } }],
});

for (const transport of ['lines', 'grpc'])
  full.describe(
    `large text at the memory ceiling of a small heap, with ${transport} between the nodes`,
    function () {
      this.timeout(3 * TIMEOUT_MS);
      let cluster: Cluster;
      let clients: EtcdClient[] = [];

      const send = (id: string, request: object): Promise<Reply> =>
        LineClient.request(cluster.node(id).address, { ...request, timeout: TIMEOUT_MS }, TIMEOUT_MS);

      async function fill(requestOf: (number: number) => object): Promise<void> {
        let error: Reply['error'];
        for (let number = 0; error === undefined; number += 1)
          ({ error } = await send('n1', requestOf(number)));
        expect(error.code, error.message).to.equal('NO_SPACE');
      }

      async function fillMetadata(rolePrefix: string): Promise<void> {
        await fill(number => {
          const [read, write] = ['r', 'w'].map(letter =>
            namesOf(number).map(name => name.padEnd(1_000, letter)),
          );
          return { op: 'set-role', role: `${rolePrefix}${number}`, read, write };
        });
      }

      before(async () => {
        const nodeFlags = () => FLAGS_WITH_MARGIN;
        const flags = ['--etcd', '127.0.0.1:0', '--transport', transport];
        cluster = await startCluster({ nodes: 3, nodeFlags, flags });
        await waitUntilReady(cluster);
        clients = cluster.nodes.map(({ etcdAddress = '' }) => new EtcdClient(etcdAddress));
        expect(await send('n1', { large: true, op: 'set', key: '/large', value: LARGE_VALUE })).to.include({
          ok: true,
        });
        for (let number = 0; number < 7; number += 1) {
          const request = { large: true, op: 'set', key: `/escaped/${number}`, value: ESCAPED_VALUE };
          expect(await send('n1', request)).to.include({ ok: true });
        }
        await fill(number => txn(namesOf(number).map(key => ({ op: 'set', key, value: 'v'.repeat(2_000) }))));
        await fillMetadata('first');
      });

      afterEach(async () => {
        for (const output of cluster.nodes.map(({ stderr }) => stderr.join('\n')))
          expect(/FATAL|internal error/.test(output), output).to.equal(false);
        for (const { id } of cluster.nodes) expect(await send(id, { op: 'ping' })).to.have.property('ok');
      });

      after(async () => {
        for (const client of clients) client.close();
        cluster.killAll();
        await cluster.stop();
      });

      it('a write whose JSON would take 16 MB of heap is forwarded, logged and replicated', async () => {
        const request = comparing(Array(4).fill(textOf('\u0001', 340_000)));
        expect(await clients[1]?.outcome('Txn', request)).to.include({ succeeded: false });
      });

      it('so is such a write with a key that is not UTF-8', async () => {
        const request = comparing(Array(4).fill(textOf('\u0001', 340_000)), Buffer.of(0xff));
        for (const client of clients)
          expect(await client.outcome('Txn', request)).to.include({ succeeded: false });
      });

      it('a watch may start at a key of 2 MB', async () => {
        const createRequest = { key: Buffer.from('é'.padStart(2_000_000, 'v')), rangeEnd: '\xff\xff' };
        const stream = clients[0]?.stream('Watch', { createRequest });
        const reply = await new Promise((resolve, reject) =>
          stream?.once('data', resolve).once('error', reject),
        );
        expect(reply).to.include({ created: true, canceled: false });
        stream?.cancel();
      });

      it('a line with millions of open brackets is rejected before it is parsed', async () => {
        const client = await LineClient.connect(cluster.node('n1').address);
        client.socket.write(`{"large":true,"op":"txn","then":${'['.repeat(4_100_000)}\n`);
        expect((await client.readReply(TIMEOUT_MS)).error?.code).to.equal('BUSY');
        client.socket.destroy();
      });

      it('a schema object of 4 MB is rejected as too long', async () => {
        const schema = { large: true, description: '€'.padEnd(4_150_000, 'v') };
        for (let time = 0; time < 3; time += 1)
          expect((await send('n1', { op: 'set-policy', prefix: '/p/', schema })).error?.code).to.be.oneOf([
            'BAD_REQUEST',
            'BUSY',
          ]);
      });

      it('a large value is read in full, again and again', async () => {
        for (let time = 0; time < 20; time += 1) {
          const { entries } = await send('n1', { op: 'list', prefix: '/large', values: true });
          expect(entries[0].value === LARGE_VALUE).to.equal(true);
        }
      });

      it('watches receive removed values whose JSON would take 30 MB of heap', async () => {
        const watchers = await Promise.all(
          [0, 1, 2, 3].map(() => LineClient.connect(cluster.node('n1').address)),
        );
        for (const [index, watcher] of watchers.entries()) {
          const request = { op: 'watch', prefix: '/escaped/'.slice(0, 9 - index), prev: true };
          watcher.socket.write(`${JSON.stringify(request)}\n`);
          const { error } = await watcher.readReply(TIMEOUT_MS);
          expect(error, error?.message).to.equal(undefined);
        }
        const { removed, error } = await send('n1', { op: 'remove', prefix: '/escaped/' });
        expect(removed, error?.message).to.equal(7);
        for (const watcher of watchers) {
          const { events } = await watcher.readReply(TIMEOUT_MS);
          expect(events.map(({ prev }: Reply) => prev.value === ESCAPED_VALUE)).to.eql(Array(7).fill(true));
          watcher.socket.destroy();
        }
        await fillMetadata('later');
      });

      for (const [kind, value] of [
        ['control characters', textOf('\u0001', 160_000)],
        ['two-byte text', textOf('v', 990_000)],
      ] as const)
        it(`concurrent writes with ${kind} to all nodes abort none, even during a snapshot`, async () => {
          const calls = clients.flatMap(client =>
            Array.from({ length: 12 }, () => client.outcome('Txn', comparing([value]))),
          );
          const snapshots = cluster.nodes.map(({ id }) => send(id, { op: 'snapshot' }));
          const outcomes = await Promise.all([...calls, ...snapshots]);
          expect(JSON.stringify(outcomes)).not.to.match(/Connection dropped|ECONN/);
        });
    },
  );
