import { readFileSync } from 'node:fs';
import { expect } from 'chai';
import { splitWords } from '../../cli/program/split-words.ts';
import { long } from '../shared/long.ts';
import { simulated } from '../shared/simulated.ts';
import { TestCluster } from '../shared/test-cluster.ts';

const guide = readFileSync(new URL('../../../docs/guides/safe-changes.md', import.meta.url), 'utf8');
const blocksOf = (text: string, language: string) =>
  [...text.matchAll(new RegExp(`^\`\`\`${language}\\n([\\s\\S]*?)^\`\`\`$`, 'gm'))].map(
    ([, block = '']) => block,
  );

long.describe(
  'the guide to safe changes',
  simulated(() => {
    const cluster = TestCluster.forEachTest({ nodes: 3 });

    async function runCommands(part: string): Promise<void> {
      const steps = blocksOf(part, 'console')
        .join('')
        .split(/^\$ raftline /m)
        .slice(1);
      expect(steps).not.to.deep.equal([]);
      for (const step of steps) {
        const [command = '', ...expected] = step.split('\n');
        const args = splitWords(command).map(word =>
          /\.(yaml|json)$/.test(word) ? cluster.path(word) : word,
        );
        const { out, err } = await cluster.run(...args);
        expect((out + err).replace(/127\.0\.0\.1:\d+/, '127.0.0.1:7001'), command).to.equal(
          expected.join('\n'),
        );
      }
    }

    it('its commands print what it shows, with a rollback after 100,000 writes and a leader kill', async function () {
      this.timeout(600_000);
      cluster.write('shop.yaml', blocksOf(guide, 'yaml').join(''));
      cluster.write('schema.json', blocksOf(guide, 'json').join(''));
      const [before = '', after = ''] = guide.split('## Roll back');
      await runCommands(before);
      const client = cluster.client();
      await Promise.all(
        Array.from({ length: 200 }, async (_, worker) => {
          for (let count = 0; count < 500; count += 1) await client.set(`/traffic/${worker}`, String(count));
        }),
      );
      expect((await client.history('/staging/pageSize')).events).to.deep.equal([]);
      await client.close();
      cluster.node(await cluster.leader()).kill();
      await cluster.leader();
      await runCommands(after);
    });
  }),
);
