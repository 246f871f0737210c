import type { lookup } from 'node:dns';
import { type AddressInfo, createServer, type Server, type Socket } from 'node:net';
import { expect } from 'chai';
import { NO_SECURITY } from '../../../src/net/security.ts';
import { Outbox } from '../../../src/peers/outbox.ts';
import { dialLines } from '../../../src/peers/outgoing-lines.ts';
import type { PeerLink } from '../../../src/peers/peers.ts';
import { systemPlatform } from '../../../src/ports/platform.ts';
import type { Frame } from '../../../src/ports/transport.ts';
import { eventually } from '../../shared/cluster.ts';
import { allowWarnings } from '../../shared/warnings.ts';

const pause = (ms: number) => new Promise<false>(resolve => setTimeout(resolve, ms, false));

describe('a link to another node', () => {
  allowWarnings('refused');
  let server: Server;
  let link: PeerLink | undefined;
  let sockets: Socket[] = [];
  let lines: string[] = [];
  let upCount = 0;
  let downCount = 0;
  let wasUpBefore: boolean | undefined;

  beforeEach(async () => {
    sockets = [];
    lines = [];
    upCount = 0;
    downCount = 0;
    server = createServer(socket => {
      sockets.push(socket);
      socket.on('error', () => {});
      socket.on('data', data => lines.push(...data.toString().trimEnd().split('\n')));
    });
    await new Promise<void>(resolve => server.listen(0, '127.0.0.1', resolve));
    const bound = server.address();
    const port = typeof bound === 'object' ? bound?.port : 0;
    link = dialLines({ platform: systemPlatform, security: NO_SECURITY })(
      { id: 'n2', address: `127.0.0.1:${port}` },
      { op: 'peer', protocol: 1, cluster: 'c', from: 'n1', to: 'n2' },
      {
        onUp: () => {
          upCount += 1;
        },
        onDown: wasUp => {
          downCount += 1;
          wasUpBefore = wasUp;
        },
        onReply: () => {},
      },
    );
  });
  afterEach(async () => {
    link?.close();
    for (const socket of sockets) socket.destroy();
    await new Promise(resolve => server.close(resolve));
  });

  const waitForHandshake = () => eventually('the link sends its handshake', () => lines.length > 0);

  it('a link sends its handshake before any message', async () => {
    await waitForHandshake();
    expect(JSON.parse(lines[0] ?? '')).to.deep.equal({
      op: 'peer',
      protocol: 1,
      cluster: 'c',
      from: 'n1',
      to: 'n2',
    });
    expect(link?.isUp).to.equal(false);
    sockets[0]?.write('{"ok":true}\n');
    await eventually('it is up', () => link?.isUp);
    expect(link?.send({ header: { n: 1 }, lines: [] })).to.equal(true);
    await eventually('the message arrives', () => lines[1] === '{"n":1}');
  });

  it('messages sent during the handshake are delivered after it', async () => {
    await waitForHandshake();
    expect(link?.send({ header: { n: 1 }, lines: [] })).to.equal(true);
    sockets[0]?.write('{"ok":true}\n');
    await eventually('the message arrives', () => lines[1] === '{"n":1}');
    expect(lines).to.have.length(2);
  });

  it('a link without a connection rejects messages, and reports that it is down', async () => {
    await waitForHandshake();
    sockets[0]?.write('{"ok":true}\n');
    await eventually('it is up', () => upCount === 1);
    server.close();
    sockets[0]?.destroy();
    await eventually('it is down', () => downCount === 1);
    expect(wasUpBefore).to.equal(true);
    expect(link?.send({ header: { n: 1 }, lines: [] })).to.equal(false);
  });

  it('a link reconnects after its connection is lost', async () => {
    await waitForHandshake();
    sockets[0]?.write('{"ok":true}\n');
    await eventually('it is up', () => upCount === 1);
    sockets[0]?.destroy();
    await eventually('the link redials', () => sockets.length >= 2 && lines.length >= 2);
    sockets.at(-1)?.write('{"ok":true}\n');
    await eventually('it is up again', () => upCount === 2);
  });

  it('a link redials at once when the other node has connected, and buffers messages meanwhile', async () => {
    await waitForHandshake();
    sockets[0]?.write('{"ok":true}\n');
    await eventually('it is up', () => upCount === 1);
    sockets[0]?.destroy();
    await eventually('it is down', () => downCount === 1);
    link?.redial();
    expect(link?.send({ header: { n: 1 }, lines: [] })).to.equal(true);
    await eventually('the link sends another handshake', () => lines.length === 2);
    const dialled = sockets.length; // on a busy machine the link may have dialled by itself, too
    link?.redial(); // a handshake in progress is not restarted
    sockets.at(-1)?.write('{"ok":true}\n');
    await eventually('the message arrives', () => lines[2] === '{"n":1}');
    expect(sockets).to.have.length(dialled);
  });

  it('a link reconnects when its messages get no acknowledgements for several seconds', async () => {
    await waitForHandshake();
    sockets[0]?.write('{"ok":true,"receipts":true}\n');
    await eventually('it is up', () => upCount === 1);
    expect(link?.send({ header: { n: 1 }, lines: [] })).to.equal(true);
    await eventually('it is down', () => downCount === 1);
    await eventually('the link redials', () => sockets.length >= 2);
  });

  it('a link stays connected while acknowledgements arrive', async () => {
    await waitForHandshake();
    const [peerSocket, testPeriod] = [sockets[0], new Promise(resolve => setTimeout(resolve, 6_000))];
    peerSocket?.write('{"ok":true,"receipts":true}\n');
    peerSocket?.on('data', () => peerSocket.write('\n'));
    await eventually('it is up', () => upCount === 1);
    for (
      let isDone = false;
      !isDone;
      isDone = await Promise.race([testPeriod.then(() => true), pause(100)])
    ) {
      link?.send({ header: { n: 1 }, lines: [] });
    }
    expect(downCount).to.equal(0);
  });

  it('a rejected handshake reports the link as down, since its messages are lost', async () => {
    await waitForHandshake();
    expect(link?.send({ header: { n: 1 }, lines: [] })).to.equal(true);
    sockets[0]?.write('{"ok":false,"error":{"code":"NOT_INITIALISED","message":"not yet"}}\n');
    await eventually('the link is reported as down', () => downCount === 1);
    expect([upCount, wasUpBefore]).to.deep.equal([0, false]);
    expect(link?.isRejected, 'the other node has answered').to.equal(true);
    server.close();
    sockets.at(-1)?.destroy();
    await eventually('no node is reachable any more', () => link?.isRejected === false);
  });

  it('a link tries each address of a host name in turn', async () => {
    const { port } = server.address() as AddressInfo;
    const found = ['127.0.0.2', '127.0.0.1'].map(address => ({ address, family: 4 }));
    const find = (_name: string, _options: object, done: (error: null, results: typeof found) => void) =>
      done(null, found);
    link?.close();
    lines = [];
    const dial = dialLines({
      platform: {
        ...systemPlatform,
        network: { ...systemPlatform.network, lookup: find as unknown as typeof lookup },
      },
      security: NO_SECURITY,
    });
    link = dial(
      { id: 'n2', address: `nodes.test:${port}` },
      { op: 'peer', protocol: 1, cluster: 'c', from: 'n1', to: 'n2' },
      { onUp: () => {}, onDown: () => {}, onReply: () => {} },
    );
    await waitForHandshake();
  });
});

describe('the send queue of a peer', () => {
  allowWarnings('refused');
  const frame = (text = ''): Frame => ({ header: { n: 1 }, lines: [text], text });

  it('messages wait until the connection is open, and those of one event-loop iteration are sent in one write', async () => {
    const writes: string[][] = [];
    const outbox = new Outbox(({ text = '' }) => text, systemPlatform.clock);
    expect(outbox.send(frame('a'))).to.equal(true);
    outbox.open(messages => writes.push(messages));
    expect(writes).to.deep.equal([['a']]);
    for (const text of ['b', 'c']) outbox.send(frame(text));
    await eventually('the next messages are sent', () => writes.length > 1);
    expect(writes).to.deep.equal([['a'], ['b', 'c']]);
  });

  it('entries are sent at once, and a queued commit index is dropped if the next entries carry it', async () => {
    const writes: string[][] = [];
    // Freeze the clock, so that the outbox sees these sends as back-to-back even on a slow machine.
    const outbox = new Outbox(({ text = '' }) => text, { ...systemPlatform.clock, now: () => 0 });
    outbox.open(messages => writes.push(messages));
    outbox.send({ ...frame('commit 1'), payloadKind: 'commit' });
    await eventually('an idle link sends the commit index at once', () => writes.length === 1);
    outbox.send({ ...frame('commit 2'), payloadKind: 'commit' });
    outbox.send({ ...frame('entry 3'), payloadKind: 'entries' });
    outbox.send({ ...frame('commit 3'), payloadKind: 'commit' });
    outbox.send({ ...frame('entry 4'), payloadKind: 'entries' });
    expect(writes).to.deep.equal([['commit 1'], ['commit 2', 'entry 3'], ['entry 4']]);
    outbox.send({ ...frame('commit 4'), payloadKind: 'commit' });
    outbox.send(frame('an answer'));
    await eventually('the messages are sent together', () => writes.length === 4);
    expect(writes[3]).to.deep.equal(['commit 4', 'an answer']);
    outbox.send({ ...frame('commit 5'), payloadKind: 'commit' });
    await eventually('no entries have followed', () => writes.length === 5);
    expect(writes[4]).to.deep.equal(['commit 5']);
  });

  it('entries sent before the connection opens count as queued, so that their loss is detected', () => {
    const outbox = new Outbox(({ text = '' }) => text, systemPlatform.clock);
    expect(outbox.isEmpty).to.equal(true);
    outbox.send(frame('a request'));
    outbox.send({ ...frame('entry 1'), payloadKind: 'entries' });
    expect(outbox.isEmpty).to.equal(false);
  });

  it('the backlog from before the connection opened is flushed in writes of the usual maximum size', () => {
    const outbox = new Outbox(({ text = '' }) => text, systemPlatform.clock);
    for (let count = 0; count < 12; count += 1) outbox.send(frame('x'.repeat(500_000)));
    const sizes: number[] = [];
    outbox.open(messages => sizes.push(messages.join('').length));
    expect(sizes).to.deep.equal(Array.from({ length: 6 }, () => 1_000_000));
  });

  it('the outbox rejects messages while too many bytes are unsent, and accepts them again once it drains', () => {
    const done: (() => void)[] = [];
    const outbox = new Outbox(({ text = '' }) => text, systemPlatform.clock);
    outbox.open((_, remaining) => done.push(remaining));
    const largeFrame = frame('x'.repeat(1_048_576));
    let count = 0;
    while (count < 100 && outbox.send(largeFrame)) count += 1;
    expect(count, 'about 16 MiB').to.be.within(10, 20);
    for (const remaining of done) remaining();
    expect(outbox.send(largeFrame)).to.equal(true);
  });
});
