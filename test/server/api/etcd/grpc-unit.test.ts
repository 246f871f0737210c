import type { ClientHttp2Session, ClientHttp2Stream } from 'node:http2';
import { gzipSync } from 'node:zlib';
import { expect } from 'chai';
import { MAX_REQUEST_BYTES } from '../../../../server/api/etcd/grpc.ts';
import { openEtcdPort } from '../../../../server/api/etcd/server.ts';
import { LineServer } from '../../../../server/api/lines/server.ts';
import type { ClientConnection } from '../../../../server/net/client-connection.ts';
import { long } from '../../../shared/long.ts';
import { advance, now, simulated, simulation } from '../../../shared/simulated.ts';
import { ANY_PORT } from '../../../shared/test-cluster.ts';
import { TestHost } from '../../net/test-host.ts';
import { connectHttp2, holdClockForHttp2 } from '../http/http-client.ts';
import type { Any } from './scripted-node.ts';
import { ScriptedMethods } from './scripted-port.ts';

const RANGE = '/etcdserverpb.KV/Range';
const WATCH = '/etcdserverpb.Watch/Watch';
const EMPTY_MESSAGE = Buffer.alloc(5);
const TIMED_OUT = '4 timed out while receiving the request';

function prefixOf(size: number, flag = 0): Buffer {
  const prefix = Buffer.of(flag, 0, 0, 0, 0);
  prefix.writeUInt32BE(size, 1);
  return prefix;
}

function compressed(payload: Buffer): Buffer {
  return Buffer.concat([prefixOf(payload.length, 1), payload]);
}

long.describe(
  'the gRPC transport of the etcd port with scripted methods',
  simulated(() => {
    let methods: ScriptedMethods;
    let service: TestHost['service'];
    let connection: ClientConnection;
    let server: LineServer;
    let session: ClientHttp2Session;
    let stream: ClientHttp2Stream;
    /** The status of the latest call once it has ended, and its reply. */
    let result: { status?: string; chunks: Buffer[] };

    const settle = (_action?: unknown) => {
      holdClockForHttp2();
      return advance(10);
    };

    beforeEach(async () => {
      [methods, service] = [new ScriptedMethods(), new TestHost().service];
      // Its main port stays closed, so it sweeps only when a test says so.
      server = new LineServer(service, { platform: simulation().createHost('node') });
      const port = await openEtcdPort(server, ANY_PORT, {} as Any, methods.endpoints, methods as Any);
      session = connectHttp2(`127.0.0.1:${port}`);
      await settle();
      connection = server.clients[0] as ClientConnection;
    });

    afterEach(async () => {
      await settle(session.destroy());
      await server.close();
    });

    function open(path: string, headers: object = {}, ...chunks: Buffer[]): Promise<void> {
      const own: typeof result = { chunks: [] };
      const onHeaders = ({ 'grpc-status': code, 'grpc-message': message = '' }: Any) => {
        if (code !== undefined) own.status = `${code} ${decodeURIComponent(message)}`.trim();
      };
      result = own;
      stream = session.request({
        ':method': 'POST',
        ':path': path,
        'content-type': 'application/grpc+proto',
        ...headers,
      });
      stream
        .on('response', onHeaders)
        .on('trailers', onHeaders)
        .on('error', () => {});
      stream.on('data', chunk => own.chunks.push(chunk as Buffer));
      for (const chunk of chunks) stream.write(chunk);
      return settle();
    }

    const sweepAfter = (milliseconds: number) => settle(methods.call.sweep(milliseconds));
    const replyBytes = () => Buffer.concat(result.chunks);

    it('a call takes its deadline, its token and its need for a leader from its headers', async () => {
      await open(RANGE, { authorization: 'b', 'grpc-timeout': '5x' });
      expect([methods.call.deadline, methods.call.needsLeader, methods.token]).to.deep.equal([
        Number.POSITIVE_INFINITY,
        false,
        'b',
      ]);
      await open(RANGE, { token: 'a', authorization: 'b', hasleader: 'true', 'grpc-timeout': '5S' });
      expect(methods.call.deadline - now()).to.be.within(4_990, 5_000);
      expect([methods.call.needsLeader, methods.token]).to.deep.equal([true, 'a']);
    });

    it('a call from a browser or for an unknown method is rejected', async () => {
      await open(RANGE, { origin: 'null' });
      expect(result.status).to.match(/^7 browser requests/);
      await open('/none');
      expect([result.status, methods.call]).to.deep.equal(['12 unknown method /none', undefined]);
    });

    it('a unary call holds memory for its request and its reply until it is over', async () => {
      const { flow } = connection;
      const held = () => [flow.calls.bytes, flow.requests.bytes, flow.hasReservations, flow.unreadBytes];
      service.estimateReply = () => 5_000;
      await open(RANGE, {}, EMPTY_MESSAGE);
      await settle(stream.end());
      await methods.call.beforeServing({});
      expect(held()).to.deep.equal([2_048, 5, true, 0]);
      await settle(methods.reply.open({ count: 1 }));
      expect([result.status, replyBytes().toString('hex')]).to.deep.equal(['0', '00000000022001']);
      expect(held()).to.deep.equal([0, 0, false, 0]);
    });

    it('a reply above 1 MiB is one message, which counts as unread until the client reads it', async () => {
      await open(RANGE, {}, EMPTY_MESSAGE);
      stream.pause();
      await settle(methods.reply.open({ kvs: [{ value: 'x'.repeat(1_048_576) }], count: 1 }));
      expect(connection.flow.unreadBytes).to.be.within(800_000, 1_048_576);
      stream.resume();
      for (let round = 0; round < 20 && result.status === undefined; round += 1) await settle();
      expect([result.status, replyBytes().length, replyBytes().readUInt32BE(1)]).to.deep.equal([
        '0',
        1_048_591,
        1_048_586,
      ]);
      expect(connection.flow.unreadBytes).to.equal(0);
    });

    it('input that arrives during authentication is delivered afterwards, unless the call has ended', async () => {
      methods.startsCalls = false;
      await open(WATCH, {}, EMPTY_MESSAGE, EMPTY_MESSAGE);
      await settle(stream.end());
      expect([methods.requests, result.status]).to.deep.equal([[], undefined]);
      await settle(methods.start());
      expect([methods.requests.length, methods.events, connection.flow.requests.bytes]).to.deep.equal([
        2,
        ['end'],
        0,
      ]);
      await open(WATCH, {}, EMPTY_MESSAGE);
      await settle(stream.destroy());
      methods.start();
      methods.call.handleData(EMPTY_MESSAGE);
      expect([methods.requests.length, methods.events, connection.flow.requests.bytes]).to.deep.equal([
        2,
        ['end', 'cancel'],
        0,
      ]);
    });

    it('a method that listens for a cancellation too late still learns of it', async () => {
      await open(WATCH);
      await settle(stream.destroy());
      methods.call.onCancelled(() => methods.events.push('late'));
      expect(methods.events).to.deep.equal(['cancel', 'late']);
    });

    it('a stream holds memory only for its incomplete message', async () => {
      await open(WATCH, {}, Buffer.concat([EMPTY_MESSAGE, prefixOf(2), Buffer.of(0x1a)]));
      expect([methods.requests.length, connection.flow.requests.bytes]).to.deep.equal([1, 6]);
      await settle(stream.write(Buffer.of(0)));
      expect([methods.requests.length, connection.flow.requests.bytes]).to.deep.equal([2, 0]);
    });

    it('a request that is missing, truncated, invalid or above 2 MiB gets its own error', async () => {
      for (const [bytes, status] of [
        [Buffer.alloc(0), '13 the call has no request message'],
        [prefixOf(MAX_REQUEST_BYTES), '13 the request is truncated'],
        [prefixOf(MAX_REQUEST_BYTES + 1), '8 grpc: received message larger than max'],
        [Buffer.concat([prefixOf(1), Buffer.of(0x18)]), '13 the request is not a valid RangeRequest'],
        [prefixOf(0, 2), '13 invalid compression flag 2'],
      ] as const) {
        await open(RANGE);
        await settle(stream.end(bytes));
        expect(result.status).to.include(status);
      }
    });

    it('a message must be complete 30 s after a sweep first finds it incomplete', async () => {
      await open(WATCH);
      for (const time of [0, 40_000]) await sweepAfter(time);
      await settle(stream.write(Buffer.of(0)));
      for (const time of [50_000, 80_000]) await sweepAfter(time);
      await settle(stream.write(EMPTY_MESSAGE));
      for (const time of [90_000, 120_000]) await sweepAfter(time);
      expect(result.status).to.equal(undefined);
      await sweepAfter(120_001);
      expect(result.status).to.equal(TIMED_OUT);
    });

    it('a unary call without a request times out at a sweep of the server, which runs every 5 s', async () => {
      const start = Math.ceil(now()) + 5_000;
      await open(RANGE);
      for (const elapsed of [0, 30_000, 34_999]) await settle(connection.sweep(start + elapsed));
      expect(result.status).to.equal(undefined);
      await settle(connection.sweep(start + 35_000));
      expect(result.status).to.equal(TIMED_OUT);
    });

    it('a silent connection is pinged after 60 s, and closed after 80 s', async () => {
      let pings = 0;
      session.on('ping', () => {
        pings += 1;
      });
      await settle(connection.sweep(now() + 59_000));
      await settle(connection.sweep(now() + 61_000));
      expect(pings, 'pings are sent only every 5 s').to.equal(0);
      await settle(connection.sweep(now() + 79_000));
      expect([pings, connection.socket.destroyed]).to.deep.equal([1, false]);
      connection.sweep(now() + 81_000);
      expect(connection.socket.destroyed).to.equal(true);
    });

    it('a shutdown is announced at once, and closes a connection when its last call is over', async () => {
      connection.sweep(now());
      await open(WATCH);
      await settle(connection.handler?.shutDown?.());
      connection.sweep(now());
      expect([session.closed, connection.socket.writableEnded]).to.deep.equal([true, false]);
      methods.call.end();
      connection.socket.resume();
      await settle(stream.end());
      connection.sweep(now());
      expect(connection.socket.writable).to.equal(false);
    });

    it('the calls of an evicted connection are cancelled without waiting for its socket', async () => {
      await open(WATCH);
      await settle(connection.handler?.onDisconnect?.('anonymous'));
      expect(methods.events).to.deep.equal(['cancel']);
    });

    it('a compressed message is reserved at its full size', async () => {
      const gzip = { 'grpc-encoding': 'gzip' };
      const message = compressed(gzipSync(Buffer.alloc(200, Buffer.of(0x18, 1))));
      const { requests } = server.ledger.accounts;
      await open(RANGE, gzip, message);
      expect([methods.requests[0].limit, requests.bytes]).to.deep.equal([1, EMPTY_MESSAGE.length + 200]);
      requests.charge(requests.maxBytes - requests.bytes - message.length);
      await open(RANGE, gzip, message);
      expect([result.status, methods.requests.length]).to.deep.equal(['8 etcdserver: too many requests', 1]);
    });

    it('an anonymous client is charged the maximum for a corrupt message, and nothing follows its eviction', async () => {
      await open(WATCH, { 'grpc-encoding': 'gzip' });
      service.isAccessControlOn = true;
      connection.onAccessChange();
      const { anonymous } = server.ledger.accounts;
      anonymous.charge(anonymous.maxBytes - anonymous.bytes - MAX_REQUEST_BYTES + 100);
      for (const payload of [Buffer.of(1), gzipSync(Buffer.alloc(0))])
        methods.call.handleData(compressed(payload));
      expect([connection.socket.destroyed, methods.requests]).to.deep.equal([true, []]);
    });

    it('shared fields and encoded chunks continue their message, and nothing follows the end', async () => {
      await open(WATCH);
      const { call } = methods;
      const chunks = [[{}], [], [{}]].map(events => call.encodeItems('events', events));
      call.send({ watchId: 1 }, { created: true });
      expect([...call.sendWithItems({ watchId: 2 }, 'events', chunks, 4)]).to.have.length(3);
      call.end();
      call.send({});
      expect([...call.sendWithItems({}, 'events', chunks, 4)]).to.deep.equal([]);
      await settle();
      expect([result.status, replyBytes().toString('hex')]).to.deep.equal([
        '0',
        '000000000410011801' + '000000000610025a005a00',
      ]);
    });
  }),
);
