import { type ClientHttp2Session, connect as connectHttp2 } from 'node:http2';
import { mock } from 'node:test';
import { expect } from 'chai';
import { FlowControl } from '../../../server/memory/flow-control.ts';
import { Ledger } from '../../../server/memory/ledger.ts';
import { UNLIMITED_HEAP } from '../../../server/ports/memory.ts';
import { toMessage } from '../../../src/wire/grpc.ts';
import { LineClient } from '../../../tools/shared/line-client.ts';
import { eventually } from '../../shared/cluster.ts';
import { methodOf } from '../../shared/grpc-client.ts';
import { long } from '../../shared/long.ts';
import { fakeRoom, resetRoom } from '../../shared/room.ts';
import { framed, openCall, replySize, stringFields } from '../../shared/small-heap-node.ts';
import { ANY_PORT, TestCluster } from '../../shared/test-cluster.ts';
import { openRequest, sendHttp } from '../api/http/http-client.ts';

const namesOf = (flags: object) => Object.entries(flags).flatMap(([name, isSet]) => (isSet ? [name] : []));

long.describe('a node with a short heap and a silent follower', () => {
  const cluster = TestCluster.forEachTest();
  const sessions: ClientHttp2Session[] = [];
  let ledger: Ledger;

  beforeEach(async () => {
    ledger = new Ledger(UNLIMITED_HEAP);
    // With this weight, a single abandoned request is a crowd.
    const { addAbandoned } = FlowControl.prototype;
    mock.method(FlowControl.prototype, 'addAbandoned', function (this: FlowControl, bytes: number) {
      addAbandoned.call(this, 1_000_000 * bytes);
    });
    fakeRoom(() => false);
    await cluster.bootstrap({ nodes: 2, ledger, http: ANY_PORT, etcd: ANY_PORT, grpcListen: ANY_PORT });
    await cluster.set('n1', '/a', '');
    await cluster.stop('n2');
  });
  afterEach(() => {
    mock.restoreAll();
    resetRoom();
    for (const session of sessions.splice(0)) session.destroy();
  });

  const grpcAddress = () => cluster.node('n1').running?.grpcAddress ?? '';
  const grpcPathOf = (name: string) => methodOf(name).definition.path;

  function call(address: string, path: string, message: Buffer, headers = {}) {
    const session = connectHttp2(`http://${address}`).on('error', () => {});
    sessions.push(session);
    return openCall(session, path, headers).end(framed(message));
  }

  const get = { key: '/a', read: 'stale' };
  const readStale = () => LineClient.request(cluster.address('n1'), { op: 'get', ...get });
  const { definition, request } = methodOf('Get');
  const staleGet = definition.requestSerialize(toMessage(request, get));

  /** The protocols that serve a request which needs no majority. */
  async function servingProtocols(): Promise<string[]> {
    const isServed = {
      lines: (await readStale()).ok,
      http: (await sendHttp(cluster.httpAddress('n1'), '/keys/a?read=stale')).status === 200,
      grpc: (await replySize(call(grpcAddress(), grpcPathOf('Get'), staleGet))) >= 0,
      etcd:
        (await replySize(call(cluster.etcdAddress('n1'), '/grpc.health.v1.Health/Check', stringFields()))) >=
        0,
    };
    return namesOf(isServed);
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

  it('an operator can still ask for the status, and a renewal is still accepted', async () => {
    await WAYS_TO_ABANDON['the connection of a line is reset']();
    await eventually('the node is busy', async () => (await readStale()).error?.code === 'BUSY');
    expect(await servingProtocols()).to.eql([]);
    expect(await cluster.status('n1')).to.include({ ok: true });
    const { error } = await cluster.request('n1', { op: 'renew', leases: [1], timeout: 1 });
    expect(error).to.include({ code: 'TIMEOUT' });
  });

  it('a keep-alive stream with many leases stays open', async () => {
    await WAYS_TO_ABANDON['the connection of a line is reset']();
    await eventually('the node is busy', async () => (await readStale()).error?.code === 'BUSY');
    const session = connectHttp2(`http://${cluster.etcdAddress('n1')}`).on('error', () => {});
    sessions.push(session);
    const leaseOne = framed(Buffer.of(8, 1));
    const renewals = Buffer.concat(Array(100).fill(leaseOne));
    openCall(session, '/etcdserverpb.Lease/LeaseKeepAlive').write(renewals);
    await eventually('all renewals are pending', () => ledger.accounts.requests.bytes === renewals.length);
  });

  for (const [way, abandon] of Object.entries(WAYS_TO_ABANDON))
    it(`after ${way}, no protocol takes a request until the heap has room`, async () => {
      await abandon();
      await eventually('the node is busy', async () => (await readStale()).error?.code === 'BUSY');
      expect(await servingProtocols()).to.eql([]);
      resetRoom();
      await eventually('all protocols serve again', async () => (await servingProtocols()).length === 4);
    });
});
