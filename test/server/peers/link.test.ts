import type { AddressInfo, Server, Socket } from 'node:net';
import { expect } from 'chai';
import { currentPlatform } from '../../../client/connection/platform.ts';
import { Account } from '../../../server/memory/ledger.ts';
import { NO_SECURITY } from '../../../server/net/security.ts';
import { Outbox } from '../../../server/peers/outbox.ts';
import { dialLines } from '../../../server/peers/outgoing-lines.ts';
import type { PeerLink } from '../../../server/peers/peers.ts';
import type { Frame } from '../../../server/ports/transport.ts';
import { eventually } from '../../shared/cluster.ts';
import { advance, now, simulated, simulation } from '../../shared/simulated.ts';
import { allowWarnings } from '../../shared/warnings.ts';

let account: Account;

function resetAccount(): void {
  account = new Account(32 * 1_048_576);
}

describe(
  'a link to another node',
  simulated(() => {
    allowWarnings('refused');
    beforeEach(resetAccount);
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
      server = currentPlatform().network.createServer({}, socket => {
        sockets.push(socket);
        socket.on('error', () => {});
        socket.on('data', data => lines.push(...data.toString().trimEnd().split('\n')));
      });
      await new Promise<void>(resolve => server.listen(0, '127.0.0.1', resolve));
      dial('127.0.0.1');
    });
    afterEach(async () => {
      link?.close();
      for (const socket of sockets) socket.destroy();
      await new Promise(resolve => server.close(resolve));
    });

    function dial(host: string): void {
      const { port } = server.address() as AddressInfo;
      link = dialLines({ platform: currentPlatform(), security: NO_SECURITY })(
        { id: 'n2', address: `${host}:${port}` },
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
        account,
      );
    }

    const waitForHandshake = () => eventually('the link sends its handshake', () => lines.length > 0);

    it('a link refuses a node before 0.13.0, whose welcome has no incarnation, and sends it nothing', async () => {
      await waitForHandshake();
      link?.send({ header: { type: 'request-vote' }, lines: [] });
      sockets[0]?.write('{"ok":true}\n');
      await advance(5);
      expect({ upCount, lines: lines.length, cause: link?.failure?.cause }).to.deep.equal({
        upCount: 0,
        lines: 1,
        cause: 'rejected',
      });
      expect(link?.failure?.reason).to.include('upgrade one release at a time');
    });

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
      sockets[0]?.write('{"ok":true,"incarnation":"first"}\n');
      await eventually('it is up', () => link?.isUp);
      expect(link?.send({ header: { n: 1 }, lines: [] })).to.equal(true);
      await eventually('the message arrives', () => lines[1] === '{"n":1}');
    });

    it('messages sent during the handshake are delivered after it', async () => {
      await waitForHandshake();
      expect(link?.send({ header: { n: 1 }, lines: [] })).to.equal(true);
      sockets[0]?.write('{"ok":true,"incarnation":"first"}\n');
      await eventually('the message arrives', () => lines[1] === '{"n":1}');
      expect(lines).to.have.length(2);
    });

    it('a link without a connection rejects messages, and reports that it is down', async () => {
      await waitForHandshake();
      sockets[0]?.write('{"ok":true,"incarnation":"first"}\n');
      await eventually('it is up', () => upCount === 1);
      server.close();
      sockets[0]?.destroy();
      await eventually('it is down', () => downCount === 1);
      expect(wasUpBefore).to.equal(true);
      expect(link?.send({ header: { n: 1 }, lines: [] })).to.equal(false);
    });

    it('a link reconnects after its connection is lost', async () => {
      await waitForHandshake();
      sockets[0]?.write('{"ok":true,"incarnation":"first"}\n');
      await eventually('it is up', () => upCount === 1);
      sockets[0]?.destroy();
      await eventually('the link redials', () => sockets.length >= 2 && lines.length >= 2);
      sockets.at(-1)?.write('{"ok":true,"incarnation":"first"}\n');
      await eventually('it is up again', () => upCount === 2);
    });

    it('a link redials at once when the other node has connected, and buffers messages meanwhile', async () => {
      await waitForHandshake();
      sockets[0]?.write('{"ok":true,"incarnation":"first"}\n');
      await eventually('it is up', () => upCount === 1);
      sockets[0]?.destroy();
      await advance(5); // less than the shortest backoff
      expect([downCount, sockets.length]).to.deep.equal([1, 1]);
      link?.redial();
      expect(link?.send({ header: { n: 1 }, lines: [] })).to.equal(true);
      await advance(5);
      expect(lines, 'another handshake').to.have.length(2);
      link?.redial(); // a handshake in progress is not restarted
      sockets.at(-1)?.write('{"ok":true,"incarnation":"first"}\n');
      await eventually('the message arrives', () => lines[2] === '{"n":1}');
      expect(sockets).to.have.length(2);
    });

    for (const [before, after, isReplaced] of [
      ['first', 'second', true],
      ['first', 'first', false],
    ] as const)
      it(`a link to incarnation ${before} is ${isReplaced ? 'replaced' : 'kept'} when incarnation ${after} connects`, async () => {
        await waitForHandshake();
        sockets[0]?.write(`${JSON.stringify({ ok: true, incarnation: before })}\n`);
        await eventually('it is up', () => upCount === 1);
        link?.redial(after);
        await advance(5);
        expect({ downCount, connections: sockets.length }).to.deep.equal(
          isReplaced ? { downCount: 1, connections: 2 } : { downCount: 0, connections: 1 },
        );
      });

    it('a link reconnects when its messages get no acknowledgement for four seconds', async () => {
      await waitForHandshake();
      sockets[0]?.write('{"ok":true,"incarnation":"first","receipts":true}\n');
      await advance(60_000);
      expect([upCount, downCount], 'an idle link expects none').to.deep.equal([1, 0]);
      expect(link?.send({ header: { n: 1 }, lines: [] })).to.equal(true);
      await advance(3_750);
      expect(downCount).to.equal(0);
      await advance(275);
      expect(downCount).to.equal(1);
      await eventually('the link redials', () => sockets.length === 2);
    });

    it('a link stays connected while acknowledgements arrive', async () => {
      await waitForHandshake();
      const [peerSocket] = sockets;
      peerSocket?.write('{"ok":true,"incarnation":"first","receipts":true}\n');
      peerSocket?.on('data', () => peerSocket.write('\n'));
      await eventually('it is up', () => upCount === 1);
      for (const end = now() + 20_000; now() < end; await advance(100))
        link?.send({ header: { n: 1 }, lines: [] });
      expect(downCount).to.equal(0);
    });

    /** Accepts the link with the offer of a control connection, and waits until that is dialled. */
    async function offerControl(): Promise<void> {
      await waitForHandshake();
      sockets[0]?.write('{"ok":true,"incarnation":"first","control":true}\n');
      await eventually('the control connection is dialled', () => lines.length === 2);
    }

    it('control traffic takes the main connection until the control connection is open', async () => {
      await offerControl();
      expect(lines[1]).to.equal(lines[0]?.replace('}', ',"control":true}'));
      const received = sockets.map(socket => {
        const chunks: string[] = [];
        socket.on('data', chunk => chunks.push(String(chunk).trim()));
        return chunks;
      });
      link?.send({ header: { n: 1 }, lines: [], isControl: true });
      sockets[1]?.write('{"ok":true}\n');
      await advance(50);
      link?.send({ header: { n: 2 }, lines: [], isControl: true });
      link?.send({ header: { n: 3 }, lines: [] });
      await advance(50);
      expect(received).to.deep.equal([['{"n":1}', '{"n":3}'], ['{"n":2}']]);
      expect(upCount).to.equal(1);
    });

    for (const [broken, name] of ['main', 'control'].entries())
      it(`the loss of the ${name} connection closes both, and is reported once`, async () => {
        await offerControl();
        sockets[1]?.write('{"ok":true}\n');
        await advance(50);
        sockets[broken]?.destroy();
        await advance(500);
        expect(sockets.map(({ destroyed }) => destroyed)).to.deep.equal([true, true, false]);
        expect([downCount, wasUpBefore]).to.deep.equal([1, true]);
      });

    it('a link whose handshake gets no reply dials again after two seconds', async () => {
      await advance(1_990);
      expect(sockets).to.have.length(1);
      await advance(60);
      expect(sockets).to.have.length(2);
    });

    it('a link that is refused keeps dialling often, since the node may restart at any moment', async () => {
      const { port } = server.address() as AddressInfo;
      server.close();
      for (const socket of sockets) socket.destroy();
      for (let round = 0; round < 5; round += 1) {
        await advance(5_000);
        sockets = [];
        server.listen(port, '127.0.0.1');
        await advance(250);
        expect(sockets).to.have.length(1);
        server.close();
        sockets[0]?.destroy();
      }
    });

    it('a link tries each address of a host name in turn', async () => {
      link?.close();
      simulation().network.names.set('nodes.test', ['127.0.0.2', '127.0.0.1']);
      dial('nodes.test');
      await waitForHandshake();
    });

    it('a rejected handshake reports the link as down, since its messages are lost', async () => {
      await waitForHandshake();
      expect(link?.send({ header: { n: 1 }, lines: [] })).to.equal(true);
      sockets[0]?.write('{"ok":false,"error":{"code":"NOT_INITIALISED","message":"not yet"}}\n');
      await eventually('the link is reported as down', () => downCount === 1);
      expect([upCount, wasUpBefore]).to.deep.equal([0, false]);
      expect(link?.failure).to.include({ cause: 'rejected' });
      server.close();
      sockets.at(-1)?.destroy();
      await eventually('no node is reachable any more', () => link?.failure?.cause === 'unreachable');
    });
  }),
);

describe(
  'the send queue of a peer',
  simulated(() => {
    allowWarnings('refused');
    beforeEach(resetAccount);
    const newOutbox = () => new Outbox(({ text = '' }) => text, currentPlatform().clock, account);
    const frame = (text = ''): Frame => ({ header: { n: 1 }, lines: [text], text });

    it('messages wait until the connection is open, and those of one event-loop iteration are sent in one write', async () => {
      const writes: string[][] = [];
      const outbox = newOutbox();
      expect(outbox.send(frame('a'))).to.equal(true);
      outbox.open(messages => writes.push(messages));
      expect(writes).to.deep.equal([['a']]);
      for (const text of ['b', 'c']) outbox.send(frame(text));
      await eventually('the next messages are sent', () => writes.length > 1);
      expect(writes).to.deep.equal([['a'], ['b', 'c']]);
    });

    it('entries are sent at once, and a queued commit index is dropped if the next entries carry it', async () => {
      const writes: string[][] = [];
      const outbox = newOutbox();
      outbox.open(messages => writes.push(messages));
      outbox.send({ ...frame('commit 1'), payloadKind: 'commit' });
      await advance(1);
      expect(writes, 'an idle link sends the commit index at once').to.have.length(1);
      outbox.send({ ...frame('commit 2'), payloadKind: 'commit' });
      outbox.send({ ...frame('entry 3'), payloadKind: 'entries' });
      outbox.send({ ...frame('commit 3'), payloadKind: 'commit' });
      outbox.send({ ...frame('entry 4'), payloadKind: 'entries' });
      expect(writes).to.deep.equal([['commit 1'], ['commit 2', 'entry 3'], ['entry 4']]);
      outbox.send({ ...frame('commit 4'), payloadKind: 'commit' });
      outbox.send(frame('an answer'));
      await advance(1);
      expect(writes[3]).to.deep.equal(['commit 4', 'an answer']);
      outbox.send({ ...frame('commit 5'), payloadKind: 'commit' });
      await advance(1);
      expect(writes, 'it waits for the next entries').to.have.length(4);
      await advance(3);
      expect(writes[4]).to.deep.equal(['commit 5']);
    });

    it('a commit index waits longer after a larger batch, but at most 10 ms', async () => {
      for (const [entries, delayMs] of [
        [1, 2],
        [32, 6],
        [5_000, 10],
      ] as const) {
        const sent: string[] = [];
        const outbox = newOutbox();
        outbox.open(messages => sent.push(...messages));
        outbox.send({ ...frame('commit 1'), payloadKind: 'commit' });
        outbox.send({ ...frame('entries'), entryCount: entries, payloadKind: 'entries' });
        outbox.send({ ...frame('commit 2'), payloadKind: 'commit' });
        await advance(delayMs - 1);
        expect(sent).not.to.include('commit 2');
        await advance(2);
        expect(sent).to.include('commit 2');
      }
    });

    it('entries sent before the connection opens count as queued, so that their loss is detected', () => {
      const outbox = newOutbox();
      expect(outbox.isEmpty).to.equal(true);
      outbox.send(frame('a request'));
      outbox.send({ ...frame('entry 1'), payloadKind: 'entries' });
      expect(outbox.isEmpty).to.equal(false);
    });

    it('the backlog from before the connection opened is flushed in writes of the usual maximum size', () => {
      const outbox = newOutbox();
      for (let count = 0; count < 12; count += 1) outbox.send(frame('x'.repeat(500_000)));
      const sizes: number[] = [];
      outbox.open(messages => sizes.push(messages.join('').length));
      expect(sizes).to.deep.equal(Array.from({ length: 6 }, () => 1_000_000));
    });

    it('the outbox rejects messages while too many bytes are unsent, and accepts them again once it drains', () => {
      const done: (() => void)[] = [];
      const outbox = newOutbox();
      outbox.open((_, remaining) => done.push(remaining));
      const largeFrame = frame('x'.repeat(1_048_576));
      let count = 0;
      while (count < 100 && outbox.send(largeFrame)) count += 1;
      expect(count, 'half of the account').to.be.within(10, 20);
      for (const remaining of done) remaining();
      expect(account.bytes).to.be.at.most(2 * 1_048_576);
      expect(outbox.send(largeFrame)).to.equal(true);
    });

    it('a full account still admits one message of any size, and closing releases it once', async () => {
      const done: (() => void)[] = [];
      const outbox = newOutbox();
      outbox.open((_, onSent) => done.push(onSent));
      account.charge(account.maxBytes);
      expect([1, 2].map(() => outbox.send(frame('€'.repeat(400_000))))).to.deep.equal([true, false]);
      expect(account.bytes - account.maxBytes).to.equal(1_200_000);
      await advance(1);
      outbox.close();
      for (const onSent of done) onSent();
      expect(account.bytes).to.equal(account.maxBytes);
    });
  }),
);
