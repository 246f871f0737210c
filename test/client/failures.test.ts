import { spawn } from 'node:child_process';
import { getEventListeners, once } from 'node:events';
import type { Socket } from 'node:net';
import { expect } from 'chai';
import { type Client, type ClientError, type ClientOptions, connect } from '../../client/client.ts';
import { parseAddress } from '../../src/wire/address.ts';
import { freeAddress } from '../../tools/shared/free-ports.ts';
import { LineClient } from '../../tools/shared/line-client.ts';
import { eventually } from '../shared/cluster.ts';
import { long } from '../shared/long.ts';
import { startNode } from '../shared/nodes.ts';
import {
  failureOf,
  type ReceivedRequest,
  rejection,
  reply,
  type ScriptedServer,
  startScriptedServer,
} from '../shared/scripted-server.ts';
import { advance, now, simulated } from '../shared/simulated.ts';
import { closeAfterEach } from './closing.ts';

/** How often a client checks its deadlines, with the lateness of a timer. */
const SWEEP_MS = 21;
/** How long past a deadline it waits for the reply to a request that was sent. */
const GRACE_MS = 250;

describe(
  'the client during failures',
  simulated(() => {
    const closeLater = closeAfterEach();

    const server = async (...args: Parameters<typeof startScriptedServer>): Promise<ScriptedServer> =>
      closeLater(await startScriptedServer(...args));
    /** A client that tries its addresses in order, unless the options say otherwise. */
    const newClient = (addresses: string | readonly string[], options: ClientOptions = {}): Client =>
      closeLater(connect(addresses, { shuffle: false, ...options }));

    it('a client reconnects when its node restarts on the same port', async () => {
      const first = await startNode(0);
      const client = newClient(first.address);
      await client.set('/k', 'before');
      await first.close();
      const pendingGet = client.get('/k');
      const second = closeLater(await startNode(0, { listen: parseAddress(first.address) }));
      expect((await pendingGet).value, 'stage 0 loses its data on restart').to.equal(null);
      await client.set('/k', 'after');
      expect((await client.get('/k')).value).to.equal('after');
      expect(second.address).to.equal(first.address);
    });

    it('the error for unreachable nodes gives the reason for every address', async () => {
      const [first, second] = [await freeAddress(), await freeAddress()];
      const error = await failureOf<ClientError>(
        newClient([first, second], { failFast: true }).set('/k', 'v'),
      );
      expect(error).to.include({ code: 'NODE_UNREACHABLE', definite: true, retry: true });
      expect(error.message).to.equal(
        `no node is reachable: ${first} refused the connection (ECONNREFUSED), ${second} refused the connection (ECONNREFUSED)`,
      );
    });

    it('a request is retried until its deadline, unless failFast is set', async () => {
      const address = await freeAddress();
      const startedAt = now();
      const error = await failureOf<ClientError>(newClient(address).get('/k', { timeout: 300 }));
      expect(error).to.include({ code: 'NODE_UNREACHABLE', definite: true });
      expect(error.message).to.include('ECONNREFUSED');
      expect(now() - startedAt).to.be.within(300, 300 + SWEEP_MS);
    });

    it('with failFast, a client still waits for a node that has no leader yet', async () => {
      const leaderlessServer = await server((request, socket) => {
        const replyNoLeader = () => reply(socket, request.id, rejection('NO_LEADER', true, true));
        void advance(Number(request.timeout) - 250).then(replyNoLeader);
      });
      const client = newClient([await freeAddress(), leaderlessServer.address], { failFast: true });
      expect(await failureOf<ClientError>(client.get('/k', { timeout: 3_000 }))).to.include({
        code: 'NO_LEADER',
      });
    });

    it('with failFast, NOT_INITIALISED fails a request unless another node can serve it', async () => {
      const reject = (request: ReceivedRequest, socket: Socket) =>
        reply(socket, request.id, rejection('NOT_INITIALISED', true, true));
      const leaderlessServer = await server(reject, { hasSessions: true });
      const client = newClient(leaderlessServer.address, { failFast: true });
      const errors = await Promise.all([
        failureOf<ClientError>(client.get('/k')),
        failureOf<ClientError>(client.set('/k', 'v')),
      ]);
      for (const error of errors) expect(error).to.include({ code: 'NOT_INITIALISED', definite: true });
      expect(leaderlessServer.received.map(({ op }) => op)).to.have.members(['get', 'session']);
      const healthy = closeLater(await startNode(0));
      expect(
        (await newClient([leaderlessServer.address, healthy.address], { failFast: true }).get('/k')).mod,
      ).to.equal(0);
    });

    it('with failFast, each request tries the addresses again', async () => {
      const address = await freeAddress();
      const client = newClient(address, { failFast: true });
      for (let n = 0; n < 3; n += 1) {
        expect(await failureOf<ClientError>(client.get('/k'))).to.include({ code: 'NODE_UNREACHABLE' });
      }
      closeLater(await startNode(0, { listen: parseAddress(address) }));
      expect((await client.ping()).pong).to.equal(true);
    });

    it('a request ends at its deadline when the node never responds', async () => {
      const silentServer = await server(() => {});
      const timeout = 100;
      const client = newClient(silentServer.address, { timeout });
      const startedAt = now();
      const [read, write] = await Promise.all([
        failureOf<ClientError>(client.get('/k')),
        failureOf<ClientError>(client.set('/k', 'v')),
      ]);
      expect(read, 'a read that times out changed nothing').to.include({ code: 'TIMEOUT', definite: true });
      expect(write).to.include({ code: 'TIMEOUT', definite: false, retry: true });
      expect(write.message).to.include(`within ${timeout} ms`).and.include('check before you retry');
      expect(now() - startedAt).to.be.within(timeout + GRACE_MS, timeout + GRACE_MS + SWEEP_MS);
      expect(silentServer.received[0]?.timeout, 'the request carries the remaining timeout').to.be.within(
        1,
        timeout,
      );
    });

    it('a request that contains a password has a default timeout of one minute', async () => {
      const node = await server((request, socket) => reply(socket, request.id));
      const client = newClient(node.address);
      const fields = { user: 'ann', password: 'secret' };
      await client.request('set-user', fields);
      await client.request('set-user', fields, { timeout: 2_000 });
      await client.get('/k');
      const [longTimeout = 0, customTimeout, defaultTimeout] = node.received.map(({ timeout }) => timeout);
      expect(longTimeout).to.be.within(59_990, 60_000);
      expect(customTimeout).to.be.within(1_990, 2_000);
      expect(defaultTimeout).to.be.within(4_990, 5_000);
    });

    it('a request that contains a password still detects an unresponsive node within 5 s', async () => {
      const silentServer = await server(() => {}, { greets: false });
      const client = newClient(silentServer.address, { session: false });
      const error = await failureOf<ClientError>(
        client.request('set-user', { user: 'ann', password: 'secret' }),
      );
      expect(error).to.include({ code: 'TIMEOUT', definite: true });
      expect(error.message).to.include('nothing was sent within 5000 ms');
    });

    it('a timeout error includes the caller’s timeout and the last rejection', async () => {
      const node = await server((request, socket, requestNumber) => {
        const timeoutReply = rejection('TIMEOUT', false, true, { timeout: request.timeout });
        reply(socket, request.id, requestNumber < 3 ? rejection('NO_LEADER', true, true) : timeoutReply);
      });
      const client = newClient(node.address);
      const error = await failureOf<ClientError>(client.set('/k', 'v', { timeout: 3_000 }));
      expect(error).to.include({ code: 'TIMEOUT', definite: false });
      expect(error.message).to.equal(
        'set timed out after 3000 ms; it may or may not have been applied: check before you retry; ' +
          `earlier, ${node.address} replied NO_LEADER: NO_LEADER it is`,
      );
    });

    it('after a timeout, a client fails over from an unresponsive node to a responsive one', async () => {
      const silentServer = await server(() => {}, { greets: false });
      const node = closeLater(await startNode(0));
      const client = newClient([silentServer.address, node.address]);
      // Time out before 250 ms, when the client would try the next address anyway.
      expect(await failureOf<ClientError>(client.get('/k', { timeout: 240 }))).to.include({
        code: 'TIMEOUT',
      });
      expect((await client.get('/k')).value).to.equal(null);
      expect(client.address).to.equal(node.address);
    });

    it('a sessionless write is sent only to a node that has answered the initial status request', async () => {
      const silentServer = await server(() => {}, { greets: false });
      const node = closeLater(await startNode(0));
      const client = newClient([silentServer.address, node.address], { session: false });
      expect(await client.set('/k', 'v')).to.include({ rev: 1 });
      expect(silentServer.received.map(({ op }) => op)).to.deep.equal(['status']);
    });

    it('a write that was never sent to an unresponsive node fails with a definite TIMEOUT', async () => {
      const silentServer = await server(() => {}, { greets: false });
      const client = newClient(silentServer.address, { timeout: 500, session: false });
      const error = await failureOf<ClientError>(client.set('/k', 'v'));
      expect(error).to.include({ code: 'TIMEOUT', definite: true });
      expect(error.message).to.equal(
        `${silentServer.address} does not respond: nothing was sent within 500 ms; try again`,
      );
    });

    it('a late reply is never taken for the reply to another request', async () => {
      const slowServer = await server((request, socket, requestNumber) => {
        if (requestNumber === 1) return;
        reply(socket, request.id - 1, { ok: true, rev: 1, value: 'of the first' });
        reply(socket, request.id, { ok: true, rev: 1, value: 'of the second' });
      });
      const client = newClient(slowServer.address);
      const abort = new AbortController();
      const first = client.get('/1', { signal: abort.signal });
      await slowServer.waitForRequests(1);
      abort.abort();
      await failureOf(first);
      expect((await client.get('/2')).value).to.equal('of the second');
    });

    it('a slow node can still answer a request that was also sent to another node', async () => {
      let sendLateReply = () => {};
      const first = await server((request, socket) => {
        sendLateReply = () => reply(socket, request.id);
      });
      const second = await server(() => sendLateReply());
      const client = newClient([first.address, second.address]);
      expect(await client.get('/k')).to.include({ ok: true });
      expect(
        second.received.filter(({ op }) => op === 'get'),
        'another node was tried',
      ).to.have.length(1);
      expect(first.received, 'the reply was to the first attempt').to.have.length(1);
    });

    it('the error for an aborted request reports whether the request may have been executed', async () => {
      const silentServer = await server(() => {});
      const client = newClient(silentServer.address);
      const abortError = await failureOf<ClientError>(
        client.set('/k', 'v', { signal: AbortSignal.abort('enough') }),
      );
      expect(abortError).to.include({ name: 'AbortError', definite: true, cause: 'enough' });
      expect(silentServer.received).to.deep.equal([]);

      const abort = new AbortController();
      const sent = client.set('/k', 'v', { signal: abort.signal });
      await silentServer.waitForRequests(1);
      const unsent = client.set('/k', 'v', { signal: abort.signal });
      abort.abort();
      expect(await failureOf<ClientError>(sent)).to.include({ name: 'AbortError', definite: false });
      expect(await failureOf<ClientError>(unsent)).to.include({ name: 'AbortError', definite: true });
    });

    it('one abort signal can cancel a hundred requests, and completed requests remove their listeners', async () => {
      const node = await server((request, socket) => {
        if (request.op === 'get') reply(socket, request.id);
      });
      const client = newClient(node.address);
      const warnings: Error[] = [];
      const onWarning = (warning: Error) => warnings.push(warning);
      process.on('warning', onWarning);
      const abort = new AbortController();
      const { signal } = abort;
      const writes = Array.from({ length: 100 }, () =>
        failureOf<ClientError>(client.set('/k', 'v', { signal })),
      );
      await Promise.all(Array.from({ length: 100 }, () => client.get('/k', { signal })));
      expect(getEventListeners(signal, 'abort')).to.have.length(1);
      abort.abort();
      for (const error of await Promise.all(writes)) expect(error.name).to.equal('AbortError');
      const after = new AbortController();
      await client.get('/k', { signal: after.signal });
      expect(getEventListeners(after.signal, 'abort')).to.have.length(0);
      process.off('warning', onWarning);
      expect(warnings).to.deep.equal([]);
    });

    describe('retries of the client', () => {
      long.it('a write that was never sent is retried after the connection is lost', async () => {
        const droppingServer = await server((_, socket) => socket.destroy());
        const healthyServer = await server((request, socket) =>
          reply(socket, request.id, { ok: true, rev: 1, mod: 1 }),
        );
        const client = newClient([droppingServer.address, healthyServer.address]);
        const value = 'x'.repeat(100_000);
        const names = Array.from({ length: 100 }, (_, n) => `/k/${n}`);
        const lost: string[] = [];
        await Promise.all(
          names.map(name =>
            client.set(name, value).catch((error: ClientError) => {
              expect(error).to.include({ code: 'LEADER_LOST', definite: false });
              lost.push(name);
            }),
          ),
        );
        const resentKeys = healthyServer.received.filter(({ op }) => op === 'set').map(({ key }) => key);
        expect(lost).to.not.deep.equal([]);
        expect(resentKeys).to.not.deep.equal([]);
        expect([...lost, ...resentKeys].sort(), 'each once, here or there').to.deep.equal(names.sort());
      });

      it('a read is retried when its connection is lost', async () => {
        const node = await server((request, socket, requestNumber) => {
          if (requestNumber === 1) socket.destroy();
          else reply(socket, request.id);
        });
        expect((await newClient(node.address).get('/k')).value).to.equal('v');
        expect(node.received).to.have.length(2);
      });

      it('a write that was sent is not retried when its connection is lost', async () => {
        const node = await server((_, socket) => socket.destroy());
        const error = await failureOf<ClientError>(newClient(node.address).set('/k', 'v'));
        expect(error).to.include({ code: 'LEADER_LOST', definite: false, retry: true });
        expect(error.message).to.include(node.address).and.include('may or may not have been applied');
        expect(node.received, 'sent once').to.have.length(1);
      });

      for (const [code, definite, retry, expectedAttempts] of [
        ['BUSY', true, true, 3],
        ['NO_LEADER', true, true, 3],
        ['CONFLICT', true, false, 1],
        ['TIMEOUT', false, true, 1],
        ['LEADER_LOST', false, true, 1],
        ['INTERNAL', false, false, 1],
      ] as const) {
        it(`a write rejected with ${code} is sent ${expectedAttempts === 1 ? 'once' : 'again'}`, async () => {
          const node = await server((request, socket, requestNumber) => {
            reply(socket, request.id, requestNumber < 3 ? rejection(code, definite, retry) : undefined);
          });
          const outcome = newClient(node.address).set('/k', 'v');
          if (expectedAttempts === 1) {
            expect(await failureOf<ClientError>(outcome)).to.include({ code, definite, retry });
          } else {
            expect((await outcome).ok).to.equal(true);
          }
          expect(node.received).to.have.length(expectedAttempts);
          expect(new Set(node.received.map(({ id }) => id)), 'an id for each attempt').to.have.property(
            'size',
            expectedAttempts,
          );
        });
      }

      it('a read is retried after a rejection with an unknown outcome, since it changes nothing', async () => {
        const node = await server((request, socket, requestNumber) => {
          reply(socket, request.id, requestNumber === 1 ? rejection('LEADER_LOST', false, true) : undefined);
        });
        expect((await newClient(node.address).get('/k')).value).to.equal('v');
      });

      it('an administrative request such as transfer-leader is not retried when its connection is lost', async () => {
        const node = await server((_, socket) => socket.destroy());
        const error = await failureOf<ClientError>(newClient(node.address).request('transfer-leader'));
        expect(error).to.include({ code: 'LEADER_LOST', definite: false });
        expect(node.received).to.have.length(1);
      });

      it('an unknown operation is treated as a write, and not retried when its connection is lost', async () => {
        const node = await server((_, socket) => socket.destroy());
        const error = await failureOf<ClientError>(newClient(node.address).request('future-op'));
        expect(error).to.include({ code: 'LEADER_LOST', definite: false });
        expect(node.received).to.have.length(1);
      });

      it('a request that is retried until its deadline fails with the last rejection', async () => {
        const node = await server((request, socket) =>
          reply(socket, request.id, rejection('BUSY', true, true)),
        );
        const timeout = 300;
        const error = await failureOf<ClientError>(newClient(node.address).set('/k', 'v', { timeout }));
        expect(error).to.include({ code: 'BUSY', definite: true });
        expect(node.received.length).to.be.within(2, 100);
      });
    });

    it('a client follows NOT_LEADER to the leader, even to one that is not in its list', async () => {
      const leader = await server((request, socket) => reply(socket, request.id));
      const follower = await server((request, socket) => {
        const redirect = { leader: { id: 'n2', address: leader.address } };
        reply(socket, request.id, rejection('NOT_LEADER', true, true, redirect));
      });
      const client = newClient(follower.address, { session: false });
      const found = await Promise.all([client.set('/k', 'v'), client.set('/k', 'v'), client.get('/k')]);
      expect(found.every(({ ok }) => ok)).to.equal(true);
      expect(client.address).to.equal(leader.address);
      expect(follower.received).to.have.length(3);
      expect(leader.received).to.have.length(3);
      await client.set('/k', 'v');
      expect(leader.received).to.have.length(4);
    });

    it('a client tries another node when one has no leader', async () => {
      const leaderlessServer = await server((request, socket) =>
        reply(socket, request.id, rejection('NO_LEADER', true, true)),
      );
      const node = closeLater(await startNode(0));
      const client = newClient([leaderlessServer.address, node.address]);
      await client.set('/k', 'v');
      expect(client.address).to.equal(node.address);
    });

    it('a client tries another node when one has reached its connection limit', async () => {
      const node = closeLater(await startNode(0, { maxConnections: 1 }));
      await closeLater(await LineClient.connect(node.address)).request('ping');
      const other = closeLater(await startNode(0));
      const client = newClient([node.address, other.address]);
      await client.set('/k', 'v');
      expect(client.address).to.equal(other.address);
    });

    it('a client that has moved to another node still gets pending replies from the previous one', async () => {
      const other = await server((request, socket) => reply(socket, request.id));
      const heldReplies: (() => void)[] = [];
      const closingServer = await server((request, socket, requestNumber) => {
        if (requestNumber === 1)
          heldReplies.push(() => reply(socket, request.id, { ok: true, rev: 9, mod: 9 }));
        else reply(socket, request.id, rejection('SHUTTING_DOWN', true, true));
      });
      const client = newClient([closingServer.address, other.address]);
      const slowWrite = client.set('/slow', '1');
      await client.set('/moved', '2');
      expect(client.address).to.equal(other.address);
      for (const sendReply of heldReplies) sendReply();
      expect((await slowWrite).mod).to.equal(9);
    });

    for (const [description, line, message] of [
      ['HTTP', 'HTTP/1.1 400 Bad Request', 'does not speak this protocol'],
      ['a number', '42', 'does not speak this protocol'],
      ['a reply without ok', '{"id":1}', 'without "ok"'],
      ['an error without an id', '{"id":null,"ok":false,"error":{"code":"BAD_JSON","message":"eh"}}', 'eh'],
    ] as const) {
      it(`a client disconnects from a server that replies with ${description}`, async () => {
        const foreignServer = await server((_, socket) => socket.write(`${line}\n{"id":1,"ok":true}\n`));
        const client = newClient(foreignServer.address, { failFast: true });
        const read = await failureOf<ClientError>(client.get('/k'));
        expect(read).to.include({ code: 'NODE_UNREACHABLE', definite: true });
        expect(read.message).to.include(foreignServer.address).and.include(message);
        const write = await failureOf<ClientError>(client.set('/k', 'v'));
        expect(write.definite).to.equal(false);
      });
    }

    it('pushes and replies without a matching request are ignored', async () => {
      const pushingServer = await server((request, socket) => {
        socket.write('{"watch":1,"rev":3,"progress":true}\n\n{"id":99999,"ok":true,"rev":0}\n');
        reply(socket, request.id);
      });
      expect((await newClient(pushingServer.address).get('/k')).value).to.equal('v');
    });

    it('a reply line that exceeds the size limit fails the request', async () => {
      const endlessLineServer = await server((_, socket) => socket.write('x'.repeat(9_000_000)));
      const error = await failureOf<ClientError>(
        newClient(endlessLineServer.address, { failFast: true }).get('/k'),
      );
      expect(error.message).to.include('sent a line of more than');
    });

    long.it(
      'a client bounds its send buffer for a node that does not read, and further requests time out',
      async () => {
        const pingOnlyServer = await server((request, socket) => {
          if (request.op === 'ping') reply(socket, request.id);
          else socket.pause();
        });
        const client = newClient(pingOnlyServer.address, { session: false });
        await client.ping();
        const value = 'x'.repeat(100_000);
        const setAll = (count: number, timeout: number) =>
          Array.from({ length: count }, () => failureOf<ClientError>(client.set('/k', value, { timeout })));
        const first = setAll(200, 60_000);
        for (const error of await Promise.all(setAll(20, 500))) {
          expect(error).to.include({ code: 'TIMEOUT', definite: true });
          expect(error.message).to.include('is not reading requests');
        }
        await client.close();
        const sent = (await Promise.all(first)).filter(({ definite }) => !definite).length;
        // Writes that fit the two kernel buffers and the client's bounded buffer may have been applied. The rest were
        // never sent.
        expect(sent).to.be.within(1, 150);
      },
    );

    long.it('a client resumes sending when a node resumes reading', async () => {
      const slowServer = await server(null);
      const client = newClient(slowServer.address, { session: false });
      const value = 'x'.repeat(100_000);
      const results = Promise.all(Array.from({ length: 100 }, () => client.set('/k', value)));
      await eventually('the client has connected', () => slowServer.sockets.size > 0);
      let lines = 0;
      for (const socket of slowServer.sockets) {
        socket.on('data', (chunk: Buffer) => {
          for (const byte of chunk) {
            if (byte !== 0x0a) continue;
            // The first line is the client's own greeting.
            reply(socket, lines === 0 ? -1 : lines);
            lines += 1;
          }
        });
        socket.resume();
      }
      expect(await results).to.have.length(100);
    });

    describe('closing a client', () => {
      it('closing a client rejects its pending requests, and each error reports whether the outcome is definite', async () => {
        const silentServer = await server(() => {});
        const client = newClient(silentServer.address);
        const [write, read] = [client.set('/k', 'v'), client.get('/k')].map(promise =>
          failureOf<ClientError>(promise),
        );
        await silentServer.waitForRequests(2);
        const unsent = failureOf<ClientError>(client.set('/k', 'v'));
        await client.close();
        expect(await write).to.include({ code: 'LEADER_LOST', definite: false });
        expect(await read).to.include({ code: 'SHUTTING_DOWN', definite: true, retry: false });
        expect(await unsent).to.include({ code: 'SHUTTING_DOWN', definite: true });
        expect(await failureOf<ClientError>(client.get('/k'))).to.include({ code: 'SHUTTING_DOWN' });
        await client.close();
      });
    });
  }),
);

describe('a client in a real process', () => {
  const closeLater = closeAfterEach();

  long.it('a closed client does not keep the process alive', async () => {
    const node = closeLater(await startNode(0));
    const library = new URL('../../client/client.ts', import.meta.url).href;
    const program = `
        import { connect } from ${JSON.stringify(library)};
        const client = connect(${JSON.stringify(node.address)}, { timeout: 50_000 });
        await client.set('/k', 'v');
        await client.close();
        console.log(process.getActiveResourcesInfo().filter(name => /TCP|Time/.test(name)).join());`;
    const child = spawn(process.execPath, ['--input-type=module', '-e', program], {
      stdio: ['ignore', 'pipe', 'inherit'],
      timeout: 50_000,
    });
    let output = '';
    child.stdout.on('data', chunk => (output += chunk));
    const [status, signal] = await once(child, 'close');
    expect({ status, signal, output }).to.deep.equal({ status: 0, signal: null, output: '\n' });
  });
});
