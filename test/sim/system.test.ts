import { once } from 'node:events';
import type { AddressInfo, Server, Socket } from 'node:net';
import { expect } from 'chai';
import { currentPlatform } from '../../client/connection/platform.ts';
import type { Platform } from '../../src/ports/platform.ts';
import { long } from '../shared/long.ts';
import { advance, now, simulated, simulation } from '../shared/simulated.ts';

let server: Server;
const sockets: Socket[] = [];

async function connectedPair(serverPlatform: Platform = currentPlatform()): Promise<[Socket, Socket]> {
  server = serverPlatform.network.createServer({ allowHalfOpen: true });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const { port } = server.address() as AddressInfo;
  const client = currentPlatform().network.connect({ host: '127.0.0.1', port });
  const [[accepted]] = await Promise.all([once(server, 'connection'), once(client, 'connect')]);
  sockets.push(client, accepted);
  return [client, accepted];
}

function closeAll(): void {
  for (const socket of sockets.splice(0)) socket.destroy();
  server?.close();
}

async function readAll(socket: Socket): Promise<Buffer> {
  const chunks: Buffer[] = [];
  socket.on('data', (chunk: Buffer) => chunks.push(chunk));
  await once(socket, 'end');
  return Buffer.concat(chunks);
}

/** These run on real sockets too, which shows that the simulated ones behave like them. */
function socketRules(): void {
  afterEach(closeAll);

  it('a half-closed connection still carries the reply', async () => {
    const [client, accepted] = await connectedPair();
    client.end('é?');
    expect(String(await readAll(accepted))).to.equal('é?');
    accepted.end('!');
    expect(String(await readAll(client))).to.equal('!');
    expect([client.bytesWritten, client.bytesRead]).to.deep.equal([3, 1]);
  });

  long.it('a large write is finished only when the peer reads, and arrives whole', async () => {
    const [client, accepted] = await connectedPair();
    const bytes = Buffer.alloc(32_000_000, 'raftline!');
    client.end(bytes);
    await once(accepted, 'readable');
    expect(client.writableLength).to.equal(bytes.length);
    accepted.removeAllListeners('readable');
    expect((await readAll(accepted.resume())).equals(bytes)).to.equal(true);
  });

  it('a reset reaches the peer as ECONNRESET', async () => {
    const [client, accepted] = await connectedPair();
    accepted.resetAndDestroy();
    const [error] = await once(client, 'error');
    expect(error).to.include({ code: 'ECONNRESET', message: 'read ECONNRESET' });
  });

  it('a closed port refuses connections, and an open one cannot be bound again', async () => {
    const [client] = await connectedPair();
    const { network } = currentPlatform();
    const port = client.remotePort ?? 0;
    const [inUse] = await once(network.createServer({}).listen(port, '127.0.0.1'), 'error');
    expect(inUse).to.include({ code: 'EADDRINUSE', syscall: 'listen', port });
    const [refused] = await once(network.connect({ host: '127.0.0.1', port: 1 }), 'error');
    expect(refused).to.include({ code: 'ECONNREFUSED', message: 'connect ECONNREFUSED 127.0.0.1:1' });
  });
}

describe('real sockets', socketRules);
describe('simulated sockets', simulated(socketRules));

describe(
  'a simulation',
  simulated(() => {
    afterEach(closeAll);

    it('a day passes without waiting for it', async () => {
      const startedAt = now();
      await advance(86_400_000);
      expect(now() - startedAt).to.be.within(86_400_000, 86_400_001);
    });

    it('a process that resumes runs its overdue timers before it reads its sockets', async () => {
      const host = simulation().createHost('paused');
      const [client, accepted] = await connectedPair(host);
      const events: string[] = [];
      accepted.on('data', () => events.push('data'));
      host.clock.after(500, () => events.push('timer'));
      host.pause();
      client.write('x');
      await advance(1_000);
      expect(events).to.deep.equal([]);
      host.resume();
      await advance(1);
      expect(events).to.deep.equal(['timer', 'data']);
    });

    it('a partition holds bytes back until it is healed', async () => {
      const [client, accepted] = await connectedPair(simulation().createHost('far'));
      simulation().network.partition([['main'], ['far']]);
      client.end('late');
      await advance(60_000);
      expect(accepted.bytesRead).to.equal(0);
      simulation().network.heal();
      expect(String(await readAll(accepted))).to.equal('late');
    });

    it('on a slow link, small writes leave together beside a large transfer', async () => {
      const host = simulation().createHost('slow');
      const [bulk, bulkReceiver] = await connectedPair(host);
      server.close();
      const [control, controlReceiver] = await connectedPair(host);
      simulation().network.throttle('slow', 'main', 1_000_000);
      for (const receiver of [bulkReceiver, controlReceiver]) receiver.resume();
      bulk.write(Buffer.alloc(1_000_000));
      for (let count = 0; count < 50; count += 1) {
        control.write('x');
        await advance(20);
      }
      await advance(300);
      expect(controlReceiver.bytesRead).to.equal(50);
      expect(bulkReceiver.bytesRead).to.be.below(200_000);
    });

    it('the sockets of a killed process are closed, and none of its callbacks runs again', async () => {
      const host = simulation().createHost('killed');
      const [client, accepted] = await connectedPair(host);
      accepted.on('close', () => expect.fail('the process is dead'));
      host.clock.after(1, () => expect.fail('the process is dead'));
      host.kill();
      await once(client.resume(), 'close');
      await advance(10);
    });
  }),
);
