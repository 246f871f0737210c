import type { ClientHttp2Session } from 'node:http2';
import { gzipSync } from 'node:zlib';
import { expect } from 'chai';
import { CONVERSE_METHOD } from '../../../../server/api/grpc/peer-stream.ts';
import { GrpcServer } from '../../../../server/api/grpc/server.ts';
import type { Frontend } from '../../../../server/net/frontend.ts';
import { failure } from '../../../../src/wire/errors.ts';
import { failed } from '../../../../src/wire/reply.ts';
import { slow } from '../../../shared/long.ts';
import { ManualService } from '../../../shared/manual-service.ts';
import { fakeRoom, resetRoom } from '../../../shared/room.ts';
import { advance, simulated } from '../../../shared/simulated.ts';
import { framed, openCall, stringFields } from '../../../shared/small-heap-node.ts';
import { ANY_PORT } from '../../../shared/test-cluster.ts';
import { connectHttp2, holdClockForHttp2 } from '../http/http-client.ts';
import {
  answerTo,
  CHECK,
  flagged,
  GET,
  GZIP,
  HEALTH_WATCH,
  LIST_SERVICES,
  REFLECTION,
  request,
  SET,
} from './raw-calls.ts';

slow.describe(
  'the limits of native gRPC calls',
  simulated(() => {
    let service: ManualService;
    let server: Frontend;
    let session: ClientHttp2Session;

    async function settle(rounds = 2): Promise<void> {
      for (let round = 0; round < rounds; round += 1) {
        holdClockForHttp2();
        await advance(10);
      }
    }

    /** The result stays empty until the call is over. */
    function call(
      path: string,
      body: Buffer,
      headers: object = {},
      action: 'end' | 'write' = 'end',
    ): string[] {
      const stream = openCall(session, path, headers);
      const answer: string[] = [];
      stream[action](body);
      void answerTo(stream).then(lines => answer.push(...lines));
      return answer;
    }

    beforeEach(async () => {
      service = new ManualService({}, 8);
      server = service.server;
      const port = await new GrpcServer(server, true).listen(ANY_PORT);
      await service.listen();
      session = connectHttp2(`127.0.0.1:${port}`);
      await settle();
    });

    afterEach(async () => {
      resetRoom();
      session.destroy();
      await settle();
      await server.close();
    });

    it('a connection has 256 calls at a time', async () => {
      for (let count = 0; count < 257; count += 1) call(GET, request('/k'));
      await settle();
      expect(service.pending).to.have.length(256);
      service.reply(0);
      await settle();
      expect(service.pending).to.have.length(257);
    });

    it('a ping queues behind at most 64 KiB, so that a slow link does not look dead', () => {
      expect(session.state.remoteWindowSize).to.equal(65_535);
    });

    it('a window that has arrived is refilled completely, so that each round trip carries 64 KiB', async () => {
      call(SET, request('/k', 'v'.repeat(100_000)).subarray(0, 65_535), {}, 'write');
      await settle(4);
      expect(server.ledger.accounts.requests.bytes).to.equal(65_535);
      expect(session.state.remoteWindowSize).to.equal(65_535);
    });

    it('only 64 KiB of a request arrive while its password is checked', async () => {
      let accept = (_identity: object): void => {};
      Object.assign(server.service, { authenticate: () => new Promise(resolve => (accept = resolve)) });
      call(SET, request('/k', 'v'.repeat(100_000)), { authorization: 'Basic eDp5' });
      await settle(4);
      expect(server.ledger.accounts.requests.bytes).to.equal(65_535);
      accept({ login: 1 });
      await settle(4);
      expect(service.pending).to.have.length(1);
    });

    it('the node ends a stream at its deadline, even if the client does not', async () => {
      const answer = call(HEALTH_WATCH, request(), { 'grpc-timeout': '1S' });
      await settle();
      await advance(900);
      expect(answer).to.eql([]);
      await settle(20);
      expect(answer).to.include.members(['grpc-status: 4', 'grpc-message: Deadline exceeded']);
      expect(server.timedRequests.size).to.equal(0);
    });

    it('the first message of a call must arrive in time, and a later one may take longer', async () => {
      const first = call(GET, Buffer.of(0), {}, 'write');
      const later = call(REFLECTION, Buffer.concat([LIST_SERVICES, Buffer.of(0)]), {}, 'write');
      await settle();
      await advance(41_000);
      await settle();
      expect(first).to.include.members(['raftline-code: TIMEOUT', 'raftline-definite: true']);
      expect(later).to.eql([]);
    });

    it('while requests fill their account, a read gets BUSY and a health check is served', async () => {
      const { requests } = server.ledger.accounts;
      requests.charge(requests.maxBytes);
      const [read, check] = [call(GET, request('/k')), call(CHECK, request())];
      await settle();
      expect(read).to.include('raftline-code: BUSY');
      expect(check).to.include('grpc-status: 0');
    });

    it('while requests fill their account, a watch with a password is served, and a BUSY is metered', async () => {
      const metered: string[] = [];
      server.meter = { recordReply: op => metered.push(op), recordSync() {} };
      const authenticate = () => new Promise(resolve => server.clock.after(30, () => resolve({ login: 1 })));
      Object.assign(server.service, { authenticate });
      const { requests } = server.ledger.accounts;
      requests.charge(requests.maxBytes);
      const password = { authorization: 'Basic eDp5' };
      const read = call(GET, request('/k'), password);
      call('/raftline.v1.Kv/Watch', request('/k'), password);
      await settle(6);
      expect(read).to.include('raftline-code: BUSY');
      const served = service.pending.map(({ request: { op } }) => op);
      expect({ served, metered }).to.eql({ served: ['watch'], metered: ['get'] });
    });

    it('while a crowd fills the heap, a call gets BUSY before its request arrives, but a ping is served', async () => {
      server.flowControl.addAbandoned(10_000_000);
      fakeRoom(() => false);
      const read = call(GET, Buffer.of(0), {}, 'write');
      call('/raftline.v1.Cluster/Ping', request());
      await settle();
      expect(read).to.include('raftline-code: BUSY');
      expect(service.pending.map(({ request: { op } }) => op)).to.eql(['ping']);
    });

    it('calls of an unknown method hold no memory, even if their client keeps them open', async () => {
      const answers = Array.from({ length: 20 }, () => call('/none/None', Buffer.of(0), {}, 'write'));
      await settle();
      for (const answer of answers) expect(answer).to.include('grpc-status: 12');
      expect(server.ledger.accounts.calls.bytes).to.equal(0);
    });

    it('compressed requests count at their full size, and are spread over iterations of the event loop', async () => {
      const body = flagged(gzipSync(stringFields('/k', 'v'.repeat(1_000_000))));
      const counts: number[] = [];
      const { execute } = server.service;
      server.service.execute = (...args) => {
        server.clock.soon(() => counts.push(service.pending.length));
        execute.apply(server.service, args);
      };
      for (let count = 0; count < 20; count += 1) call(SET, body, GZIP);
      await settle();
      expect(counts[0], 'after one iteration').to.be.below(20);
      expect(service.pending).to.have.length(20);
      expect(server.ledger.accounts.requests.bytes).to.be.above(20_000_000);
    });

    it('a compressed request fits wherever it would fit uncompressed', async () => {
      const message = stringFields('/k', 'v'.repeat(10_000));
      const { requests } = server.ledger.accounts;
      requests.charge(requests.maxBytes - framed(message).length);
      call(SET, flagged(gzipSync(message)), GZIP);
      await settle();
      expect(service.pending).to.have.length(1);
    });

    it('reflection takes the next request only once the client has room for the last reply', async () => {
      session.settings({ initialWindowSize: 0 });
      await settle();
      const answer = call(REFLECTION, Buffer.concat(Array(10).fill(LIST_SERVICES)));
      await settle();
      expect(server.ledger.accounts.requests.bytes).to.equal(9 * LIST_SERVICES.length);
      session.settings({ initialWindowSize: 65_535 });
      await settle();
      expect(answer).to.include('grpc-status: 0');
    });

    it('an error whose trailers exceed a frame arrives whole', async () => {
      const answer = call(GET, request('/k'));
      await settle();
      service.pending[0]?.responder.reply(failed(failure('CONFLICT', 'm'.repeat(40_000))));
      await settle();
      expect(answer.join())
        .to.include('grpc-message: 40000 characters')
        .and.include('raftline-code: CONFLICT');
    });

    it('an exception while a message of a peer is handled reaches the process, as on the line transport', async () => {
      const broken = new Error('a broken invariant');
      const accept = (): never => {
        throw broken;
      };
      Object.defineProperty(server, 'peers', { value: { accept } });
      const uncaught: unknown[] = [];
      process.setUncaughtExceptionCaptureCallback(error => uncaught.push(error));
      call(CONVERSE_METHOD.path, framed(CONVERSE_METHOD.requestSerialize({ messages: [{ greeting: {} }] })));
      await settle().finally(() => process.setUncaughtExceptionCaptureCallback(null));
      expect(uncaught).to.eql([broken]);
    });

    it('a released connection ends its idle streams at once, and closes after its last reply', async () => {
      const idle = [call(HEALTH_WATCH, request()), call(REFLECTION, LIST_SERVICES, {}, 'write')];
      const read = call(GET, request('/k'));
      await settle();
      server.clients[0]?.shutDown();
      await settle();
      for (const answer of idle) expect(answer).to.include('raftline-code: SHUTTING_DOWN');
      service.reply(0);
      await settle(8);
      expect(read).to.include('grpc-status: 0');
      expect(server.connections).to.equal(0);
    });
  }),
);
