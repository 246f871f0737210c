import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { RunningNode } from '../../../../src/node/options.ts';
import { parseAddress } from '../../../../src/wire/address.ts';
import { freeAddress } from '../../../../tools/shared/free-ports.ts';
import { LineClient } from '../../../../tools/shared/line-client.ts';
import { eventually } from '../../../shared/cluster.ts';
import { wrongTypeTests } from '../../../shared/hostile/wrong-types.ts';
import { startNode } from '../../../shared/nodes.ts';

describe('request fields of the wrong type, sent to a stage 6 leader', function () {
  this.timeout(60_000);
  let node: RunningNode;
  let data: string;
  const clients: LineClient[] = [];

  before(async () => {
    data = mkdtempSync(join(tmpdir(), 'raftline-test-'));
    const address = await freeAddress();
    node = await startNode(6, { data, listen: parseAddress(address), nodes: [{ id: 'n1', address }] });
    const client = await LineClient.connect(address);
    await eventually(
      'the node is the leader',
      async () => (await client.request('status')).role === 'leader',
    );
    await client.close();
  });
  afterEach(async () => {
    await Promise.all(clients.splice(0).map(client => client.close()));
  });
  after(async () => {
    await node.close();
    rmSync(data, { recursive: true, force: true });
  });

  wrongTypeTests({
    connect: async options => {
      const client = await LineClient.connect(node.address, options);
      clients.push(client);
      return client;
    },
  });
});
