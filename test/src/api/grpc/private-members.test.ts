import { once } from 'node:events';
import { type ClientHttp2Session, connect } from 'node:http2';
import { promisify } from 'node:util';
import {
  type handleUnaryCall,
  Server,
  ServerCredentials,
  ServerInterceptingCall,
  type ServerInterceptor,
} from '@grpc/grpc-js';
import { expect } from 'chai';
import {
  interceptDecompression,
  interceptStreams,
  isCancelled,
  readerOf,
} from '../../../../src/api/grpc/private-members.ts';
import { eventually } from '../../../shared/cluster.ts';
import { framed, openCall } from '../../../shared/small-heap-node.ts';

describe('the private members of the installed grpc-js', () => {
  let server: Server;
  let session: ClientHttp2Session;
  let lastCall: Parameters<typeof isCancelled>[0];
  let seen: Record<string, unknown>;

  const interceptor: ServerInterceptor = (_, call) => {
    lastCall = call;
    interceptDecompression(call, async (message, encoding) => {
      Object.assign(seen, { encoding, isCancelled: isCancelled(call) });
      return Buffer.from(`decompressed ${message.subarray(5)}`);
    });
    return new ServerInterceptingCall(call);
  };

  beforeEach(async () => {
    seen = {};
    server = new Server({ 'grpc.enable_channelz': 0, interceptors: [interceptor] });
    interceptStreams(server, (stream, proceed) => {
      proceed();
      const read = readerOf(stream);
      seen.hasReader = read !== undefined;
      if (read === undefined) return;
      stream.off('data', read).on('data', (chunk: Buffer) => {
        read(Buffer.from(String(chunk).replace('sent', 'read')));
        seen.pausesAfterMessage = stream.isPaused();
      });
    });
    const same = (bytes: Buffer) => bytes;
    const echo: handleUnaryCall<Buffer, Buffer> = ({ request }, done) => done(null, request);
    server.register('/test/Echo', echo, same, same, 'unary');
    const port = await promisify(server.bindAsync).call(
      server,
      '127.0.0.1:0',
      ServerCredentials.createInsecure(),
    );
    session = connect(`http://127.0.0.1:${port}`);
  });

  afterEach(async () => {
    session.destroy();
    await new Promise(resolve => server.tryShutdown(resolve));
  });

  it('a message reaches its handler only through the reader of its stream and the decompression hook', async () => {
    const compressed = framed(Buffer.from('sent')).fill(1, 0, 1);
    const call = openCall(session, '/test/Echo', { 'grpc-encoding': 'gzip' }).end(compressed);
    expect(Buffer.concat(await call.toArray())).to.eql(framed(Buffer.from('decompressed read')));
    expect(seen).to.eql({ hasReader: true, pausesAfterMessage: true, encoding: 'gzip', isCancelled: false });
    await eventually('the call has ended', () => isCancelled(lastCall));
  });

  it('the stream of an unknown method is intercepted too, and gets no reader', async () => {
    await once(openCall(session, '/test/Unknown').end(), 'response');
    expect(seen).to.eql({ hasReader: false });
  });
});
