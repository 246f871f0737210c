import { once } from 'node:events';
import { expect } from 'chai';
import { THRESHOLDS } from '../../../src/tuning/thresholds.ts';
import { CLIENT_RELEASE_TIMEOUT_MS } from '../../../src/wire/limits.ts';
import type { LineClient } from '../../../tools/shared/line-client.ts';
import { GrpcClient } from '../../shared/grpc-client.ts';
import { long, slow } from '../../shared/long.ts';
import { advance, now, simulated } from '../../shared/simulated.ts';
import { ANY_PORT, TestCluster } from '../../shared/test-cluster.ts';
import { EtcdClient } from '../api/etcd/etcd-client.ts';
import { WITH_ETCD } from '../api/etcd/etcd-cluster.ts';
import { channelOptions } from '../api/etcd/simulated-channel.ts';

const FEW = THRESHOLDS.clientsReleasedAtOnce;
/** Enough clients for a gradual release to take 3 s. */
const MANY = FEW + 60;

describe(
  'a node that stops',
  simulated(() => {
    const cluster = TestCluster.forEachTest();

    async function connectClients(id: string, count: number): Promise<LineClient[]> {
      const clients: LineClient[] = [];
      while (clients.length < count) clients.push(await cluster.connect(cluster.address(id)));
      await Promise.all(clients.map(client => client.request({ op: 'ping' })));
      return clients;
    }

    async function timeToStop(...ids: string[]): Promise<number> {
      const startedAt = now();
      await Promise.all(ids.map(id => cluster.stop(id)));
      return now() - startedAt;
    }

    /** The most events that happen within one second. */
    async function peakRateOf(events: readonly Promise<unknown>[]): Promise<number> {
      const times = await Promise.all(events.map(event => event.then(now)));
      return Math.max(...times.map(from => times.filter(time => time >= from && time < from + 1_000).length));
    }

    slow.it(
      'serves a released client that returns, and does not release it again until it closes',
      async () => {
        const id = await cluster.bootstrap();
        const clients = await connectClients(id, MANY);
        const stopped = cluster.stop(id);
        await Promise.race(clients.map(client => client.closed));
        const returned = await cluster.connect(cluster.address(id));
        await Promise.all(clients.slice(FEW, -20).map(client => client.closed));
        expect(await returned.request({ op: 'set', key: '/k', value: 'v' })).to.include({ ok: true });
        expect(await clients[0]?.request({ op: 'status' })).to.include({ role: 'follower' });
        await stopped;
      },
    );

    slow.it('reports that it is not ready, but alive', async () => {
      const id = await cluster.bootstrap({ http: ANY_PORT });
      const address = cluster.node(id).running?.httpAddress ?? '';
      const statusLineOf = async (path: string) => {
        const probe = await cluster.connect(address);
        probe.socket.write(`GET ${path} HTTP/1.0\r\n\r\n`);
        return probe.readLine();
      };
      await connectClients(id, MANY);
      expect(await statusLineOf('/readyz')).to.include('200');
      const stopped = cluster.stop(id);
      await advance(1_000);
      expect(await statusLineOf('/readyz')).to.include('503');
      expect(await statusLineOf('/livez')).to.include('200');
      await stopped;
    });

    long.it('spreads hundreds of clients evenly over the time that it has', async () => {
      const id = await cluster.bootstrap();
      const clients = await connectClients(id, 300);
      const peakRate = peakRateOf(clients.map(client => client.waitForClose()));
      expect(await timeToStop(id)).to.be.closeTo(CLIENT_RELEASE_TIMEOUT_MS, 500);
      expect(await peakRate).to.be.below(80);
    });

    long.it('ends the keep-alive streams of etcd clients gradually', async () => {
      const id = await cluster.bootstrap(WITH_ETCD);
      const clients = Array.from({ length: MANY }, () => new EtcdClient(cluster.etcdAddress(id)));
      const streams = clients.map(client => client.stream('LeaseKeepAlive'));
      for (const stream of streams) stream.write({ ID: 1 });
      await Promise.all(streams.map(stream => once(stream, 'data')));
      const peakRate = peakRateOf(streams.map(stream => once(stream, 'error')));
      await cluster.stop(id);
      expect(await peakRate).to.be.below(50);
    });

    long.it('ends the watches of native gRPC clients gradually', async () => {
      const id = await cluster.bootstrap({ grpcListen: ANY_PORT });
      const address = cluster.node(id).running?.grpcAddress ?? '';
      const clients = Array.from({ length: MANY }, () => new GrpcClient(address, channelOptions()));
      const streams = clients.map(client => client.stream('Watch', { prefix: '/' }));
      await Promise.all(streams.map(stream => once(stream, 'data')));
      const peakRate = peakRateOf(streams.map(stream => once(stream, 'error')));
      await cluster.stop(id);
      expect(await peakRate).to.be.below(50);
    });

    long.it('keeps releasing its clients gradually while another node is slow to respond', async () => {
      await cluster.bootstrap();
      const [, stopping = '', busy = ''] = await cluster.idsFromLeader();
      await connectClients(stopping, MANY);
      cluster.node(busy).pause();
      const stopped = timeToStop(stopping);
      await advance(2_500);
      cluster.node(busy).resume();
      expect(await stopped).to.be.above(3_000);
    });

    long.it('hands over a leadership that it has gained while it released its clients', async () => {
      const id = await cluster.bootstrap();
      const [client] = await connectClients(id, MANY);
      const stopped = cluster.stop(id);
      await advance(1_000);
      expect(await client?.request({ op: 'transfer-leader', to: id })).to.include({ ok: true });
      await client?.request({ op: 'watch', cluster: true });
      const pushes = (await client?.readUntilClosed()) ?? [];
      const events = pushes.flatMap(line => JSON.parse(line).events ?? []);
      const others = cluster.ids.filter(other => other !== id);
      expect(events.findLast(({ type }) => type === 'leader')?.id).to.be.oneOf(others);
      await stopped;
    });

    long.it('moves its watchers gradually, although its idle clients do not reconnect', async () => {
      await cluster.bootstrap();
      const ids = await cluster.idsFromLeader();
      const [stopping = ''] = ids;
      await connectClients(stopping, 30);
      const watchers = Array.from({ length: 60 }, () => cluster.client(ids));
      await Promise.all(watchers.map(client => client.cached('/app/').ready));
      const moves = watchers.map(
        client =>
          new Promise<void>(resolve =>
            client.on('connected', ({ address }) => address !== cluster.address(stopping) && resolve()),
          ),
      );
      const peakRate = peakRateOf(moves);
      await cluster.stop(stopping);
      expect(await peakRate).to.be.below(30);
    });

    long.it('keeps releasing its clients gradually while they are too busy to leave', async () => {
      await cluster.bootstrap();
      const ids = await cluster.idsFromLeader();
      const clients = Array.from({ length: MANY }, () => cluster.client(ids));
      await Promise.all(clients.map((client, index) => client.lock(`lock-${index}`)));
      for (const client of clients) cluster.hostOf(client).pause();
      const stopped = timeToStop(ids[0] ?? '');
      await advance(1_000);
      for (const client of clients) cluster.hostOf(client).resume();
      expect(await stopped).to.be.above(3_000);
    });

    it('does not wait if it has few clients', async () => {
      const id = await cluster.bootstrap();
      await connectClients(id, FEW);
      expect(await timeToStop(id)).to.be.below(400);
    });

    for (const [situation, options] of [
      ['it is the only node', { nodes: 1 }],
      ['the other nodes are no majority', { nodes: 2 }],
      ['it is the fixed leader', { stage: 5 }],
    ] as const) {
      long.it(`does not wait if ${situation}`, async () => {
        const id = await cluster.bootstrap(options);
        await connectClients(id, MANY);
        expect(await timeToStop(id)).to.be.below(400);
      });
    }

    long.it('stops waiting when the other nodes have stopped', async () => {
      await cluster.bootstrap();
      const [, first = '', second = ''] = await cluster.idsFromLeader();
      await connectClients(first, MANY);
      const times = await Promise.all([timeToStop(first), advance(100).then(() => timeToStop(second))]);
      expect(Math.max(...times)).to.be.below(700);
    });
  }),
);
