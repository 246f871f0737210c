import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import { type NodeAddress, parseAddress } from '../../../src/wire/address.ts';
import { freePorts } from '../../../tools/shared/free-ports.ts';
import { LineClient } from '../../../tools/shared/line-client.ts';
import { eventually } from '../../shared/cluster.ts';
import { startNode } from '../../shared/nodes.ts';
import { simulated } from '../../shared/simulated.ts';
import { allowWarnings } from '../../shared/warnings.ts';

/** Stages 4 and 5 have a fixed leader, and reject a data directory that was written under any other leader. */
describe(
  'the fixed leader of stages 4 and 5',
  simulated(() => {
    allowWarnings('attention');
    let directory: string;
    let data: string;
    let nodeA: NodeAddress;
    let nodeB: NodeAddress;

    beforeEach(async () => {
      const [a, b] = await freePorts(2);
      nodeA = { id: 'a', address: `127.0.0.1:${a}` };
      nodeB = { id: 'b', address: `127.0.0.1:${b}` };
      directory = mkdtempSync(join(tmpdir(), 'raftline-test-'));
      data = join(directory, 'a');
    });
    afterEach(() => rmSync(directory, { recursive: true }));

    /** Starts node `a`, and closes it again. */
    async function startAndClose(stage: number, nodes = [nodeA, nodeB]): Promise<void> {
      await (await startNode(stage, { id: 'a', nodes, data })).close();
    }

    async function startupError(stage: number, nodes = [nodeA, nodeB]): Promise<string> {
      return startAndClose(stage, nodes).then(
        () => 'none',
        (error: Error) => error.message,
      );
    }

    for (const stage of [4, 5]) {
      it(`stage ${stage} refuses to start on a log written by elected leaders`, async () => {
        const node = await startNode(6, { id: 'a', nodes: [nodeA], data });
        const set = await LineClient.request(node.address, { op: 'set', key: '/a', value: 'once it leads' });
        await node.close();
        expect(set).to.include({ ok: true });
        const message = /has held elections \(it is in term \d+\), but stage \d has none: run stage 6/;
        expect(await startupError(stage, [nodeA])).to.match(message);
        await startAndClose(6, [nodeA]);
      });

      it(`stage ${stage} refuses to start on a log written under another fixed leader`, async () => {
        // A new cluster bootstraps only when all its nodes have responded.
        const b = startNode(stage, {
          id: 'b',
          nodes: [nodeA, nodeB],
          listen: parseAddress(nodeB.address),
          data: join(directory, 'b'),
        });
        const a = await startNode(stage, {
          id: 'a',
          nodes: [nodeA, nodeB],
          listen: parseAddress(nodeA.address),
          data,
        });
        await eventually(
          'a leads',
          async () => (await LineClient.request(a.address, { op: 'hello' })).role === 'leader',
        );
        await Promise.all([a.close(), (await b).close()]);
        const message = `${data} was written with the fixed leader a, not b: give --nodes with a first, or run stage 6 or later on it`;
        expect(await startupError(stage, [nodeB, nodeA])).to.equal(message);
        await startAndClose(stage);
      });
    }
  }),
);
