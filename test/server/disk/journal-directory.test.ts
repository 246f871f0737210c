import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import fs, { chmodSync, mkdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';
import { basename, dirname, join } from 'node:path';
import { expect } from 'chai';
import { DataDirectoryError } from '../../../server/disk/disk-errors.ts';
import { REAL_FILE_SYSTEM } from '../../../server/disk/file-system.ts';
import { encodeRecord } from '../../../server/disk/record.ts';
import { MAX_FEATURE_LEVEL } from '../../../server/state/command-levels.ts';
import { long, slow } from '../../shared/long.ts';
import { skip, skipWithoutProc } from '../../shared/skip.ts';
import { FaultyDisk } from './faulty-disk.ts';
import { contents, entries, entry, TempJournals, type TestJournalOptions } from './journal-helpers.ts';

const journals = new TempJournals();
afterEach(() => journals.clean());

const writer = join(import.meta.dirname, 'journal-writer.ts');

/** Asserts that opening the directory fails and modifies nothing, and returns the error. */
async function rejectionOf(path: string, options: TestJournalOptions = {}): Promise<DataDirectoryError> {
  const before = contents(path);
  const error = await journals.open(path, options).then(
    () => undefined,
    (problem: unknown) => problem,
  );
  expect(error).to.be.instanceOf(DataDirectoryError);
  expect(contents(path)).to.deep.equal(before);
  return error as DataDirectoryError;
}

describe('the data directory: ownership and creation', () => {
  it('a node rejects the data directory of another node', async () => {
    const path = journals.directory();
    await (await journals.open(path)).close();
    const error = await rejectionOf(path, { node: 'n2' });
    expect(error.problem).to.equal('foreign');
    expect(error.message).to.include(path).and.to.include('n1').and.to.include('n2');
  });

  slow.it('a node rejects the data directory of another cluster', async () => {
    const path = journals.directory();
    const journal = await journals.open(path);
    expect(journal.opened.cluster).to.equal(null);
    journal.opened.directory.joinCluster('c1');
    await journal.close();
    const reopened = await journals.open(path);
    expect(reopened.opened.cluster).to.equal('c1');
    expect(() => reopened.opened.directory.joinCluster('c2')).to.throw(DataDirectoryError, 'c1');
    await reopened.close();
    const error = await rejectionOf(path, { cluster: 'c2' });
    expect(error.problem).to.equal('foreign');
    expect(error.message).to.include('c1').and.to.include('c2');
    expect(error.message).to.include('start n1 without --nodes').and.not.to.include('empty');
    const other = journals.directory();
    await (await journals.open(other)).close();
    const fresh = await journals.open(other, { cluster: 'c3' });
    expect(fresh.opened.cluster, 'a node without data has not bootstrapped a cluster').to.equal(null);
    await fresh.close();
  });

  it('a node rejects a data directory in which it cannot create files', async function () {
    if (process.getuid?.() === 0) {
      skip(this, 'root may make files in any directory');
    }
    const path = journals.directory();
    await (await journals.open(path)).close();
    chmodSync(join(path, 'snapshots'), 0o500);
    const error = await rejectionOf(path);
    expect(error.problem).to.equal('unusable');
    expect(error.message).to.match(/permission denied.*snapshots.*change the owner of the directory/);
  });

  it('a data directory of a newer format is rejected and left unchanged', async () => {
    const path = journals.directory();
    await (await journals.open(path)).close();
    const file = join(path, 'node.json');
    writeFileSync(
      file,
      `${encodeRecord({ format: MAX_FEATURE_LEVEL + 1, node: 'n1', cluster: null, shards: 4 })}\n`,
    );
    const error = await rejectionOf(path);
    expect(error.problem).to.equal('future');
    expect(error.message)
      .to.include(file)
      .and.to.include(`format ${MAX_FEATURE_LEVEL + 1}`);
  });

  it('a log with a command of a newer version is rejected and left unchanged', async () => {
    const path = journals.directory();
    const journal = await journals.open(path);
    const command = { op: 'rename', key: '/a', to: '/b' };
    const mark = journal.write({
      vote: { term: 1, votedFor: null },
      entries: [entry(1), { ...entry(2), command, line: undefined }],
    });
    await journal.durable(mark);
    await journal.close();
    const error = await rejectionOf(path);
    expect(error.problem).to.equal('future');
    expect(error.message).to.match(
      /entry 2 contains the command "rename".*use the version of raftline that wrote it/,
    );
  });

  it('the other files of a new directory are durable before node.json is renamed into place', async () => {
    const path = journals.directory();
    const disk = new FaultyDisk();
    await (await journals.open(path, { files: disk })).close();
    const renameIndex = disk.calls.indexOf('rename node.json');
    expect(renameIndex).to.be.greaterThan(0);
    expect(disk.calls.slice(0, renameIndex)).to.include(`fsyncNow ${basename(path)}`);
  });

  it('missing parent directories are created', async () => {
    const path = join(journals.directory(), 'a', 'b', 'c');
    await (await journals.open(path)).close();
  });

  it('a failure to create a parent directory is reported', async function () {
    skipWithoutProc(this);
    const error = await journals.open('/proc/raftline/n1').then(
      () => undefined,
      (problem: unknown) => problem,
    );
    expect(String(error)).to.include('/proc/raftline');
  });

  it('two nodes can create the same parent directory at the same moment', async () => {
    const path = join(journals.directory(), 'n1');
    const { mkdirSync: realMkdirSync } = fs;
    fs.mkdirSync = ((directory: string, mode: number) => {
      try {
        return realMkdirSync(directory, mode);
      } catch (error) {
        if (directory === path) realMkdirSync(dirname(path), 0o700);
        throw error;
      }
    }) as typeof realMkdirSync;
    syncBuiltinESMExports();
    try {
      await (await journals.open(path)).close();
    } finally {
      fs.mkdirSync = realMkdirSync;
      syncBuiltinESMExports();
    }
  });

  it('the directory entries of new parent directories are synced', async () => {
    const path = journals.directory();
    const { open } = REAL_FILE_SYSTEM;
    const openedPaths: string[] = [];
    REAL_FILE_SYSTEM.open = (file, flags, mode) => {
      openedPaths.push(file);
      return open(file, flags, mode);
    };
    try {
      await (await journals.open(join(path, 'x', 'y', 'z'))).close();
    } finally {
      REAL_FILE_SYSTEM.open = open;
    }
    expect(openedPaths).to.include.members([dirname(path), path, join(path, 'x'), join(path, 'x', 'y')]);
  });

  it('a data directory may be below a directory that its user cannot list', async () => {
    const path = journals.directory();
    const disk = new FaultyDisk();
    disk.failures.set(`open ${basename(dirname(path))}`, 'EACCES');
    await (await journals.open(path, { files: disk })).close();
    expect(disk.failures.size, 'failures that did not happen').to.equal(0);
  });

  it('a path that is a file is rejected with a hint', async () => {
    const path = journals.directory();
    writeFileSync(path, 'a file');
    const error = await journals.open(path).catch((problem: unknown) => problem);
    expect(error).to.be.instanceOf(DataDirectoryError).and.to.have.property('problem', 'unusable');
    expect((error as DataDirectoryError).message).to.include('already exists (EEXIST): choose another path');
  });

  it('a disk error while opening the data directory is reported with a hint', async () => {
    const path = journals.directory();
    await (await journals.open(path)).close();
    const disk = new FaultyDisk();
    disk.failures.set('fsyncNow vote.ndjson', 'EIO');
    const error = await journals.open(path, { files: disk }).catch((problem: unknown) => problem);
    expect(error).to.be.instanceOf(DataDirectoryError).and.to.have.property('problem', 'unusable');
    expect((error as DataDirectoryError).message)
      .to.include(path)
      .and.to.include('EIO')
      .and.to.include('check the disk');
  });

  long.it('the next start completes a directory whose creation was interrupted at any moment', async () => {
    const countingDisk = new FaultyDisk();
    await journals.open(journals.directory(), { files: countingDisk });
    for (let index = 0; index < countingDisk.calls.length; index += 1) {
      const path = journals.directory();
      const disk = new FaultyDisk();
      disk.callsLeft = index;
      const error = await journals.open(path, { files: disk }).catch((problem: Error) => problem);
      expect(error).to.be.instanceOf(Error).and.to.have.property('message', 'simulated power loss');
      const journal = await journals.open(path);
      expect(journal.opened.recovered.entries).to.deep.equal([]);
      await journal.close();
    }
  });
});

describe('the data directory: its lock', () => {
  it('a data directory cannot be opened twice at once, even through a symbolic link', async () => {
    const path = journals.directory();
    const journal = await journals.open(path);
    const link = join(dirname(path), 'link');
    symlinkSync(path, link);
    for (const name of [path, link]) {
      const error = await rejectionOf(name);
      expect(error.problem).to.equal('in use');
      expect(error.message).to.include(name);
    }
    await journal.close();
    await journals.open(link);
  });

  it('a lock file that cannot be opened is reported as an unusable data directory', async () => {
    const path = journals.directory();
    mkdirSync(join(path, 'lock'), { recursive: true });
    const error = await rejectionOf(path);
    expect(error.problem).to.equal('unusable');
    expect(error.message).to.include(`${path} cannot be opened`);
  });

  it('a directory can be locked even if its path exceeds the length limit for socket names', async () => {
    const path = join(journals.directory(), 'x'.repeat(120), 'y'.repeat(120));
    mkdirSync(path, { recursive: true });
    await journals.open(path);
    expect((await rejectionOf(path)).problem).to.equal('in use');
  });

  long.it('a second process exits with an error, and the lock is free at once after kill -9', async () => {
    const path = journals.directory();
    const first = spawn(process.execPath, [writer, path], { stdio: ['ignore', 'pipe', 'inherit'] });
    try {
      await new Promise(resolve => first.stdout.once('data', resolve));
      const second = spawn(process.execPath, [writer, path], { stdio: ['ignore', 'ignore', 'pipe'] });
      let output = '';
      second.stderr.on('data', (chunk: Buffer) => {
        output += chunk.toString();
      });
      const status = await new Promise(resolve => second.once('close', resolve));
      expect(status).to.equal(1);
      expect(output).to.include(`${path} is in use by another process`);
    } finally {
      const exited = new Promise(resolve => first.once('close', resolve));
      first.kill('SIGKILL');
      await exited;
    }
    await journals.open(path);
  });

  long.it('only one of several containers that share a volume can open the directory', async function () {
    // Separate network and PID namespaces, as in containers.
    const UNSHARE = ['--map-root-user', '--net', '--pid', '--fork', '--kill-child'];
    if (spawnSync('unshare', [...UNSHARE, 'true']).status !== 0) {
      skip(this, 'this system does not let us make namespaces');
    }
    const path = journals.directory();
    for (let round = 0; round < 2; round += 1) {
      const started = Array.from({ length: 5 }, () => {
        const args = [...UNSHARE, process.execPath, writer, path];
        const child = spawn('unshare', args, { stdio: ['ignore', 'pipe', 'pipe'] });
        const hasLock = once(child.stdout, 'data').then(() => true);
        const isRejected = once(child.stderr, 'data').then(([output]) => {
          expect(String(output)).to.include('in use by another process');
          return false;
        });
        // `close` fires once the pipes are closed, which means that all descendants of `unshare` have exited.
        return { child, isHolder: Promise.race([hasLock, isRejected]), ended: once(child, 'close') };
      });
      try {
        const holders = await Promise.all(started.map(({ isHolder }) => isHolder));
        expect(holders.filter(Boolean)).to.have.length(1);
      } finally {
        for (const { child } of started) child.kill('SIGKILL');
        await Promise.all(started.map(({ ended }) => ended));
      }
    }
  });
});

describe('the journal: real processes', () => {
  long.it('kill -9 loses nothing that was reported durable', async () => {
    const path = journals.directory();
    let acknowledged = 0;
    for (let round = 0; round < 4; round += 1) {
      const child = spawn(process.execPath, [writer, path], { stdio: ['ignore', 'pipe', 'inherit'] });
      let output = '';
      const exited = new Promise(resolve => child.once('close', resolve));
      await new Promise<void>(resolve => {
        child.stdout.on('data', (chunk: Buffer) => {
          output += chunk.toString();
          if (output.length > 700 + 300 * round) resolve();
        });
        child.once('close', () => resolve());
      });
      child.kill('SIGKILL');
      await exited;
      const last = output.trimEnd().split('\n').at(-1) ?? '';
      acknowledged = Math.max(acknowledged, Number(/^durable (\d+)$/.exec(last)?.[1] ?? acknowledged));
      expect(acknowledged).to.be.greaterThan(0);
      const journal = await journals.open(path, { segmentBytes: 2_000 });
      const { recovered } = journal.opened;
      expect(recovered.entries.length).to.be.at.least(acknowledged);
      expect(recovered.commit).to.be.at.most(recovered.entries.length);
      expect(readFileSync(join(path, 'vote.ndjson'), 'utf8')).to.include(`{"term":${recovered.vote.term},`);
      await journal.durable(
        journal.write({
          entries: entries(recovered.entries.length + 1, recovered.entries.length + 1, recovered.vote.term),
        }),
      );
      acknowledged = recovered.entries.length + 1;
      await journal.close();
    }
  });
});
