import { createServer } from 'node:net';
import { expect } from 'chai';
import type { RunningNode } from '../../../../server/node/options.ts';
import { freePorts } from '../../../../tools/shared/free-ports.ts';
import { LineClient } from '../../../../tools/shared/line-client.ts';
import { eventually } from '../../../shared/cluster.ts';
import { GrpcClient } from '../../../shared/grpc-client.ts';
import { startNode } from '../../../shared/nodes.ts';
import { skip } from '../../../shared/skip.ts';

/** Whether `port` can be bound on the IPv6 loopback address. */
function isFree(port: number): Promise<boolean> {
  return new Promise(resolve => {
    const server = createServer();
    server.once('error', () => resolve(false));
    server.listen(port, '::1', () => server.close(() => resolve(true)));
  });
}

describe('two nodes on IPv6', () => {
  let nodes: RunningNode[] = [];
  let ports: readonly number[] = [];

  before(async function () {
    ports = await freePorts(2);
    if ((await Promise.all(ports.map(isFree))).every(Boolean)) return;
    skip(this, 'needs an IPv6 loopback address');
  });
  afterEach(async () => {
    await Promise.all(nodes.splice(0).map(node => node.close()));
  });

  it('nodes at IPv6 addresses speak gRPC to each other, and serve clients over both transports', async () => {
    const members = ports.map((port, index) => ({ id: `n${index + 1}`, address: `[::1]:${port}` }));
    nodes = await Promise.all(
      members.map(({ id }, index) =>
        startNode(3, { id, nodes: members, listen: { host: '::1', port: ports[index] ?? 0 } }),
      ),
    );
    const [first, second] = nodes.map(node => node.address);
    expect([first, second]).to.deep.equal(members.map(({ address }) => address));
    const lines = await LineClient.connect(second ?? '');
    const grpc = new GrpcClient(first ?? '');
    try {
      await eventually('the second node forwards a write to the first', async () => {
        const { ok } = await lines.request({ op: 'set', key: '/a', value: '1' });
        return ok;
      });
      expect((await grpc.call('Get', { key: '/a' })).reply).to.include({ value: '1' });
      expect(await lines.request({ op: 'get', key: '/a' })).to.include({ value: '1' });
      const { members } = await lines.request({ op: 'status' });
      expect(members).to.have.length(2);
    } finally {
      grpc.close();
      await lines.close();
    }
  });
});
