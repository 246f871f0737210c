import { once } from 'node:events';
import { connect, createServer, type Socket } from 'node:net';
import { mock } from 'node:test';
import { expect } from 'chai';
import { Peers, RECONNECT_DELAY_MS } from '../../../stages/2-naive-replication/peers.ts';
import { type Listening, listenOnLoopback, portOf } from '../../shared/kv-conformance.ts';
import { slow } from '../../shared/long.ts';

describe('the connections between small servers', () => {
  let peers: Peers<object>;
  let listener: Listening;
  let events: string[];

  async function start(onConnection: (socket: Socket) => void): Promise<void> {
    listener = await listenOnLoopback(createServer(onConnection));
    const listen = { host: '127.0.0.1', port: portOf(listener) };
    const nodes = [{ id: 'n1', address: listener.address }] as const;
    peers = new Peers({ stage: 2, id: 'n1', nodes, voters: ['n1'], data: '', listen });
    events = [];
    for (const event of ['up', 'down'] as const)
      peers.on(event, (...[peer]) => events.push(`${peer} ${event}`));
  }

  /** Connects as n2, which sends one message and reads nothing. */
  async function acceptSilentPeer(): Promise<Socket> {
    await start(socket => peers.accept(socket));
    const socket = connect(portOf(listener), '127.0.0.1');
    socket.write('"peer n2"\n{}\n');
    await once(peers, 'message');
    return socket;
  }

  afterEach(async () => {
    mock.reset();
    await listener.close();
  });

  it('a node reports its connection as up and as down, and pauses before it connects again', async () => {
    await start(socket => socket.resume().end());
    peers.add('n2', listener.address);
    // The timer never fires, or the node would reconnect for ever.
    const delaysMs: number[] = [];
    peers.on('down', () =>
      mock.method(globalThis, 'setTimeout', (_: unknown, ms: number) => delaysMs.push(ms)),
    );
    await once(peers, 'down');
    mock.reset();
    expect({ events, delaysMs }).to.deep.equal({
      events: ['n2 up', 'n2 down'],
      delaysMs: [RECONNECT_DELAY_MS],
    });
  });

  it('a connection from a peer is reported as up, since its earlier responses may be lost', async () => {
    (await acceptSilentPeer()).destroy();
    expect(events).to.deep.equal(['n2 up']);
  });

  slow.it('messages to a peer that does not read are dropped before they fill the memory', async () => {
    const socket = await acceptSilentPeer();
    const message = { value: 'x'.repeat(1_048_576) };
    const results = Array.from({ length: 64 }, () => peers.send('n2', message));
    socket.destroy();
    expect({ first: results[0], last: results.at(-1) }).to.deep.equal({ first: true, last: false });
  });
});
