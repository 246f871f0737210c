import { spawnSync } from 'node:child_process';
import {
  chownSync,
  existsSync,
  lstatSync,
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
import { join } from 'node:path';
import { gzipSync } from 'node:zlib';
import { expect } from 'chai';
import { lockDirectory } from '../../../../server/disk/data-directory.ts';
import { restore } from '../../../../server/disk/restore.ts';
import { parseAddress } from '../../../../src/wire/address.ts';
import { freeAddresses } from '../../../../tools/shared/free-ports.ts';
import { LineClient } from '../../../../tools/shared/line-client.ts';
import { corruptByte } from '../../../server/disk/snapshot-helpers.ts';
import { eventually } from '../../../shared/cluster.ts';
import { long, slow } from '../../../shared/long.ts';
import { startNode } from '../../../shared/nodes.ts';
import { type RunResult, raftline, runInProcess } from '../../../shared/program.ts';
import { failureOf } from '../../../shared/scripted-server.ts';
import { simulated } from '../../../shared/simulated.ts';
import { skip } from '../../../shared/skip.ts';
import { TestCluster } from '../../../shared/test-cluster.ts';

describe(
  'raftline restore',
  simulated(() => {
    let directory: string;
    let backup: string;
    let cluster: string;

    before(async () => {
      directory = mkdtempSync(join(tmpdir(), 'raftline-test-'));
      const old = new TestCluster();
      const leader = await old.bootstrap({ stage: 7, nodes: 1 });
      for (const key of ['/a', '/ä', '/\u{1f600}', '__proto__'])
        await old.request(leader, { op: 'set', key, value: `of ${key}` });
      await old.request(leader, { op: 'remove', key: '/a' });
      await old.request(leader, { op: 'grant', ttl: 600 });
      await old.request(leader, { op: 'session' });
      const { index, term } = await old.request(leader, { op: 'snapshot' });
      cluster = (await old.request(leader, { op: 'hello' })).cluster;
      backup = join(directory, 'backup.ndjson');
      writeFileSync(
        backup,
        readFileSync(join(old.node(leader).directory, 'snapshots', `${index}-${term}.ndjson`)),
      );
      await old.close();
    });
    after(() => rmSync(directory, { recursive: true }));

    long.it(
      'restoring a backup creates a new cluster that continues from the backup’s revision',
      async () => {
        const nodes = (await freeAddresses(3)).map((address, index) => ({ id: `m${index}`, address }));
        const list = nodes.map(({ id, address }) => `${id}=${address}`).join(',');
        const dataOf = (id: string) => join(directory, 'restored', id);
        const hashes = new Set<string | undefined>();
        for (const { id } of nodes) {
          const result = await runInProcess([
            'restore',
            backup,
            '--data',
            dataOf(id),
            '--id',
            id,
            '--nodes',
            list,
          ]);
          expect(result, result.err).to.include({ status: 0, err: '' });
          hashes.add(/hash (\S+)/.exec(result.out)?.[1]);
        }
        expect(hashes, 'every member begins with the same state').to.have.property('size', 1);
        const start = () =>
          Promise.all(
            nodes.map(({ id, address }) =>
              startNode(7, { id, listen: parseAddress(address), nodes, data: dataOf(id) }),
            ),
          );
        let startRev: number | undefined;
        for (const [index, key] of ['/first', '/second'].entries()) {
          // The node starts with the same --nodes as given to restore.
          const running = await start();
          const [{ address = '' } = {}] = nodes;
          await eventually(
            'the cluster accepts writes',
            async () => (await LineClient.request(address, { op: 'set', key, value: 'x' })).ok,
          );
          expect((await LineClient.request(address, { op: 'get', key: '/\u{1f600}' })).value).to.equal(
            'of /\u{1f600}',
          );
          expect((await LineClient.request(address, { op: 'get', key: '/a' })).value).to.equal(null);
          // Clients of the old cluster may know ids from after the backup, so none of them is reused.
          const { mod } = await LineClient.request(address, { op: 'get', key });
          startRev ??= Number(mod) - 1;
          expect(startRev).to.be.above(1_000_000_000_005);
          expect(mod, 'a restart skips no revisions').to.equal(startRev + 1 + index);
          expect((await LineClient.request(address, { op: 'grant', ttl: 60 })).lease).to.equal(
            startRev + 1 + index,
          );
          expect((await LineClient.request(address, { op: 'session' })).session).to.equal(
            startRev + 1 + index,
          );
          expect(
            (await LineClient.request(address, { op: 'watch', prefix: '/', from: 7 })).error?.code,
          ).to.equal('COMPACTED');
          const { changes } = await LineClient.request(address, { op: 'changes', key: '/\u{1f600}' });
          expect(changes, 'what happened in the old cluster can still be looked up').to.have.length(1);
          expect(
            (await LineClient.request(address, { op: 'renew', lease: 1 })).ok,
            'a lease of the backup is kept',
          ).to.equal(true);
          const lateWrite = { op: 'set', key, value: 'late', session: 1, seq: 1 };
          expect((await LineClient.request(address, lateWrite)).error?.code, 'and a session is not').to.equal(
            'SESSION_EXPIRED',
          );
          const ids = await Promise.all(
            nodes.map(async node => (await LineClient.request(node.address, { op: 'hello' })).cluster),
          );
          expect(new Set(ids).size).to.equal(1);
          expect(ids[0]).not.to.equal(cluster);
          await Promise.all(running.map(node => node.close()));
        }
      },
    );

    slow.it(
      'files restored by root are owned by the owner of the data directory or its nearest existing ancestor',
      async function () {
        if (process.getuid?.() !== 0) skip(this, 'needs root');
        const owned = join(directory, 'owned');
        mkdirSync(join(owned, 'empty'), { recursive: true });
        chownSync(owned, 12_345, 12_345);
        chownSync(join(owned, 'empty'), 23_456, 23_456);
        for (const [name, user] of [
          ['empty', 23_456],
          ['new', 12_345],
          ['deep/below', 12_345],
        ] as const) {
          const data = join(owned, name);
          const result = await runInProcess([
            'restore',
            backup,
            '--data',
            `${data}/`,
            '--nodes',
            'a=127.0.0.1:1',
          ]);
          expect(result, result.err).to.include({ status: 0 });
          const files = ['', ...(readdirSync(data, { recursive: true }) as string[])];
          expect(files).to.include('node.json');
          for (const file of files) expect(statSync(join(data, file)).uid, `${name}/${file}`).to.equal(user);
        }
        expect(statSync(join(owned, 'deep')).uid).to.equal(12_345);
      },
    );

    long.it('restore works on a mount point that contains leftovers of an interrupted restore', async () => {
      const data = join(directory, 'volume');
      mkdirSync(join(data, 'lost+found'), { recursive: true });
      mkdirSync(join(data, 'restoring', 'log'), { recursive: true });
      const isMounted = spawnSync('mount', ['--bind', data, data]).status === 0; // if not, it is a plain directory
      try {
        const result = await runInProcess(['restore', backup, '--data', data, '--nodes', 'n1=127.0.0.1:1']);
        expect(result, result.err).to.include({ status: 0 });
        expect(readdirSync(data).sort()).to.deep.equal(
          ['lock', 'log', 'lost+found', 'node.json', 'snapshots', 'vote.ndjson'].sort(),
        );
      } finally {
        if (isMounted) spawnSync('umount', [data]);
      }
    });

    describe('with a log and snapshots on disks of their own', () => {
      const restoreInto = (data: string) =>
        runInProcess(['restore', backup, '--data', data, '--nodes', 'n1=127.0.0.1:1']);
      const inodesOf = (data: string) => ['log', 'snapshots'].map(name => lstatSync(join(data, name)).ino);

      /** The log is like a mount point, and the snapshots are behind a link. */
      function prepare(): string {
        const data = mkdtempSync(join(directory, 'disks-'));
        mkdirSync(join(data, 'log', 'lost+found'), { recursive: true });
        symlinkSync(mkdtempSync(join(directory, 'disk-')), join(data, 'snapshots'));
        return data;
      }

      slow.it('restore fills these directories, and keeps them also when it is repeated', async () => {
        const data = prepare();
        const inodes = inodesOf(data);
        expect(await restoreInto(data)).to.include({ status: 0, err: '' });
        mkdirSync(join(data, 'restoring')); // as if it had been interrupted in its last step
        expect(await restoreInto(data)).to.include({ status: 0, err: '' });
        expect(inodesOf(data)).to.deep.equal(inodes);
        expect(readdirSync(join(data, 'log')))
          .to.have.length(2)
          .and.include('lost+found');
        expect(readdirSync(join(data, 'snapshots'))).to.have.length(1);
      });

      for (const name of ['log', 'snapshots'])
        it(`restore refuses a file in ${name}`, async () => {
          const data = prepare();
          writeFileSync(join(data, name, 'kept'), '');
          expect((await restoreInto(data)).err).to.include('is not empty');
          expect(readdirSync(join(data, name))).to.include('kept');
        });

      slow.it('a repeated restore refuses the files that it has not written', async () => {
        const data = prepare();
        await restoreInto(data);
        mkdirSync(join(data, 'restoring'));
        writeFileSync(join(data, 'snapshots', 'notes.txt'), '');
        expect((await restoreInto(data)).err).to.include('is not empty');
        expect(readdirSync(join(data, 'snapshots'))).to.include('notes.txt');
      });

      slow.it("as root, restore gives the files behind a link to the directory's owner", async function () {
        if (process.getuid?.() !== 0) skip(this, 'needs root');
        const data = prepare();
        chownSync(data, 12_345, 12_345);
        await restoreInto(data);
        const [snapshot = ''] = readdirSync(join(data, 'snapshots'));
        expect(statSync(join(data, 'snapshots', snapshot))).to.include({ uid: 12_345 });
      });
    });

    it('restore fails without writing if a node locks or writes to the directory while the backup is read', async () => {
      const data = join(directory, 'begun');
      const options = { backup, data, id: 'n1', nodes: [{ id: 'n1', address: '127.0.0.1:1' }] };
      mkdirSync(data);
      const lock = await lockDirectory(data, () => {});
      expect((await failureOf(restore(options))).message).to.include('in use by another process');
      lock.release();
      const restoreError = failureOf(restore(options));
      writeFileSync(join(data, 'vote.ndjson'), 'a vote');
      expect((await restoreError).message).to.include('is not empty');
      expect(readFileSync(join(data, 'vote.ndjson'), 'utf8')).to.equal('a vote');
    });

    long.it('restore reads piped and gzipped backups', async () => {
      const text = readFileSync(backup);
      const compressed = join(directory, 'backup.ndjson.gz');
      writeFileSync(compressed, gzipSync(text));
      const data = (name: string) => ['--data', join(directory, 'piped', name), '--nodes', 'a=127.0.0.1:1'];
      const uncompressed = await runInProcess(['restore', '-', ...data('plain')], {}, text);
      expect(uncompressed, uncompressed.err).to.include({ status: 0, err: '' });
      const piped = await runInProcess(['restore', '-', ...data('gzip')], {}, gzipSync(text));
      const fromFile = await runInProcess(['restore', compressed, ...data('named')]);
      const restored = ({ out }: RunResult) => out.replace(/^.*?: /, '');
      expect([piped, fromFile].map(restored)).to.deep.equal([restored(uncompressed), restored(uncompressed)]);

      const truncated = await runInProcess(
        ['restore', '-', ...data('cut')],
        {},
        gzipSync(text).subarray(0, -20),
      );
      expect(truncated).to.include({ status: 2, out: '' });
      expect(truncated.err).to.include('standard input is a corrupt gzip file');
      const half = await runInProcess(['restore', '-', ...data('half')], {}, text.subarray(0, 400));
      expect(half.err).to.include('standard input is corrupt at byte');
      expect((await runInProcess(['restore', '-', ...data('none')])).err).to.include(
        'standard input is empty',
      );
      expect(readdirSync(join(directory, 'piped')).sort()).to.deep.equal(['gzip', 'named', 'plain']);
    });

    long.it('restore accepts changed line ends and encodings, and rejects changed content', async () => {
      const text = readFileSync(backup, 'utf8');
      const restore = async (name: string, content: string | Buffer) => {
        const file = join(directory, name);
        writeFileSync(file, content);
        const result = await runInProcess([
          'restore',
          file,
          '--data',
          join(directory, 'saved', name),
          '--nodes',
          'a=127.0.0.1:1',
        ]);
        return result.status === 0 ? result.out.replace(/^.*?: /, '') : result.err;
      };
      const expectedOutput = await restore('as it was', text);
      const crlf = text.replaceAll('\n', '\r\n');
      const variants = {
        'with CR LF': crlf,
        'without its last newline': text.trimEnd(),
        'with CR LF, without the last': crlf.trimEnd(),
        'with spaces at the ends of its lines': text.replaceAll('\n', ' \n'),
        'with empty lines at its end': `${text}\n \n`,
        'with a byte-order mark': `\ufeff${text}`,
        'in UTF-16': Buffer.from(`\ufeff${crlf}`, 'utf16le'),
        'with CR LF, compressed': gzipSync(crlf),
      };
      for (const [name, content] of Object.entries(variants))
        expect(await restore(name, content), name).to.equal(expectedOutput);

      const lines = text.trimEnd().split('\n');
      const alteredBackups = {
        'without its last line': [lines.slice(0, -1).join('\r\n'), /: it ends before its last record/],
        'without the end of its last line': [crlf.slice(0, -9), /: it ends before its last record/],
        'without a line': [lines.toSpliced(3, 1).join('\r\n'), /is corrupt at byte/],
        'with a changed value': [crlf.replace('of /ä', 'of /a'), /checksum/],
        'with a line after its last': [`${crlf}more`, /data after its last record/],
        'in UTF-16 without a mark': [Buffer.from(text, 'utf16le'), /save the file as UTF-8/],
      } as const;
      for (const [name, [content, message]] of Object.entries(alteredBackups)) {
        expect(await restore(name, content), name)
          .to.match(message)
          .and.include('Nothing was written');
        expect(existsSync(join(directory, 'saved', name)), name).to.equal(false);
      }
    });

    it('restore rejects a directory that is not empty, a corrupt file and an invalid list of nodes', async () => {
      const data = join(directory, 'taken');
      mkdirSync(data);
      writeFileSync(join(data, 'mine.txt'), 'mine');
      const list = ['--id', 'a', '--nodes', 'a=127.0.0.1:1'];
      const occupied = await runInProcess(['restore', backup, '--data', data, ...list]);
      expect(occupied).to.include({ status: 2, out: '' });
      expect(occupied.err).to.include('is not empty');

      const corruptBackup = join(directory, 'broken.ndjson');
      writeFileSync(corruptBackup, readFileSync(backup));
      corruptByte(corruptBackup, 400);
      const target = join(directory, 'never');
      const corrupt = await runInProcess(['restore', corruptBackup, '--data', target, ...list]);
      expect(corrupt.status).to.equal(2);
      expect(corrupt.err)
        .to.include(corruptBackup)
        .and.to.match(/corrupt at byte \d+/);

      const exported = join(directory, 'exported.ndjson');
      writeFileSync(exported, '{"key":"/a","value":"1"}\n');
      const other = await runInProcess(['restore', exported, '--data', target, ...list]);
      expect(other).to.include({ status: 2 });
      expect(other.err).to.include(
        `${exported} is the output of raftline export, not a backup: load it into a running cluster with raftline import`,
      );

      const missing = await runInProcess(['restore', join(directory, 'none'), '--data', target, ...list]);
      expect(missing).to.deep.equal({
        status: 2,
        out: '',
        err: `raftline: restore: ${join(directory, 'none')} does not exist (ENOENT): check the name\n`,
      });
      const foreignRestore = await runInProcess([
        'restore',
        backup,
        '--data',
        target,
        '--id',
        'z',
        '--nodes',
        'a=127.0.0.1:1',
      ]);
      expect(foreignRestore.status).to.equal(2);
      expect(foreignRestore.err).to.include('which of a');
      expect(existsSync(target)).to.equal(false);
    });
  }),
);

long.describe('raftline serve after raftline restore', () => {
  const cluster = TestCluster.forEachTest();

  it('serve refuses to start in the directory of an interrupted restore', async () => {
    const data = cluster.path('interrupted');
    mkdirSync(join(data, 'restoring', 'snapshots'), { recursive: true });
    const result = await raftline(['serve', '--listen', '127.0.0.1:0', '--data', data]);
    expect(result).to.include({ status: 1, out: '' });
    expect(result.err).to.include('run raftline restore again');
    expect(readdirSync(data).sort()).to.deep.equal(['lock', 'restoring']);
  });
});
