import type { ClientHttp2Stream } from 'node:http2';
import type { Socket } from 'node:net';
import { expect } from 'chai';
import { LineClient } from '../../../tools/shared/line-client.ts';
import { eventually } from '../../shared/cluster.ts';
import { methodOf } from '../../shared/grpc-client.ts';
import { long } from '../../shared/long.ts';
import {
  BUDGET_BYTES,
  framed,
  openCall,
  replySize,
  SmallHeapNode,
  stringFields,
} from '../../shared/small-heap-node.ts';

const VALUE = 'v'.repeat(900_000);
const KEY_COUNT = 11;
const RANGE = '/etcdserverpb.KV/Range';
const UNREAD_METRIC = 'raftline_unread_characters';
const DEADLINE_MS = 60_000;

const times = <Item>(count: number, create: (n: number) => Item): Item[] =>
  Array.from({ length: count }, (_, n) => create(n));
const base64 = (text: string): string => Buffer.from(text).toString('base64');

async function fill(node: SmallHeapNode): Promise<void> {
  const client = await node.lines();
  for (let n = 0; n < KEY_COUNT; n += 1)
    expect((await client.request({ op: 'set', key: `/big/${n}`, value: VALUE }, DEADLINE_MS)).ok).to.equal(
      true,
    );
}

/** Resolves with the number of bytes received, once enough have arrived or the connection has closed. */
function receive(socket: Socket, bytes: number): Promise<number> {
  return new Promise(resolve => {
    socket.on('data', () => socket.bytesRead >= bytes && resolve(socket.bytesRead));
    socket.on('close', () => resolve(socket.bytesRead));
  });
}

describe('backpressure for large replies', function () {
  this.timeout(300_000);
  let node: SmallHeapNode;

  before(async () => {
    node = await SmallHeapNode.start();
    await fill(node);
  });
  afterEach(async () => {
    node.closeConnections();
    await eventually('the replies are freed', async () => (await node.metric(UNREAD_METRIC)) === 0);
    await eventually(
      'the requests are freed',
      async () => (await node.metric('raftline_received_bytes')) === 0,
    );
  });
  after(() => node.stop());

  long.it('40 concurrent reads of a 10 MB prefix from one etcd client all finish', async () => {
    const session = node.http2('etcd', { initialWindowSize: 4_194_304 });
    const request = framed(stringFields('/big/', '/big0'));
    const sizes = await Promise.all(times(40, () => replySize(openCall(session, RANGE).end(request))));
    expect(Math.min(...sizes)).to.be.above(KEY_COUNT * VALUE.length);
  });

  long.it('40 concurrent reads of a 10 MB prefix with JSON all finish', async () => {
    const body = JSON.stringify({ key: base64('/big/'), range_end: base64('/big0') });
    const read = async () => {
      const response = await fetch(`http://${node.address('etcd')}/v3/kv/range`, { method: 'POST', body });
      // Buffering the replies would pause this process, and the node disconnects a client that stops reading.
      let bytes = 0;
      for await (const chunk of response.body ?? []) bytes += chunk.length;
      return bytes;
    };
    expect(Math.min(...(await Promise.all(times(40, read))))).to.be.above(KEY_COUNT * VALUE.length);
  });

  /** Sends 2,000 reads. The returned function reads more replies than fit the budget, and counts them. */
  type UnreadReplies = () => () => Promise<number>;
  const DEFERRED_READ_COUNT = 50;

  const pipelined = (socket: Socket) => async () =>
    Math.floor((await receive(socket, DEFERRED_READ_COUNT * VALUE.length)) / VALUE.length);
  const multiplexed = (calls: ClientHttp2Stream[]) => async () => {
    const sizes = await Promise.all(calls.map(replySize).slice(0, DEFERRED_READ_COUNT));
    return sizes.filter(size => size > VALUE.length).length;
  };
  const PROTOCOLS: Readonly<Record<string, UnreadReplies>> = {
    lines: () =>
      pipelined(node.send('lines', times(2_000, id => `{"id":${id},"op":"get","key":"/big/0"}\n`).join(''))),
    'lines, in transactions': () =>
      pipelined(node.send('lines', '{"op":"txn","then":[{"op":"get","key":"/big/0"}]}\n'.repeat(2_000))),
    HTTP: () =>
      pipelined(node.send('http', 'GET /keys/big/0 HTTP/1.1\r\nHost: localhost\r\n\r\n'.repeat(2_000))),
    'etcd with JSON': () => {
      const body = JSON.stringify({ key: base64('/big/0') });
      const head = `POST /v3/kv/range HTTP/1.1\r\nHost: localhost\r\nContent-Length: ${body.length}`;
      return pipelined(node.send('etcd', `${head}\r\n\r\n${body}`.repeat(2_000)));
    },
    'etcd with gRPC': () => {
      const session = node.http2('etcd');
      return multiplexed(times(2_000, () => openCall(session, RANGE).end(framed(stringFields('/big/0')))));
    },
    gRPC: () => {
      const { path, requestSerialize } = methodOf('Get').definition;
      const session = node.http2('grpc', { maxConcurrentStreams: 256 });
      const request = framed(requestSerialize({ key: '/big/0' }));
      return multiplexed(times(256, () => openCall(session, path).end(request)));
    },
  };

  for (const [protocol, send] of Object.entries(PROTOCOLS)) {
    long.it(`replies are built only as fast as their client reads them: ${protocol}`, async () => {
      const readLater = send();
      await eventually('replies wait', async () => (await node.metric(UNREAD_METRIC)) > 0);
      const other = await node.lines();
      for (let n = 0; n < 5; n += 1) {
        expect((await other.request({ op: 'get', key: '/big/1' })).value).to.have.length(VALUE.length);
        expect(await node.metric(UNREAD_METRIC)).to.be.below(BUDGET_BYTES / 4);
      }
      expect(await readLater()).to.be.at.least(DEFERRED_READ_COUNT);
    });
  }

  long.it('a client that reads its replies is served while hundreds of connections are stalled', async () => {
    const request = framed(stringFields('/big/0'));
    const stall = () =>
      new Promise(resolve => {
        const session = node.http2('etcd').once('close', resolve);
        openCall(session, RANGE).end(request, () => session.destroyed || session.ping(resolve));
      });
    // The ping acks show that all these requests have arrived. Any that came after the reader's would be served first.
    await Promise.all(times(300, stall));
    await eventually(
      'the budget is in use',
      async () => (await node.metric(UNREAD_METRIC)) > BUDGET_BYTES / 4,
    );
    const reader = await node.lines();
    for (let n = 0; n < 3; n += 1) {
      expect((await reader.request({ op: 'get', key: '/big/1' }, DEADLINE_MS)).ok).to.equal(true);
      expect(await node.metric(UNREAD_METRIC)).to.be.below(BUDGET_BYTES);
    }
    expect(await node.metric('raftline_connections'), 'it did not wait for all of them').to.be.above(100);
  });

  long.it('a follower forwards transactions only as fast as their replies are read', async () => {
    const nodes = await SmallHeapNode.startCluster(3);
    try {
      const statuses = await Promise.all(
        nodes.map(member => LineClient.request(member.address('lines'), 'status')),
      );
      const follower = nodes[statuses.findIndex(({ role }) => role === 'follower')] as SmallHeapNode;
      await fill(follower);
      await LineClient.request(follower.address('lines'), { op: 'get', key: '/big/0' });
      const line = '{"op":"txn","timeout":60000,"then":[{"op":"get","key":"/big/0"}]}\n';
      const unread = follower.send('lines', line.repeat(2_000));
      const readers = times(12, () => receive(follower.send('lines', line.repeat(10)), 10 * VALUE.length));
      expect(Math.min(...(await Promise.all(readers)))).to.be.at.least(10 * VALUE.length);
      expect(await follower.metric(UNREAD_METRIC)).to.be.below(BUDGET_BYTES / 4);
      unread.destroy();
    } finally {
      for (const member of nodes) member.closeConnections();
      await nodes[0]?.stop();
    }
  });
});
