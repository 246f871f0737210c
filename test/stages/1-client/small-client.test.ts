import { execFile, spawnSync } from 'node:child_process';
import { createServer, type Socket } from 'node:net';
import { join } from 'node:path';
import { expect } from 'chai';
import ndjson from 'ndjson';
import { failure } from '../../../src/wire/errors.ts';
import { LIMITS } from '../../../src/wire/limits.ts';
import type { Outcome } from '../../../src/wire/reply.ts';
import { createKvServer } from '../../../stages/0-kv/server.ts';
import { KvClient, type Request } from '../../../stages/1-client/client.ts';
import type { LineClient } from '../../../tools/shared/line-client.ts';
import { conditions } from '../../shared/conformance/conditions.ts';
import { keys } from '../../shared/conformance/keys.ts';
import { lists } from '../../shared/conformance/lists.ts';
import { kvConformance, type Listening, listenOnLoopback, portOf } from '../../shared/kv-conformance.ts';
import { long, slow } from '../../shared/long.ts';
import { startNode } from '../../shared/nodes.ts';

/** Gives the small client the part of `LineClient`'s interface that the key-value cases use. */
async function connectSmallClient(address: string): Promise<LineClient> {
  const client = new KvClient({ port: portOf({ address }), timeoutMs: 60_000 });
  const replies: Promise<Outcome>[] = [];
  return {
    request: (request: Request) => client.request(request),
    send: (...requests: Request[]) => replies.push(...requests.map(request => client.request(request))),
    readReplies: (count: number) => Promise.all(replies.splice(0, count)),
    readLine: async () => JSON.stringify(await replies.shift()),
    close: async () => client.close(),
  } as unknown as LineClient;
}

describe('the small client follows the protocol with the small server', () => {
  kvConformance(() => listenOnLoopback(createKvServer()), connectSmallClient, [keys, conditions, lists]);
});

long.describe('the small client follows the protocol with the production server', () => {
  kvConformance(() => startNode(1), connectSmallClient, [keys, conditions, lists]);
});

describe('the small client', () => {
  let server: Listening;
  let client: KvClient;
  let received: Request[];
  afterEach(async () => {
    client.close();
    await server.close();
  });

  async function startScripted(onRequest: (socket: Socket, id: number) => void, timeoutMs = 60_000) {
    received = [];
    const scriptedServer = createServer(socket => {
      socket.on('error', () => {});
      socket.pipe(ndjson.parse()).on('data', request => {
        received.push(request);
        onRequest(socket, request.id);
      });
    });
    server = await listenOnLoopback(scriptedServer);
    client = new KvClient({ port: portOf(server), timeoutMs });
  }
  const reply = (socket: Socket, fields: object) =>
    socket.write(`${JSON.stringify({ ok: true, ...fields })}\n`);
  const errorOf = (call: Promise<unknown>) =>
    call.then(
      () => expect.fail('no error'),
      (error: Error) => error,
    );

  slow.it(
    'the client sets, gets, lists and removes keys, and throws CONFLICT if a condition fails',
    async () => {
      server = await listenOnLoopback(createKvServer());
      client = new KvClient({ port: portOf(server), timeoutMs: 60_000 });
      const value = 'a\u2028\r\n\u{1f600}';
      await client.set('/a', value, { absent: true });
      expect(await errorOf(client.set('/a', '', { absent: true }))).to.include({
        code: 'CONFLICT',
        definite: true,
      });
      expect(await client.get('/a')).to.include({ value });
      expect(await client.list('/')).to.deep.include({ keys: ['/a'] });
      expect((await errorOf(client.set('/a', 'x'.repeat(LIMITS.line)))).message).to.contain(
        'the line exceeds',
      );
      expect(await client.list('/', '/a'), 'the page after /a').to.deep.include({ keys: [] });
      expect(await errorOf(client.remove('/a', { mod: 9 }))).to.include({ code: 'CONFLICT' });
      expect(await client.remove('/a', { mod: 1 })).to.include({ removed: 1 });
    },
  );

  it('the client matches replies that arrive out of order', async () => {
    await startScripted(socket => {
      if (received.length === 2) for (const { id, key } of received.toReversed()) reply(socket, { id, key });
    });
    const replies = await Promise.all([client.get('a'), client.get('b')]);
    expect(replies.map(({ key }) => key)).to.deep.equal(['a', 'b']);
  });

  it('the client retries a read whose reply was lost', async () => {
    await startScripted((socket, id) => (received.length === 1 ? socket.destroy() : reply(socket, { id })));
    await client.get('a');
    expect(received).to.have.length(2);
  });

  it('the client does not retry a write whose reply was lost', async () => {
    await startScripted(socket => socket.destroy());
    expect(await errorOf(client.set('a', ''))).to.include({ definite: false });
    expect(received).to.have.length(1);
  });

  it('the client retries a write after a definite, temporary error', async () => {
    const busyReply = { ok: false, error: failure('BUSY', 'busy') };
    await startScripted((socket, id) => reply(socket, { id, ...(received.length === 1 && busyReply) }));
    await client.set('a', '');
    expect(received).to.have.length(2);
  });

  it('the client times out if the server does not reply', async () => {
    await startScripted(() => {}, 50);
    expect(await errorOf(client.get('a'))).to.include({ code: 'TIMEOUT', definite: true });
  });

  it('the client keeps retrying an unsent write until the server is reachable again', async () => {
    server = await listenOnLoopback(createKvServer());
    await server.close();
    const port = portOf(server);
    expect(await errorOf(new KvClient({ port, timeoutMs: 50 }).set('a', ''))).to.include({ definite: true });
    client = new KvClient({ port, timeoutMs: 60_000 });
    const write = client.set('a', '');
    await new Promise(setImmediate);
    server = await listenOnLoopback(createKvServer(), port);
    expect(await write).to.include({ mod: 1 });
  });
});

slow.describe('the command line of the small client', () => {
  const program = join(import.meta.dirname, '../../../stages/1-client/client.ts');

  it('the client exits after its last reply, with status 1 if a request has failed', async () => {
    const server = await listenOnLoopback(createKvServer());
    const args = [program, String(portOf(server)), '{"op":"get"}', '{"op":"ping"}'];
    const result = await new Promise(resolve =>
      execFile(process.execPath, args, { timeout: 45_000 }, (error, output) =>
        resolve({ status: error?.code, replies: output.match(/"ok":\w+/g) }),
      ),
    );
    await server.close();
    expect(result).to.deep.equal({ status: 1, replies: ['"ok":false', '"ok":true'] });
  });

  long.it('the client prints its usage for --help, and succeeds', () => {
    const { status, stdout } = spawnSync(process.execPath, [program, '--help'], { encoding: 'utf8' });
    expect({ status, isUsage: stdout.startsWith('usage: client.ts') }).to.deep.equal({
      status: 0,
      isUsage: true,
    });
  });

  for (const [mistake, args, status] of [
    ['no arguments', [], 2],
    ['a request without a port', ['{"op":"ping"}'], 2],
    ['a port above 65535', ['70000', '{"op":"ping"}'], 2],
    ['a request that is not JSON', ['0', 'get', '/app/db'], 1],
  ] as const)
    long.it(`the client prints its usage for ${mistake}`, () => {
      const result = spawnSync(process.execPath, [program, ...args], { encoding: 'utf8' });
      expect(result).to.include({ status, stdout: '' });
      expect(result.stderr).to.match(/^(?:.*\n)?usage: client\.ts PORT REQUEST.*\n$/);
    });
});
