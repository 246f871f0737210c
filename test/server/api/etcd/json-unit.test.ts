import { expect } from 'chai';
import { JsonServer } from '../../../../server/api/etcd/json.ts';
import type { ClientConnection } from '../../../../server/net/client-connection.ts';
import { long } from '../../../shared/long.ts';
import { fakeRoom, resetRoom } from '../../../shared/room.ts';
import { advance, simulated } from '../../../shared/simulated.ts';
import { TestHost } from '../../net/test-host.ts';
import { type Any, gate, rejection } from './scripted-node.ts';
import { RecordingExchange, ScriptedMethods } from './scripted-port.ts';

const MIB = 1_048_576;

long.describe(
  'the etcd JSON gateway with scripted methods',
  simulated(() => {
    let methods: ScriptedMethods;
    let host: TestHost;
    let connection: ClientConnection;
    let stream: RecordingExchange;
    let status: Any;

    beforeEach(() => {
      status = { role: 'follower', leader: {}, node: 'n1' };
    });

    async function open(path: string, ...chunks: string[]): Promise<void> {
      await openWith({ ':method': 'POST', ':path': path });
      await write(...chunks);
    }

    async function openWith(headers: object): Promise<void> {
      [methods, host] = [new ScriptedMethods(), new TestHost({ requests: 4 * MIB })];
      connection = host.connect();
      stream = new RecordingExchange(connection.flow, 0);
      const server = new JsonServer(
        { status } as Any,
        methods.endpoints,
        methods as Any,
        { check() {} } as Any,
      );
      server.serve(stream, new Map(Object.entries(headers)), connection);
      await advance(1);
    }

    async function write(...chunks: string[]): Promise<void> {
      for (const chunk of chunks) stream.handler?.handleData(Buffer.from(chunk));
      await advance(1);
    }

    async function settled(_action: unknown): Promise<string> {
      await advance(1);
      return stream.summary;
    }

    it('health checks give the reason why a node is not ready', async () => {
      const get = async (path: string) => {
        await open(path);
        expect(stream.headers['content-length']).to.equal(stream.text.length);
        return stream.summary;
      };
      expect(await get('/readyz?verbose')).to.equal('200 ended ok\n');
      expect(await get('/health')).to.equal('200 ended {"health":"true","reason":""}');
      expect(await get('/version')).to.include('200 ended {"etcdserver":"3.6.0"');
      status.leader = null;
      expect(await get('/livez')).to.equal('200 ended ok\n');
      expect(await get('/readyz')).to.equal('503 ended this node knows no leader\n');
      expect(await get('/health')).to.equal(
        '503 ended {"health":"false","reason":"this node knows no leader"}',
      );
      expect(connection.protocol).to.equal('http');
    });

    it('a local health check fails only for a problem of the node itself', async () => {
      for (const [problem, response] of [
        [{ stalled: ['replication', 'commit'] }, '200 ended ok\n'],
        [{ stalled: ['disk', 'commit'] }, '503 ended the disk of n1 is stalled or full\n'],
        [{ removed: true }, '503 ended n1 was removed from its cluster\n'],
      ] as const) {
        Object.assign(status, problem);
        await open('/readyz?exclude=linearizable_read');
        expect(stream.summary).to.equal(response);
      }
    });

    it('only a POST without an Origin reaches a method', async () => {
      for (const [headers, code] of [
        [{ ':method': 'GET' }, 501],
        [{ origin: 'null' }, 403],
        [{ ':path': '/v3/kv/put' }, 404],
      ] as const) {
        await openWith({ ':method': 'POST', ':path': '/v3/kv/range', ...headers });
        expect([stream.statuses, methods.call]).to.deep.equal([[code], undefined]);
      }
    });

    it('a unary call holds the memory of its request until it replies, and runs once', async () => {
      await open('/v3/kv/range', '{"limit":', '1}', '{}');
      stream.onRemoteEnd();
      await advance(31_000);
      expect([methods.requests.length, stream.requestBytes]).to.deep.equal([1, 13]);
      expect(methods.call).to.include({ requestBytes: 2, needsLeader: false });
    });

    it('a unary reply is one body with its length, and releases its request', async () => {
      await open('/v3/kv/range', '{}');
      expect(await settled(methods.reply.open({ count: 1 }))).to.equal('200 ended {"count":"1"}');
      expect([stream.headers['content-length'], host.bytesOf('requests')]).to.deep.equal([13, 0]);
    });

    it('memory for a large reply is reserved with room for base64, and not after the call has ended', async () => {
      const reserved: number[] = [];
      for (const hasEnded of [false, true]) {
        await open('/v3/kv/range', '{}');
        connection.flow.reserveReply = bytes => {
          reserved.push(bytes);
          return () => {};
        };
        expect(methods.call.beforeServing({})).to.equal(undefined);
        host.service.estimateReply = () => 6_000;
        if (hasEnded) methods.call.end();
        methods.call.beforeServing({});
      }
      expect(reserved).to.deep.equal([8_000]);
    });

    it('a reply above 1 MiB is serialised in steps, which stop if the call ends', async () => {
      const reply = { kvs: [{ value: 'x'.repeat(MIB) }, { key: 'b' }] };
      await open('/v3/kv/range', '{}');
      await settled(methods.reply.open(reply));
      expect(JSON.parse(stream.text).kvs[1]).to.deep.equal({ key: 'Yg==' });
      await open('/v3/kv/range', '{}');
      connection.clock.soon(() => methods.call.abort(rejection('NO_LEADER')));
      expect(await settled(methods.reply.open(reply))).to.match(/^503 ended /);
    });

    it('a large reply ends with an error of unknown outcome if the heap runs out', async () => {
      await open('/v3/kv/range', '{}');
      fakeRoom(() => false);
      const reply = { kvs: [{ value: 'x'.repeat(MIB) }] };
      const summary = await settled(methods.reply.open(reply)).finally(resetRoom);
      expect(summary).to.match(/^503 ended .*no memory left for its reply/);
    });

    it('nothing is sent to a client that has disconnected', async () => {
      await open('/v3/kv/range', '{}');
      connection.socket.destroy();
      expect(await settled(methods.reply.open({}))).to.equal(' open ');
      await open('/v3/watch', '{');
      connection.socket.destroy();
      await write('}');
      await settled(methods.call.handleCancel());
      expect([methods.requests, methods.events, methods.call.isFinished]).to.deep.equal([
        [],
        ['cancel'],
        true,
      ]);
    });

    it('a unary request must arrive within 30 s, but a stream may stay silent', async () => {
      await open('/v3/kv/range', '{');
      for (const now of [0, 30_000]) methods.call.sweep(now);
      expect(stream.state).to.equal('open');
      methods.call.sweep(30_001);
      expect(stream.summary).to.match(/^504 ended .*timed out while receiving/);
      await open('/v3/watch', '{}\n');
      for (const now of [0, 31_000]) methods.call.sweep(now);
      expect(stream.state).to.equal('open');
    });

    it('an empty body is an empty request only for a unary call, and a truncated one is rejected', async () => {
      await open('/v3/kv/range', ' \n');
      await settled(stream.onRemoteEnd());
      expect(methods.requests).to.have.length(1);
      await open('/v3/watch');
      await settled(stream.onRemoteEnd());
      expect([methods.requests, methods.events]).to.deep.equal([[], ['end']]);
      await open('/v3/kv/range', '{"limit"');
      expect(await settled(stream.onRemoteEnd())).to.match(/^400 ended \{"error":"the request is not JSON/);
    });

    it('a stream is split into objects wherever its chunks end, ignoring braces in strings', async () => {
      const text = '{"a":"}\\"{\\\\","cancel_request":{"watch_id":1}}\n{"cancel_request":{"watch_id":2}}{"b"';
      for (const chunks of [[text], [...text], [text.slice(0, 50), text.slice(50)]]) {
        await open('/v3/watch', ...chunks);
        expect(methods.requests.map(({ cancelRequest }) => cancelRequest.watchId)).to.deep.equal([1, 2]);
        expect(stream.requestBytes).to.equal(4);
      }
    });

    it('an invalid message ends a stream with an error line, and later input is ignored', async () => {
      await open('/v3/watch', '}{}', '{}');
      expect(stream.summary).to.match(/^400 ended \{"error":\{"grpc_code":3,"http_code":400,/);
      await settled(stream.onRemoteEnd());
      expect([methods.requests, methods.events, stream.requestBytes]).to.deep.equal([[], ['cancel'], 0]);
    });

    it('no message is delivered after its call is aborted', async () => {
      await open('/v3/watch');
      await write('{}');
      methods.call.abort(rejection('DENIED'));
      await write('{}{}');
      methods.call.abort(rejection('BUSY'));
      expect([methods.requests.length, stream.statuses, methods.events, stream.requestBytes]).to.deep.equal([
        1,
        [403],
        ['cancel'],
        0,
      ]);
    });

    it('a request is rejected above 3 MiB, or when the memory budget is exhausted', async () => {
      await open('/v3/kv/range', '{"key":"'.padEnd(3 * MIB, 'A'));
      expect(stream.state).to.equal('open');
      await write('A');
      expect(stream.text).to.include('request is too large');
      await open('/v3/kv/range');
      connection.flow.requests.reserve(4 * MIB - 1);
      await write('{}');
      expect([stream.statuses, methods.requests]).to.deep.equal([[429], []]);
    });

    it('a method that throws ends its call with an internal error', async () => {
      await open('/v3/lease/keepalive');
      expect(stream.summary).to.match(/^500 ended .*"internal error: bug"/);
    });

    it('each message of a stream is a line, and nothing follows the end', async () => {
      for (const error of [undefined, rejection('DENIED')]) {
        await open('/v3/watch');
        methods.call.send({ watchId: 1 }, { created: true });
        methods.call.end(error);
        methods.call.end(error);
        methods.call.send({});
        await settled([...methods.call.sendWithItems({}, 'events', [])]);
        const [first, ...others] = stream.summary.trimEnd().split('\n');
        expect(first).to.equal('200 ended {"result":{"watch_id":"1","created":true}}');
        expect(others.map(line => JSON.parse(line).error.http_code)).to.deep.equal(error ? [403] : []);
      }
    });

    it('a stream has at most 1,024 messages in progress, and its end waits behind the others', async () => {
      await open('/v3/watch');
      const { opened, open: finishHandling } = gate();
      methods.handled = opened;
      await write('{}'.repeat(3_000));
      await settled(stream.onRemoteEnd());
      expect([methods.requests.length, methods.events, stream.requestBytes]).to.deep.equal([
        1_024,
        [],
        6_000,
      ]);
      await settled(finishHandling());
      expect([methods.requests.length, methods.events, stream.requestBytes]).to.deep.equal([
        3_000,
        ['end'],
        0,
      ]);
      expect(host.bytesOf('calls')).to.equal(0);
    });

    it('an anonymous client is charged for each message of a stream until the stream closes', async () => {
      await open('/v3/watch');
      host.service.isAccessControlOn = true;
      await write('{}{}');
      expect(connection.flow.calls.bytes).to.equal(2 * 65_536);
    });

    it('many events below the size of a large revision are encoded in pieces, and written at once', async () => {
      await open('/v3/watch');
      const kv = { key: 'k'.repeat(1_000), modRevision: 2 };
      const [counts, writes]: [number[], string[]] = [[], []];
      const encodeItems = methods.call.encodeItems.bind(methods.call);
      methods.call.encodeItems = (list: string, items: object[]) => {
        counts.push(items.length);
        return encodeItems(list, items);
      };
      stream.write = bytes => void writes.push(bytes.toString());
      methods.call.send({ watchId: 1 }, { events: Array(3_000).fill({ type: 1, kv, prevKv: kv }) });
      const json = { key: btoa(kv.key), mod_revision: '2' };
      const events = Array(3_000).fill({ type: 'DELETE', kv: json, prev_kv: json });
      expect(writes[0] === `${JSON.stringify({ result: { watch_id: '1', events } })}\n`).to.equal(true);
      expect([counts, writes.length]).to.deep.equal([[1_024, 1_024, 952], 1]);
    });

    it('encoded chunks of events are joined into one line, and an error within it breaks the response', async () => {
      await open('/v3/watch');
      const chunks = [[], [{ type: 1 }, {}], [], [{}]].map(events =>
        methods.call.encodeItems('events', events),
      );
      expect([...methods.call.sendWithItems({ watchId: 1 }, 'events', chunks)]).to.have.length(4);
      expect(await settled(methods.call.end())).to.equal(
        '200 ended {"result":{"watch_id":"1","events":[{"type":"DELETE"},{},{}]}}\n',
      );
      await open('/v3/watch');
      const steps = methods.call.sendWithItems({}, 'events', chunks);
      steps.next();
      methods.call.end(rejection('DENIED'));
      expect(await settled(expect([...steps]).to.deep.equal([]))).to.equal('200 reset {"result":{"events":[');
    });
  }),
);
