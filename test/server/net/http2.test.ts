import { once } from 'node:events';
import type { ClientHttp2Session, IncomingHttpHeaders } from 'node:http2';
import type { AddressInfo, Server, Socket } from 'node:net';
import { expect } from 'chai';
import { currentPlatform } from '../../../client/connection/platform.ts';
import { Http2Session } from '../../../server/net/http2.ts';
import type { Headers } from '../../../server/net/http2-fields.ts';
import type { Stream } from '../../../server/net/http2-stream.ts';
import { eventually } from '../../shared/cluster.ts';
import { long } from '../../shared/long.ts';
import { advance, simulated } from '../../shared/simulated.ts';
import { connectHttp2, dial } from '../api/http/http-client.ts';
import { data, FLAG, frame, headers as headersFrame, POST, TYPE } from './http2-frames.ts';
import { TestHost } from './test-host.ts';

/** The data that the server has received on a stream. */
interface Call {
  readonly headers: Headers;
  readonly stream: Stream;
  bytes: number;
  isCancelled: boolean;
}

interface Reply {
  readonly headers: IncomingHttpHeaders;
  readonly trailers: IncomingHttpHeaders;
  readonly body: Buffer;
}

/** The HTTP/2 connection preface. */
const PREFACE = 'PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n';

describe(
  'HTTP/2 for gRPC',
  simulated(() => {
    let server: Server;
    let calls: Call[] = [];
    /** The reply to each call, sent once its request is complete. */
    let respond: (call: Call) => void;
    let clients: ClientHttp2Session[] = [];
    let host: TestHost;
    let onDrain: (call: Call) => void;
    /** The size in bytes of each socket write by the server. */
    let writes: number[] = [];

    beforeEach(async () => {
      host = new TestHost();
      writes = [];
      calls = [];
      clients = [];
      onDrain = () => {};
      respond = ({ stream }) => {
        stream.write(Buffer.from('done'));
        stream.end(0);
      };
      server = currentPlatform().network.createServer({}, socket => {
        socket.on('error', () => {});
        const write = socket.write.bind(socket) as (bytes: Buffer, done: () => void) => boolean;
        socket.write = ((bytes: Buffer, done: () => void) => {
          writes.push(bytes.length);
          return write(bytes, done);
        }) as Socket['write'];
        new Http2Session(host.connect(socket), (stream, headers) => {
          const call = { headers, stream, bytes: 0, isCancelled: false };
          calls.push(call);
          stream.handler = {
            handleData: bytes => {
              call.bytes += bytes.length;
            },
            handleEnd: () => respond(call),
            handleCancel: () => {
              call.isCancelled = true;
            },
            handleDrain: () => onDrain(call),
            needsSweep: false,
            sweep: () => {},
          };
        });
      });
      await once(server.listen(0, '127.0.0.1'), 'listening');
    });

    afterEach(() => {
      for (const client of clients) client.destroy();
      server.close();
    });

    const address = () => `127.0.0.1:${(server.address() as AddressInfo).port}`;

    function open(settings = {}): ClientHttp2Session {
      const client = connectHttp2(address(), settings);
      clients.push(client);
      return client;
    }

    async function request(
      client: ClientHttp2Session,
      headers = {},
      body: Buffer = Buffer.alloc(0),
    ): Promise<Reply> {
      const stream = client.request({ ':method': 'POST', ':path': '/a.B/C', ...headers });
      stream.end(body);
      const parts: Buffer[] = [];
      let trailers = {};
      stream
        .on('data', (part: Buffer) => parts.push(part))
        .on('trailers', found => {
          trailers = found;
        });
      const [responseHeaders] = await once(stream, 'response');
      if (!stream.closed) await once(stream, 'close');
      return { headers: responseHeaders, trailers, body: Buffer.concat(parts) };
    }

    long.it('concurrent calls on one connection all get replies', async () => {
      const client = open();
      const replies = await Promise.all(Array.from({ length: 500 }, () => request(client)));
      for (const { headers, trailers, body } of replies) {
        expect([headers[':status'], headers['content-type']]).to.deep.equal([200, 'application/grpc']);
        expect([String(body), trailers['grpc-status']]).to.deep.equal(['done', '0']);
      }
    });

    it('replies of every size arrive intact, whether sent concurrently or sequentially', async () => {
      const sizes = [1, 100, 3_000, 16_000, 16_384, 1, 16_375, 5_000, 12_000, 40_000, 7];
      const contentOf = (size: string) => Buffer.alloc(Number(size), `${size} bytes `);
      respond = ({ headers, stream }) => {
        stream.write(contentOf(headers.get('size') ?? ''));
        stream.end(0);
      };
      const client = open();
      const check = async (size: number) => {
        const { body } = await request(client, { size: String(size) });
        expect(body.equals(contentOf(String(size))), `${size} bytes`).to.equal(true);
      };
      for (const size of sizes) await check(size);
      await Promise.all([...sizes, ...sizes].map(check));
    });

    long.it('a reply may be larger than all flow-control windows', async () => {
      const largeBody = Buffer.alloc(1_000_000, 'large');
      respond = ({ stream }) => {
        stream.write(largeBody);
        stream.write(Buffer.from('.'));
        stream.end(0);
      };
      const { body, trailers } = await request(open({ initialWindowSize: 1_000 }));
      expect(body.equals(Buffer.concat([largeBody, Buffer.from('.')]))).to.equal(true);
      expect(trailers['grpc-status']).to.equal('0');
      await eventually('nothing is unread', () => host.bytesOf('replies') === 0);
    });

    long.it('reading continues while a reply waits for a flow-control window', async () => {
      const client = open({ initialWindowSize: 4_000_000 });
      await once(client, 'connect');
      client.setLocalWindowSize(4_000_000);
      respond = ({ stream }) => {
        stream.write(Buffer.alloc(12_000_000));
        stream.end(0);
      };
      const { body } = await request(client);
      expect(body).to.have.length(12_000_000);
    });

    long.it('a stream’s drain handler is called each time its send buffer empties', async () => {
      let remaining = 20;
      onDrain = ({ stream }) => {
        for (; remaining > 0 && !stream.isFull; remaining -= 1) stream.write(Buffer.alloc(1_000_000));
        if (remaining === 0) stream.end(0);
      };
      respond = onDrain;
      const { body } = await request(open());
      expect(body).to.have.length(20_000_000);
    });

    long.it('a request may be larger than all flow-control windows', async () => {
      await request(open(), {}, Buffer.alloc(20_000_000));
      expect(calls[0]?.bytes).to.equal(20_000_000);
    });

    long.it('headers may be long, repeated, or contain any character', async () => {
      const client = open();
      const printableAscii = String.fromCharCode(...Array.from({ length: 94 }, (_, index) => index + 33));
      const longValue = 'long '.repeat(8_000).trim();
      for (const headers of [
        { every: printableAscii },
        { every: printableAscii, long: longValue },
        { every: `${printableAscii}!` },
        { every: printableAscii },
      ]) {
        await request(client, headers);
        const receivedHeaders = calls.at(-1)?.headers;
        for (const [name, value] of Object.entries(headers))
          expect(receivedHeaders?.get(name)).to.equal(value);
      }
      // Enough headers to evict the earlier ones from the HPACK dynamic table.
      for (let index = 0; index < 200; index += 1)
        await request(client, { [`name-${index}`]: `value ${index}`, every: printableAscii });
      expect(calls.at(-1)?.headers.get('name-199')).to.equal('value 199');
      expect(calls.at(-1)?.headers.get('every')).to.equal(printableAscii);
    });

    it('a client without an HPACK dynamic table can read replies', async () => {
      const client = open({ headerTableSize: 0 });
      for (let index = 0; index < 3; index += 1) {
        const { headers, trailers } = await request(client);
        expect([headers['content-type'], trailers['grpc-status']]).to.deep.equal(['application/grpc', '0']);
      }
    });

    it('an error message with arbitrary characters is sent in one frame', async () => {
      respond = ({ stream }) => stream.end(5, 'no key „ä“ at 100 %');
      const { headers } = await request(open());
      expect(headers['grpc-status']).to.equal('5');
      expect(decodeURIComponent(String(headers['grpc-message']))).to.equal('no key „ä“ at 100 %');
    });

    it('an error that does not fit a frame is truncated', async () => {
      respond = ({ stream }) => stream.end(5, 'ä'.repeat(100_000));
      const { headers } = await request(open());
      expect(decodeURIComponent(String(headers['grpc-message']))).to.match(/^ä{1000}/);
    });

    long.it('a new call is accepted while thousands are pending', async () => {
      respond = ({ headers, stream }) => {
        if (headers.get(':path') !== '/wait') stream.end(0);
      };
      const client = open();
      for (let count = 0; count < 2_000; count += 1)
        client.request({ ':method': 'POST', ':path': '/wait' }).on('error', () => {});
      const { headers } = await request(client);
      expect(headers['grpc-status']).to.equal('0');
    });

    long.it(
      'a client that wants more streams than the node has memory for queues them, and loses none',
      async () => {
        host = new TestHost({ calls: 256 * 2_048 });
        respond = ({ stream }) => void host.clock.after(100, () => stream.end(0));
        const client = open();
        await once(client, 'remoteSettings');
        const replies = await Promise.all(Array.from({ length: 600 }, () => request(client)));
        expect(client.remoteSettings.maxConcurrentStreams).to.equal(128);
        expect(replies.filter(({ headers }) => headers['grpc-status'] === '0')).to.have.length(600);
      },
    );

    it('a cancelled call and a disconnected client are detected', async () => {
      respond = () => {};
      const client = open();
      const stream = client.request({ ':method': 'POST', ':path': '/1' });
      client.request({ ':method': 'POST', ':path': '/2' }).on('error', () => {});
      await eventually('both calls have arrived', () => calls.length === 2);
      stream.on('error', () => {}).close(8);
      await eventually('one is cancelled', () => calls[0]?.isCancelled === true);
      expect(calls[1]?.isCancelled).to.equal(false);
      client.destroy();
      await eventually('the other is cancelled', () => calls[1]?.isCancelled === true);
    });

    describe('PING', () => {
      const BDP_PAYLOAD = Buffer.of(2, 4, 16, 16, 9, 14, 7, 7);
      const KEEP_ALIVE_PAYLOAD = Buffer.from('the ping');
      const pingOf = (payload: Buffer, flags = 0) => frame(TYPE.PING, flags, 0, payload);
      let socket: Socket;
      let received: Buffer;
      const isAcknowledged = (payload: Buffer) => received.includes(pingOf(payload, FLAG.ACK));

      beforeEach(() => {
        received = Buffer.alloc(0);
        socket = dial(address()).on('data', (bytes: Buffer) => {
          received = Buffer.concat([received, bytes]);
        });
        socket.write(PREFACE);
      });

      afterEach(() => void socket.destroy());

      it("grpc-go's BDP ping is acknowledged after a small reply and after later pings", async () => {
        const call = headersFrame(1, POST, FLAG.END_STREAM);
        socket.write(Buffer.concat([pingOf(BDP_PAYLOAD), pingOf(KEEP_ALIVE_PAYLOAD), call]));
        await advance(999);
        expect(isAcknowledged(BDP_PAYLOAD)).to.equal(false);
        await advance(10);
        expect(isAcknowledged(BDP_PAYLOAD)).to.equal(true);
        expect(isAcknowledged(KEEP_ALIVE_PAYLOAD)).to.equal(true);
        expect(received.includes('done')).to.equal(true);
        expect(writes.at(-1)).to.equal(pingOf(BDP_PAYLOAD).length);
      });

      it('a BDP ping is acknowledged as soon as enough data has been sent', async () => {
        respond = ({ stream }) => {
          stream.write(Buffer.alloc(20_000));
          stream.write(Buffer.from('the end'));
        };
        socket.write(Buffer.concat([pingOf(BDP_PAYLOAD), headersFrame(1, POST, FLAG.END_STREAM)]));
        await eventually('the reply has arrived', () => received.includes('the end'));
        expect(isAcknowledged(BDP_PAYLOAD)).to.equal(true);
      });
    });

    long.it('many small messages that flow control has blocked arrive in order', async () => {
      const messages = Array.from({ length: 50_000 }, (_, index) => Buffer.from(`${index},`));
      respond = ({ stream }) => {
        for (const message of messages) stream.write(message);
        stream.end(0);
      };
      const { body, trailers } = await request(open({ initialWindowSize: 20_000 }));
      expect(body.equals(Buffer.concat(messages))).to.equal(true);
      expect(trailers['grpc-status']).to.equal('0');
      await eventually('nothing is unread', () => host.bytesOf('replies') === 0);
    });

    it('a connection that violates the protocol is closed', async () => {
      const malformed = {
        'no preface': Buffer.from('GET / HTTP/1.1\r\nhost: localhost\r\n\r\n'),
        'a huge frame': Buffer.from([0xff, 0xff, 0xff, 0, 0, 0, 0, 0, 1]),
        'headers that refer to nothing': Buffer.from([0, 0, 1, 1, 4, 0, 0, 0, 1, 0xff]),
        'a stream of the server': Buffer.from([0, 0, 1, 1, 4, 0, 0, 0, 2, 0x82]),
        'data behind the end': Buffer.concat([headersFrame(1, POST, FLAG.END_STREAM), data(1, 'a')]),
      };
      respond = () => {};
      for (const [name, bytes] of Object.entries(malformed)) {
        const socket = dial(address());
        socket.on('error', () => {}).resume();
        socket.write(name === 'no preface' ? bytes : Buffer.concat([Buffer.from(PREFACE), bytes]));
        await once(socket, 'close');
      }
      expect(calls.map(({ bytes }) => bytes)).to.deep.equal([0]);
    });
  }),
);
