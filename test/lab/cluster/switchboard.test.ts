import { once } from 'node:events';
import { type ClientRequest, request } from 'node:http';
import { type AddressInfo, connect, createServer, type Server, type Socket } from 'node:net';
import { setImmediate, setTimeout } from 'node:timers/promises';
import { expect } from 'chai';
import { Switchboard } from '../../../lab/cluster/switchboard.ts';
import { parseAddress } from '../../../src/wire/address.ts';
import { eventually } from '../../shared/cluster.ts';
import { slow } from '../../shared/long.ts';

/** A stand-in for a node: it listens, and records what it receives. */
class Peer {
  readonly id: string;
  readonly #server: Server;
  readonly sockets: Socket[] = [];
  received = '';

  constructor(id: string) {
    this.id = id;
    this.#server = createServer({ allowHalfOpen: true }, socket => {
      this.sockets.push(socket);
      socket.on('error', () => {});
      socket.on('data', bytes => {
        this.received += bytes;
      });
    });
  }

  async listen(): Promise<string> {
    this.#server.listen(0, '127.0.0.1');
    await once(this.#server, 'listening');
    return `127.0.0.1:${(this.#server.address() as AddressInfo).port}`;
  }

  close(): void {
    this.#server.close();
    for (const socket of this.sockets) socket.destroy();
  }
}

describe('the switchboard between nodes', () => {
  const a = new Peer('a');
  const b = new Peer('b');
  let board: Switchboard;
  let addressOfB: string;
  let dialled: Socket[];

  beforeEach(async () => {
    dialled = [];
    board = new Switchboard();
    await board.open();
    await board.register('a', await a.listen());
    addressOfB = await b.listen();
    await board.register('b', addressOfB);
    b.received = '';
    b.sockets.length = 0;
  });

  afterEach(async () => {
    for (const socket of dialled) socket.destroy();
    for (const peer of [a, b]) peer.close();
    await board.close();
  });

  /** A CONNECT as a node sends it. */
  function connectRequest(from: string, path = addressOfB): ClientRequest {
    const { hostname, port, username } = new URL(board.proxyOf(from));
    const authorization = `Basic ${Buffer.from(`${username}:`).toString('base64')}`;
    const headers = { 'proxy-authorization': authorization };
    return request({ method: 'CONNECT', host: hostname, port, path, headers, agent: false }).end();
  }

  /** Resolves with the status of the response, and the socket. */
  async function dial(from: string, path?: string): Promise<{ status: number | undefined; socket: Socket }> {
    const [response, socket] = await once(connectRequest(from, path), 'connect');
    dialled.push(socket);
    (socket as Socket).on('error', () => {});
    return { status: response.statusCode, socket };
  }

  /** Opens a tunnel from a to b, and records what a receives through it. */
  async function tunnel() {
    const { status, socket } = await dial('a');
    expect(status).to.equal(200);
    await eventually('b accepts', () => b.sockets.length > 0);
    const remote = b.sockets.at(-1) as Socket;
    const local = { socket, far: remote, received: '', hasEnded: false };
    socket.on('data', bytes => {
      local.received += bytes;
    });
    socket.on('end', () => {
      local.hasEnded = true;
    });
    return local;
  }

  /** Waits long enough for any bytes that are not blocked to arrive. After a stall, timers run before sockets are read. */
  async function settle(): Promise<void> {
    await setTimeout(150);
    for (let turn = 0; turn < 10; turn += 1) await setImmediate();
  }

  slow.it("the connections of one node do not wait in line behind another's", async () => {
    let answered = 0;
    const backlog = Array.from({ length: 30 }, () => dial('a').then(() => (answered += 1)));
    const { status } = await dial('b', '127.0.0.1:1');
    expect([status, answered < backlog.length / 2]).to.deep.equal([404, true]);
    await Promise.all(backlog);
  });

  describe('a route', () => {
    async function dialRoute(address: string): Promise<Socket> {
      const socket = connect({ ...parseAddress(address), allowHalfOpen: true }).on('error', () => {});
      dialled.push(socket);
      await once(socket, 'connect');
      return socket;
    }

    it('carries plain TCP in both directions', async () => {
      const socket = await dialRoute(await board.openRoute('a', 'b'));
      socket.write('request');
      await eventually('the request arrives', () => b.received === 'request');
      b.sockets[0]?.write('reply');
      expect(String(await once(socket, 'data'))).to.equal('reply');
    });

    it('delivers what was sent during a cut once it is healed, even if the sender has closed', async () => {
      board.cut('a', 'b');
      const socket = await dialRoute(await board.openRoute('a', 'b'));
      await once(socket.end('late'), 'finish');
      expect(b.sockets).to.have.length(0);
      board.heal();
      await eventually('the bytes arrive', () => b.received === 'late');
    });

    it('is cut before it carries more bytes than allowed, and holds the rest back', async () => {
      const socket = await dialRoute(await board.openRoute('a', 'b'));
      board.link('a', 'b').cutAfter(8);
      socket.write('short ');
      await eventually('the first bytes arrive', () => b.received === 'short ');
      socket.write('long');
      await eventually('the link is cut', () => board.cuts.length > 0);
      expect(b.received).to.equal('short ');
      board.heal();
      await eventually('the rest arrives', () => b.received === 'short long');
    });

    for (const isEstablished of [true, false])
      it(`delivers intercepted bytes of ${isEstablished ? 'an open' : 'a pending'} connection after those of a later one`, async () => {
        const address = await board.openRoute('a', 'b');
        if (!isEstablished) board.cut('a', 'b');
        const first = await dialRoute(address);
        if (isEstablished) await eventually('b has accepted', () => b.sockets.length === 1);
        board.cut('a', 'b');
        await new Promise(resolve => first.write('old ', resolve));
        for (let turn = 0; turn < 10; turn += 1) await setImmediate();
        const deliver = await board.intercept('a', 'b');
        await eventually('the sender sees a reset', () => first.destroyed);
        board.reset('a', 'b');
        board.heal();
        (await dialRoute(address)).write('new ');
        await eventually('the new bytes arrive', () => b.received === 'new ');
        deliver();
        await eventually('the old bytes arrive', () => b.received === 'new old ');
      });

    it('fails the writes of a sender that never reads, once its peer has closed', async () => {
      const socket = await dialRoute(await board.openRoute('a', 'b'));
      await eventually('b has accepted', () => b.sockets.length === 1);
      b.sockets[0]?.destroy();
      await eventually('a write fails', () => {
        socket.write('anybody there?');
        return socket.destroyed;
      });
    });
  });

  it('a connection carries bytes in both directions, and supports half-close', async () => {
    const { socket, far } = await tunnel();
    socket.write('ping');
    await eventually('b receives the bytes', () => b.received === 'ping');
    socket.end();
    await once(far, 'end');
    far.end('late');
    const [reply] = await once(socket, 'data');
    expect(String(reply)).to.equal('late');
  });

  it('an unknown caller or an unknown target is rejected', async () => {
    expect((await dial('nobody')).status).to.equal(407);
    expect((await dial('a', '127.0.0.1:1')).status).to.equal(404);
  });

  it('a target that does not listen is reported to the caller', async () => {
    b.close();
    expect((await dial('a')).status).to.equal(502);
  });

  it('a partition holds all bytes back, and delivers them in order after it is healed', async () => {
    const local = await tunnel();
    board.partition([['a'], ['b']]);
    local.socket.write('1');
    local.far.write('x');
    await settle();
    local.socket.write('2');
    local.far.end('y');
    await settle();
    expect([b.received, local.received, local.hasEnded]).to.deep.equal(['', '', false]);
    expect(local.socket.destroyed, 'the tunnel looks alive').to.equal(false);
    board.heal();
    await eventually(
      'all bytes arrive',
      () => b.received === '12' && local.received === 'xy' && local.hasEnded,
    );
  });

  it('a new connection across a partition is answered only after it is healed', async () => {
    board.partition([['a']]);
    let hasReply = false;
    const call = dial('a').then(reply => {
      hasReply = true;
      return reply;
    });
    await settle();
    expect(hasReply).to.equal(false);
    expect(b.sockets).to.have.length(0);
    board.heal();
    expect((await call).status).to.equal(200);
  });

  it('a connection that is abandoned during a partition is never opened', async () => {
    board.partition([['a'], ['b']]);
    const call = connectRequest('a').on('error', () => {});
    await settle();
    call.destroy();
    await settle();
    board.heal();
    await settle();
    expect(b.sockets).to.have.length(0);
  });

  it('a connection waiting for a node that is removed is rejected', async () => {
    board.partition([['a'], ['b']]);
    const call = dial('a');
    await settle();
    board.unregister('b');
    board.heal();
    expect((await call).status).to.equal(404);
  });

  it('closes the proxy port of a node that was removed', async () => {
    const { port } = new URL(board.proxyOf('b'));
    board.unregister('b');
    const [error] = await once(connect(Number(port), '127.0.0.1'), 'error');
    expect(error.code).to.equal('ECONNREFUSED');
  });

  it('a cut can affect one direction only', async () => {
    const local = await tunnel();
    board.cut('a', 'b');
    local.socket.write('lost?');
    local.far.write('heard');
    await eventually('the bytes of b arrive', () => local.received === 'heard');
    await settle();
    expect(b.received).to.equal('');
    expect(board.cuts).to.deep.equal([['a', 'b']]);
    board.heal();
    await eventually('the bytes of a arrive', () => b.received === 'lost?');
  });

  it('healing one direction of a link leaves the opposite direction cut', async () => {
    const local = await tunnel();
    board.cut('a', 'b');
    board.cut('b', 'a');
    local.socket.write('late');
    local.far.write('never');
    board.mend('a', 'b');
    await eventually('the bytes of a arrive', () => b.received === 'late');
    await settle();
    expect(local.received).to.equal('');
    expect(board.cuts).to.deep.equal([['b', 'a']]);
  });

  it('a delay can affect one direction only', async () => {
    const local = await tunnel();
    board.delayLink('a', 'b', 200);
    const startedAt = performance.now();
    local.socket.write('slow');
    await eventually('the bytes of a arrive', () => b.received === 'slow');
    expect(performance.now() - startedAt).to.be.at.least(199);
    board.delayLink('a', 'b', 3_600_000);
    local.socket.write('never');
    local.far.write('fast');
    await once(local.socket, 'data');
    expect([local.received, b.received]).to.deep.equal(['fast', 'slow']);
  });

  it('closing a connection does not propagate across a cut link', async () => {
    const local = await tunnel();
    board.cut('b', 'a');
    local.far.resetAndDestroy();
    await settle();
    expect(local.socket.destroyed).to.equal(false);
    board.heal();
    await eventually('the tunnel breaks', () => local.socket.destroyed || local.hasEnded);
  });

  it('a delay applies to every byte, and keeps their order', async () => {
    const local = await tunnel();
    board.delay('b', 200);
    const startedAt = performance.now();
    let firstAt = 0;
    local.far.once('data', () => {
      firstAt = performance.now();
    });
    for (let number = 0; number < 50; number += 1) local.socket.write(`${number},`);
    await eventually('all arrive', () => b.received.endsWith('49,'));
    expect(firstAt - startedAt).to.be.at.least(199);
    expect(b.received).to.equal(Array.from({ length: 50 }, (_, number) => `${number},`).join(''));
  });

  it('bytes keep their order when a delay ends', async () => {
    const local = await tunnel();
    board.delay('a', 150);
    local.socket.write('slow,');
    await setTimeout(50);
    board.delay('a', 0);
    local.socket.write('quick');
    await eventually('both arrive', () => b.received.length === 10);
    expect(b.received).to.equal('slow,quick');
  });

  it('a delayed connection buffers a limited amount, and then applies backpressure', async () => {
    const local = await tunnel();
    board.delay('b', 60_000);
    const block = Buffer.alloc(1_048_576);
    let sentMebibytes = 0;
    const pump = () => {
      while (sentMebibytes < 256 && local.socket.writable) {
        sentMebibytes += 1;
        if (!local.socket.write(block)) return;
      }
    };
    local.socket.on('drain', pump);
    pump();
    let before = -1;
    await eventually('the sender is held up', async () => {
      before = sentMebibytes;
      await settle();
      return sentMebibytes === before;
    });
    expect(sentMebibytes).to.be.lessThan(64);
  });

  it('a reset closes existing connections, and new ones can be opened at once', async () => {
    const local = await tunnel();
    board.reset('b', 'a');
    await eventually('the tunnel is closed', () => local.socket.destroyed);
    expect((await dial('a')).status).to.equal(200);
  });

  slow.it('a large stream arrives unchanged', async () => {
    const local = await tunnel();
    const text = Array.from({ length: 200_000 }, (_, number) => `${number}\n`).join('');
    local.far.end(text);
    await eventually('all bytes arrive', () => local.hasEnded);
    expect(local.received === text).to.equal(true);
  });
});
