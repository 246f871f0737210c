import { cpSync, existsSync, mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import type { NodeProcess } from '../../lab/cluster/node-process.ts';
import { freeAddress } from '../../tools/shared/free-ports.ts';
import { LineClient } from '../../tools/shared/line-client.ts';
import { long } from '../shared/long.ts';
import { PROGRAM, raftline } from '../shared/program.ts';
import { protocolExamples } from '../shared/protocol-examples.ts';
import { contentOf, run, startNewCluster, withClient, withNode, withTempDirectory } from './release.ts';

const releases = join(import.meta.dirname, '../../test/released/');
const directoriesIn = (path: string) =>
  readdirSync(path, { withFileTypes: true }).flatMap(entry => (entry.isDirectory() ? [entry.name] : []));

/**
 * Compares a reply with the one in a PROTOCOL.md, where `…` stands for anything. The reply may have more fields, since
 * clients ignore unknown ones, and a different error message, since messages are meant for people.
 */
function expectMatchesDocumented(found: string, expected: string): void {
  const check = (value: unknown, expected: unknown): void => {
    if (typeof expected === 'string' && expected.includes('…')) expect(value, found).to.be.a('string');
    else if (typeof expected !== 'object' || expected === null) expect(value, found).to.equal(expected);
    else
      for (const [name, part] of Object.entries(expected))
        if (name !== 'message') check((value as Readonly<Record<string, unknown>> | undefined)?.[name], part);
  };
  check(JSON.parse(found), JSON.parse(expected.replace(/…}$/, '}')));
}

/** The workers of lock.js race for the lock over their own connections, so any of them may get it first. */
function withWorkersInOrder(output: string): string {
  const worker = /^worker \d+/gm;
  const sorted = output.match(worker)?.toSorted() ?? [];
  return output.replace(worker, () => sorted.shift() ?? '');
}

async function expectRecordedOutput(file: string, address: string): Promise<void> {
  const { status, out, err } = await run(file, PROGRAM, address);
  expect(status, `${out}${err}`).to.equal(0);
  if (existsSync(`${file}.out`))
    expect(withWorkersInOrder(out)).to.equal(readFileSync(`${file}.out`, 'utf8'));
}

for (const release of directoriesIn(releases))
  long.describe(`the data of raftline ${release}`, function () {
    this.timeout(180_000).slow(30_000);
    const releasePath = (...path: readonly string[]) => join(releases, release, ...path);
    const { numbered, ...content } = JSON.parse(readFileSync(releasePath('content.json'), 'utf8'));

    for (const start of ['its snapshot', 'its log alone'])
      it(`a data directory opens whole from ${start}, and a repeated session write gets its first reply`, () =>
        withTempDirectory(async directory => {
          const data = join(directory, 'n1');
          cpSync(releasePath('data'), data, { recursive: true });
          if (start === 'its log alone') rmSync(join(data, 'snapshots'), { recursive: true });
          const status = await withNode(data, await freeAddress(), ({ address }) =>
            withClient(address, async client => {
              for (const { op, fields, reply } of numbered)
                expect(await client.request(op, fields)).to.deep.include(reply);
              expect(await contentOf(client)).to.deep.include(content);
            }),
          );
          expect(status).to.equal(0);
        }));

    if (existsSync(releasePath('reopen.sh')))
      it('commands continue with the records and tokens that the release wrote', () =>
        withTempDirectory(async directory => {
          const data = join(directory, 'n1');
          cpSync(releasePath('data'), data, { recursive: true });
          await withNode(data, await freeAddress(), node =>
            expectRecordedOutput(releasePath('reopen.sh'), node.address),
          );
        }));

    it('a backup is restored with every key', () =>
      withTempDirectory(async directory => {
        const data = join(directory, 'n1');
        const address = await freeAddress();
        const restore = ['restore', releasePath('backup.ndjson'), '--data', data, '--id', 'n1'];
        const restored = await raftline([...restore, '--nodes', `n1=${address}`]);
        expect(restored, restored.err).to.include({ status: 0 });
        await withNode(data, address, async node => {
          const { entries } = await withClient(node.address, contentOf);
          expect(entries).to.deep.equal(content.entries);
        });
      }));
  });

for (const release of directoriesIn(releases).filter(name => existsSync(join(releases, name, 'programs'))))
  long.describe(`the programs of raftline ${release}`, function () {
    this.timeout(180_000).slow(30_000);
    const releasePath = (...path: readonly string[]) => join(releases, release, ...path);

    it('a node replies to the example requests as the PROTOCOL.md of that release specifies', () =>
      withTempDirectory(async directory => {
        const node = await startNewCluster(PROGRAM, join(directory, 'n1'));
        try {
          const client = await LineClient.connect(node.address);
          for (const line of protocolExamples(releasePath('PROTOCOL.md'))) {
            if (line.startsWith('> ')) client.send(line.slice(2));
            else expectMatchesDocumented(await client.readLine(), line);
          }
          await client.close();
        } finally {
          await node.stop();
        }
      }));

    describe('programs', () => {
      const directory = mkdtempSync(join(tmpdir(), 'raftline-released-'));
      let node: NodeProcess;

      before(async () => {
        node = await startNewCluster(PROGRAM, join(directory, 'n1'));
      });

      after(async () => {
        await node.stop();
        rmSync(directory, { recursive: true });
      });

      for (const file of readdirSync(releasePath('programs')).filter(name => /\.(js|sh)$/.test(name)))
        it(`${file} prints the same as with raftline ${release}`, () =>
          expectRecordedOutput(releasePath('programs', file), node.address));
    });
  });
