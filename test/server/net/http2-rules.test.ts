import { expect } from 'chai';
import type { Stream } from '../../../server/net/http2-stream.ts';
import { slow } from '../../shared/long.ts';
import { advance, now, simulated } from '../../shared/simulated.ts';
import {
  bodyOf,
  data,
  errorsOf,
  type Field,
  FLAG,
  type Frame,
  FrameClient,
  frame,
  headers,
  INITIAL_WINDOW_SIZE,
  literals,
  POST,
  setting,
  TYPE,
  uint32,
  windowUpdate,
} from './http2-frames.ts';
import { TestHost } from './test-host.ts';

const MAX_WINDOW_BYTES = 2 ** 31 - 1;
const zeros = (size: number) => Buffer.alloc(size);
const dependsOn = (id: number) => Buffer.concat([uint32(id), zeros(1)]);
const reset = (id: number) => frame(TYPE.RST_STREAM, 0, id, uint32(8));
const complete = (id: number) => headers(id, POST, FLAG.END_STREAM);
const streamsOf = ({ calls }: FrameClient) => calls.map(({ stream }) => stream) as [Stream, Stream];

describe(
  'HTTP/2 connection errors',
  simulated(() => {
    const VIOLATIONS: Readonly<Record<string, Readonly<Record<string, readonly Buffer[]>>>> = {
      PROTOCOL: {
        'DATA on stream 0': [data(0, 'a')],
        'DATA on an idle stream': [data(1, 'a')],
        'RST_STREAM on stream 0': [reset(0)],
        'RST_STREAM on an idle stream': [reset(1)],
        'WINDOW_UPDATE on an idle stream': [windowUpdate(1, 1)],
        'HEADERS on stream 0': [headers(0)],
        'a decreasing stream id': [headers(7), headers(5)],
        'PRIORITY on stream 0': [frame(TYPE.PRIORITY, 0, 0, dependsOn(1))],
        'a PRIORITY frame that depends on its own stream': [frame(TYPE.PRIORITY, 0, 1, dependsOn(1))],
        'a HEADERS frame that depends on its own stream': [
          frame(TYPE.HEADERS, FLAG.PRIORITY, 1, dependsOn(1)),
        ],
        'SETTINGS on a stream': [frame(TYPE.SETTINGS, 0, 1)],
        'PING on a stream': [frame(TYPE.PING, 0, 1, zeros(8))],
        'GOAWAY on a stream': [frame(TYPE.GOAWAY, 0, 1, zeros(8))],
        PUSH_PROMISE: [headers(1), frame(TYPE.PUSH_PROMISE, FLAG.END_HEADERS, 1, uint32(2))],
        'an ENABLE_PUSH of 2': [setting(2, 2)],
        'a MAX_FRAME_SIZE below the default': [setting(5, 16_383)],
        'a MAX_FRAME_SIZE above 24 bits': [setting(5, 2 ** 24)],
        'a connection window increment of 0': [windowUpdate(0, 0)],
        'padding that exceeds its frame': [headers(1), data(1, '\x02a', FLAG.PADDED)],
        'an interrupted header block': [frame(TYPE.HEADERS, 0, 1, literals(POST)), windowUpdate(0, 1)],
      },
      FRAME_SIZE: {
        'a short PRIORITY frame': [frame(TYPE.PRIORITY, 0, 1, zeros(4))],
        'a short priority in HEADERS': [frame(TYPE.HEADERS, FLAG.PRIORITY, 1, zeros(3))],
        'a short RST_STREAM frame': [headers(1), frame(TYPE.RST_STREAM, 0, 1, zeros(3))],
        'a short GOAWAY frame': [frame(TYPE.GOAWAY, 0, 0, zeros(7))],
        'a partial setting': [frame(TYPE.SETTINGS, 0, 0, zeros(7))],
        'a SETTINGS acknowledgement with a payload': [frame(TYPE.SETTINGS, FLAG.ACK, 0, zeros(6))],
      },
      FLOW_CONTROL: {
        'an overflow of the connection window': [windowUpdate(0, MAX_WINDOW_BYTES)],
        'an oversized initial window': [setting(INITIAL_WINDOW_SIZE, MAX_WINDOW_BYTES + 1)],
      },
      STREAM_CLOSED: {
        'HEADERS after END_STREAM': [complete(1), complete(1)],
        'HEADERS after the client’s RST_STREAM': [headers(1), reset(1), complete(1)],
      },
      COMPRESSION: {
        'a table size update after a field': [
          frame(TYPE.HEADERS, FLAG.END_HEADERS, 1, Buffer.concat([literals(POST), Buffer.from([0x20])])),
        ],
      },
    };

    for (const [code, violations] of Object.entries(VIOLATIONS)) {
      for (const [name, frames] of Object.entries(violations)) {
        it(`${name} closes the connection with ${code}`, async () => {
          const client = new FrameClient();
          expect(errorsOf(await client.send(...frames))).to.deep.equal([`connection ${code}`]);
          expect(client.socket.destroyed).to.equal(true);
        });
      }
    }

    it('GOAWAY names the violation', async () => {
      const frames = await new FrameClient().send(data(9, 'a'));
      expect(frames.at(-1)?.payload.toString('utf8', 8)).to.equal('stream 9 was never opened');
    });
  }),
);

describe(
  'HTTP/2 stream errors',
  simulated(() => {
    const withField = (...field: Field) => [headers(1, [...POST, field])];
    const without = (missing: string) => [
      headers(
        1,
        POST.filter(([name]) => name !== missing),
      ),
    ];
    const VIOLATIONS: Readonly<Record<string, readonly Buffer[]>> = {
      'an upper-case field name': withField('Token', 'a'),
      'a newline in a field value': withField('token', 'a\nb'),
      'an unknown pseudo-header': withField(':status', '200'),
      'a repeated pseudo-header': withField(':path', '/b'),
      'a pseudo-header after a regular field': [headers(1, [['token', 'a'], ...POST])],
      'a connection-specific field': withField('connection', 'close'),
      'a TE other than trailers': withField('te', 'gzip'),
      'a missing method': without(':method'),
      'a missing scheme': without(':scheme'),
      'a missing path': without(':path'),
      'an empty path': [headers(1, [...POST.slice(0, 2), [':path', '']])],
      'a non-numeric content-length': withField('content-length', 'ten'),
      'a body above its content-length': [...withField('content-length', '1'), data(1, 'ab')],
      'a body below its content-length': [
        ...withField('content-length', '3'),
        data(1, 'ab', FLAG.END_STREAM),
      ],
      'a content-length without a body': [headers(1, [...POST, ['content-length', '1']], FLAG.END_STREAM)],
      'a trailer block without END_STREAM': [headers(1), headers(1, [['sum', '1']])],
      'a pseudo-header in trailers': [headers(1), complete(1)],
      'a window increment of 0': [headers(1), windowUpdate(1, 0)],
    };

    for (const [name, frames] of Object.entries(VIOLATIONS)) {
      it(`${name} resets only its stream`, async () => {
        const client = new FrameClient();
        const replies = await client.send(...frames, data(1, 'in flight'), complete(3));
        expect(errorsOf(replies)).to.deep.equal(['stream 1 PROTOCOL']);
        expect(client.calls.pop()?.events).to.deep.equal(['end']);
        for (const { chunks, events } of client.calls)
          expect([chunks, events]).to.deep.equal([[], ['cancel']]);
      });
    }

    it('a repeated malformed header block is rejected each time', async () => {
      const fields: Field[] = [...POST, ['Token', 'a']];
      const replies = await new FrameClient().send(headers(1, fields), headers(3, fields));
      expect(errorsOf(replies)).to.deep.equal(['stream 1 PROTOCOL', 'stream 3 PROTOCOL']);
    });

    it('an overflow of a stream window resets only that stream', async () => {
      const replies = await new FrameClient().send(headers(1), windowUpdate(1, MAX_WINDOW_BYTES));
      expect(errorsOf(replies)).to.deep.equal(['stream 1 FLOW_CONTROL']);
    });

    it('a completed stream rejects DATA, but ignores a late WINDOW_UPDATE or RST_STREAM', async () => {
      const client = new FrameClient(({ stream }) => stream.end(0));
      expect(errorsOf(await client.send(complete(1), windowUpdate(1, 1), reset(1)))).to.deep.equal([]);
      expect(errorsOf(await client.send(data(1, 'a')))).to.deep.equal(['stream 1 STREAM_CLOSED']);
    });

    slow.it(
      'frames in flight are ignored after the server’s reset, however many resets followed',
      async () => {
        const client = new FrameClient();
        const ids = Array.from({ length: 200 }, (_, index) => 2 * index + 1);
        await client.send(...ids.map(id => headers(id)));
        for (const { stream } of client.calls) stream.end(0);
        expect(errorsOf(await client.send())).to.deep.equal(ids.map(id => `stream ${id} NONE`));
        const inFlight = ids.flatMap(id => [data(id, 'a'), headers(id, [['sum', '1']], FLAG.END_STREAM)]);
        expect(await client.send(...inFlight)).to.deep.equal([]);
      },
    );

    it('an early HTTP response waits for the end of its request, but not forever', async () => {
      const client = new FrameClient();
      await client.send(headers(1), headers(3));
      for (const { stream } of client.calls) {
        stream.writeHead(404, {});
        stream.endBody();
      }
      expect(errorsOf(await client.send(data(1, 'a', FLAG.END_STREAM)))).to.deep.equal([]);
      expect(client.session.streamCount).to.equal(1);
      client.session.sweep(now() + 60_000);
      expect(errorsOf(await client.send())).to.deep.equal(['stream 3 NONE']);
      expect(client.session.streamCount).to.equal(0);
    });
  }),
);

describe(
  'HTTP/2 flow control',
  simulated(() => {
    it('a burst of requests is spread over several event-loop iterations', async () => {
      const client = new FrameClient(({ stream }) => stream.end(0));
      await client.send();
      client.socket.push(Buffer.concat(Array.from({ length: 300 }, (_, index) => complete(2 * index + 1))));
      client.socket.push(complete(601));
      expect(client.calls).to.have.length(128);
      await advance(10);
      expect(client.calls).to.have.length(301);
    });

    it('only the first stream of a connection waits for room on the heap', async () => {
      let hasRoom = false;
      const client = new FrameClient(undefined, undefined, () => hasRoom);
      await client.send(headers(1));
      expect(client.calls).to.have.length(0);
      hasRoom = true;
      client.session.sweep(now());
      await advance(10);
      hasRoom = false;
      await client.send(headers(3));
      expect(client.calls).to.have.length(2);
    });

    describe('with memory for 512 streams', () => {
      const open = (count: number): Buffer =>
        Buffer.concat(Array.from({ length: count }, (_, index) => headers(2 * index + 1)));
      const limitIn = (frames: readonly Frame[]): number | undefined =>
        frames.findLast(({ type, flags }) => type === TYPE.SETTINGS && flags === 0)?.payload.readUInt32BE(2);
      let host: TestHost;
      let flooder: FrameClient;

      beforeEach(async () => {
        host = new TestHost({ calls: 512 * 2_048 });
        flooder = new FrameClient(undefined, host);
        expect(limitIn(await flooder.send(open(600)))).to.equal(384);
        await advance(10);
      });

      it('streams beyond the announced limit wait unread, and start when memory is free', async () => {
        expect([flooder.calls.length, errorsOf(await flooder.send())]).to.deep.equal([448, []]);
        for (const { stream } of flooder.calls.slice(0, 200)) stream.end(0);
        flooder.session.sweep(now());
        await advance(10);
        expect(flooder.calls).to.have.length(600);
      });

      it('another client is served during a flood, and its limit rises when the flood has closed', async () => {
        const other = new FrameClient(undefined, host);
        expect([limitIn(await other.send(open(10))), other.calls.length]).to.deep.equal([128, 10]);
        flooder.socket.destroy();
        await advance(1);
        other.session.sweep(now());
        expect([limitIn(await other.send()), host.bytesOf('calls')]).to.deep.equal([384, 10 * 2_048]);
      });

      it('a client that is not being read is pinged, so that its disconnect is noticed', async () => {
        flooder.session.sweep(now());
        expect((await flooder.send()).map(({ type }) => type)).to.include(TYPE.PING);
      });
    });

    it('a stream that its client does not read exerts no backpressure on the others', async () => {
      const client = new FrameClient();
      await client.send(windowUpdate(0, 10_000_000), headers(1), headers(3));
      const [slow, other] = streamsOf(client);
      slow.write(zeros(3_000_000));
      expect([slow.isFull, other.isFull]).to.deep.equal([true, false]);
      other.write(zeros(100_000));
      expect(other.isFull).to.equal(true);
      expect(bodyOf(await client.send(windowUpdate(3, 100_000)), 3)).to.have.length(100_000);
      expect(client.calls.map(({ events }) => events)).to.deep.equal([[], ['drain']]);
    });

    it('a stream is stalled with its connection only if it has to wait for it', async () => {
      for (const [connectionWindow, isOtherStalled] of [
        [10_000_000, false],
        [1, true],
      ] as const) {
        const host = new TestHost();
        const client = new FrameClient(undefined, host);
        await client.send(
          setting(INITIAL_WINDOW_SIZE, 100_000),
          windowUpdate(0, connectionWindow),
          headers(1),
          headers(3),
        );
        const [slow, other] = streamsOf(client);
        slow.write(zeros(3_000_000));
        await client.send();
        host.flowControl.sweep(4_000);
        expect([slow.isStalled, other.isStalled]).to.deep.equal([true, isOtherStalled]);
      }
    });

    it('all streams are full while the connection window is exhausted, and drain when it opens', async () => {
      const client = new FrameClient();
      await client.send(headers(1), headers(3));
      const [slow, other] = streamsOf(client);
      slow.write(zeros(3_000_000));
      await client.send();
      expect(other.isFull).to.equal(true);
      await client.send(windowUpdate(0, 65_535));
      expect(client.calls.map(({ events }) => events)).to.deep.equal([[], ['drain']]);
    });

    it('a small response does not wait behind a large one for the connection window', async () => {
      const client = new FrameClient();
      await client.send(setting(INITIAL_WINDOW_SIZE, 10_000_000), headers(1), headers(3));
      const [large, small] = streamsOf(client);
      large.write(zeros(3_000_000));
      small.write(Buffer.from('small'));
      expect(String(bodyOf(await client.send(windowUpdate(0, 65_535)), 3))).to.equal('small');
    });
  }),
);
