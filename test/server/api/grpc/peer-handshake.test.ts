import { once } from 'node:events';
import { createServer } from 'node:http';
import { constants } from 'node:http2';
import { type AddressInfo, connect, type Socket } from 'node:net';
import type { ClientDuplexStream, ServiceError } from '@grpc/grpc-js';
import { expect } from 'chai';
import { dialGrpc } from '../../../../server/api/grpc/outgoing-call.ts';
import { CONVERSE_METHOD, type PeerMessages } from '../../../../server/api/grpc/peer-stream.ts';
import { deriveClusterId } from '../../../../server/disk/data-directory.ts';
import { Account } from '../../../../server/memory/ledger.ts';
import { PREFACE } from '../../../../server/net/http2-frames.ts';
import { NO_SECURITY } from '../../../../server/net/security.ts';
import type { RunningNode } from '../../../../server/node/options.ts';
import { systemPlatform } from '../../../../src/ports/platform.ts';
import { parseAddress } from '../../../../src/wire/address.ts';
import { failureFromTrailers } from '../../../../src/wire/grpc.ts';
import { freePort } from '../../../../tools/shared/free-ports.ts';
import { LineClient } from '../../../../tools/shared/line-client.ts';
import { eventually } from '../../../shared/cluster.ts';
import { GrpcClient, toPlain } from '../../../shared/grpc-client.ts';
import { long, slow } from '../../../shared/long.ts';
import { startNode } from '../../../shared/nodes.ts';
import { allowWarnings } from '../../../shared/warnings.ts';
import { frame, headers, TYPE, uint32 } from '../../net/http2-frames.ts';

const NODES = [
  { id: 'n1', address: '127.0.0.1:1' },
  { id: 'n2', address: '127.0.0.1:2' },
];
const ACCOUNT = new Account(Number.POSITIVE_INFINITY);
const GREETING = { protocol: 1, cluster: deriveClusterId(NODES), from: 'n2', to: 'n1', incarnation: 'first' };

describe('peer calls over gRPC', () => {
  allowWarnings('refused');
  let node: RunningNode;
  let client: GrpcClient;

  beforeEach(async () => {
    node = await startNode(3, { nodes: NODES });
    client = new GrpcClient(node.address);
  });
  afterEach(async () => {
    client.close();
    await node.close();
  });

  type Stream = ClientDuplexStream<PeerMessages, PeerMessages>;

  function call(...first: object[]): {
    stream: Stream;
    received: object[];
    closed: Promise<ServiceError | null>;
  } {
    const stream: Stream = client.client.makeBidiStreamRequest(
      CONVERSE_METHOD.path,
      CONVERSE_METHOD.requestSerialize as (messages: PeerMessages) => Buffer,
      CONVERSE_METHOD.responseDeserialize as (bytes: Buffer) => PeerMessages,
    );
    const received: object[] = [];
    stream.on('data', ({ messages = [] }: PeerMessages) =>
      received.push(...(messages.map(toPlain) as object[])),
    );
    const closed = new Promise<ServiceError | null>(resolve => {
      stream.on('error', resolve).on('end', () => resolve(null));
    });
    for (const message of first) stream.write({ messages: [message as Record<string, unknown>] });
    return { stream, received, closed };
  }

  async function expectHealthy(): Promise<void> {
    expect(await LineClient.request(node.address, 'ping')).to.include({ ok: true });
  }

  for (const contentType of ['application/grpc', 'text/plain'])
    slow.it(
      `the node survives a first packet that opens and cancels an unknown call of ${contentType}`,
      async () => {
        const fields = {
          ':method': 'POST',
          ':scheme': 'http',
          ':authority': 'n1',
          ':path': '/unknown.Service/Call',
        };
        const call = headers(1, Object.entries({ ...fields, 'content-type': contentType }));
        const cancellation = frame(TYPE.RST_STREAM, 0, 1, uint32(constants.NGHTTP2_CANCEL));
        const socket = connect(parseAddress(node.address)).resume();
        socket.end(Buffer.concat([PREFACE, frame(TYPE.SETTINGS, 0, 0), call, cancellation]));
        await once(socket, 'close');
        await expectHealthy();
      },
    );

  it('the node closes an HTTP/2 connection when the remote side closes its end', async () => {
    const { host, port } = parseAddress(node.address);
    const socket = connect({ host, port });
    const settings = Buffer.from([0, 0, 0, 4, 0, 0, 0, 0, 0]);
    socket.write(Buffer.concat([Buffer.from('PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n'), settings]));
    await once(socket, 'data');
    socket.end();
    await once(socket, 'end');
  });

  it('a gRPC node rejects a line-protocol peer, and advises using the same --transport', async () => {
    const lines = await LineClient.connect(node.address);
    lines.send({ op: 'peer', ...GREETING });
    const { error } = JSON.parse(await lines.readLine());
    expect(error).to.include({
      code: 'CLUSTER_MISMATCH',
      retry: false,
      message: 'n2 uses the line transport, but n1 uses gRPC: start both with the same --transport',
    });
    await lines.close();
    await expectHealthy();
  });

  slow.it('a connection that ends before its transport is known is closed', async () => {
    for (const sent of ['', 'PRI * HT']) {
      const socket = connect(Number(node.address.split(':')[1]), '127.0.0.1', () => socket.end(sent));
      socket.resume();
      await once(socket, 'close');
    }
    await expectHealthy();
  });

  long.it('a handshake from a member of the cluster is accepted', async () => {
    const { received, stream } = call({ greeting: GREETING });
    await eventually('the handshake is accepted', () => received.length > 0);
    expect(received[0]).to.have.property('welcome').that.includes({ node: 'n1', protocol: 1 });
    stream.cancel();
  });

  const invalidHandshakes: [title: string, greeting: object, words: RegExp][] = [
    ['a version before 0.13.0', { ...GREETING, incarnation: undefined }, /upgrade one release at a time/],
    ['of another cluster', { ...GREETING, cluster: 'other' }, /belongs to cluster .*, not "other"/],
    ['for another node', { ...GREETING, to: 'n9' }, /this is n1, not "n9"/],
    ['from a node that is no member', { ...GREETING, from: 'n9' }, /has no member "n9"/],
    ['of another version', { ...GREETING, protocol: 2 }, /speaks version 1/],
    ['without any field', {}, /speaks version 1/],
  ];
  for (const [title, greeting, message] of invalidHandshakes) {
    slow.it(`a handshake ${title} is rejected with the reason`, async () => {
      const { closed } = call({ greeting });
      const error = await closed;
      const rejection = failureFromTrailers(error?.details ?? '', name =>
        error?.metadata.get(name)[0]?.toString(),
      );
      expect(rejection?.code).to.equal('CLUSTER_MISMATCH');
      expect(rejection?.message).to.match(message);
    });
  }

  it('a message before the handshake is rejected', async () => {
    const { closed } = call({ heartbeat: { term: 99 } });
    expect((await closed)?.metadata.get('raftline-code')).to.deep.equal(['CLUSTER_MISMATCH']);
  });

  long.it('an invalid message ends the call of its sender, and the node continues to serve', async () => {
    const messages: object[] = [
      {},
      { replicate: { number: 1 } },
      { replicate: { number: 1, command: { get: { key: '/a' } } } },
      { replicate: { number: 1, command: { set: { key: '', value: '' } } } },
      { forward: { number: 1, patience: 1 } },
      { forwarded: { number: 1, error: { details: '{' } } },
      { greeting: GREETING },
    ];
    for (const message of messages) {
      const { received, stream, closed } = call({ greeting: GREETING });
      await eventually('the handshake is accepted', () => received.length > 0);
      stream.write({ messages: [message as Record<string, unknown>] });
      expect(await closed, JSON.stringify(message)).to.be.instanceOf(Error);
      await expectHealthy();
    }
  });

  slow.it('a node that cannot connect to a peer replies on that peer’s gRPC call', async () => {
    const { received, stream } = call({ greeting: GREETING });
    stream.write({
      messages: [{ forward: { number: 7, patience: 1_000, request: { list: { values: true } } } }],
    });
    await eventually('the node replies', () => received.length > 1);
    expect(received[1]).to.have.property('forwarded').that.deep.includes({ number: 7 });
    stream.cancel();
  });

  slow.it('a new gRPC call from a peer replaces that peer’s previous call', async () => {
    const first = call({ greeting: GREETING });
    await eventually('the first handshake is accepted', () => first.received.length > 0);
    const second = call({ greeting: GREETING });
    await eventually('the second handshake is accepted', () => second.received.length > 0);
    expect(await first.closed).to.be.instanceOf(Error);
    second.stream.cancel();
  });

  it('clients can still use the line protocol, however their bytes arrive', async () => {
    const lines = await LineClient.connect(node.address);
    for (const byte of '{"op":"ping"}\n') {
      lines.sendBytes(byte);
      await new Promise(resolve => setImmediate(resolve));
    }
    expect(await lines.readReply()).to.include({ pong: true });
    await lines.close();
    const other = await LineClient.connect(node.address);
    other.sendBytes('PRI * is no request\nping\n');
    expect((await other.readReply()).error?.code).to.equal('BAD_JSON');
    expect(await other.readReply()).to.include({ pong: true });
    await other.close();
  });

  it('a connection that sends an HTTP/1 request is closed, and no line of the request body is executed', async () => {
    const lines = await LineClient.connect(node.address);
    lines.sendBytes('POST / HTTP/1.1\r\n\r\n{"op":"set","key":"/http","value":"1"}\n');
    await lines.waitForClose();
    expect((await client.call('Get', { key: '/http' })).reply.value).to.equal(null);
  });

  slow.it('an unfinished HTTP/2 preface times out', async () => {
    await node.close();
    node = await startNode(3, { nodes: NODES, partialLineTimeoutMs: 300 });
    const { host, port } = parseAddress(node.address);
    const socket = connect({ host, port });
    const closed = new Promise(resolve => socket.on('close', resolve));
    socket.on('error', () => {});
    socket.write('PRI * HTT');
    await closed;
    await expectHealthy();
  });
});

describe('a gRPC link to another node', () => {
  allowWarnings('refused');
  const dial = dialGrpc({ platform: systemPlatform, security: NO_SECURITY });

  it('a link connects once, and rejects a message that is not in the schema', async () => {
    const node = await startNode(3, { nodes: NODES });
    const peer = { id: 'n1', address: node.address };
    const events = { ups: 0, downs: 0 };
    const listener = {
      onUp: () => {
        events.ups += 1;
      },
      onDown: () => {
        events.downs += 1;
      },
      onReply: () => {},
    };
    const validLink = dial(peer, { op: 'peer', ...GREETING } as never, listener, ACCOUNT);
    try {
      await eventually('it is up', () => validLink.isUp);
      expect(events).to.deep.equal({ ups: 1, downs: 0 });
      expect(
        validLink.send({ header: { type: 'heartbeat', term: 1, commit: 0, round: 1 }, lines: [] }),
      ).to.equal(true);
      // This message type is not in the protobuf schema, so `send` rejects it without closing the link.
      expect(validLink.send({ header: { type: 'no such', term: 1 }, lines: [] })).to.equal(false);
    } finally {
      validLink.close();
      await node.close();
    }
  });

  long.it(
    'a link sends a slow proxy only one CONNECT request, and connects when the proxy responds',
    async () => {
      const node = await startNode(3, { nodes: NODES });
      const proxySockets: Socket[] = [];
      const proxy = createServer().on('connect', (_, socket) => proxySockets.push(socket as Socket));
      await once(proxy.listen(0, '127.0.0.1'), 'listening');
      const { port } = proxy.address() as AddressInfo;
      const viaProxy = dialGrpc({
        platform: systemPlatform,
        security: NO_SECURITY,
        proxy: `http://n2@127.0.0.1:${port}`,
      });
      const peer = { id: 'n1', address: node.address };
      const events = { onUp: () => {}, onDown: () => {}, onReply: () => {} };
      const link = viaProxy(peer, { op: 'peer', ...GREETING } as never, events, ACCOUNT);
      try {
        await eventually('the link contacts the proxy', () => proxySockets.length > 0);
        // Wait longer than the timeout of a direct connection attempt.
        await new Promise(resolve => setTimeout(resolve, 3_000));
        link.redial();
        const [socket] = proxySockets as [Socket];
        const { host, port: target } = parseAddress(node.address);
        const upstream = connect(target, host, () => socket.write('HTTP/1.1 200 OK\r\n\r\n'));
        upstream
          .on('error', () => {})
          .pipe(socket.on('error', () => {}))
          .pipe(upstream);
        await eventually('the link is up', () => link.isUp);
        expect(proxySockets).to.have.length(1);
      } finally {
        link.close();
        await node.close();
        for (const socket of proxySockets) socket.destroy();
        proxy.close();
      }
    },
  );

  long.it('a link without a connection rejects messages, and reconnects on its own', async () => {
    const listen = { host: '127.0.0.1', port: await freePort() };
    let node = await startNode(3, { nodes: NODES, listen });
    let upCount = 0;
    let downCount = 0;
    const link = dial(
      { id: 'n1', address: node.address },
      { op: 'peer', ...GREETING } as never,
      {
        onUp: () => {
          upCount += 1;
        },
        onDown: () => {
          downCount += 1;
        },
        onReply: () => {},
      },
      ACCOUNT,
    );
    try {
      await eventually('it is up', () => upCount === 1);
      await node.close();
      await eventually('it is down', () => downCount === 1);
      expect(link.isUp).to.equal(false);
      expect(link.send({ header: { type: 'timeout-now', term: 1 }, lines: [] })).to.equal(false);
      node = await startNode(3, { nodes: NODES, listen });
      await eventually('it is up again', () => upCount === 2);
    } finally {
      link.close();
      await node.close();
    }
  });
});
