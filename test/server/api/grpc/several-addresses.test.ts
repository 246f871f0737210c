import type { lookup } from 'node:dns';
import { dialGrpc } from '../../../../server/api/grpc/outgoing-call.ts';
import { Account } from '../../../../server/memory/ledger.ts';
import { NO_SECURITY } from '../../../../server/net/security.ts';
import type { PeerLink } from '../../../../server/peers/peers.ts';
import { systemPlatform } from '../../../../src/ports/platform.ts';
import { parseAddress } from '../../../../src/wire/address.ts';
import { eventually } from '../../../shared/cluster.ts';
import { TestCluster } from '../../../shared/test-cluster.ts';

describe('a link over gRPC to a host name with several addresses', function () {
  this.timeout(60_000);
  let link: PeerLink | undefined;

  afterEach(() => link?.close());
  const cluster = TestCluster.forEachTest();

  it('a gRPC link falls back to the working address after another address refuses the connection', async () => {
    // This node is uninitialised, so it rejects every handshake with a temporary error.
    await cluster.start('n2', { transport: 'grpc' });
    const { port } = parseAddress(cluster.address('n2'));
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
      { op: 'peer', protocol: 1, cluster: 'c', from: 'n1', to: 'n2', incarnation: 'first' },
      {
        onUp: () => {},
        onDown: () => {},
        onReply: () => {},
        onRejected: () => {
          rejections += 1;
        },
      },
      new Account(Number.POSITIVE_INFINITY),
    );
    await eventually('the node was reached again and again', () => rejections >= 3);
  });
});
