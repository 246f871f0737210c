import { expect } from 'chai';
import { type Client, type ClientError, connect } from '../../../client/client.ts';
import { freeAddress } from '../../../tools/shared/free-ports.ts';
import { long } from '../../shared/long.ts';
import {
  failureOf,
  rejection,
  reply,
  type ScriptedServer,
  startScriptedServer,
} from '../../shared/scripted-server.ts';
import { advance, simulated } from '../../shared/simulated.ts';
import { closeAfterEach } from '../closing.ts';

describe(
  'the session of a client',
  simulated(() => {
    const closeLater = closeAfterEach();

    const newClient = (...args: Parameters<typeof connect>): Client => closeLater(connect(...args));
    const WRITE_REPLY = { ok: true, rev: 1, mod: 1 };

    /** A server that opens the sessions 1, 2, … itself. `handler` gets all other requests, numbered from 1. */
    async function server(
      handler: (...args: [...Parameters<NonNullable<Parameters<typeof startScriptedServer>[0]>>]) => void,
    ): Promise<ScriptedServer> {
      let sessions = 0;
      let others = 0;
      return closeLater(
        await startScriptedServer(
          (request, socket) => {
            if (request.op === 'session') {
              sessions += 1;
              reply(socket, request.id, { ok: true, rev: 0, session: sessions, ttl: request.ttl ?? 3_600 });
            } else {
              others += 1;
              handler(request, socket, others);
            }
          },
          { hasSessions: true },
        ),
      );
    }

    const sessionAndSeqPairs = ({ received }: ScriptedServer) =>
      received.flatMap(({ op, session, seq }) => (op === 'session' ? [] : [[session, seq]]));

    it('the first write opens a session, and every write has a sequence number in it', async () => {
      const node = await server((request, socket) =>
        reply(socket, request.id, { ...WRITE_REPLY, value: null }),
      );
      const client = newClient(node.address);
      await client.get('/k');
      expect(node.received.map(({ op }) => op)).to.deep.equal(['get']);
      await Promise.all([
        client.set('/a', '1'),
        client.set('/b', '2'),
        client.remove('/c'),
        client.get('/k'),
      ]);
      expect(node.received.filter(({ op }) => op === 'session')).to.have.length(1);
      const writes = node.received.filter(({ op }) => op === 'set' || op === 'remove');
      expect(writes.map(({ session, seq }) => [session, seq])).to.deep.equal([
        [1, 1],
        [1, 2],
        [1, 3],
      ]);
      for (const { op, session } of node.received) if (op === 'get') expect(session).to.equal(undefined);
    });

    it('session: false sends writes without a session, and ttl sets how long a session lasts', async () => {
      const node = await server((request, socket) => reply(socket, request.id, WRITE_REPLY));
      await newClient(node.address, { session: false }).set('/k', 'v');
      expect(node.received.map(({ op }) => op)).to.deep.equal(['set']);
      await newClient(node.address, { session: { ttl: 60 } }).set('/k', 'v');
      expect(node.received[1]).to.include({ op: 'session', ttl: 60 });
    });

    it('a session and sequence number given by the caller are sent unchanged', async () => {
      const node = await server((request, socket) => reply(socket, request.id, WRITE_REPLY));
      await newClient(node.address).request('set', { key: '/k', value: 'v', session: 9, seq: 4 });
      expect(node.received.map(({ op, session, seq }) => [op, session, seq])).to.deep.equal([['set', 9, 4]]);
    });

    it('a write whose connection is lost is retried with the same sequence number', async () => {
      const node = await server((request, socket, requestNumber) => {
        if (requestNumber === 1) socket.destroy();
        else reply(socket, request.id, WRITE_REPLY);
      });
      expect((await newClient(node.address).set('/k', 'v')).mod).to.equal(1);
      expect(sessionAndSeqPairs(node)).to.deep.equal([
        [1, 1],
        [1, 1],
      ]);
    });

    it('a write with an unknown outcome is retried with the same sequence number', async () => {
      const node = await server((request, socket, requestNumber) =>
        reply(socket, request.id, requestNumber === 1 ? rejection('LEADER_LOST', false, true) : WRITE_REPLY),
      );
      await newClient(node.address).set('/k', 'v');
      expect(sessionAndSeqPairs(node)).to.deep.equal([
        [1, 1],
        [1, 1],
      ]);
    });

    it('a write moves to another node if the first one has lost the leadership', async () => {
      const deposed = await server((request, socket) =>
        reply(socket, request.id, rejection('LEADER_LOST', false, true, { leader: null })),
      );
      const other = await server((request, socket) => reply(socket, request.id, WRITE_REPLY));
      await newClient([deposed.address, other.address], { shuffle: false }).set('/k', 'v');
      expect(sessionAndSeqPairs(deposed)).to.deep.equal([[1, 1]]);
      expect(sessionAndSeqPairs(other)).to.deep.equal([[1, 1]]);
    });

    it('a write moves to another node if the first one does not respond', async () => {
      const other = await server((request, socket) => reply(socket, request.id, WRITE_REPLY));
      const silentServer = await server(() => {});
      const stallingServer = await server((request, socket) => {
        if (request.op === 'get') reply(socket, request.id);
      });
      const writes = [silentServer, stallingServer].map(async node => {
        const client = newClient([node.address, other.address], { shuffle: false });
        const change = client.set('/k', node.address);
        await node.waitForRequests(2);
        if (node === stallingServer) await client.get('/k');
        await change;
      });
      await Promise.all(writes);
      for (const node of [silentServer, stallingServer]) {
        const [seq] = node.received.flatMap(({ op, session, seq }) => (op === 'set' ? [[session, seq]] : []));
        expect(seq).to.deep.equal([1, 1]);
        const resent = other.received.filter(({ op, value }) => op === 'set' && value === node.address);
        expect(resent.map(({ session, seq }) => [session, seq])).to.deep.equal([[1, 1]]);
      }
    });

    it('a write that times out after an unanswered attempt has an unknown outcome', async () => {
      const timeout = 300;
      const node = await server((_, socket) => socket.destroy());
      const error = await failureOf<ClientError>(newClient(node.address).set('/k', 'v', { timeout }));
      expect(error).to.include({ definite: false });
      expect(error.message).to.include('may or may not have been applied');

      const busyServer = await server((request, socket, requestNumber) => {
        if (requestNumber === 1) socket.destroy();
        else reply(socket, request.id, rejection('BUSY', true, true));
      });
      const rejected = await failureOf<ClientError>(
        newClient(busyServer.address).set('/k', 'v', { timeout }),
      );
      expect(rejected, 'the rejection covers only the last attempt').to.include({
        code: 'BUSY',
        definite: false,
      });

      const conflict = await server((request, socket, requestNumber) => {
        if (requestNumber === 1) socket.destroy();
        else reply(socket, request.id, rejection('CONFLICT', true, false));
      });
      const settled = await failureOf<ClientError>(newClient(conflict.address).set('/k', 'v'));
      expect(settled, 'a conflict is the result itself').to.include({ code: 'CONFLICT', definite: true });
    });

    it('a write that is rejected because its session expired is retried in a new session', async () => {
      const node = await server((request, socket) =>
        reply(
          socket,
          request.id,
          request.session === 1 ? rejection('SESSION_EXPIRED', true, false) : WRITE_REPLY,
        ),
      );
      const client = newClient(node.address);
      await Promise.all([client.set('/a', '1'), client.set('/b', '2')]);
      expect(sessionAndSeqPairs(node).sort()).to.deep.equal([
        [1, 1],
        [1, 2],
        [2, 1],
        [2, 2],
      ]);
      expect(node.received.filter(({ op }) => op === 'session')).to.have.length(2);
    });

    it('a write that may have been applied in an expired session is not retried', async () => {
      const node = await server((request, socket, requestNumber) => {
        if (requestNumber === 1) socket.destroy();
        else if (request.session === 1) reply(socket, request.id, rejection('SESSION_EXPIRED', true, false));
        else reply(socket, request.id, WRITE_REPLY);
      });
      const client = newClient(node.address);
      const error = await failureOf<ClientError>(client.set('/k', 'v'));
      expect(error).to.include({ code: 'SESSION_EXPIRED', definite: false });
      expect(error.message).to.include('may or may not have been applied');
      expect(sessionAndSeqPairs(node)).to.deep.equal([
        [1, 1],
        [1, 1],
      ]);
      await client.set('/k', 'again');
      expect(sessionAndSeqPairs(node).at(-1)).to.deep.equal([2, 1]);
    });

    it('after a reconnect, a client verifies the cluster identity before it sends any request', async () => {
      const received: string[] = [];
      let connections = 0;
      const origins = new WeakMap<object, string>();
      const node = closeLater(
        await startScriptedServer(
          (request, socket) => {
            if (!origins.has(socket)) {
              connections += 1;
              origins.set(socket, connections < 3 ? 'one' : 'two');
            }
            received.push(`${connections} ${request.op}`);
            const status = { ok: true, rev: 1, cluster: 'c', origin: origins.get(socket), stage: 8 };
            if (request.op === 'status' && connections === 1) reply(socket, request.id, status);
            else if (request.op === 'status') void advance(20).then(() => reply(socket, request.id, status));
            else if (request.op === 'session')
              reply(socket, request.id, { ok: true, rev: 0, session: 1, ttl: 60 });
            else if (request.value === 'last') socket.destroy();
            else reply(socket, request.id, WRITE_REPLY);
          },
          { hasSessions: true, greets: false },
        ),
      );
      const client = newClient(node.address);
      await client.set('/a', 'first');
      const error = failureOf<ClientError>(client.set('/a', 'last'));
      // The write loses its connection twice. The client reconnects to the same cluster first, then to a different one.
      expect(await error).to.include({ code: 'CLUSTER_MISMATCH', definite: false });
      expect(received).to.deep.equal([
        '1 status',
        '1 session',
        '1 set',
        '1 set',
        '2 status',
        '2 set',
        '3 status',
      ]);
      await client.set('/a', 'anew');
      expect(received.slice(7)).to.deep.equal(['3 session', '3 set']);
    });

    long.it(
      'a client keeps at most 1,024 sequence numbers in flight, counted from the oldest unanswered write',
      async () => {
        let sendFirstReply: (() => void) | undefined;
        const node = await server((request, socket) => {
          const sendReply = () => reply(socket, request.id, WRITE_REPLY);
          if (request.seq === 1) sendFirstReply = sendReply;
          else sendReply();
        });
        const client = newClient(node.address);
        const writes = Array.from({ length: 1_500 }, (_, n) => client.set(`/k/${n}`, ''));
        await Promise.all(writes.slice(1, 1_024));
        await client.get('/k');
        expect(Math.max(...sessionAndSeqPairs(node).map(([, seq]) => Number(seq ?? 0)))).to.equal(1_024);
        sendFirstReply?.();
        await Promise.all(writes);
        expect(sessionAndSeqPairs(node)).to.have.length(1_501);
      },
    );

    it('a client acknowledges only contiguous sequence numbers when replies arrive out of order', async () => {
      const delayedReplies: (() => void)[] = [];
      const node = await server((request, socket) => {
        const sendReply = () => reply(socket, request.id, WRITE_REPLY);
        if (request.seq === 20) delayedReplies.push(sendReply);
        else sendReply();
      });
      const client = newClient(node.address);
      const lastAcknowledged = () => Math.max(...node.received.map(({ answered }) => Number(answered ?? 0)));
      for (let seq = 1; seq < 20; seq += 1) await client.set('/k', `${seq}`);
      expect(lastAcknowledged()).to.be.within(10, 18);
      const pending = client.set('/k', 'late');
      for (let seq = 21; seq < 60; seq += 1) await client.set('/k', `${seq}`);
      expect(lastAcknowledged(), 'below the unanswered sequence number').to.be.within(10, 19);
      delayedReplies[0]?.();
      await pending;
      for (let seq = 60; seq < 70; seq += 1) await client.set('/k', `${seq}`);
      expect(lastAcknowledged()).to.be.within(59, 68);
      for (const { answered, seq } of node.received)
        expect(Number(answered ?? 0)).to.be.lessThan(Number(seq ?? 1));
    });

    it('a client falls back to sessionless writes if the node does not support sessions', async () => {
      const old = closeLater(
        await startScriptedServer((request, socket) => reply(socket, request.id, WRITE_REPLY)),
      );
      const client = newClient(old.address);
      await Promise.all([client.set('/a', '1'), client.set('/b', '2')]);
      expect(old.received.map(({ op, seq }) => [op, seq])).to.deep.equal([
        ['set', undefined],
        ['set', undefined],
      ]);
    });

    it('writes are sent without a session while the cluster is at its session limit', async () => {
      const node = closeLater(
        await startScriptedServer(
          (request, socket, requestNumber) => {
            if (request.op === 'session') {
              reply(socket, request.id, rejection('BUSY', true, true, { limit: 100_000 }));
            } else if (requestNumber < 4) reply(socket, request.id, WRITE_REPLY);
            else socket.destroy();
          },
          { hasSessions: true },
        ),
      );
      const client = newClient(node.address);
      await Promise.all([client.set('/a', '1'), client.set('/b', '2')]);
      const lost = await failureOf<ClientError>(client.set('/c', '3'));
      expect(lost, 'not repeated').to.include({ code: 'LEADER_LOST', definite: false });
      expect(node.received.map(({ op, session, seq }) => [op, session, seq])).to.deep.equal([
        ['session', undefined, undefined],
        ['set', undefined, undefined],
        ['set', undefined, undefined],
        ['set', undefined, undefined],
      ]);
    });

    it('if no session can be opened, a write fails with the node’s error and a definite outcome', async () => {
      const node = closeLater(
        await startScriptedServer(
          (request, socket) => reply(socket, request.id, rejection('NO_LEADER', true, true)),
          {
            hasSessions: true,
          },
        ),
      );
      const timeout = 300;
      const error = await failureOf<ClientError>(newClient(node.address).set('/k', 'v', { timeout }));
      expect(error).to.include({ code: 'NO_LEADER', definite: true, op: 'set' });

      const silentServer = closeLater(await startScriptedServer(() => {}, { hasSessions: true }));
      const overdue = await failureOf<ClientError>(
        newClient(silentServer.address).set('/k', 'v', { timeout }),
      );
      expect(overdue).to.include({ code: 'TIMEOUT', definite: true, op: 'set' });

      const [first, second] = [await freeAddress(), await freeAddress()];
      const unreachable = newClient([first, second], { failFast: true });
      expect(await failureOf<ClientError>(unreachable.set('/k', 'v'))).to.include({
        code: 'NODE_UNREACHABLE',
        definite: true,
        op: 'set',
      });
    });

    it('a write that waits for a session ends when it is aborted or the client is closed', async () => {
      const silentServer = closeLater(await startScriptedServer(() => {}, { hasSessions: true }));
      const client = newClient(silentServer.address);
      const abort = new AbortController();
      const abortError = failureOf<ClientError>(client.set('/k', 'v', { signal: abort.signal }));
      const abandoned = failureOf<ClientError>(client.set('/k', 'v'));
      await silentServer.waitForRequests(1);
      abort.abort();
      expect(await abortError).to.include({ name: 'AbortError', definite: true });
      await client.close();
      expect(await abandoned).to.include({ code: 'SHUTTING_DOWN', definite: true });
    });
  }),
);
