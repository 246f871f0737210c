import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import { splitWords } from '../../cli/program/split-words.ts';
import { long } from '../shared/long.ts';
import { ProcessCluster } from '../shared/process-cluster.ts';
import { raftline } from '../shared/program.ts';

const guide = readFileSync(new URL('../../../docs/guides/safe-changes.md', import.meta.url), 'utf8');
const blocksOf = (text: string, language: string) =>
  [...text.matchAll(new RegExp(`^\`\`\`${language}\\n([\\s\\S]*?)^\`\`\`$`, 'gm'))].map(
    ([, block = '']) => block,
  );

long.describe('the guide to safe changes', function () {
  this.timeout(600_000);
  // The guide's commands are not retried, so a busy machine must not cause an election.
  const fixture = ProcessCluster.withoutReset({ nodes: 3, flags: ['--election-timeout', '3000'] });
  const directory = mkdtempSync(join(tmpdir(), 'raftline-test-'));
  after(() => rmSync(directory, { recursive: true }));

  async function runCommands(part: string): Promise<void> {
    const steps = blocksOf(part, 'console')
      .join('')
      .split(/^\$ raftline /m)
      .slice(1);
    expect(steps).not.to.deep.equal([]);
    const address = fixture.cluster.ids.map(id => fixture.cluster.node(id).address).join();
    for (const step of steps) {
      const [command = '', ...expected] = step.split('\n');
      const args = splitWords(command).map(word =>
        /\.(yaml|json)$/.test(word) ? join(directory, word) : word,
      );
      const { out, err } = await raftline([...args, '--address', address, '--timeout', '60s']);
      expect((out + err).replace(/127\.0\.0\.1:\d+/, '127.0.0.1:7001'), command).to.equal(
        expected.join('\n'),
      );
    }
  }

  it('its commands print what it shows, with a rollback after 100,000 writes and a leader kill', async () => {
    writeFileSync(join(directory, 'shop.yaml'), blocksOf(guide, 'yaml').join(''));
    writeFileSync(join(directory, 'schema.json'), blocksOf(guide, 'json').join(''));
    const [before = '', after = ''] = guide.split('## Roll back');
    await runCommands(before);
    const client = fixture.client(undefined, { timeout: 120_000 });
    await Promise.all(
      Array.from({ length: 200 }, async (_, worker) => {
        for (let count = 0; count < 500; count += 1) await client.set(`/traffic/${worker}`, String(count));
      }),
    );
    expect((await client.history('/staging/pageSize')).events).to.deep.equal([]);
    await client.close();
    await fixture.cluster.node(await fixture.leader()).kill();
    await fixture.leader();
    await runCommands(after);
  });
});
