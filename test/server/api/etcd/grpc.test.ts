import { once } from 'node:events';
import type { ClientHttp2Session } from 'node:http2';
import { gzipSync } from 'node:zlib';
import { expect } from 'chai';
import { IncomingBytes } from '../../../../server/api/calls/incoming-bytes.ts';
import { MAX_REQUEST_BYTES } from '../../../../server/api/etcd/grpc.ts';
import { long } from '../../../shared/long.ts';
import { simulated } from '../../../shared/simulated.ts';
import { TestCluster } from '../../../shared/test-cluster.ts';
import { connectHttp2 } from '../http/http-client.ts';
import { ONE_NODE } from './etcd-cluster.ts';

/** The key `/a` in a RangeRequest. */
const KEY = [0x0a, 2, 0x2f, 0x61];

const GZIP = { 'grpc-encoding': 'gzip' };

function frame(flag: number, payload: Buffer): Buffer {
  const prefix = Buffer.of(flag, 0, 0, 0, 0);
  prefix.writeUInt32BE(payload.length, 1);
  return Buffer.concat([prefix, payload]);
}

describe(
  'gRPC message framing',
  simulated(() => {
    const cluster = TestCluster.forSuite(ONE_NODE);
    let client: ClientHttp2Session;

    before(async () => {
      client = connectHttp2(cluster.etcdAddress('n1'));
    });

    /** Sends each request chunk in its own frame, and resolves with the gRPC status code and message. */
    async function post(chunks: readonly Buffer[], headers = {}): Promise<string> {
      const stream = client.request({ ':method': 'POST', ':path': '/etcdserverpb.KV/Range', ...headers });
      for (const chunk of chunks) await new Promise(resolve => stream.write(chunk, resolve));
      const end = {};
      stream
        .on('response', found => Object.assign(end, found))
        .on('trailers', found => Object.assign(end, found));
      stream.end();
      stream.resume();
      await once(stream, 'close');
      const { 'grpc-status': status, 'grpc-message': message } = end as Record<string, string>;
      return `${status} ${decodeURIComponent(message ?? '')}`.trim();
    }

    it('a message may arrive byte by byte', async () => {
      const bytes = [0, 0, 0, 0, KEY.length, ...KEY].map(byte => Buffer.from([byte]));
      expect(await post(bytes)).to.equal('0');
    });

    it('an invalid or truncated request is rejected', async () => {
      expect(await post([Buffer.from([0, 0, 0, 0, 2, 0x0a, 9])])).to.match(
        /^13 the request is not a valid RangeRequest: /,
      );
      expect(await post([Buffer.from([0, 0, 0, 0, 9, 0x0a])])).to.equal('13 the request is truncated');
    });

    it('each message of a gzip call may be compressed or not', async () => {
      const headers = { ...GZIP, ':path': '/etcdserverpb.KV/Put' };
      const put = (value: string) => Buffer.from([...KEY, 0x12, value.length, ...Buffer.from(value)]);
      expect(await post([frame(1, gzipSync(put('compressed')))], headers)).to.equal('0');
      expect(await cluster.request('n1', { op: 'get', key: '/a' })).to.include({ value: 'compressed' });
      expect(await post([frame(0, put('plain'))], headers)).to.equal('0');
      expect(await cluster.request('n1', { op: 'get', key: '/a' })).to.include({ value: 'plain' });
    });

    it('a stream may carry several compressed messages in one frame', async () => {
      const keepAlive = frame(1, gzipSync(Buffer.of(0x08, 7)));
      const headers = { ...GZIP, ':path': '/etcdserverpb.Lease/LeaseKeepAlive' };
      expect(await post([Buffer.concat([keepAlive, keepAlive])], headers)).to.equal('0');
    });

    it('the request size limit applies after decompression', async () => {
      const message = frame(1, gzipSync(Buffer.alloc(MAX_REQUEST_BYTES + 1)));
      expect(await post([message], GZIP)).to.equal(
        `8 grpc: received message after decompression larger than max ${MAX_REQUEST_BYTES}`,
      );
    });

    it('a compressed message is rejected if it is corrupt, or its algorithm is missing or unknown', async () => {
      const payload = gzipSync(Buffer.from(KEY));
      expect(await post([frame(1, payload.subarray(0, -4))], GZIP)).to.match(
        /^13 the request is not valid gzip: /,
      );
      expect(await post([frame(2, payload)], GZIP)).to.equal('13 invalid compression flag 2');
      expect(await post([frame(1, payload)])).to.match(/^13 .* grpc-encoding names no algorithm$/);
      expect(await post([frame(1, payload)], { 'grpc-encoding': 'snappy' })).to.match(
        /^12 .* snappy: use gzip/,
      );
    });

    it('a non-numeric timeout is ignored', async () => {
      const message = Buffer.from([0, 0, 0, 0, KEY.length, ...KEY]);
      expect(await post([message], { 'grpc-timeout': 'soonS' })).to.equal('0');
    });

    long.it(
      'a million chunks are buffered with little overhead, and delivered messages are not overwritten',
      () => {
        const incoming = new IncomingBytes();
        const chunk = Buffer.from('x');
        for (let count = 0; count < 1_000_000; count += 1) incoming.keepRemainder(incoming.append(chunk), 0);
        const joined = incoming.append(Buffer.from('yz'));
        const slice = joined.subarray(999_999, 1_000_001);
        incoming.keepRemainder(joined, 1_000_001);
        incoming.append(Buffer.from('...'));
        expect([String(slice), incoming.size]).to.deep.equal(['xy', 4]);
      },
    );
  }),
);
