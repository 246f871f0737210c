import { readFileSync } from 'node:fs';
import { expect } from 'chai';
import { parse } from 'yaml';
import { splitWords } from '../../cli/program/split-words.ts';
import { long, RUNS_FULL_TESTS } from '../shared/long.ts';
import { simulated } from '../shared/simulated.ts';
import { TestCluster } from '../shared/test-cluster.ts';

const guide = readFileSync(new URL('../../docs/guides/safe-changes.md', import.meta.url), 'utf8');
const reference = readFileSync(new URL('../../docs/reference/documents.md', import.meta.url), 'utf8');

/** The guide makes 100,000. Fewer are enough to outlast the history. */
const UNRELATED_WRITES = RUNS_FULL_TESTS ? 100_000 : 12_000;
const WRITER_COUNT = 200;

function blocksOf(text: string): { language: string; content: string }[] {
  return [...text.matchAll(/^```(\w+)\n([\s\S]*?)^```$/gm)].map(([, language = '', content = '']) => ({
    language,
    content,
  }));
}

/** Saves the files that a part of the guide shows, and runs its commands, in the order of the text. */
async function follow(cluster: TestCluster, part: string): Promise<void> {
  expect(part).to.include('$ raftline');
  for (const { language, content } of blocksOf(part)) {
    if (language === 'yaml') cluster.write('values.yaml', content);
    if (language === 'json') cluster.write('values.schema.json', content);
    for (const step of content.split(/^\$ raftline /m).slice(1)) {
      const [command = '', ...expected] = step.split('\n');
      const args = splitWords(command).map(word => (word.startsWith('values.') ? cluster.path(word) : word));
      const { out, err } = await cluster.run(...args);
      expect(
        (out + err)
          .replaceAll(cluster.path('values.yaml'), 'values.yaml')
          .replace(/(?<=\.raftline-outline: )\{.*/g, '{…}')
          .replace(/127\.0\.0\.1:\d+/, '127.0.0.1:7001'),
        command,
      ).to.equal(expected.join('\n'));
    }
  }
}

long.describe(
  'the guide to safe changes',
  simulated(() => {
    const cluster = TestCluster.forEachTest({ nodes: 3 });

    it('its commands print what it shows, with a rollback after many writes and a leader kill', async function () {
      this.timeout(600_000);
      const [before = '', after = ''] = guide.split('## Roll back');
      await follow(cluster, before);
      const client = cluster.client();
      await Promise.all(
        Array.from({ length: WRITER_COUNT }, async (_, worker) => {
          for (let count = 0; count < UNRELATED_WRITES / WRITER_COUNT; count += 1)
            await client.set(`/traffic/${worker}`, String(count));
        }),
      );
      expect((await client.history('/staging/pageSize')).events).to.deep.equal([]);
      await client.close();
      cluster.node(await cluster.leader()).kill();
      await cluster.leader();
      await follow(cluster, after.replace('revision 100010', `revision ${UNRELATED_WRITES + 10}`));
    });
  }),
);

describe(
  'the reference of documents',
  simulated(() => {
    const cluster = TestCluster.forEachTest({ nodes: 1 });

    it('the commands of its example print what it shows', () => follow(cluster, reference));

    it('the items in its table keep their secrets, and one that nothing matches is refused', async () => {
      const rows = [...reference.matchAll(/^\| `(\{.*\})` \| `(\{.*\})` \| (.*) \|$/gm)].map(
        ([, stored = '', wanted = '', rule], index) => ({
          stored: { ...parse(stored), password: `secret ${index}` },
          wanted: { ...parse(wanted), password: '' },
          expected: { ...parse(wanted), password: `secret ${index}` },
          isMatched: rule !== 'nothing',
        }),
      );
      expect(rows).to.have.length(5);
      const client = cluster.client();
      await client.setPolicy('/app/', { sensitive: ['*password'] });
      await client.set('/app/db', JSON.stringify(rows.map(({ stored }) => stored)));
      const importRows = (items: typeof rows) => {
        const file = cluster.write('values.json', JSON.stringify({ db: items.map(({ wanted }) => wanted) }));
        return cluster.run('import', file, '--prefix', '/app/');
      };
      expect((await importRows(rows)).err).to.include('would drop the secret "/app/db/4/password"');
      const matched = rows.filter(({ isMatched }) => isMatched);
      await importRows(matched);
      const { value } = await client.get('/app/db');
      expect(JSON.parse(value ?? '')).to.deep.equal(matched.map(({ expected }) => expected));
    });
  }),
);

describe(
  'the reference of schemas',
  simulated(() => {
    const cluster = TestCluster.forEachTest({ nodes: 1 });
    const page = readFileSync(new URL('../../docs/reference/schemas.md', import.meta.url), 'utf8');

    it('the commands of its example print what it shows', () => follow(cluster, page));
  }),
);
