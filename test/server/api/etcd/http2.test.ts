import { once } from 'node:events';
import type { ClientHttp2Session } from 'node:http2';
import { createInterface } from 'node:readline';
import { text } from 'node:stream/consumers';
import { expect } from 'chai';
import { long } from '../../../shared/long.ts';
import { simulated } from '../../../shared/simulated.ts';
import { framed, openCall, replySize, stringFields } from '../../../shared/small-heap-node.ts';
import { TestCluster } from '../../../shared/test-cluster.ts';
import { fuzz, mutate, randomBytes, SCALE, split } from '../../net/http2-frames.ts';
import { connectHttp2 } from '../http/http-client.ts';
import { base64, ONE_NODE } from './etcd-cluster.ts';

const RANGE = '/etcdserverpb.KV/Range';

describe(
  'HTTP/2 on the etcd port',
  simulated(function () {
    this.timeout(60_000 * SCALE);
    const cluster = TestCluster.forSuite(ONE_NODE);
    let client: ClientHttp2Session;

    before(async () => {
      client = connectHttp2(cluster.etcdAddress('n1'));
      client.on('connect', () => client.setLocalWindowSize(16_777_216));
    });

    const open = (path: string, headers = {}) =>
      client.request({ ':method': 'POST', ':path': path, ...headers }, { endStream: false });

    async function send(path: string, body: string, headers = {}): Promise<{ status: number; body: string }> {
      const stream = open(path, headers).end(body);
      // Read from the start: a short reply can be closed before a reader that follows `response` attaches.
      const [[response], reply] = await Promise.all([once(stream, 'response'), text(stream)]);
      return { status: response[':status'], body: reply };
    }

    it('a JSON put is stored, whatever its content type', async () => {
      for (const type of ['application/json', 'application/x-www-form-urlencoded', undefined]) {
        const body = JSON.stringify({ key: base64('/a'), value: base64(`as ${type}`) });
        expect((await send('/v3/kv/put', body, { 'content-type': type })).status).to.equal(200);
        expect((await cluster.request('n1', { op: 'get', key: '/a' })).value).to.equal(`as ${type}`);
      }
    });

    it('JSON errors have the same HTTP status as over HTTP/1.1', async () => {
      expect((await send('/v3/kv/put', '{"key":')).status).to.equal(400);
      expect((await send('/v3/kv/nothing', '{}')).status).to.equal(404);
      expect((await send('/v3/kv/put', '{}', { origin: 'http://localhost' })).status).to.equal(403);
    });

    it('GET has a body, and HEAD has none', async () => {
      expect((await send('/version', '', { ':method': 'GET' })).body).to.include('etcdserver');
      expect(await send('/version', '', { ':method': 'HEAD' })).to.deep.equal({ status: 200, body: '' });
    });

    it('a JSON watch streams events while its request is open', async () => {
      const stream = open('/v3/watch');
      stream.write(JSON.stringify({ create_request: { key: base64('/watched') } }));
      const lines = createInterface({ input: stream })[Symbol.asyncIterator]();
      const next = async () => JSON.parse((await lines.next()).value ?? '').result;
      expect((await next()).created).to.equal(true);
      await cluster.request('n1', { op: 'set', key: '/watched', value: 'v' });
      expect((await next()).events[0].kv.value).to.equal(base64('v'));
      stream.close();
    });

    long.it('large replies arrive while another stream leaves a huge one unread', async () => {
      for (let n = 0; n < 6; n += 1)
        await cluster.request('n1', { op: 'set', key: `/big/${n}`, value: 'v'.repeat(900_000) });
      const request = framed(stringFields('/big/', '/big0'));
      const slow = openCall(client, RANGE).end(request);
      await once(slow, 'response');
      expect(await replySize(openCall(client, RANGE).end(request))).to.be.above(5_400_000);
      const { body } = await send(
        '/v3/kv/range',
        JSON.stringify({ key: base64('/big/'), range_end: base64('/big0') }),
      );
      expect(JSON.parse(body).kvs).to.have.length(6);
      expect(await replySize(slow)).to.be.above(5_400_000);
    });

    long.it('fuzzing: a corrupt gRPC message gets a reply or a specific error', () =>
      fuzz(async random => {
        const valid = Buffer.concat([stringFields('/fuzz/a', '/fuzz/b'), Buffer.from([0x18, 5, 0x40, 1])]);
        for (let run = 0; run < 80 * SCALE; run += 1) {
          const bytes = random.pick([
            () => mutate(random, framed(valid)),
            () => framed(mutate(random, valid)),
            () => framed(randomBytes(random, random.below(20))),
          ])();
          const stream = openCall(client, RANGE);
          const result: Record<string, string> = {};
          for (const event of ['response', 'trailers'])
            stream.on(event, fields => Object.assign(result, fields));
          const closed = new Promise(resolve => stream.resume().on('close', resolve));
          for (const chunk of split(random, bytes, 20)) stream.write(chunk);
          stream.end();
          await closed;
          expect(`${result['grpc-status']} ${result['grpc-message']}`, bytes.toString('hex')).to.match(
            /^(0|3|11) |^8 grpc: received message larger|^13 (the request is|the call has no|the message is compressed|invalid compression flag)/,
          );
        }
      }),
    );

    long.it('fuzzing: a corrupt JSON message gets a reply or status 400', () =>
      fuzz(async random => {
        const valid = Buffer.from(
          JSON.stringify({ key: base64('/fuzz/a'), limit: '5', keys_only: true, x: ['}\\"'] }),
        );
        for (let run = 0; run < 80 * SCALE; run += 1) {
          const bytes = mutate(random, valid);
          const stream = open('/v3/kv/range');
          for (const chunk of split(random, bytes, 40)) stream.write(chunk);
          const [[response], reply] = await Promise.all([once(stream.end(), 'response'), text(stream)]);
          const body = JSON.parse(reply);
          expect([response[':status'], body.code], bytes.toString('hex')).to.be.deep.oneOf([
            [200, undefined],
            [400, 3],
          ]);
        }
      }),
    );
  }),
);
