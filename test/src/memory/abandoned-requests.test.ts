import { type ClientHttp2Session, connect as connectHttp2 } from 'node:http2';
import { expect } from 'chai';
import { setRoomMaker } from '../../../src/document/heap-room.ts';
import { AbandonedRequests } from '../../../src/memory/abandoned-requests.ts';
import { Ledger } from '../../../src/memory/ledger.ts';
import { LineClient } from '../../../tools/shared/line-client.ts';
import { eventually } from '../../shared/cluster.ts';
import { methodOf } from '../../shared/grpc-client.ts';
import { ledgerWith } from '../../shared/ledger.ts';
import { long } from '../../shared/long.ts';
import { framed, openCall, replySize, stringFields } from '../../shared/small-heap-node.ts';
import { ANY_PORT, TestCluster } from '../../shared/test-cluster.ts';
import { openRequest, sendHttp } from '../api/http/http-client.ts';

const MB = 1_000_000;

function setFreeHeap(freeBytes: number): void {
  setRoomMaker(bytes => 2 * bytes <= freeBytes);
}

describe('abandoned requests', () => {
  let abandoned: AbandonedRequests;

  beforeEach(() => {
    abandoned = new AbandonedRequests(new Ledger({ ...ledgerWith({}).heap, capacityBytes: 128 * MB }));
  });
  afterEach(() => setFreeHeap(Number.POSITIVE_INFINITY));

  it('a short heap rejects nothing until they exceed a quarter of the memory for requests', () => {
    setFreeHeap(0);
    abandoned.add(3.9 * MB);
    expect(abandoned.leaveRoomFor(MB)).to.equal(true);
    abandoned.add(0.1 * MB);
    expect(abandoned.leaveRoomFor(0)).to.equal(false);
  });

  it('small ones count too', () => {
    setFreeHeap(0);
    for (let count = 0; count < 250; count += 1) abandoned.add(0);
    expect(abandoned.leaveRoomFor(0)).to.equal(false);
  });

  it('as the heap fills, large requests are rejected before small ones', () => {
    abandoned.add(100 * MB);
    const admittedWith = (freeBytes: number) => {
      setFreeHeap(freeBytes);
      return [100, MB].filter(bytes => abandoned.leaveRoomFor(bytes));
    };
    expect(admittedWith(16 * MB)).to.eql([100, MB]);
    expect(admittedWith(9 * MB)).to.eql([100]);
    expect(admittedWith(7 * MB)).to.eql([]);
  });

  it('they are forgotten within a minute', () => {
    setFreeHeap(0);
    abandoned.add(100 * MB);
    abandoned.sweep(30_000);
    expect(abandoned.leaveRoomFor(0)).to.equal(false);
    abandoned.sweep(30_000);
    expect(abandoned.leaveRoomFor(0)).to.equal(true);
  });
});

long.describe('a node with a short heap and a silent follower', () => {
  const cluster = TestCluster.forEachTest();
  const sessions: ClientHttp2Session[] = [];
  let ledger: Ledger;

  beforeEach(async () => {
    // A single abandoned request exceeds a quarter of this account.
    ledger = ledgerWith({ requests: 32_768 });
    await cluster.bootstrap({ nodes: 2, ledger, http: ANY_PORT, etcd: ANY_PORT, grpcListen: ANY_PORT });
    await cluster.set('n1', '/a', '');
    await cluster.stop('n2');
    setFreeHeap(0);
  });
  afterEach(() => {
    setFreeHeap(Number.POSITIVE_INFINITY);
    for (const session of sessions.splice(0)) session.destroy();
  });

  const grpcAddress = () => cluster.node('n1').running?.grpcAddress ?? '';
  const grpcPathOf = (name: string) => methodOf(name).definition.path;

  function call(address: string, path: string, message: Buffer, headers = {}) {
    const session = connectHttp2(`http://${address}`).on('error', () => {});
    sessions.push(session);
    return openCall(session, path, headers).end(framed(message));
  }

  /** The protocols that serve a request which needs no majority. */
  async function servingProtocols(): Promise<string[]> {
    const isServed = {
      lines: (await LineClient.request(cluster.address('n1'), { op: 'ping' })).ok,
      http: (await sendHttp(cluster.httpAddress('n1'), '/keys/a?read=stale')).status === 200,
      grpc: (await replySize(call(grpcAddress(), grpcPathOf('Ping'), stringFields()))) >= 0,
      etcd:
        (await replySize(call(cluster.etcdAddress('n1'), '/grpc.health.v1.Health/Check', stringFields()))) >=
        0,
    };
    return Object.entries(isServed).flatMap(([name, value]) => (value ? [name] : []));
  }

  const untilPending = () => eventually('the request is pending', () => ledger.accounts.requests.bytes > 0);
  const set = { op: 'set', key: '/a', value: 'b' };
  const put = stringFields('/a', 'b');

  const WAYS_TO_ABANDON = {
    'a line times out': () => LineClient.request(cluster.address('n1'), { ...set, timeout: 1 }),
    'the connection of a line is reset': async () => {
      const client = await LineClient.connect(cluster.address('n1'));
      client.send(set);
      await untilPending();
      client.reset();
    },
    'an HTTP client disconnects': async () => {
      const request = openRequest(cluster.httpAddress('n1'), '/keys/a', {}).end();
      await eventually('the request is pending', () => ledger.accounts.calls.bytes > 0);
      request.destroy();
    },
    'a gRPC call is cancelled': async () => {
      const stream = call(grpcAddress(), grpcPathOf('Set'), put);
      await untilPending();
      stream.close(8);
    },
    'a gRPC watch is cancelled': async () => {
      const stream = call(grpcAddress(), grpcPathOf('Watch'), stringFields('/a'));
      await eventually('the call is open', () => ledger.accounts.calls.bytes > 0);
      stream.close(8);
    },
    'an etcd call is cancelled': async () => {
      const stream = call(cluster.etcdAddress('n1'), '/etcdserverpb.KV/Put', put);
      await untilPending();
      stream.close(8);
    },
    'an etcd call reaches its deadline': () =>
      replySize(call(cluster.etcdAddress('n1'), '/etcdserverpb.KV/Put', put, { 'grpc-timeout': '1m' })),
  };

  it('requests that get their replies are not limited by the heap', async () => {
    for (const _ of [1, 2]) expect(await servingProtocols()).to.eql(['lines', 'http', 'grpc', 'etcd']);
  });

  for (const [way, abandon] of Object.entries(WAYS_TO_ABANDON))
    it(`after ${way}, no protocol takes a request until the heap has room`, async () => {
      await abandon();
      const ping = () => LineClient.request(cluster.address('n1'), { op: 'ping' });
      await eventually('the node is busy', async () => (await ping()).error?.code === 'BUSY');
      expect(await servingProtocols()).to.eql([]);
      setFreeHeap(Number.POSITIVE_INFINITY);
      expect(await servingProtocols()).to.eql(['lines', 'http', 'grpc', 'etcd']);
    });
});
