import { once } from 'node:events';
import { expect } from 'chai';
import { methodsOf } from '../../../../server/api/etcd/codec.ts';
import {
  messageFromJson,
  messageToJson,
  stringifyInSteps,
} from '../../../../server/api/etcd/json-messages.ts';
import { long } from '../../../shared/long.ts';
import { startNode } from '../../../shared/nodes.ts';
import { now, simulated } from '../../../shared/simulated.ts';
import { TestCluster } from '../../../shared/test-cluster.ts';
import { dial, sendHttp } from '../http/http-client.ts';
import { methodOf } from './etcd-client.ts';
import { ONE_NODE } from './etcd-cluster.ts';

const { request, reply } = methodsOf('etcdserverpb.KV').get('Range') ?? {};

describe(
  'the etcd JSON gateway',
  simulated(() => {
    const cluster = TestCluster.forSuite(ONE_NODE);

    async function post(path: string, body: string | null = '{}', headers = {}) {
      const { status, text } = await sendHttp(cluster.etcdAddress('n1'), path, {
        body: body ?? undefined,
        headers,
      });
      return { status, content: JSON.parse(text) };
    }

    it('replies use the schema’s field names, encode 64-bit integers as strings, and omit zero values', async () => {
      const { status, content } = await post('/v3/maintenance/status');
      const { header, version, ...rest } = content;
      expect([status, version]).to.deep.equal([200, '3.6.0']);
      expect(header).to.have.all.keys('cluster_id', 'member_id', 'raft_term', 'revision');
      expect(rest).to.include({ leader: header.member_id, raftTerm: header.raft_term });
    });

    it('methods are also served under the older path prefixes, and the request body is optional', async () => {
      for (const prefix of ['v3', 'v3beta', 'v3alpha']) {
        expect((await post(`/${prefix}/maintenance/status`, '')).status).to.equal(200);
      }
    });

    it('a newline after a request is accepted', async () => {
      const { status, content } = await post('/v3/kv/range', '{"key":"L2E="}\n');
      expect([status, content.kvs]).to.deep.equal([200, undefined]);
    });

    it('the version and health endpoints need no request body', async () => {
      expect((await post('/version', null)).content.etcdcluster).to.equal('3.6.0');
      expect((await post('/health', null)).content).to.deep.equal({ health: 'true', reason: '' });
    });

    it('malformed JSON and an unknown path get the same error codes as from etcd', async () => {
      const malformed = await post('/v3/maintenance/status', '{"a":');
      expect([malformed.status, malformed.content.code]).to.deep.equal([400, 3]);
      expect(malformed.content.message).to.equal(malformed.content.error);
      const unknown = await post('/v3/maintenance/nothing');
      expect([unknown.status, unknown.content.message]).to.deep.equal([404, 'Not Found']);
    });

    it('idle connections do not delay a shutdown', async () => {
      // Stage 0 has no files to sync, so its shutdown waits only for connections.
      const stopped = await startNode(0, { etcd: { host: '127.0.0.1', port: 0 } });
      const socket = dial(stopped.etcdAddress ?? '');
      socket.write('GET /version HTTP/1.1\r\nHost: localhost\r\n\r\n');
      await once(socket, 'data');
      const startedAt = now();
      await stopped.close();
      expect(now() - startedAt).to.be.below(10);
    });

    it('requests from web pages are rejected', async () => {
      const { status, content } = await post('/v3/maintenance/status', '{}', { origin: 'http://localhost' });
      expect([status, content.code]).to.deep.equal([403, 7]);
    });

    it('the decoder accepts both field spellings, both base64 alphabets, and numbers as strings', () => {
      if (request === undefined) throw new Error('there is no Range');
      const read = (input: object) => messageFromJson(request, input);
      expect(read({ key: '_-8', range_end: 'AA==', limit: '5', sort_order: 'DESCEND' })).to.deep.include({
        key: Buffer.from([255, 239]),
        rangeEnd: Buffer.from([0]),
        limit: 5,
        sortOrder: 2,
      });
      expect(read({ rangeEnd: 'AA', revision: 7, unknown: 1, keysOnly: null })).to.deep.include({
        rangeEnd: Buffer.from([0]),
        revision: 7,
      });
      expect(read({ revision: '9223372036854775807' })).to.include({ revision: '9223372036854775807' });
      expect(() => read({ key: 5 })).to.throw('"key" must be a base64 string');
      expect(() => read({ limit: 'x' })).to.throw('"limit" must be an integer');
    });

    it('bytes are encoded as base64, even if they are valid text', () => {
      if (reply === undefined) throw new Error('there is no Range');
      const kvs = [{ key: '/ä', value: Buffer.from([1]), lease: '9223372036854775807', version: 0 }, {}];
      expect(messageToJson(reply, { kvs, more: false, count: 1 })).to.deep.equal({
        kvs: [{ key: 'L8Ok', value: 'AQ==', lease: '9223372036854775807' }, {}],
        count: '1',
      });
    });

    long.it('a large reply is encoded incrementally, with the same result as in one step', () => {
      const kvs = Array.from({ length: 10_000 }, (_, index) => ({
        key: `k${index}`,
        value: 'v',
        modRevision: index,
      }));
      const range = { header: { revision: 5 }, kvs, more: true, count: 20_000 };
      const txn = { header: {}, succeeded: true, responses: [{ responseRange: range }, { responsePut: {} }] };
      for (const [name, message] of Object.entries({ Range: range, Txn: txn })) {
        const method = methodsOf('etcdserverpb.KV').get(name);
        if (method === undefined) throw new Error(`there is no ${name}`);
        const text = finish(stringifyInSteps(method.reply, message));
        expect(JSON.parse(text.parts.join(''))).to.deep.equal(messageToJson(method.reply, message));
        const bytes = finish(method.encodeInSteps(message));
        const decoded = decode(name, Buffer.concat(bytes.parts));
        expect(decoded).to.deep.equal(decode(name, method.encode(message).subarray(5)));
        for (const { steps } of [text, bytes]) expect(steps).to.be.at.least(4);
      }
    });
  }),
);

function finish<Part>(work: Generator<unknown, readonly Part[]>): { parts: readonly Part[]; steps: number } {
  for (let steps = 0; ; steps += 1) {
    const { done, value } = work.next();
    if (done === true) return { parts: value, steps };
  }
}

function decode(method: string, bytes: Buffer): unknown {
  return methodOf(method).responseDeserialize(bytes);
}
