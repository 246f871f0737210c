import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import type { RunningNode } from '../../src/node/options.ts';
import { MAX_FEATURE_LEVEL } from '../../src/state/command-levels.ts';
import { ERRORS } from '../../src/wire/errors.ts';
import { LIMITS } from '../../src/wire/limits.ts';
import { STAGES } from '../../stages/stages.ts';
import { freePort } from '../../tools/shared/free-ports.ts';
import { LineClient } from '../../tools/shared/line-client.ts';
import { eventually } from '../shared/cluster.ts';
import { startNode } from '../shared/nodes.ts';
import { protocolExamples } from '../shared/protocol-examples.ts';

const page = new URL('../../../PROTOCOL.md', import.meta.url);
const text = readFileSync(page, 'utf8');
const conversation = protocolExamples(page);

/** The pattern for a line in which `…` stands for anything. */
function pattern(line: string): RegExp {
  const parts = line.split('…').map(part => part.replace(/[.*+?^${}()|[\]\\]/g, '\\$&'));
  return new RegExp(`^${parts.join('.*')}$`);
}

describe('PROTOCOL.md', () => {
  let node: RunningNode;
  let client: LineClient;
  let data: string;

  before(async () => {
    data = mkdtempSync(join(tmpdir(), 'raftline-protocol-'));
    const port = await freePort();
    const nodes = [{ id: 'n1', address: `127.0.0.1:${port}` }];
    node = await startNode(STAGES.at(-1)?.number ?? 0, { data, nodes, listen: { host: '127.0.0.1', port } });
    client = await LineClient.connect(node.address);
    await eventually(
      'the cluster is at the highest feature level',
      async () => (await client.request('status')).level === MAX_FEATURE_LEVEL,
    );
  });
  after(async () => {
    await client.close();
    await node.close();
    rmSync(data, { recursive: true, force: true });
  });

  it('a node answers the example requests as PROTOCOL.md shows', async () => {
    expect(conversation.filter(line => line.startsWith('> '))).to.have.length.of.at.least(20);
    for (const line of conversation) {
      if (line.startsWith('> ')) client.send(line.slice(2));
      else expect(await client.readLine()).to.match(pattern(line));
    }
    // The next reply is the pong, so the node sent nothing beyond what the page shows.
    expect((await client.request('ping')).pong).to.equal(true);
  });

  it('PROTOCOL.md lists every error code with its properties', () => {
    for (const [code, { definite, retry }] of Object.entries(ERRORS)) {
      const marks = `${definite ? '' : ' !'}${retry ? ' ↻' : ''}`;
      expect(text).to.include(`\n| \`${code}\`${marks} | `);
    }
    const rows = text.match(/^\| `[A-Z_]+`/gm) ?? [];
    expect(rows).to.have.length(Object.keys(ERRORS).length);
  });

  it('PROTOCOL.md states the actual limits', () => {
    for (const limit of [LIMITS.line, LIMITS.key, LIMITS.value, LIMITS.id, LIMITS.list]) {
      expect(text).to.include(limit.toLocaleString('en-US'));
    }
  });
});
