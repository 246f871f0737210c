import { cpSync, mkdirSync, truncateSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { expect } from 'chai';
import type { Client } from '../../../../client/client.ts';
import { encodeBinaryValue } from '../../../../src/wire/binary-value.ts';
import { PACKAGE } from '../../../../src/wire/version.ts';
import { startFromBackup } from '../../../shared/features.ts';
import { long, slow } from '../../../shared/long.ts';
import { raftline, runInProcess } from '../../../shared/program.ts';
import { collect } from '../../../shared/scripted-server.ts';
import { simulated } from '../../../shared/simulated.ts';
import { TestCluster } from '../../../shared/test-cluster.ts';
import { allowWarnings } from '../../../shared/warnings.ts';

const repeat = (count: number, item: (index: number) => string, separator = '\n') =>
  Array.from({ length: count }, (_, index) => item(index)).join(separator);

describe(
  'raftline import',
  simulated(() => {
    const cluster = new TestCluster();
    let client: Client;

    async function start(): Promise<void> {
      await cluster.bootstrap({ nodes: 1 });
      client = cluster.client();
    }
    const stop = () => cluster.close();

    const run = (...args: string[]) => cluster.run(...args);
    function write(path: string, content: string | Buffer): string {
      const file = cluster.path(path);
      mkdirSync(dirname(file), { recursive: true });
      writeFileSync(file, content);
      return file;
    }
    async function valuesOf(prefix: string): Promise<Record<string, string | null>> {
      const entries = await collect(client.list(prefix, { values: true }));
      return Object.fromEntries(entries.map(({ key, value }) => [key.slice(prefix.length), value]));
    }

    describe('into a new cluster', () => {
      before(() => start());
      after(stop);

      slow.it('--document selects documents from a multi-document file', async () => {
        const args = ['import', write('app.yml', 'port: 1\nname: a\n---\nport: 2\n'), '--prefix', '/docs/'];
        for (const [flags, message] of [
          [[], 'it has 2 documents, at lines 1, 3; choose one with --document'],
          [['--document', '3'], 'there is no document 3'],
          [['--document', 'dev'], '--document must be numbers'],
        ] as const) {
          const { status, err } = await run(...args, ...flags);
          expect(status).to.equal(2);
          expect(err).to.include(message);
        }
        expect(await valuesOf('/docs/')).to.deep.equal({});
        await run(...args, '--document', '1,2');
        expect(await valuesOf('/docs/')).to.deep.equal({ name: 'a', port: '2' });
      });

      slow.it('a null removes the stored key', async () => {
        await client.set('/helm/port', '80');
        const file = write('values.yaml', 'name: a\nport: null\n');
        expect(await run('import', file, '--prefix', '/helm/')).to.include({ status: 0, err: '' });
        expect(await valuesOf('/helm/')).to.have.keys('name');
      });

      it('keys imported under a prefix are readable through that namespace, and --prune does not affect a sibling prefix', async () => {
        for (const name of ['/shop', '/shop2']) await client.namespace(`${name}/`).set('old', '1');
        await run('import', write('shop.json', '{"db":{"host":"a"}}'), '--prefix', '/shop', '--prune');
        expect(await collect(client.namespace('/shop/').list(''))).to.deep.equal(['db/host']);
        expect(await valuesOf('/shop2/')).to.deep.equal({ old: '1' });
      });

      it('import detaches an existing key from its lease, and does not prune other leased keys', async () => {
        const { lease } = await client.grant(600);
        for (const name of ['a', 'b']) await client.set(`/leased/${name}`, '1', { lease });
        await run('import', write('leased.env', 'a=1'), '--prefix', '/leased/', '--prune');
        expect(await valuesOf('/leased/')).to.have.keys('a', 'b');
        await client.request('revoke', { lease });
        expect(await valuesOf('/leased/')).to.have.keys('a');
      });

      it('--bytes imports each file of a directory byte for byte', async () => {
        const files = {
          png: Buffer.from([0x89, 0xff, 0]),
          text: Buffer.from('ä'),
          utf16: Buffer.from('\ufeffa', 'utf16le'),
        };
        for (const [name, bytes] of Object.entries(files)) write(`bytes/${name}`, bytes);
        const args = ['import', cluster.path('bytes'), '--prefix', '/bytes/'];
        expect((await run(...args)).err)
          .to.include('png has bytes that are not UTF-8')
          .and.include('--bytes');
        expect(await run(...args, '--bytes')).to.include({ status: 0, out: '3 keys imported\n' });
        expect(Object.values(await valuesOf('/bytes/'))).to.deep.equal(
          Object.values(files).map(encodeBinaryValue),
        );
        write('bytes/large', Buffer.alloc(1_572_865, 0xff));
        expect((await run(...args, '--bytes')).err).to.include('large exceeds the limit of 1572864 bytes');
        expect((await run('import', write('a.env', 'A=1'), '--bytes')).err).to.include(
          'applies only to a directory',
        );
      });

      it('an oversized file in a directory is rejected without being read', async () => {
        // Node.js cannot read a file of this size at once, so reading before the size check would give a different error.
        truncateSync(write('huge/disk.img', ''), 2 ** 31 + 1);
        for (const flags of [[], ['--bytes']]) {
          const { status, err } = await run('import', cluster.path('huge'), ...flags);
          expect(status).to.equal(2);
          expect(err).to.include('disk.img exceeds the limit of');
        }
      });
    });

    describe('with access control', () => {
      const PASSWORD = 'correct horse';
      before(async () => {
        await start();
        await client.request('set-user', { user: 'root', password: PASSWORD, all: true });
        await client.request('access', { on: true });
        await client.close();
        client = cluster.client(['n1'], { user: 'root', password: PASSWORD });
      });
      after(stop);

      /** Creates a user with this role, and returns a function that imports as that user. */
      async function importerFor(user: string, role: object) {
        await client.request('set-role', { role: user, ...role });
        await client.request('set-user', { user, password: PASSWORD, roles: [user] });
        return (text: string, ...flags: string[]) =>
          runInProcess(
            [
              'import',
              write(`${user}.env`, text),
              '--user',
              user,
              '--address',
              cluster.address('n1'),
              ...flags,
            ],
            {
              RAFTLINE_PASSWORD: PASSWORD,
            },
          );
      }

      slow.it('import needs only write access to the prefix, and --compare only read access', async () => {
        const importAsAnn = await importerFor('ann', { write: ['/ann/'], read: ['/shared/'] });
        await client.set('/ann/old', '');
        expect(await importAsAnn('A=1', '--prefix', '/ann', '--prune')).to.include({ status: 0, err: '' });
        expect(await valuesOf('/ann/')).to.deep.equal({ A: '1' });
        expect(await importAsAnn('A=1', '--prefix', '/shared', '--compare')).to.include({
          status: 1,
          err: '',
        });
        expect((await importAsAnn('A=1', '--prefix', '/shared')).err).to.include('DENIED');
        expect(await valuesOf('/shared/')).to.deep.equal({});
      });

      long.it('import --prune can replace all keys of a user who has reached the key quota', async () => {
        const importAsBob = await importerFor('bob', { write: ['/bob/'], limits: { keys: 300 } });
        for (const name of ['OLD', 'NEW']) {
          const result = await importAsBob(
            repeat(300, n => `${name}${n}=1`),
            '--prefix',
            '/bob/',
            '--prune',
          );
          expect(result).to.include({ status: 0, err: '' });
          const names = Object.keys(await valuesOf('/bob/'));
          expect(names.filter(key => key.startsWith(name))).to.have.length(300);
          expect(names).to.have.length(300);
        }
      });

      long.it(
        'import --prune can replace all keys at the key quota even if that takes several revisions',
        async () => {
          const importAsEd = await importerFor('ed', { write: ['/ed/'], limits: { keys: 600 } });
          const prefix = `/ed/${'p'.repeat(950)}/`;
          for (const name of ['OLD', 'NEW'])
            expect(
              await importAsEd(
                repeat(600, n => `${name}${n}=1`),
                '--prefix',
                prefix,
                '--prune',
              ),
            ).to.include({ status: 0, err: '' });
          expect(Object.keys(await valuesOf(prefix)).map(key => key.slice(0, 3))).to.deep.equal(
            Array(600).fill('NEW'),
          );
        },
      );

      long.it('an import in batches that exceeds a quota reports how many keys it wrote', async () => {
        const importAsCy = await importerFor('cy', { write: ['/cy/'], limits: { keys: 200 } });
        const { status, err } = await importAsCy(
          repeat(3_000, n => `A${n}=1`),
          '--prefix',
          `/cy/${'p'.repeat(400)}/`,
        );
        expect(status).not.to.equal(0);
        expect(err).to.include('stopped after 128 keys imported').and.include('LIMIT_REACHED');
      });

      long.it('an import is throttled by the rate quota instead of failing', async () => {
        const importAsDi = await importerFor('di', { write: ['/di/'], limits: { rate: 15 } });
        const result = await importAsDi(
          repeat(130, n => `A${n}=1`),
          '--prefix',
          '/di/',
        );
        expect(result).to.deep.equal({ status: 0, out: '130 keys imported\n', err: '' });
      });
    });

    describe('into a restored or upgraded cluster', () => {
      allowWarnings('attention');
      afterEach(stop);

      async function expectImportWorks(): Promise<void> {
        await client.set('/past/old', '');
        const file = write('past.yaml', 'same: a\nsalt: !!binary AP8=\n');
        expect(await run('import', file, '--prefix', '/past/', '--prune')).to.include({ status: 0, err: '' });
        expect(await valuesOf('/past/')).to.deep.equal({
          same: 'a',
          salt: encodeBinaryValue(Buffer.from([0, 0xff])),
        });
        expect((await run('import', file, '--prefix', '/past/')).out).to.equal(
          '0 keys imported, 3 keys unchanged\n',
        );
      }

      for (const release of ['0.2.0', '0.3.0']) {
        const recording = join(PACKAGE.directory, 'test', 'released', release);

        slow.it(`import works after restoring a backup of ${release}`, async () => {
          const backup = join(recording, 'backup.ndjson');
          client = await startFromBackup(cluster, backup);
          await expectImportWorks();
        });

        slow.it(`import works on the data directory of ${release}`, async () => {
          cpSync(join(recording, 'data'), cluster.node('n1').directory, { recursive: true });
          await cluster.start('n1');
          await cluster.leader();
          client = cluster.client();
          await expectImportWorks();
        });
      }
    });
  }),
);

long.describe('raftline import with a small heap', function () {
  this.timeout(180_000);
  const cluster = TestCluster.forSuite({ nodes: 1 });

  // Quadratic parsing would exceed the time after which `raftline()` kills the process.
  for (const [name, text, keys] of [
    ['names.json', () => `{${repeat(30_000, n => `"name${n}":${n}`, ',')}}`, 30_000],
    ['names.yaml', () => repeat(15_000, n => `a${n}: &a${n} x\nb${n}: *a${n}`), 30_000],
    ['list.json', () => `{"a":[${'1,'.repeat(400_000)}1]}`, 1],
    ['list.toml', () => `a=[${'1,'.repeat(400_000)}1]`, 1],
    ['string.toml', () => `a="${'x'.repeat(300_000)}"`, 1],
  ] as const)
    it(`a large ${name} is read with a heap of 256 MB`, async () => {
      // A prefix that is too long ends the import after parsing, which saves thousands of writes.
      const prefix = `/${'p'.repeat(keys === 1 ? 1 : 1_024)}/`;
      const env = { NODE_OPTIONS: '--max-old-space-size=256', RAFTLINE_ADDRESS: cluster.address('n1') };
      const { status, out, err } = await raftline(
        ['import', cluster.write(name, text()), '--prefix', prefix],
        {
          env,
          timeoutMs: 120_000,
        },
      );
      if (keys === 1) expect({ status, err }, out).to.deep.equal({ status: 0, err: '' });
      else expect(err).to.include('"key" is longer than');
    });

  it('a YAML file that would exhaust the heap is rejected with a hint', async () => {
    const file = cluster.write('list.yaml', `a: [${'1,'.repeat(400_000)}1]`);
    const env = { NODE_OPTIONS: '--max-old-space-size=256', RAFTLINE_ADDRESS: cluster.address('n1') };
    const { status, err } = await raftline(['import', file], { env });
    expect(status).to.equal(2);
    expect(err).to.include('too many values for the heap limit');
  });
});
