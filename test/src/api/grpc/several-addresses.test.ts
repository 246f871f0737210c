import type { lookup } from 'node:dns';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { dialGrpc } from '../../../../src/api/grpc/outgoing-call.ts';
import { NO_SECURITY } from '../../../../src/net/security.ts';
import type { RunningNode } from '../../../../src/node/options.ts';
import type { PeerLink } from '../../../../src/peers/peers.ts';
import { systemPlatform } from '../../../../src/ports/platform.ts';
import { parseAddress } from '../../../../src/wire/address.ts';
import { eventually } from '../../../shared/cluster.ts';
import { startNode } from '../../../shared/nodes.ts';

describe('a link over gRPC to a host name with several addresses', function () {
  this.timeout(60_000);
  let data: string;
  let node: RunningNode | undefined;
  let link: PeerLink | undefined;

  afterEach(async () => {
    link?.close();
    await node?.close();
    rmSync(data, { recursive: true, force: true });
  });

  it('a gRPC link falls back to the working address after another address refuses the connection', async () => {
    data = mkdtempSync(join(tmpdir(), 'raftline-test-'));
    // This node is uninitialised, so it rejects every handshake with a temporary error.
    node = await startNode(8, { id: 'n2', data: join(data, 'n2'), transport: 'grpc' });
    const { port } = parseAddress(node.address);
    const found = ['127.0.0.9', '127.0.0.1'].map(address => ({ address, family: 4 }));
    const find = (_name: string, _options: object, done: (error: null, results: typeof found) => void) =>
      done(null, found);
    let rejections = 0;
    const dial = dialGrpc({
      platform: {
        ...systemPlatform,
        network: { ...systemPlatform.network, lookup: find as unknown as typeof lookup },
      },
      security: NO_SECURITY,
    });
    link = dial(
      { id: 'n2', address: `localhost:${port}` },
      { op: 'peer', protocol: 1, cluster: 'c', from: 'n1', to: 'n2' },
      {
        onUp: () => {},
        onDown: () => {},
        onReply: () => {},
        onRejected: () => {
          rejections += 1;
        },
      },
    );
    await eventually('the node was reached again and again', () => rejections >= 3);
  });
});
