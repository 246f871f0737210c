import { spawnSync } from 'node:child_process';
import {
  chmodSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { gzipSync } from 'node:zlib';
import { expect } from 'chai';
import { stageIfChanged } from '../../../../cli/files/atomic-file.ts';
import type { Client } from '../../../../client/client.ts';
import { DEFAULT_HISTORY } from '../../../../server/state/history.ts';
import { eventually } from '../../../shared/cluster.ts';
import { long, slow } from '../../../shared/long.ts';
import { PROGRAM, Program, raftline, runInProcess } from '../../../shared/program.ts';
import { collect } from '../../../shared/scripted-server.ts';
import { advance, simulated } from '../../../shared/simulated.ts';
import { skip } from '../../../shared/skip.ts';
import { TestCluster } from '../../../shared/test-cluster.ts';

/** Revisions that the node retains. */
const HISTORY_REVISIONS = 400;

const cluster = new TestCluster();
let client: Client;
let env: { RAFTLINE_ADDRESS: string };

function useCluster(): void {
  before(async () => {
    await cluster.bootstrap({ nodes: 1, history: { ...DEFAULT_HISTORY, revisions: HISTORY_REVISIONS } });
    env = { RAFTLINE_ADDRESS: cluster.address('n1') };
    client = cluster.client();
  });
  after(() => cluster.close());
}

const run = (...args: string[]) => cluster.run(...args);
const pipe = (input: string | Buffer, ...args: string[]) => cluster.launch(...args).finish(input);
const revision = async () => (await client.get('/none')).rev;
const pathOf = (...names: string[]) => join(cluster.temporaryDirectory, ...names);
function write(path: string, content: string | Buffer): string {
  mkdirSync(dirname(pathOf(path)), { recursive: true });
  writeFileSync(pathOf(path), content);
  return pathOf(path);
}
const contentOf = (prefix: string) => collect(client.list(prefix, { values: true }));

describe(
  'managing configuration from the command line',
  simulated(() => {
    useCluster();

    describe('importing and exporting a directory', () => {
      const FILES = {
        'db.yaml': 'port: 5432\n',
        'deep/er/ä ö': 'no newline',
        empty: '',
        'crlf.properties': 'a=b\r\n',
      };

      slow.it(
        'a directory round-trips through import and export, and unchanged files are not rewritten',
        async () => {
          for (const [path, text] of Object.entries(FILES)) write(`one/${path}`, text);
          write('one/.git/config', 'not for anybody');
          write('one/..data/db.yaml', 'where Kubernetes keeps it');
          const first = await run('import', pathOf('one'), '--prefix', '/one');
          expect(first).to.deep.equal({ status: 0, out: '4 keys imported\n', err: '' });
          for (const [path, text] of Object.entries(FILES))
            expect((await client.get(`/one/${path}`)).value).to.equal(text);

          const rev = await revision();
          expect((await run('import', pathOf('one'), '--prefix', '/one')).out).to.equal(
            '0 keys imported, 4 keys unchanged\n',
          );
          expect(await revision()).to.equal(rev);

          const out = await run('export', '/one/', '--to', pathOf('two'));
          expect(out).to.deep.equal({ status: 0, out: '4 files written\n', err: '' });
          for (const [path, text] of Object.entries(FILES))
            expect(readFileSync(pathOf('two', path), 'utf8')).to.equal(text);
          const { mtimeNs } = statSync(pathOf('two', 'db.yaml'), { bigint: true });
          await client.set('/one/empty', 'no more');
          expect((await run('export', '/one', '--to', pathOf('two'))).out).to.equal(
            '1 file written, 3 files unchanged\n',
          );
          expect(statSync(pathOf('two', 'db.yaml'), { bigint: true }).mtimeNs).to.equal(mtimeNs);
        },
      );

      it('import keeps a UTF-8 byte-order mark, and export does not rewrite the file', async () => {
        write('saved/a', Buffer.from('\ufeffgrün\r\n'));
        write('saved/.DS_Store', Buffer.from([0, 0, 0, 1, 0xff]));
        write('saved/._a', Buffer.from([0, 5, 0x16, 7, 0xff]));
        expect((await run('import', pathOf('saved'), '--prefix', '/saved/')).out).to.equal(
          '1 key imported\n',
        );
        expect((await contentOf('/saved/')).map(({ value }) => value)).to.deep.equal(['\ufeffgrün\r\n']);
        const out = await run('export', '/saved/', '--to', pathOf('saved'), '--prune');
        expect(out).to.deep.equal({ status: 0, out: '0 files written, 1 file unchanged\n', err: '' });
        expect(readdirSync(pathOf('saved'))).to.have.length(3);
      });

      slow.it(
        '--prune removes keys and files that are absent from the source, but never keys with a lease',
        async () => {
          write('sync/a', '1');
          await client.set('/sync/old', '');
          await client.set('/sync/alive', '', { lease: (await client.grant(600)).lease });
          await run('import', pathOf('sync'), '--prefix', '/sync/');
          expect(await collect(client.list('/sync/'))).to.have.length(3);
          const pruned = await run('import', pathOf('sync'), '--prefix', '/sync/', '--prune');
          expect(pruned.out).to.equal('0 keys imported, 1 key unchanged, 1 key removed\n');
          expect(await collect(client.list('/sync/'))).to.deep.equal(['/sync/a', '/sync/alive']);

          write('sync/deep/stale', '');
          const exported = await run('export', '/sync/', '--to', pathOf('sync'));
          expect(exported.err)
            .to.include('1 key left out')
            .and.include('1 file in')
            .and.include('--prune removes them');
          expect((await run('export', '/sync/', '--to', pathOf('sync'), '--prune')).out).to.include(
            '1 file removed',
          );
          expect(readdirSync(pathOf('sync'))).to.deep.equal(['a']);
        },
      );

      it('--prune is rejected if it would delete a whole store or directory', async () => {
        mkdirSync(pathOf('nothing'));
        await client.set('/one/kept', 'x');
        const before = await contentOf('');
        for (const [args, message] of [
          [['--prune'], 'the whole store'],
          [['--prune', '--prefix', '/'], 'the whole store'],
          [['--prune', '--prefix', '/one/'], 'has no files'],
        ] as const) {
          const { status, err } = await run('import', pathOf('nothing'), ...args);
          expect(status, err).to.equal(2);
          expect(err).to.include(message);
        }
        expect(await contentOf('')).to.deep.equal(before);
        write('mine/file', 'mine');
        const { err } = await run('export', '/typo/', '--to', pathOf('mine'), '--prune');
        expect(err).to.include('would remove all files');
        expect(readdirSync(pathOf('mine'))).to.deep.equal(['file']);
      });

      it('a binary file fails the import with an error that names the file, and nothing is imported', async () => {
        write('pictures/a.txt', 'text');
        write('pictures/logo.png', Buffer.from([0x89, 0x50, 0xff]));
        symlinkSync('nowhere', pathOf('pictures', 'broken'));
        symlinkSync('/', pathOf('pictures', 'disk'));
        const { status, err } = await run('import', pathOf('pictures'), '--prefix', '/pictures/');
        expect(status).to.equal(2);
        expect(err)
          .to.include('logo.png has bytes that are not UTF-8')
          .and.include('broken has a name that is not UTF-8, or is a broken link')
          .and.include('disk is a link to a directory outside');
        expect(await collect(client.list('/pictures/'))).to.deep.equal([]);
      });

      it('keys that cannot be file names are reported, and nothing is exported', async () => {
        for (const [keys, message] of [
          [['db', 'db/host'], '/odd/db would be a file and also a directory, because of /odd/db/host'],
          [[''], '/odd/ cannot be a file, because of its part ""'],
          [['../up'], '../up cannot be a file, because of its part ..'],
          [['a//b'], 'a//b cannot be a file, because of its part ""'],
          [['end/'], 'end/ cannot be a file'],
          [['.git/config'], 'cannot be a file, because of its part .git'],
          [['x'.repeat(256)], 'cannot be a file'],
        ] as const) {
          await client.remove({ prefix: '/odd/' });
          for (const key of keys) await client.set(`/odd/${key}`, '');
          const { status, err } = await run('export', '/odd/', '--to', pathOf('odd'));
          expect(status).to.equal(2);
          expect(err).to.include(message);
          expect(existsSync(pathOf('odd'))).to.equal(false);
        }
      });

      it('export does not follow symbolic links out of its directory', async () => {
        mkdirSync(pathOf('outside'));
        mkdirSync(pathOf('linked'));
        write('outside/file', 'mine');
        symlinkSync(pathOf('outside'), pathOf('linked', 'deep'));
        symlinkSync(pathOf('outside', 'file'), pathOf('linked', 'file'));
        for (const key of ['deep/a', 'file']) {
          await client.remove({ prefix: '/linked/' });
          await client.set(`/linked/${key}`, 'theirs');
          expect((await run('export', '/linked/', '--to', pathOf('linked'))).status, key).to.equal(2);
        }
        expect(readdirSync(pathOf('outside'))).to.deep.equal(['file']);
        expect(readFileSync(pathOf('outside', 'file'), 'utf8')).to.equal('mine');
      });
    });

    describe('import', () => {
      const base64 = (text: string | Buffer) => Buffer.from(text).toString('base64');

      it('import recognises the formats of Consul and etcdctl', async () => {
        const consul = [
          { key: 'app/', flags: 0, value: '' },
          { key: 'app/db', flags: 0, value: base64('pg\n') },
          { key: 'app/ä', flags: 42, value: base64('ü') },
        ];
        const first = await pipe(JSON.stringify(consul, null, '\t'), 'import', '--prefix', '/consul/');
        expect(first).to.include({ status: 0, out: '2 keys imported\n' });
        const etcd = {
          header: { cluster_id: 1, revision: 5 },
          kvs: [
            { key: base64('/etcd/a'), value: base64('1') },
            { key: base64('/etcd/empty') },
            { key: base64('/etcd/alive'), value: base64('1'), lease: 7 },
          ],
          count: 3,
        };
        const second = await pipe(`${JSON.stringify(etcd)}\n`, 'import');
        expect(second).to.include({ status: 0, out: '2 keys imported\n' });
        expect(second.err).to.include('1 key skipped because of a lease');
        const found = [...(await contentOf('/consul/')), ...(await contentOf('/etcd/'))];
        expect(found.map(({ key, value }) => [key, value])).to.deep.equal([
          ['/consul/app/db', 'pg\n'],
          ['/consul/app/ä', 'ü'],
          ['/etcd/a', '1'],
          ['/etcd/empty', ''],
        ]);
        const binary = [{ key: 'app/cert.der', flags: 0, value: '/wA=' }];
        expect(await pipe(JSON.stringify(binary), 'import')).to.include({ status: 0 });
        const { value } = await client.get('app/cert.der');
        expect(value).to.equal('data:application/octet-stream;base64,/wA=');
      });

      long.it('import asks for --format if the values could be base64', async () => {
        const list = [
          { key: '/list/replicas', value: '3' },
          { key: '/list/country', value: 'US' },
        ];
        for (const [name, text] of [
          ['list.json', JSON.stringify(list, null, 2)],
          ['objects.json', list.map(item => JSON.stringify(item, null, 2)).join('\n')],
        ] as const) {
          await client.remove({ prefix: '/list/' });
          expect((await run('import', write(name, Buffer.from(`\ufeff${text}`, 'utf16le')))).status).to.equal(
            0,
          );
          expect((await client.get('/list/replicas')).value).to.equal('3');
          expect((await client.get('/list/country')).value).to.equal('US');
        }
        const listFile = write('either.json', JSON.stringify([{ key: '/list/a', value: '8080' }]));
        const rejected = await run('import', listFile);
        expect(rejected).to.include({ status: 2, out: '' });
        expect(rejected.err).to.include('specify --format raftline or --format consul; nothing was written');
        for (const [format, value] of [
          ['raftline', '8080'],
          ['consul', 'data:application/octet-stream;base64,8080'],
        ] as const) {
          await run('import', listFile, '--format', format);
          expect((await client.get('/list/a')).value).to.equal(value);
        }
      });

      it('import does not mistake plain words with a trailing newline for base64', async () => {
        const list = ['prod\n', 'DEV1\n'].map(value => ({ key: `/words/${value.trim()}`, value }));
        expect((await run('import', write('words.json', JSON.stringify(list)))).status).to.equal(0);
        expect((await contentOf('/words/')).map(({ value }) => value)).to.deep.equal(['DEV1\n', 'prod\n']);
      });

      long.it('a flow-style YAML file is not mistaken for a JSON export', async () => {
        for (const [text, keys] of [
          ['{"key":"a","value":"b","port":80}', ['/flow/key', '/flow/port', '/flow/value']],
          ['{key: a, value: b} # flow style', ['/flow/key', '/flow/value']],
        ] as const) {
          await run('import', write('flow.yaml', text), '--prefix', '/flow/', '--prune');
          expect(await collect(client.list('/flow/'))).to.deep.equal(keys);
        }
      });

      long.it(
        'an invalid key-value list is rejected with the line number, and nothing is imported',
        async () => {
          const item = '{"key":"/wrong/a","value":"1"}';
          for (const [text, message] of [
            [`[${item},\n]`, 'line 1 is not JSON: trailing comma'],
            [`[${item}\n${item}]`, 'line 2 is not JSON: a comma is missing'],
            [`[\n${item}`, 'line 2 is not JSON: the text ends here, and the closing ] is missing'],
            [
              `[\n${item.slice(0, -1)}`,
              'line 2 is not JSON: the text ends here, and the closing } is missing',
            ],
            [`[${item},\n 7]`, 'line 2 is not an object with "key" and "value"'],
            ['[{\n"key":"/wrong/a",\n"value":NaN}]', 'line 3 is not JSON: a string needs "double quotes"'],
            [`[${item},\n{"key":"/wrong/b"}]`, 'line 2 is not an object with "key" and "value"'],
            ['hello', 'name its format with --format'],
          ] as const) {
            const { status, err } = await run('import', write('wrong.json', text));
            expect(status, text).to.equal(2);
            expect(err, text).to.include(message).and.include('nothing was written');
          }
          expect(await collect(client.list('/wrong/'))).to.deep.equal([]);
        },
      );

      it('the error for a configuration file with an unknown extension asks for its format', async () => {
        for (const text of ['[db]\nhost=a\n', 'db:\n  host: a\n', '# shop\nHOST=a\n'])
          expect((await run('import', write('app.conf', text))).err).to.include(
            'name its format with --format',
          );
      });

      long.it(
        'import reads gzip input, and explains how to extract the keys when given a backup',
        async () => {
          const keys = gzipSync('{"key":"/zipped/a","value":"1"}\n');
          expect((await run('import', write('keys.ndjson.gz', keys))).out).to.equal('1 key imported\n');
          expect((await pipe(keys, 'import')).out).to.equal('0 keys imported, 1 key unchanged\n');
          const truncated = await run('import', write('cut.gz', keys.subarray(0, -9)));
          expect(truncated.status).to.equal(2);
          expect(truncated.err)
            .to.include('cut.gz is a corrupt gzip file')
            .and.include('nothing was written');
          for (const name of ['saved.ndjson', 'saved.ndjson.gz']) {
            expect((await run('backup', pathOf(name))).status).to.equal(0);
            const { status, err } = await run('import', pathOf(name));
            expect(status).to.equal(2);
            expect(err).to.include(`raftline export --from ${pathOf(name)} | raftline import`);
          }
        },
      );

      long.it(
        'import rejects a zero-byte input without --allow-empty, but accepts an export that has no keys',
        async () => {
          for (const content of ['', gzipSync('')]) {
            const rejected = await run('import', write('zero.ndjson', content));
            expect(rejected.status).to.equal(2);
            expect(rejected.err).to.include('zero.ndjson is empty').and.include('--allow-empty');
            expect((await run('import', pathOf('zero.ndjson'), '--allow-empty')).out).to.equal(
              '0 keys imported\n',
            );
          }
          expect((await pipe('', 'import')).err).to.include('standard input is empty');
          const leased = '{"key":"/leased","value":"","lease":7}';
          const emptyEtcdResponse = '{"count":0,"header":{"revision":2}}';
          for (const text of [
            '[]',
            '\n',
            emptyEtcdResponse,
            '{"header":{"cluster_id":1,"revision":2},"count":0}',
            leased,
          ])
            expect(await run('import', write('none.json', text))).to.include({
              status: 0,
              out: '0 keys imported\n',
            });
        },
      );

      it('--allow-empty does not let an empty file prune every key', async () => {
        await client.set('/emptied/a', '1');
        const result = await run(
          'import',
          write('zero.env', ''),
          '--prefix',
          '/emptied/',
          '--prune',
          '--allow-empty',
        );
        expect(result.status).to.equal(2);
        expect(await collect(client.list('/emptied/'))).to.deep.equal(['/emptied/a']);
      });

      long.it(
        'import joins prefix and key with a single slash, unless the prefix ends in the middle of a path segment',
        async () => {
          for (const [key, prefix, expected] of [
            ['app/db', '/copy', '/copy/app/db'],
            ['/app/db', '/copy', '/copy/app/db'],
            ['/app/db', '/copy/', '/copy/app/db'],
            ['db', '/copy/web_', '/copy/web_db'],
            ['app:db', '/copy/x:', '/copy/x:app:db'],
          ] as const) {
            await client.remove({ prefix: '/copy' });
            await run('import', write('keys.ndjson', JSON.stringify({ key, value: '' })), '--prefix', prefix);
            expect(await collect(client.list('/copy'))).to.deep.equal([expected]);
          }
        },
      );

      long.it(
        'each setting in a file becomes a key, and --prune removes keys of deleted settings',
        async () => {
          const header = '{"header":{"title":"My site"},"port":80}';
          expect((await run('import', write('site.json', header), '--prefix', '/site/')).status).to.equal(0);
          expect((await contentOf('/site/')).map(({ key, value }) => [key, value])).to.deep.equal([
            ['/site/header/title', 'My site'],
            ['/site/port', '80'],
          ]);
          const yaml = write('site.yaml', Buffer.from('\ufeffport: 80\r\nname: ä\r\n', 'utf16le'));
          const pruned = await run('import', yaml, '--prefix', '/site', '--prune');
          expect(pruned.out).to.equal('2 keys imported, 1 key unchanged, 2 keys removed\n');
          expect((await client.get('/site/name')).value).to.equal('ä');
          const piped = await pipe('A=1\n', 'import', '--format', 'env', '--prefix', '/site/');
          expect(piped.out).to.equal('1 key imported\n');
          const rejected = await run('import', write('site.yaml', 'a: 1\na: 2\n'), '--prefix', '/site/');
          expect(rejected.err).to.include('site.yaml cannot be read as yaml').and.include('line 2');
          expect((await run('import', yaml, '--prune')).err).to.include('the whole store');
        },
      );

      long.it('import --compare prints what an import would change, and writes nothing', async () => {
        const yaml = write('compared.yaml', 'same: a\nother: new\nnone: b\n');
        for (const [key, value] of Object.entries({ same: 'a', other: 'old', old: 'c' }))
          await client.set(`/compared/${key}`, value);
        const rev = await revision();
        const args = ['import', yaml, '--prefix', '/compared/', '--compare'];
        const lines = 'different\t/compared/other\told\tnew\nmissing\t/compared/none\t\tb\n';
        expect(await run(...args)).to.deep.equal({ status: 1, out: lines, err: '' });
        expect((await run(...args, '--prune')).out).to.equal(`${lines}extra\t/compared/old\tc\t\n`);
        expect(JSON.parse((await run(...args, '--json')).out.split('\n')[1] ?? '')).to.deep.equal({
          state: 'missing',
          key: '/compared/none',
          now: null,
          value: 'b',
        });
        expect(await run(...args, '--prune', '--quiet')).to.deep.equal({ status: 1, out: '', err: '' });
        const compared = await run('import', yaml, '--compare', '--prune');
        expect(compared.out, 'nothing would be lost, so the whole store needs no --yes').to.include(
          'extra\t/compared/old',
        );
        expect(await revision()).to.equal(rev);
        await run('import', yaml, '--prefix', '/compared/', '--prune');
        const equal = { status: 0, out: '4 keys compared: equal\n', err: '' };
        expect(await run(...args, '--prune')).to.deep.equal(equal);
        await client.set('/compared/same', 'a', { ttl: 600 });
        expect((await run(...args)).out).to.equal('leased\t/compared/same\ta\ta\n');
      });

      long.it('import writes many keys in one revision, and larger changes in several', async () => {
        const before = await revision();
        const lines = Array.from({ length: 1_000 }, (_, n) =>
          JSON.stringify({ key: `/batch/${n % 999}`, value: `${n}` }),
        );
        expect((await pipe(lines.join('\n'), 'import')).out).to.equal('999 keys imported\n');
        expect((await revision()) - before).to.equal(1);
        expect((await client.get('/batch/0')).value).to.equal('999');
        const largeLines = Array.from({ length: 4 }, (_, n) =>
          JSON.stringify({ key: `/large/${n}`, value: 'x'.repeat(500_000) }),
        );
        expect((await pipe(largeLines.join('\n'), 'import')).out).to.equal('4 keys imported\n');
      });
    });

    long.it('history and get --rev show earlier values of a key until they are compacted', async () => {
      await client.set('/past/first', '');
      const revs: number[] = [];
      for (const value of ['one', 'two\nlines']) revs.push((await client.set('/past/a', value)).mod);
      const removed = (await client.remove('/past/a')).rev;
      await client.set('/past/other', '');
      const [first = 0, second = 0] = revs;
      expect(await run('history', '/past/a')).to.deep.equal({
        status: 0,
        out: `${first}\tset\tone\n${second}\tset\t"two\\nlines"\n${removed}\tremove\n`,
        err: '',
      });
      expect((await run('get', '/past/a', '--rev', String(first))).out).to.equal('one\n');
      expect((await run('get', '/past/a', '--rev', String(second))).out).to.equal('two\nlines\n');
      for (const rev of [first - 1, removed, removed + 1])
        expect(await run('get', '/past/a', '--rev', String(rev)), String(rev)).to.include({
          status: 1,
          out: '',
        });
      expect((await run('get', '/past/a', '--rev', '999999')).err).to.include('the store is at revision');
      expect((await run('history', '/never')).status).to.equal(1);

      for (let n = 0; n < HISTORY_REVISIONS + 50; n += 50)
        await Promise.all(Array.from({ length: 50 }, () => client.set('/past/noise', '')));
      const compactedRead = await run('get', '/past/a', '--rev', String(first));
      expect(compactedRead.status).to.equal(1);
      expect(compactedRead.err).to.match(
        /the value of \/past\/a at revision \d+ has been compacted; history starts at revision \d+/,
      );
      // A key that has not changed since can still be read.
      const { mod } = await client.get('/past/other');
      expect((await run('get', '/past/other', '--rev', String(mod))).status).to.equal(0);
      expect((await run('history', '/past/noise')).err).to.match(
        /history before revision \d+ has been compacted/,
      );
    });

    it('set --ttl writes a key with a lease of its own', async () => {
      expect((await run('set', '/ttl/a', 'x', '--ttl', '900')).out).to.match(
        /^\/ttl\/a is set, mod \d+, for 900 s\n$/,
      );
      const { lease = 0 } = await client.get('/ttl/a');
      expect(await client.revoke(lease)).to.include({ ttl: 900, removed: 1 });
      await run('set', '/ttl/a', 'x', '--ttl', '600');
      expect((await run('set', '/ttl/a', 'x', '--if-changed')).out, 'it would go').to.include('is set');
      expect((await client.get('/ttl/a')).lease).to.equal(undefined);
      expect((await run('set', '/ttl/a', 'x', '--if-changed')).out).to.include('has this value already');
    });

    long.it('the output of env is valid both in a shell and as a .env file', async () => {
      const texts = { A: "it's", B: 'a "b" $HOME #c', C: "it's\nme  ", D: ' C:\\new', E: '', F: '`x`' };
      for (const [name, text] of Object.entries(texts)) await client.set(`/printed/${name}`, text);
      const { out } = await run('env', '/printed/');
      expect(
        (await run('import', write('printed.env', out), '--prefix', '/printed/', '--compare')).out,
      ).to.equal('6 keys compared: equal\n');
      await client.set('/printed/G', `'"$`);
      const script = `${(await run('env', '/printed/')).out}printf %s "$G$D$C"`;
      expect(String(spawnSync('sh', ['-c', script]).stdout)).to.equal(`'"$${texts.D}${texts.C}`);
    });

    slow.it('env /app reads the keys under /app/, but not those under /application/', async () => {
      await client.set('/names/app/db', 'mine');
      await client.set('/names/app/web_port', '80');
      await client.set('/names/application/db', 'theirs');
      await client.set('/names/app-old/db', 'old');
      expect((await run('env', '/names/app')).out).to.equal('DB=mine\nWEB_PORT=80\n');
      expect((await run('env', '/names/app/')).out).to.equal('DB=mine\nWEB_PORT=80\n');
      expect((await run('env', '/names/app/web_')).out).to.equal('PORT=80\n');
      expect((await run('env', '/names/a')).err).to.include('env /names/a/ at');
    });

    it('env rejects a lowercase path key that would override PATH, but accepts an explicit PATH key', async () => {
      await client.set('/accident/path', '/data');
      const result = await run('env', '/accident/', '--', 'true');
      expect(result).to.include({ status: 2, out: '' });
      expect(result.err).to.include('/accident/path would replace PATH');
      expect((await run('env', '/accident/')).status).to.equal(2);
      expect((await run('env', '/accident/', '--json', '--', 'true')).status).to.equal(2);
      expect((await run('env', '/accident/', '--json')).out).to.equal('{"PATH":"/data"}\n');
      await client.set('/meant/PATH', '/bin');
      await client.set('/meant/log/path', '/log');
      expect((await run('env', '/meant/')).out).to.equal('PATH=/bin\nLOG_PATH=/log\n');
    });

    describe('render', () => {
      long.it(
        'render writes a file from keys and services, and runs a command only if the file has changed',
        async () => {
          const template = write(
            'site.liquid',
            `port {{ "/render/port" | key: "80" }};
{% assign hosts = "/render/hosts/" | keys %}{% for host in hosts %}{{ host.name }}={{ host.value }};{% endfor %}
{% assign web = "render" | service %}{% for one in web %}server {{ one.address }};{% endfor %}
`,
          );
          await client.set('/render/hosts/a', '1');
          await client.set('/render/hosts/b', '2');
          await client.register('render', { id: 'x', address: '10.0.0.1:80' });
          const text = 'port 80;\na=1;b=2;\nserver 10.0.0.1:80;\n';
          expect(await run('render', template)).to.deep.equal({ status: 0, out: text, err: '' });
          const out = write('site.conf', 'old');
          chmodSync(out, 0o640);
          const reloadLog = pathOf('reloads');
          const args = ['render', template, '--out', out, '--then', `echo x >> ${reloadLog}; exit 3`];
          const first = await run(...args);
          expect(first.status).to.equal(3);
          expect(first.err).to.include('site.conf is written, but').and.include('exited with 3');
          expect(readFileSync(out, 'utf8')).to.equal(text);
          expect(statSync(out).mode & 0o777).to.equal(0o640);
          expect(await run(...args)).to.include({ status: 3, out: `${out} is unchanged\n` });
          expect(readFileSync(reloadLog, 'utf8')).to.equal('x\nx\n');

          await client.set('/render/port', 'eighty');
          const check = ['--check', 'grep -q "port [0-9]" "$RAFTLINE_FILE"'];
          const rejected = await run(...args, ...check);
          expect(rejected.status).to.equal(1);
          expect(rejected.err).to.include('site.conf was not changed: grep');
          expect(readFileSync(out, 'utf8')).to.equal(text);
          await client.set('/render/port', '81');
          expect((await run(...args, ...check)).out).to.equal(`${out} is written\n`);
          expect(readFileSync(out, 'utf8')).to.include('port 81;');
          expect(readdirSync(pathOf()).filter(name => name.startsWith('.'))).to.deep.equal([]);
          const device = pathOf('device');
          symlinkSync('/dev/null', device);
          expect((await run('render', template, '--out', device)).status).to.equal(0);
          expect(statSync('/dev/null').isFile()).to.equal(false);
        },
      );

      long.it('render writes to a bind-mounted file, as in a container', async function () {
        const out = write('mounted.conf', 'old');
        if (spawnSync('mount', ['--bind', out, out]).status !== 0)
          skip(this, 'needs the permission to mount');
        try {
          const template = write('mounted.liquid', 'new');
          expect(await run('render', template, '--out', out)).to.include({ status: 0, err: '' });
          expect(readFileSync(out, 'utf8')).to.equal('new');
          expect(readdirSync(pathOf()).filter(name => name.endsWith('.tmp'))).to.deep.equal([]);
        } finally {
          spawnSync('umount', [out]);
        }
      });

      long.it(
        'render reports a missing key or a template error with its line, and writes nothing',
        async () => {
          const out = write('kept.conf', 'old');
          await client.set('/several/a', '1');
          for (const [template, status, message] of [
            ['\n{{ "/render/none" | key }}', 1, /, line 2, column \d+: there is no key \/render\/none; .*/],
            ['{% if %', 2, /, line 1, column \d+: /],
            ['{{ nothing }}', 2, /wrong.liquid, line 1, column 4: undefined variable: nothing\n/],
            ['{{ key "/a" }}', 2, /this is consul-template syntax: use {{ "\/app\/db" \| key }}/],
            ['{{ env "HOME" }}', 2, /line 1, column 1: cannot render an object: .* as in env.HOME/],
            ['{{ "/several/" | keys }}', 2, /add \| json/],
            ['{{ "x" | constructor }}', 2, /undefined filter/],
            [
              '{{ /app/db }}',
              2,
              /column 4: invalid value .*; write a key in plain quotes: {{ "\/app\/db" \| key }}/,
            ],
            ['{{ “/app/db” | key }}', 2, /write a key in plain quotes/],
          ] as const) {
            const result = await run('render', write('wrong.liquid', template), '--out', out);
            expect(result, template).to.include({ status, out: '' });
            expect(result.err).to.match(message);
          }
          expect(readFileSync(out, 'utf8')).to.equal('old');
        },
      );

      slow.it('render prints nil as an empty string, and a list of one item as that item', async () => {
        const template = write(
          'nil.liquid',
          '[{{ "/render/none" | key: nil }}{{ blank }}][{{ "ab" | split: "," }}]',
        );
        expect(await run('render', template)).to.deep.equal({ status: 0, out: '[][ab]', err: '' });
      });

      it('render reads templates in UTF-8 and UTF-16, and rejects other encodings', async () => {
        const out = write('encoded.conf', 'old');
        write('part.liquid', Buffer.from('\ufeff ß', 'utf16le'));
        const text = '\ufeffname = Größe{% include "part.liquid" %}\r\n';
        for (const content of [Buffer.from(text), Buffer.from(text, 'utf16le')]) {
          const result = await run('render', write('saved.liquid', content));
          expect(result).to.deep.equal({ status: 0, out: 'name = Größe ß\r\n', err: '' });
        }
        write('latin.liquid', Buffer.from('a\nGröße', 'latin1'));
        write('whole.liquid', '{% include "latin.liquid" %}');
        for (const template of ['latin.liquid', 'whole.liquid']) {
          const rejected = await run('render', pathOf(template), '--out', out);
          expect(rejected).to.include({ status: 2, out: '' });
          expect(rejected.err).to.include('latin.liquid has bytes that are not UTF-8');
          expect(rejected.err).not.to.include('\ufffd');
        }
        expect(readFileSync(out, 'utf8')).to.equal('old');
      });

      it('the default filter applies to environment variables that are not set', async () => {
        const template = write(
          'default.liquid',
          '{{ env.RENDER_NONE | default: "y" }}{{ env.RENDER_SET | default: "y" }}{% if env.RENDER_NONE %}1{% endif %}',
        );
        expect((await runInProcess(['render', template], { ...env, RENDER_SET: 'x' })).out).to.equal('yx');
        expect((await run('render', write('strict.liquid', '{{ env.RENDER_NONE }}'))).err).to.include(
          'undefined variable: env.RENDER_NONE',
        );
      });

      it('a filter inside a tag that ignores filters is rejected, and the error shows the correct syntax', async () => {
        write('part.liquid', '{{ v }}');
        for (const [template, message] of [
          ['{% for u in "/a/" | keys %}{{ u.value }}{% endfor %}', 'found = "/a/" | keys %} before it'],
          ['{% tablerow u in "/a/" | keys %}{% endtablerow %}', 'found = "/a/" | keys %} before it'],
          ['{% render "part.liquid", v: "/a" | key %}', 'found = "/a" | key %} before it'],
          ['{% include "part.liquid", v: "/a" | key %}', 'found = "/a" | key %} before it'],
        ] as const) {
          const { status, err } = await run('render', write('loop.liquid', template));
          expect(status).to.equal(2);
          expect(err).to.include('loop.liquid, line 1').and.include(`{% assign ${message}`);
        }
        const piped = '{% for u in "a|b" %}{{ u }}{% endfor %}';
        expect((await run('render', write('loop.liquid', piped))).out).to.equal('a|b');
      });

      long.it('render --watch waits for a missing key, and renders once the key exists', async () => {
        const template = write('watched.liquid', '{{ "/watched/a" | key }}{{ "/watched/b" | key }}\n');
        const [out, log] = [pathOf('watched.conf'), write('watched.log', '')];
        await client.set('/watched/a', '1');
        const program = cluster.launch(
          'render',
          template,
          '--out',
          out,
          '--watch',
          '--then',
          `cat ${out} >> ${log}`,
        );
        await eventually('it says what is missing', () =>
          program.errors.includes('there is no key /watched/b'),
        );
        expect(existsSync(out)).to.equal(false);
        await client.set('/watched/b', '2');
        await advance(1_000);
        await client.transaction(tx => {
          tx.set('/watched/a', '3');
          tx.set('/watched/b', '4');
        });
        await advance(1_000);
        expect(await program.terminate()).to.include({ status: 0 });
        expect(readFileSync(log, 'utf8')).to.equal('12\n34\n');
      });
    });
  }),
);

describe('configuration commands with a small heap, or with a child command that runs beside them', function () {
  this.timeout(120_000).slow(10_000);
  useCluster();

  long.it(
    'import streams piped input that exceeds its memory limit, and the last value of a repeated key wins',
    async () => {
      const value = 'x'.repeat(250_000);
      const lines = Array.from({ length: 80 }, (_, n) =>
        JSON.stringify({ key: `/pipe/${n % 79}`, value: `${n}${value}` }),
      );
      const heap = { ...env, NODE_OPTIONS: '--max-old-space-size=40' };
      const result = await raftline(['import', '--timeout', '60s'], {
        input: `[${lines.join(',\n')}]`,
        env: heap,
      });
      expect(result).to.deep.equal({ status: 0, out: '79 keys imported\n', err: '' });
      expect((await client.get('/pipe/0')).value?.slice(0, 3)).to.equal('79x');
      await client.remove({ prefix: '/pipe/' });
    },
  );

  long.it('edit writes the edited value, unless the key has changed meanwhile', async () => {
    const editor = write('editor', `#!/bin/sh\n"$DO" "$1"\n`);
    chmodSync(editor, 0o755);
    const edit = (script: string) => {
      chmodSync(write('do', `#!/bin/sh\n${script}\n`), 0o755);
      return runInProcess(['edit', '/edit/site.conf'], { ...env, VISUAL: editor, DO: pathOf('do') });
    };
    expect((await edit('echo "port 80" > "$1"')).out).to.equal('/edit/site.conf is set\n');
    expect((await client.get('/edit/site.conf')).value).to.equal('port 80');
    expect(
      (await edit('tail -c 1 "$1" | od -c | grep -q "\\\\\\\\n" && sed -i s/80/81/ "$1"')).status,
    ).to.equal(0);
    expect((await client.get('/edit/site.conf')).value).to.equal('port 81');
    expect((await edit('true')).out).to.equal('/edit/site.conf is unchanged\n');
    expect(await edit('exit 1')).to.include({ status: 2, out: '' });
    const racingScript = `"${process.execPath}" "${PROGRAM}" set /edit/site.conf theirs --quiet; echo mine > "$1"`;
    const staleEdit = await edit(racingScript);
    expect(staleEdit.status).to.equal(1);
    const [, file = ''] = /your edits are saved in (\S+)/.exec(staleEdit.err) ?? [];
    expect(readFileSync(file, 'utf8')).to.equal('mine\n');
    rmSync(dirname(file), { recursive: true });
    expect((await client.get('/edit/site.conf')).value).to.equal('theirs');
  });

  long.it('edit --format writes nothing if a key has changed meanwhile, and keeps the edits', async () => {
    const script = `"${process.execPath}" "${PROGRAM}" set /document/a theirs --quiet; echo 'b: mine' > "$1"`;
    const VISUAL = `sh ${write('racing-editor', script)}`;
    const { status, err } = await runInProcess(['edit', '/document/', '--format', 'yaml'], {
      ...env,
      VISUAL,
    });
    const [, file = ''] = /your edits are saved in (\S+)/.exec(err) ?? [];
    expect([status, readFileSync(file, 'utf8')]).to.deep.equal([1, 'b: mine\n']);
    rmSync(dirname(file), { recursive: true });
    expect((await client.getMany(['/document/a', '/document/b'])).map(({ value }) => value)).to.deep.equal([
      'theirs',
      null,
    ]);
  });

  long.it(
    'env passes keys to a command as environment variables, and rejects keys that map to the same variable',
    async () => {
      await client.set('/env/db/host', 'pg');
      await client.set('/env/GREETING', "it's\nme");
      const output = await run('env', '/env/');
      expect(output.out).to.equal('GREETING="it\'s\nme"\nDB_HOST=pg\n');
      const script = `${output.out}printf %s "$GREETING"`;
      expect(String(spawnSync('sh', ['-c', script]).stdout)).to.equal("it's\nme");
      const command = ['sh', '-c', 'echo "$DB_HOST $GREETING"; exit 7'];
      expect(await raftline(['env', '/env/', '--timeout', '60s', '--', ...command], { env })).to.deep.equal({
        status: 7,
        out: "pg it's\nme\n",
        err: '',
      });
      await client.set('/env/db-host', '');
      expect((await run('env', '/env/')).err).to.include('would both be DB_HOST');
      expect(await run('env', '/none/', '--', 'false')).to.include({ status: 1, out: '' });
    },
  );

  long.it('env forwards a signal that arrives immediately after its command has started', async () => {
    await client.set('/early/port', '80');
    const command = ['sh', '-c', 'kill $PPID; exec sleep 60'];
    // Parallel runs load the machine, so that a command may send its signal before `env` has resumed after the spawn.
    const programs = Array.from(
      { length: 6 },
      () => new Program(['env', '/early', '--', ...command], 'ignore', env),
    );
    try {
      for (const { exit } of programs) expect(await exit).to.deep.equal({ status: 143, signal: null });
    } finally {
      await Promise.all(programs.map(running => running.end()));
    }
  });

  long.it(
    'env --watch restarts its command when a variable changes, but not while variable names collide',
    async () => {
      await client.set('/again/port', '80');
      const command = ['sh', '-c', 'echo "port $PORT"; exec sleep 60'];
      const running = new Program(
        ['env', '/again', '--watch', '--splay', '50ms', '--', ...command],
        'ignore',
        env,
      );
      try {
        await running.waitForOutput(/port 80\n/);
        await client.set('/again/port', '80');
        await client.set('/again/Port', '81');
        await eventually('the fault is reported', () =>
          running.errors.includes('would both be PORT: rename one'),
        );
        await client.remove('/again/Port');
        await client.set('/again/port', '82');
        await running.waitForOutput(/port 82\n/);
        expect(running.output).to.equal('port 80\nport 82\n');
        expect(running.errors).to.include('restarting sh because PORT changed');
        running.child.kill('SIGTERM');
        expect(await running.exit).to.deep.equal({ status: 143, signal: null });
      } finally {
        await running.end();
      }
      expect(await run('env', '/again', '--watch', '--', 'sh', '-c', 'exit 7')).to.include({ status: 7 });
      expect((await run('env', '/again', '--watch')).err).to.include('put it after --');
    },
  );

  long.it(
    'a SIGHUP while env --watch restarts its command terminates env, unless the command handles the signal',
    async () => {
      await client.set('/hangup/port', '80');
      const hangUpDuringRestart = async (port: number, onHangup: string) => {
        const script = `process.on('SIGTERM', () => console.log('ends')); ${onHangup}
        setInterval(() => {}, 1_000); console.log('port', process.env.PORT);`;
        const command = [process.execPath, '-e', script];
        const running = new Program(['env', '/hangup', '--watch', '--', ...command], 'ignore', env);
        await running.waitForOutput(/port \d+\n/);
        await client.set('/hangup/port', String(port));
        await running.waitForOutput(/ends\n/);
        running.child.kill('SIGHUP');
        return running;
      };
      const unhandled = await hangUpDuringRestart(81, '');
      try {
        const hasExited = () => unhandled.child.exitCode !== null || unhandled.output.includes('port 81');
        await eventually('it has ended or restarted', hasExited);
        expect(unhandled.output).to.equal('port 80\nends\n');
        expect(await unhandled.exit).to.deep.equal({ status: 129, signal: null });
      } finally {
        await unhandled.end();
      }
      // If the command handles SIGHUP, the signal may mean "reload", so the restart continues with the latest settings.
      const reloaded = await hangUpDuringRestart(82, "process.on('SIGHUP', () => process.exit());");
      try {
        await reloaded.waitForOutput(/port 82\n/);
        reloaded.child.kill('SIGHUP');
        expect((await reloaded.exit).status).to.equal(0);
      } finally {
        await reloaded.end();
      }
    },
  );

  long.it('env --splay accepts 0, and durations beyond the Node.js timer limit', async () => {
    await client.set('/splay/port', '80');
    const script = `"${process.execPath}" "${PROGRAM}" set /splay/port 81 --quiet; "${process.execPath}" "${PROGRAM}" get /splay/port`;
    const watched = (splay: string, ...command: string[]) =>
      raftline(['env', '/splay', '--watch', '--splay', splay, '--', ...command], { env });
    expect(await watched('0', 'printenv', 'PORT')).to.deep.equal({ status: 0, out: '80\n', err: '' });
    expect(await watched('3000000d', 'sh', '-c', script)).to.deep.equal({ status: 0, out: '81\n', err: '' });
  });

  long.it(
    'watch never runs its command concurrently, always runs it after the last change, and reports failed runs',
    async () => {
      await client.set('/run/n', '0');
      const log = pathOf('runs');
      const wait = `while [ ! -e ${pathOf('go')} ]; do sleep 0.05; done`;
      const script = `echo "begin $RAFTLINE_REV" >> ${log}; cat >> ${log}; ${wait}; echo end >> ${log}; exit 5`;
      const program = new Program(['watch', '/run/', '--', 'sh', '-c', script], 'ignore', env);
      const lines = () => (existsSync(log) ? readFileSync(log, 'utf8').split('\n').slice(0, -1) : []);
      await eventually('it runs at the start', () => lines().length >= 2);
      let mod = 0;
      for (let n = 1; n <= 20; n += 1) mod = (await client.set('/run/n', String(n))).mod;
      expect(lines(), 'the first run has not ended').to.have.length(2);
      write('go', '');
      const last = JSON.stringify({ key: '/run/n', value: '20', mod });
      await eventually(
        'it has run with the last value',
        () => lines().at(-1) === 'end' && lines().includes(last),
      );
      await client.remove({ prefix: '/run/' });
      await eventually('it runs without keys', () => /\nbegin \d+\nend$/.test(lines().join('\n')));
      program.kill('SIGINT');
      expect((await program.exit).status).to.equal(0);
      const kinds = lines().map(line => line.replace(/ .*|\{.*/, ''));
      expect(kinds.filter(kind => kind !== '').join(' ')).to.match(/^(begin end ?)+$/);
      expect(kinds.filter(kind => kind === 'end').length).to.be.within(3, 6);
      expect(program.errors).to.match(/^raftline: watch \/run\/: sh exited with 5 at revision \d+\n/);
      const missing = await run('watch', '/run/', '--', '/no/such/command');
      expect(missing.status).to.equal(127);
    },
  );
});

long.describe('an output file whose directory the user may not change', () => {
  it('render writes to a bind-mounted file of another user if the file mode allows it', function () {
    const mountPoint = mkdtempSync(join(tmpdir(), 'raftline-mounted-'));
    const file = join(mountPoint, 'file');
    writeFileSync(file, 'old');
    for (const path of [mountPoint, file]) chmodSync(path, 0o777);
    if (spawnSync('mount', ['--bind', file, file]).status !== 0) skip(this, 'needs the permission to mount');
    process.seteuid?.(12_345);
    try {
      stageIfChanged(file, 'new', { mayOverwrite: true })?.commit();
    } finally {
      process.seteuid?.(0);
      spawnSync('umount', [file]);
    }
    expect(readFileSync(file, 'utf8')).to.equal('new');
    rmSync(mountPoint, { recursive: true });
  });

  it('render overwrites a writable file in a read-only directory', function () {
    if (process.getuid?.() !== 0) skip(this, 'needs root');
    const mountPoint = mkdtempSync(join(tmpdir(), 'raftline-mounted-'));
    const file = join(mountPoint, 'file');
    writeFileSync(file, 'old');
    chmodSync(mountPoint, 0o755);
    chmodSync(file, 0o666);
    process.seteuid?.(12_345);
    try {
      const draft = stageIfChanged(file, 'new', { mayOverwrite: true });
      expect(readFileSync(draft?.tempPath ?? '', 'utf8'), 'for --check').to.equal('new');
      draft?.commit();
      expect(existsSync(draft?.tempPath ?? '')).to.equal(false);
      expect(() => stageIfChanged(file, 'newer')).to.throw('EACCES');
    } finally {
      process.seteuid?.(0);
    }
    expect(readFileSync(file, 'utf8')).to.equal('new');
    rmSync(mountPoint, { recursive: true });
  });
});
