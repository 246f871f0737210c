import { once } from 'node:events';
import { type AddressInfo, createServer, type Server } from 'node:net';
import { expect } from 'chai';
import { RawLineConnection } from '../../cli/prompt/raw-line-connection.ts';
import { connect } from '../../client/client.ts';
import { currentPlatform } from '../../client/connection/platform.ts';
import { streamBackup } from '../../client/tooling/cluster/backup.ts';
import { queryNode } from '../../server/peers/query-node.ts';
import { parseAddress } from '../../src/wire/address.ts';
import { slow } from '../shared/long.ts';
import { collect, failureOf, rejection } from '../shared/scripted-server.ts';

const LOGIN = { user: 'ann', password: 'battery staple' };
const TIMEOUT_MS = 60_000;
const HTTP2_PREFACE_BYTES = 24;
const HTTP2_FRAME_HEADER_BYTES = 9;
const HTTP2_HEADERS_FRAME = 1;

slow.describe('a client without TLS, at a node that speaks only TLS', () => {
  let server: Server;
  let address: string;
  /** All that the node has received, for each connection. */
  let connections: Promise<Buffer>[];

  beforeEach(async () => {
    connections = [];
    const refusal = JSON.stringify({ id: null, ...rejection('TLS_REQUIRED', true, false) });
    server = createServer(socket => {
      const chunks: Buffer[] = [];
      socket.on('error', () => {}).on('data', (chunk: Buffer) => chunks.push(chunk));
      socket.once('data', () => socket.end(`${refusal}\n`));
      connections.push(new Promise(resolve => socket.on('close', () => resolve(Buffer.concat(chunks)))));
    });
    await once(server.listen(0, '127.0.0.1'), 'listening');
    address = `127.0.0.1:${(server.address() as AddressInfo).port}`;
  });
  afterEach(() => once(server.close(), 'close'));

  async function read(scheme: string): Promise<unknown> {
    await using client = connect(`${scheme}://${address}`, { ...LOGIN, failFast: true, timeout: TIMEOUT_MS });
    return await client.get('/a');
  }

  const CLIENTS: Record<string, () => Promise<unknown>> = {
    'the library': () => read('raftline'),
    'a backup': () => {
      const login = { user: LOGIN.user, password: () => LOGIN.password };
      return collect(streamBackup(parseAddress(address), TIMEOUT_MS, { login }));
    },
    'a raw line at the prompt': () =>
      new RawLineConnection(address, () => {}).logIn({ op: 'auth', ...LOGIN }, TIMEOUT_MS, undefined),
    'a node that joins': () =>
      queryNode({ address }, { op: 'status' }, TIMEOUT_MS, { platform: currentPlatform(), login: LOGIN }),
  };

  for (const [name, attempt] of Object.entries(CLIENTS))
    it(`${name} reports that, and sends no password`, async () => {
      expect((await failureOf(attempt())).message).to.include('TLS_REQUIRED it is');
      const received = (await Promise.all(connections)).join('');
      expect(received).to.include('ping').and.not.to.include(LOGIN.password);
    });

  it('the library starts no gRPC call, whose headers would have the password', async () => {
    await failureOf(read('grpc'));
    const frameTypes: unknown[] = [];
    for (const bytes of await Promise.all(connections))
      for (
        let at = HTTP2_PREFACE_BYTES;
        at < bytes.length;
        at += HTTP2_FRAME_HEADER_BYTES + bytes.readUIntBE(at, 3)
      )
        frameTypes.push(bytes[at + 3]);
    expect(frameTypes.length, 'the frames').to.be.above(0);
    expect(frameTypes).to.not.include(HTTP2_HEADERS_FRAME);
  });
});
