import { expect } from 'chai';
import { schemaJsonOf } from '../../../cli/formats/schema-file.ts';
import { slow } from '../../shared/long.ts';
import { simulated } from '../../shared/simulated.ts';
import { TestCluster } from '../../shared/test-cluster.ts';
import { Repository } from '../commands/apply/repository.ts';

const SCHEMA = `# The limits of the shop
---
properties:
  size: &count
    type: integer
    maximum: 0x10
  workers:
    <<: *count
    description: >
      Two lines
      of text
    minimum: 1
`;

describe('a schema in YAML', () => {
  it('has the types, anchors and merge keys of YAML', () => {
    const count = { type: 'integer', maximum: 16 };
    expect(JSON.parse(schemaJsonOf('schema.YML', SCHEMA.replaceAll('\n', '\r\n')))).to.deep.equal({
      properties: { size: count, workers: { ...count, description: 'Two lines of text\n', minimum: 1 } },
    });
  });

  for (const [text, message] of [
    ['# later', 'it has no schema'],
    ['type: object\n---\ntype: array', 'line 2 starts a second document'],
    ['type: object\nenum: [on, off]', 'line 2 has an unquoted on'],
    ['type: object\ntype: array', 'line 2 sets type again'],
  ] as const)
    it(`is refused if ${message}`, () => expect(() => schemaJsonOf('schema.yaml', text)).to.throw(message));

  describe(
    'in a command',
    simulated(() => {
      const cluster = TestCluster.forEachTest({ nodes: 1 });
      const repo = new Repository(cluster);
      const BROKEN = SCHEMA.replace('minimum: 1', 'minimum: one');

      slow.it('policy set stores it, or names the line of its problem', async () => {
        const set = (text: string) =>
          cluster.run('policy', 'set', '/app/', '--schema', cluster.write('schema.yml', text));
        expect((await set(BROKEN)).err).to.include('line 12, at /properties/workers/minimum');
        expect(await set(SCHEMA)).to.include({ status: 0, err: '' });
        expect((await cluster.run('set', '/app/workers', '17')).err).to.include('maximum');
      });

      slow.it('apply checks the files against it, or names the line of its problem', async () => {
        repo.replace('raftline.yaml', 'schema.json', 'schema.yaml');
        repo.write({ 'schema.yaml': BROKEN });
        await repo.expectNoWrite(2, 'schema.yaml: line 12, at /properties/workers/minimum');
        repo.write({ 'schema.yaml': SCHEMA });
        await repo.apply();
        repo.write({ 'prod.yaml': 'size: 17' });
        await repo.expectNoWrite(2, 'prod.yaml:1: /prod/size');
      });
    }),
  );
});
