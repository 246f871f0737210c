import { expect } from 'chai';
import type { ServerOptions } from '../../../../server/net/frontend.ts';
import type { ClientOrigin } from '../../../../server/ports/requests.ts';
import { Notification } from '../../../../server/ports/requests.ts';
import { LineClient } from '../../../../tools/shared/line-client.ts';
import { eventually } from '../../../shared/cluster.ts';
import { ledgerWith } from '../../../shared/ledger.ts';
import { long, slow } from '../../../shared/long.ts';
import { ManualService } from '../../../shared/manual-service.ts';
import { advance, simulated } from '../../../shared/simulated.ts';

const KIBIBYTE = 1_024;
const IDLE_TIMEOUT_MS = 30_000;

describe(
  'a client connection whose handler replies late',
  simulated(() => {
    let service: ManualService;
    let address: string;
    const clients: LineClient[] = [];

    async function start(options: Partial<ServerOptions> = {}, stage = 0): Promise<LineClient> {
      service = new ManualService(options, stage);
      address = await service.listen();
      return connect();
    }

    async function connect(): Promise<LineClient> {
      const client = await LineClient.connect(address);
      clients.push(client);
      return client;
    }

    const pendingRequests = () =>
      service.pending.map(({ request }) => (request.op === 'set' ? request.value : request.op));
    const waitForPending = (count: number) =>
      eventually(`${count} requests are pending`, () => service.pending.length === count);
    const set = (value: string | number, extraFields: object = {}) => ({
      op: 'set',
      key: '/k',
      value: String(value),
      ...extraFields,
    });
    const get = { op: 'get', key: '/k' };

    afterEach(async () => {
      await Promise.all(clients.splice(0).map(client => client.close()));
      await service.server.close();
    });

    describe('while another client has a transaction with very many parts pending', () => {
      const txnOf = (count: number) => ({
        op: 'txn',
        id: 1,
        then: Array(count).fill({ op: 'remove', key: '/k', if: Array(50).fill({ mod: 0 }) }),
      });

      beforeEach(async () => {
        (await start({ ledger: ledgerWith({ requests: 1_024 * KIBIBYTE }) }, 8)).send(txnOf(100));
        await waitForPending(1);
      });

      it('a large transaction and the lines behind it wait for its reply', async () => {
        (await connect()).send(txnOf(10), { ...get, id: 2 });
        await advance(100);
        expect(pendingRequests()).to.eql(['txn']);
        service.pending.shift()?.responder.reply({ ok: true, rev: 1 });
        await advance(100);
        expect(pendingRequests()).to.eql(['txn', 'get']);
      });

      it('a small transaction and a renewal do not wait', async () => {
        (await connect()).send(txnOf(1), { op: 'renew', id: 2, leases: [1, 2] });
        await advance(100);
        expect(pendingRequests()).to.eql(['txn', 'txn', 'renew']);
      });

      it('a value that looks like a list of operations does not wait', async () => {
        (await connect()).send(set(JSON.stringify(txnOf(10))));
        await waitForPending(2);
      });

      it('a waiting transaction is rejected when the node shuts down', async () => {
        const client = await connect();
        client.send(txnOf(10));
        await advance(100);
        const closed = service.server.close();
        expect((await client.readReply()).error).to.include({ code: 'SHUTTING_DOWN' });
        service.reply(0);
        await closed;
      });

      it('a waiting transaction is dropped with its connection', async () => {
        const client = await connect();
        client.send(txnOf(10));
        await advance(100);
        client.socket.resetAndDestroy();
        await advance(100);
        service.pending.shift()?.responder.reply({ ok: true, rev: 1 });
        await advance(100);
        expect(pendingRequests()).to.eql([]);
      });
    });

    it('pipelined writes without an id run concurrently, and their replies keep the request order', async () => {
      const client = await start();
      client.send(set('a'), set('b'), set('c'));
      await waitForPending(3);
      service.reply(2);
      service.reply(0);
      expect((await client.readReply()).rev).to.equal(0);
      service.reply(1);
      expect((await client.readReplies(2)).map(reply => reply.rev)).to.deep.equal([1, 2]);
    });

    it('a dropped connection frees its receive budget, regardless of when its requests complete', async () => {
      const client = await start();
      client.send(set('a'), set('b'));
      await waitForPending(2);
      const { server } = service;
      expect(server.ledger.accounts.requests.bytes).to.be.above(0);
      server.clients[0]?.flow.disconnect('stalled');
      service.reply(0);
      await eventually('the connection is closed', () => server.connections === 0);
      expect(server.ledger.accounts.requests.bytes).to.equal(0);
      service.reply(1);
      expect(server.ledger.accounts.requests.bytes).to.equal(0);
    });

    it('requests are counted as V8 stores them, and unread replies as they are sent', async () => {
      const client = await start();
      const { requests, replies } = service.server.ledger.accounts;
      client.socket.pause();
      client.send(set(`€${'x'.repeat(10_000)}`));
      await waitForPending(1);
      expect(requests.bytes).to.be.within(20_000, 23_000);
      service.pending[0]?.responder.reply({ ok: true, rev: 0, value: '€'.repeat(1_000_000) });
      await advance(100);
      expect([requests.bytes, Math.round(replies.bytes / 1_000)]).to.deep.equal([0, 3_000]);
      client.reset();
      await eventually('the reply is released', () => replies.bytes === 0);
    });

    it('while the node has no memory for more calls, a connection runs one request at a time', async () => {
      const client = await start({ ledger: ledgerWith({ calls: 5_000 }) });
      const request = (id: number) => set(id, { id });
      client.send(...Array.from({ length: 10 }, (_, id) => request(id)));
      await waitForPending(10);
      const other = await connect();
      other.send(request(10));
      await advance(100);
      other.send(request(11), request(12));
      await advance(100);
      expect(service.pending.length).to.be.below(13);
      for (let index = 0; index < 13; index += 1) {
        await eventually('the request reaches the service', () => service.pending.length > index);
        service.reply(index);
      }
      expect((await other.readReplies(3)).every(({ ok }) => ok)).to.equal(true);
    });

    it('once a connection is destroyed, its remaining buffered lines are not executed', async () => {
      const client = await start();
      const received: string[] = [];
      service.server.peers = {
        accept: (_hello, connection) => {
          const receiveLine = (text: string) => {
            received.push(text);
            if (text === 'bad') connection.destroy();
          };
          const session = { receiveLine, receive: () => {}, onClosed: () => received.push('(closed)') };
          return { outcome: { ok: true, rev: 0 }, session };
        },
      };
      client.send({ op: 'peer', from: 'n2' }, 'good', 'bad', 'never');
      await eventually('the connection is closed', () => received.includes('(closed)'));
      expect(received).to.deep.equal(['good', 'bad', '(closed)']);
    });

    it('a read without an id waits for earlier writes, and a write waits for earlier reads', async () => {
      const client = await start();
      client.send(set('a'), set('b'), get, get, set('c'), get);
      await waitForPending(2);
      service.reply(0);
      await client.readReply();
      expect(pendingRequests()).to.deep.equal(['a', 'b']);
      service.reply(1);
      await waitForPending(4);
      expect(pendingRequests()).to.deep.equal(['a', 'b', 'get', 'get']);
      service.reply(3);
      service.reply(2);
      await waitForPending(5);
      service.reply(4);
      await waitForPending(6);
      service.reply(5);
      expect((await client.readReplies(5)).map(reply => reply.rev)).to.deep.equal([1, 2, 3, 4, 5]);
    });

    it('requests with an id get replies as they complete, and requests without an id in request order', async () => {
      const client = await start();
      client.send(set('a'), 'no json', { ...get, id: 'x' }, { op: 'nope', id: 'y' });
      await waitForPending(2);
      expect((await client.readReply()).id).to.equal('y');
      service.reply(1);
      expect((await client.readReply()).id).to.equal('x');
      service.reply(0);
      expect((await client.readReply()).ok).to.equal(true);
      expect((await client.readReply()).error?.code).to.equal('BAD_JSON');
    });

    long.it('a large server push respects backpressure, and later replies keep their order', async () => {
      const client = await start();
      client.send(get, set('a'));
      await waitForPending(1);
      const reader = (service.pending[0]?.responder.origin as ClientOrigin | undefined)?.client;
      const part = 'x'.repeat(65_536);
      const parts = ['"text":"', ...new Array<string>(320).fill(part), '"'];
      let hasDrained = false;
      const listener = { onDrain: () => (hasDrained = true), onClose: () => {}, onShutDown: () => {} };
      reader?.setListener(listener);
      client.socket.pause();
      reader?.push([new Notification({}, parts)], 1);
      service.reply(0);
      expect(reader?.isFull).to.equal(true);
      await waitForPending(2);
      service.reply(1);
      expect(hasDrained).to.equal(false);
      client.socket.resume();
      const push = await client.readReply();
      expect([push.watch, push.text.length]).to.deep.equal([1, 320 * part.length]);
      expect((await client.readReplies(2)).map(reply => reply.rev)).to.deep.equal([0, 1]);
      await eventually('the connection has drained', () => hasDrained);
      expect(reader?.isFull).to.equal(false);
    });

    long.it(
      'a client that does not read a large server push is disconnected after the idle timeout',
      async () => {
        const client = await start();
        client.send({ ...get, timeout: 600_000 });
        await waitForPending(1);
        client.socket.pause();
        const reader = (service.pending[0]?.responder.origin as ClientOrigin | undefined)?.client;
        reader?.push([new Notification({}, new Array<string>(320).fill('x'.repeat(65_536)))], 1);
        await advance(IDLE_TIMEOUT_MS - 100);
        expect(reader?.isClosed).to.equal(false);
        await advance(500);
        expect(reader?.isClosed).to.equal(true);
      },
    );

    it('a second reply to the same request is ignored', async () => {
      const client = await start();
      client.send(set('a', { id: 1 }));
      await waitForPending(1);
      service.reply(0);
      service.reply(0);
      expect((await client.readReply()).id).to.equal(1);
      client.send({ op: 'nope', id: 2 });
      expect((await client.readReply()).id).to.equal(2);
    });

    it('a timeout is an indefinite error for a write, and a definite error for a read', async () => {
      const client = await start();
      client.send(set('a', { id: 'c', timeout: 100 }), { ...get, id: 'r', timeout: 100 });
      const replies = await client.readReplies(2);
      const [change, read] = ['c', 'r'].map(id => replies.find(reply => reply.id === id));
      expect(change?.error).to.include({ code: 'TIMEOUT', definite: false, retry: true });
      expect(read?.error).to.include({ code: 'TIMEOUT', definite: true, retry: true });
      service.reply(0);
      expect((await client.request({ op: 'nope', id: 'next' })).id).to.equal('next');
    });

    it('a request that times out in the queue is never executed', async () => {
      const client = await start();
      client.send({ ...get, timeout: 100 }, set('late', { timeout: 100 }), set('in time'));
      const [, change] = await client.readReplies(2);
      expect(change?.error).to.include({ code: 'TIMEOUT', definite: true });
      await waitForPending(2);
      expect(pendingRequests()).to.deep.equal(['get', 'in time']);
      service.reply(1);
      expect((await client.readReply()).rev).to.equal(1);
    });

    it('a client that half-closes its connection still gets every reply', async () => {
      const client = await start();
      client.send(set('a'), get);
      client.end();
      await waitForPending(1);
      service.reply(0);
      await waitForPending(2);
      await advance(1_000);
      service.reply(1);
      expect(await client.readUntilClosed()).to.have.length(2);
    });

    long.it(
      'a connection has at most 1,024 pending requests, and further requests wait instead of being lost',
      async () => {
        const client = await start();
        const count = 3_000;
        client.send(...Array.from({ length: count }, (_, n) => set(n, { id: n })));
        await waitForPending(1_024);
        await advance(1_000);
        expect(service.pending).to.have.length(1_024);
        for (let n = 0; n < count; n += 1) {
          await eventually('the request reaches the service', () => service.pending.length > n);
          service.reply(n);
        }
        expect((await client.readReplies(count)).map(reply => reply.rev)).to.deep.equal(
          Array.from({ length: count }, (_, n) => n),
        );
      },
    );

    it('requests beyond the memory limit of the server get BUSY until pending ones complete', async () => {
      // The requests below are short enough that their partial lines are exempt from the budget.
      await start({ ledger: ledgerWith({ requests: 30 * KIBIBYTE }) });
      const value = 'x'.repeat(3 * KIBIBYTE);
      const requests = (count: number) =>
        Array.from({ length: count }, (_, id) => set(value, { id, timeout: 20_000 }));
      const first = await connect();
      first.send(...requests(12));
      const replies = await first.readReplies(3);
      for (const reply of replies)
        expect(reply.error).to.include({ code: 'BUSY', definite: true, retry: true });
      expect(replies.map(reply => reply.id)).to.deep.equal([9, 10, 11]);
      for (let n = 0; n < 9; n += 1) service.reply(n);
      await first.readReplies(9);
      const disconnected = await connect();
      disconnected.send(...requests(9));
      await waitForPending(18);
      disconnected.reset();
      await eventually('the connection is released', () => service.server.connections === 2);
      first.send(...requests(9));
      await waitForPending(27);
      for (let n = 9; n < 27; n += 1) service.reply(n);
      expect((await first.readReplies(9)).every(reply => reply.ok)).to.equal(true);
    });

    it('a server that shuts down completes its pending requests, and rejects later lines', async () => {
      const client = await start();
      client.send(set('a'), get);
      await waitForPending(1);
      const closed = service.server.close();
      const lateReply = await client.request(set('late', { id: 'late' }));
      service.reply(0);
      const [done, waiting, ...rest] = (await client.readUntilClosed()).map(line => JSON.parse(line));
      expect(done).to.deep.equal({ ok: true, rev: 0 });
      expect(rest).to.deep.equal([]);
      for (const rejected of [lateReply, waiting])
        expect(rejected.error).to.include({ code: 'SHUTTING_DOWN', definite: true, retry: true });
      await closed;
      expect(pendingRequests()).to.deep.equal(['a']);
    });

    slow.it(
      'a server disconnects a client that does not read its last replies or does not close',
      async () => {
        const client = await start();
        client.socket.pause();
        client.send(...Array.from({ length: 20 }, (_, n) => ({ ...get, id: n })), 'quit');
        await waitForPending(21);
        const largeValue = 'x'.repeat(500_000);
        for (const { responder } of service.pending) responder.reply({ ok: true, rev: 0, big: largeValue });
        const idleClient = await LineClient.connect(address, { halfOpen: true });
        clients.push(idleClient);
        idleClient.sendBytes(Uint8Array.of(0xff, 0x0a));
        expect((await idleClient.readReply()).error?.code).to.equal('BAD_ENCODING');
        await advance(2_100);
        expect(service.server.connections, 'the client that does not close is gone').to.equal(1);
        await advance(IDLE_TIMEOUT_MS);
        expect(service.server.connections).to.equal(0);
      },
    );

    it('a connection that pauses in the middle of a line is closed after 30 seconds', async () => {
      const idle = await start();
      const [slowClient, stalled] = [await connect(), await connect()];
      const passWithSlowLine = (milliseconds: number) => {
        slowClient.sendBytes(' ');
        return advance(milliseconds);
      };
      stalled.sendBytes('{"op":"nope","id":1}\n{"op":"pi');
      expect((await stalled.readReply()).id).to.equal(1);
      await passWithSlowLine(IDLE_TIMEOUT_MS - 100);
      expect(stalled.socket.destroyed).to.equal(false);
      await passWithSlowLine(200);
      expect(stalled.socket.destroyed).to.equal(true);
      await passWithSlowLine(IDLE_TIMEOUT_MS - 100);
      for (const client of [slowClient, idle])
        expect((await client.request({ op: 'nope', id: 2 })).id).to.equal(2);
    });

    it('the idle timeout does not count time in which the server itself has paused reading', async () => {
      const client = await start();
      const patient = { timeout: 600_000 };
      client.sendBytes(
        `${JSON.stringify(set('a', patient))}\n${JSON.stringify({ ...get, ...patient })}\n{"op":"ping",`,
      );
      await waitForPending(1);
      await advance(2 * IDLE_TIMEOUT_MS);
      service.reply(0);
      await waitForPending(2);
      await advance(IDLE_TIMEOUT_MS - 200);
      client.sendBytes('"id":"end"}\n');
      service.reply(1);
      await client.readReplies(2);
      await waitForPending(3);
      service.reply(2);
      expect((await client.readReply()).id).to.equal('end');
    });
  }),
);
