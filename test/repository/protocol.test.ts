import { readFileSync } from 'node:fs';
import { expect } from 'chai';
import { ERRORS } from '../../src/wire/errors.ts';
import * as limits from '../../src/wire/limits.ts';
import { LineClient } from '../../tools/shared/line-client.ts';
import { slow } from '../shared/long.ts';
import { protocolExamples } from '../shared/protocol-examples.ts';
import { simulated } from '../shared/simulated.ts';
import { TestCluster } from '../shared/test-cluster.ts';

const page = new URL('../../PROTOCOL.md', import.meta.url);
const text = readFileSync(page, 'utf8');
const conversation = protocolExamples(page);

/** The pattern for a line in which `…` stands for anything. */
function pattern(line: string): RegExp {
  const parts = line.split('…').map(part => RegExp.escape(part));
  return new RegExp(`^${parts.join('.*')}$`);
}

describe(
  'the examples of PROTOCOL.md',
  simulated(() => {
    const cluster = TestCluster.forEachTest({ nodes: 1 });

    slow.it('a node answers the example requests as PROTOCOL.md shows', async () => {
      expect(conversation.filter(line => line.startsWith('> '))).to.have.length.of.at.least(20);
      const client = await LineClient.connect(cluster.address('n1'));
      for (const line of conversation) {
        if (line.startsWith('> ')) client.send(line.slice(2));
        else expect(await client.readLine()).to.match(pattern(line));
      }
      // The next reply is the pong, so the node sent nothing beyond what the page shows.
      expect((await client.request('ping')).pong).to.equal(true);
      await client.close();
    });
  }),
);

describe('PROTOCOL.md', () => {
  it('PROTOCOL.md lists every error code with its properties', () => {
    for (const [code, { definite, retry }] of Object.entries(ERRORS)) {
      const marks = `${definite ? '' : ' !'}${retry ? ' ↻' : ''}`;
      expect(text).to.include(`\n| \`${code}\`${marks} | `);
    }
    const rows = text.match(/^\| `[A-Z_]+`/gm) ?? [];
    expect(rows).to.have.length(Object.keys(ERRORS).length);
  });

  it('PROTOCOL.md states the actual limits', () => {
    const { LIMITS, LARGE_LIMITS } = limits;
    for (const limit of [
      LIMITS.line,
      LIMITS.key,
      LIMITS.value,
      LIMITS.id,
      LIMITS.list,
      LARGE_LIMITS.line,
      LARGE_LIMITS.value,
      limits.MAX_SORTED_KEYS,
      limits.MAX_SCANNED_KEYS,
      limits.MAX_QUEUED_READS,
      limits.MAX_LEASE_TTL_SECONDS,
      limits.MAX_CHARACTERS_PER_SESSION,
      limits.MAX_EVICTABLE_CHARACTERS,
    ]) {
      expect(text).to.include(limit.toLocaleString('en-US'));
    }
  });
});
