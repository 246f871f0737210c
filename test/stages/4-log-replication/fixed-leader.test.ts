import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import { requestOnce } from '../../../lab/cluster/node-process.ts';
import { type NodeAddress, parseAddress } from '../../../src/wire/address.ts';
import { freePorts } from '../../../tools/shared/free-ports.ts';
import { LineClient } from '../../../tools/shared/line-client.ts';
import { eventually } from '../../shared/cluster.ts';
import { startNode } from '../../shared/nodes.ts';
import { allowWarnings } from '../../shared/warnings.ts';

/** Stages 4 and 5 have a fixed leader. They reject any other data directory with a clear error. */
describe('the fixed leader of stages 4 and 5', () => {
  allowWarnings('attention');
  let directory: string;
  let data: string;
  let A: NodeAddress;
  let B: NodeAddress;

  beforeEach(async () => {
    const [a, b] = await freePorts(2);
    A = { id: 'a', address: `127.0.0.1:${a}` };
    B = { id: 'b', address: `127.0.0.1:${b}` };
    directory = mkdtempSync(join(tmpdir(), 'raftline-test-'));
    data = join(directory, 'a');
  });
  afterEach(() => rmSync(directory, { recursive: true }));

  /** Runs node a for a moment. */
  async function run(stage: number, nodes = [A, B]): Promise<void> {
    await (await startNode(stage, { id: 'a', nodes, data })).close();
  }

  async function startupError(stage: number, nodes = [A, B]): Promise<string> {
    return run(stage, nodes).then(
      () => 'none',
      (error: Error) => error.message,
    );
  }

  for (const stage of [4, 5]) {
    it(`stage ${stage} refuses to start on a log with elected leaders`, async () => {
      const node = await startNode(6, { id: 'a', nodes: [A], data });
      const set = await requestOnce(node.address, '{"op":"set","key":"/a","value":"once it leads"}', 10_000);
      await node.close();
      expect(set).to.contain('"ok":true');
      const message = /has held elections \(it is in term \d+\), but stage \d has none: run stage 6/;
      expect(await startupError(stage, [A])).to.match(message);
      await run(6, [A]);
    });

    it(`stage ${stage} refuses to start on a log written under another fixed leader`, async () => {
      // A new cluster bootstraps only when all its nodes have responded.
      const b = startNode(stage, {
        id: 'b',
        nodes: [A, B],
        listen: parseAddress(B.address),
        data: join(directory, 'b'),
      });
      const a = await startNode(stage, { id: 'a', nodes: [A, B], listen: parseAddress(A.address), data });
      await eventually(
        'a leads',
        async () => (await LineClient.request(a.address, { op: 'hello' })).role === 'leader',
      );
      await Promise.all([a.close(), (await b).close()]);
      const message = `${data} was written with the fixed leader a, not b: give --nodes with a first, or run stage 6 or later on it`;
      expect(await startupError(stage, [B, A])).to.equal(message);
      await run(stage);
    });
  }
});
