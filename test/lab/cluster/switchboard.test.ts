import { once } from 'node:events';
import { type ClientRequest, request } from 'node:http';
import { type AddressInfo, createServer, type Server, type Socket } from 'node:net';
import { expect } from 'chai';
import { Switchboard } from '../../../lab/cluster/switchboard.ts';
import { eventually, timeoutFactor } from '../../shared/cluster.ts';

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
    board.register('a', await a.listen());
    addressOfB = await b.listen();
    board.register('b', addressOfB);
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

  /** A tunnel from a to b, and what a receives in it. */
  async function tunnel() {
    const { status, socket } = await dial('a');
    expect(status).to.equal(200);
    await eventually('b accepts', () => b.sockets.length > 0);
    const far = b.sockets.at(-1) as Socket;
    const near = { socket, far, received: '', hasEnded: false };
    socket.on('data', bytes => {
      near.received += bytes;
    });
    socket.on('end', () => {
      near.hasEnded = true;
    });
    return near;
  }

  /** Long enough for bytes to arrive if anything let them through. */
  const settle = () => new Promise(resolve => setTimeout(resolve, 150));

  it('a connection carries bytes in both directions, and closes each of them separately', async () => {
    const { socket, far } = await tunnel();
    socket.write('ping');
    await eventually('b has it', () => b.received === 'ping');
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
    const near = await tunnel();
    board.partition([['a'], ['b']]);
    near.socket.write('1');
    near.far.write('x');
    await settle();
    near.socket.write('2');
    near.far.end('y');
    await settle();
    expect([b.received, near.received, near.hasEnded]).to.deep.equal(['', '', false]);
    expect(near.socket.destroyed, 'the tunnel looks alive').to.equal(false);
    board.heal();
    await eventually(
      'all of it arrives',
      () => b.received === '12' && near.received === 'xy' && near.hasEnded,
    );
  });

  it('a new connection across a partition is answered only after it is healed', async () => {
    board.partition([['a']]);
    let isAnswered = false;
    const call = dial('a').then(answer => {
      isAnswered = true;
      return answer;
    });
    await settle();
    expect(isAnswered).to.equal(false);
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

  it('a cut can affect one direction only', async () => {
    const near = await tunnel();
    board.cut('a', 'b');
    near.socket.write('lost?');
    near.far.write('heard');
    await eventually('b is heard', () => near.received === 'heard');
    await settle();
    expect(b.received).to.equal('');
    expect(board.cuts).to.deep.equal([['a', 'b']]);
    board.heal();
    await eventually('a is heard', () => b.received === 'lost?');
  });

  it('healing one direction leaves other cuts in place', async () => {
    const near = await tunnel();
    board.cut('a', 'b');
    board.cut('b', 'a');
    near.socket.write('late');
    near.far.write('never');
    board.mend('a', 'b');
    await eventually('a is heard', () => b.received === 'late');
    await settle();
    expect(near.received).to.equal('');
    expect(board.cuts).to.deep.equal([['b', 'a']]);
  });

  it('a delay can affect one direction only', async () => {
    const near = await tunnel();
    const delay = 200 * timeoutFactor();
    board.delayLink('a', 'b', delay);
    const startedAt = performance.now();
    near.socket.write('slow');
    near.far.write('fast');
    await eventually('b is heard', () => near.received === 'fast');
    expect(b.received).to.equal('');
    await eventually('a is heard', () => b.received === 'slow');
    expect(performance.now() - startedAt).to.be.at.least(delay - 1);
  });

  it('the closing of a connection is not visible across a cut', async () => {
    const near = await tunnel();
    board.cut('b', 'a');
    near.far.resetAndDestroy();
    await settle();
    expect(near.socket.destroyed).to.equal(false);
    board.heal();
    await eventually('the tunnel breaks', () => near.socket.destroyed || near.hasEnded);
  });

  it('a delay applies to every byte, and keeps their order', async () => {
    const near = await tunnel();
    board.delay('b', 200);
    const startedAt = performance.now();
    let firstAt = 0;
    near.far.once('data', () => {
      firstAt = performance.now();
    });
    for (let number = 0; number < 50; number += 1) near.socket.write(`${number},`);
    await eventually('all arrive', () => b.received.endsWith('49,'));
    expect(firstAt - startedAt).to.be.at.least(199);
    expect(b.received).to.equal(Array.from({ length: 50 }, (_, number) => `${number},`).join(''));
  });

  it('bytes keep their order when a delay ends', async () => {
    const near = await tunnel();
    board.delay('a', 150);
    near.socket.write('slow,');
    await new Promise(resolve => setTimeout(resolve, 50));
    board.delay('a', 0);
    near.socket.write('quick');
    await eventually('both arrive', () => b.received.length === 10);
    expect(b.received).to.equal('slow,quick');
  });

  it('a delayed connection buffers a limited amount, and then stops reading', async () => {
    const near = await tunnel();
    board.delay('b', 60_000);
    const block = Buffer.alloc(1_048_576);
    let taken = 0;
    const pump = () => {
      while (taken < 256 && near.socket.writable) {
        taken += 1;
        if (!near.socket.write(block)) return;
      }
    };
    near.socket.on('drain', pump);
    pump();
    let before = -1;
    await eventually('the sender is held up', async () => {
      before = taken;
      await settle();
      return taken === before;
    });
    expect(taken).to.be.lessThan(64);
  });

  it('a reset closes existing connections, and new ones can be opened at once', async () => {
    const near = await tunnel();
    board.reset('b', 'a');
    await eventually('the tunnel is gone', () => near.socket.destroyed);
    expect((await dial('a')).status).to.equal(200);
  });

  it('a large stream arrives unchanged', async () => {
    const near = await tunnel();
    const text = Array.from({ length: 200_000 }, (_, number) => `${number}\n`).join('');
    near.far.end(text);
    await eventually('all of it arrives', () => near.hasEnded);
    expect(near.received === text).to.equal(true);
  });
});
