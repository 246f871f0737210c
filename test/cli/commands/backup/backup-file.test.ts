import { spawnSync } from 'node:child_process';
import { once } from 'node:events';
import {
  existsSync,
  lstatSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  readlinkSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { readFile } from 'node:fs/promises';
import type { Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { gunzipSync, gzipSync } from 'node:zlib';
import { expect } from 'chai';
import { SnapshotSource } from '../../../../server/disk/snapshot-format.ts';
import { serializeStore } from '../../../../server/state/image.ts';
import { Store } from '../../../../server/state/store.ts';
import { NO_CONFIGURATION } from '../../../../src/raft/configuration.ts';
import { eventually } from '../../../shared/cluster.ts';
import { long } from '../../../shared/long.ts';
import { Program, raftline, runInProcess } from '../../../shared/program.ts';
import {
  OK,
  type ReceivedRequest,
  rejection,
  reply,
  type ScriptedServer,
  startScriptedServer,
} from '../../../shared/scripted-server.ts';
import { advance, simulated } from '../../../shared/simulated.ts';

/** The backup of an empty store. */
const BACKUP_TEXT = (() => {
  const position = { index: 1, term: 1 };
  const head = { ...position, configuration: NO_CONFIGURATION, base: position };
  return new SnapshotSource(head, serializeStore(new Store())).read(() => false);
})();
const CHUNK_LINE = `${JSON.stringify({ chunk: BACKUP_TEXT })}\n`;
const DONE_LINE = `${JSON.stringify({ ok: true, rev: 1, applied: 1, hash: 'abc' })}\n`;

let directory: string;
let file: string;
let node: ScriptedServer;
const servers: ScriptedServer[] = [];

async function scriptedNode(...args: Parameters<typeof startScriptedServer>): Promise<ScriptedServer> {
  const server = await startScriptedServer(...args);
  servers.push(server);
  return server;
}
function handle({ op, id }: ReceivedRequest, socket: Socket): void {
  if (op === 'backup') socket.write(CHUNK_LINE + DONE_LINE);
  else reply(socket, id, OK);
}
const backUp = (path: string, address = node.address) => {
  const run = path === '/dev/stdout' ? raftline : runInProcess;
  return run(['backup', path, '--address', address]);
};
const backupRequests = () => node.received.filter(({ op }) => op === 'backup').length;

/** The backups come from a scripted server instead of a real node. */
function useScriptedNode(): void {
  beforeEach(async () => {
    directory = mkdtempSync(join(tmpdir(), 'raftline-test-'));
    file = join(directory, 'all.ndjson');
    node = await scriptedNode(handle);
  });
  afterEach(async () => {
    await Promise.all(servers.splice(0).map(server => server.close()));
    rmSync(directory, { recursive: true, force: true });
  });
}

describe(
  'the file that raftline backup writes',
  simulated(() => {
    useScriptedNode();

    it('a backup file is readable only by its owner, and replaces an existing file without leaving a temporary file', async () => {
      writeFileSync(file, 'old', { mode: 0o644 });
      writeFileSync(`${file}.tmp`, 'mine', { mode: 0o644 });
      expect(await backUp(file)).to.include({ status: 0, err: '' });
      expect(readFileSync(file, 'utf8')).to.equal(BACKUP_TEXT);
      expect(statSync(file).mode & 0o777).to.equal(0o600);
      expect(readFileSync(`${file}.tmp`, 'utf8')).to.equal('mine');
      expect(readdirSync(directory)).to.have.members(['all.ndjson', 'all.ndjson.tmp']);
    });

    it('two backups can write to the same file at once', async () => {
      const results = await Promise.all([backUp(file), backUp(file)]);
      for (const result of results) expect(result, result.err).to.include({ status: 0, err: '' });
      expect(readFileSync(file, 'utf8')).to.equal(BACKUP_TEXT);
      expect(readdirSync(directory)).to.deep.equal(['all.ndjson']);
    });

    it('a backup to a symbolic link writes the target of the link', async () => {
      mkdirSync(join(directory, 'far'));
      symlinkSync('far/target', file);
      for (const _ of ['first', 'again']) {
        expect(await backUp(file)).to.include({ status: 0, err: '' });
        expect(readlinkSync(file)).to.equal('far/target');
        expect(readFileSync(join(directory, 'far/target'), 'utf8')).to.equal(BACKUP_TEXT);
        rmSync(join(directory, 'far/target'));
        writeFileSync(join(directory, 'far/target'), 'old');
      }
      expect(readdirSync(join(directory, 'far'))).to.deep.equal(['target']);
    });

    it('a backup to a name that ends with .gz is compressed, and is never left incomplete', async () => {
      const failingServer = await scriptedNode(({ op, id }, socket) => {
        if (op === 'backup') socket.end(CHUNK_LINE);
        else reply(socket, id, OK);
      });
      const compressed = `${file}.gz`;
      expect(await backUp(compressed, `${failingServer.address},${node.address}`)).to.include({
        status: 0,
        err: '',
      });
      expect(gunzipSync(readFileSync(compressed)).toString()).to.equal(BACKUP_TEXT);
      expect((await backUp(compressed, failingServer.address)).status).to.equal(3);
      expect(gunzipSync(readFileSync(compressed)).toString()).to.equal(BACKUP_TEXT);
      expect(readdirSync(directory)).to.deep.equal(['all.ndjson.gz']);
    });

    it('backup --json prints the reply with the state hash, or the error', async () => {
      const args = ['backup', file, '--json', '--address'];
      expect(await runInProcess([...args, node.address])).to.deep.equal({
        status: 0,
        out: DONE_LINE,
        err: '',
      });
      const rejectingServer = await scriptedNode(({ op, id }, socket) => {
        reply(socket, id, op === 'backup' ? rejection('BUSY', true, true) : OK);
      });
      const { status, out, err } = await runInProcess([...args, rejectingServer.address]);
      expect(status).to.equal(3);
      expect(JSON.parse(out).error).to.include({ code: 'BUSY' });
      expect(err).to.include('(BUSY)');
    });

    it('an invalid file name is rejected before a node is contacted', async () => {
      symlinkSync('circle', join(directory, 'circle'));
      for (const [path, message] of [
        [directory, `backup: ${directory} is a directory: name a file`],
        [`${file}/`, `backup: ${file}/ does not name a file`],
        [join(directory, 'none', 'a'), `${join(directory, 'none')} does not exist (ENOENT)`],
        [join(directory, 'circle'), 'circle has too many levels of symbolic links (ELOOP)'],
        [join(directory, 'a'.repeat(300)), 'has a name that is too long (ENAMETOOLONG)'],
      ] as const) {
        const { status, err } = await backUp(path);
        expect(status, err).to.equal(2);
        expect(err)
          .to.include(message)
          .and.match(/^raftline: .+\n$/);
      }
      expect(backupRequests()).to.equal(0);
      expect(readdirSync(directory)).to.deep.equal(['circle']);
    });

    it('an interrupted backup leaves the previous file unchanged', async () => {
      writeFileSync(file, 'old');
      const truncatedChunk = CHUNK_LINE.slice(0, -5);
      for (const last of [CHUNK_LINE, `${CHUNK_LINE}${truncatedChunk}`, truncatedChunk]) {
        node = await scriptedNode(({ op, id }, socket) => {
          if (op === 'backup') socket.end(last);
          else reply(socket, id, OK);
        });
        const failed = await backUp(file);
        expect(failed).to.include({ status: 3, out: '' });
        expect(failed.err).to.include('interrupted the backup');
        expect(readdirSync(directory)).to.deep.equal(['all.ndjson']);
      }
      expect(readFileSync(file, 'utf8')).to.equal('old');
      expect(existsSync(`${file}.tmp`)).to.equal(false);
    });

    it('a backup uses the next node when the first one does not respond', async () => {
      const silentServer = await scriptedNode(null);
      const result = await backUp(file, `${silentServer.address},${node.address}`);
      expect(result, result.err).to.include({ status: 0, err: '' });
      expect(readFileSync(file, 'utf8')).to.equal(BACKUP_TEXT);
      const failed = await backUp(join(directory, 'none'), silentServer.address);
      expect(failed).to.include({ status: 3, out: '' });
      expect(failed.err).to.include(`${silentServer.address} did not respond within`);
    });

    it('a backup fails over to the next node when its connection stalls', async () => {
      const dyingServer = await scriptedNode(({ op, id }, socket) => {
        if (op === 'backup') socket.write(`${CHUNK_LINE.slice(0, 40)}`);
        else if (id !== ('alive' as unknown)) reply(socket, id, OK);
      });
      expect(await backUp(file, `${dyingServer.address},${node.address}`)).to.include({ status: 0, err: '' });
      expect(dyingServer.received.map(({ op }) => op)).to.include('ping');
    });

    it('a backup waits for a slow node as long as the node responds to pings', async () => {
      const slowServer = await scriptedNode((request, socket) => {
        if (request.op === 'backup') void advance(14_000).then(() => socket.write(CHUNK_LINE + DONE_LINE));
        else reply(socket, request.id, OK);
      });
      expect(await backUp(file, slowServer.address)).to.include({ status: 0, err: '' });
    });

    it('a backup is retried on the same node after a lost connection if there is no other node', async () => {
      let hasDroppedConnection = false;
      const onlyNode = await scriptedNode((request, socket) => {
        if (request.op !== 'backup' || hasDroppedConnection) return handle(request, socket);
        hasDroppedConnection = true;
        socket.end(CHUNK_LINE);
      });
      expect(await backUp(file, onlyNode.address)).to.include({ status: 0, err: '' });
      expect(hasDroppedConnection).to.equal(true);
    });

    it('an interrupted backup is retried on the next node, unless output has already been written', async () => {
      const failingServer = await scriptedNode(({ op, id }, socket) => {
        if (op === 'backup') socket.end(CHUNK_LINE);
        else reply(socket, id, OK);
      });
      const addresses = `${failingServer.address},${node.address}`;
      expect(await backUp(file, addresses)).to.include({ status: 0, err: '' });
      expect(readFileSync(file, 'utf8')).to.equal(BACKUP_TEXT);
      const { status, out, err } = await backUp('-', addresses);
      expect({ status, out }).to.deep.equal({ status: 3, out: BACKUP_TEXT });
      expect(err).to.include('interrupted the backup');
    });
  }),
);

/** The text of a backup that contains these keys. */
function backupOf(...keys: readonly (readonly [key: string, value: string])[]): string {
  const store = new Store();
  for (const [key, value] of keys) {
    store.put(key, value);
    store.commit();
  }
  const position = { index: 9, term: 2 };
  const head = { ...position, configuration: NO_CONFIGURATION, base: position };
  return new SnapshotSource(head, serializeStore(store)).read(() => false);
}

describe('raftline backup --check', () => {
  const backup = backupOf(['/app/db', 'pg'], ['/app/ä', 'ü']);

  beforeEach(() => {
    directory = mkdtempSync(join(tmpdir(), 'raftline-test-'));
    file = join(directory, 'all.ndjson');
    writeFileSync(file, backup);
  });
  afterEach(() => rmSync(directory, { recursive: true, force: true }));

  it('--check summarises a valid backup, compressed or not, from a file or a pipe, without contacting a node', async () => {
    const env = { RAFTLINE_ADDRESS: 'none.invalid:1', RAFTLINE_USER: 'me' };
    const content = `revision 2, 2 keys, ${Buffer.byteLength(backup)} bytes`;
    expect(await runInProcess(['backup', '--check', file], env)).to.deep.equal({
      status: 0,
      out: `${file}: ${content}\n`,
      err: '',
    });
    const compressed = `${file}.gz`;
    writeFileSync(compressed, gzipSync(backup));
    expect((await runInProcess(['backup', compressed, '--check'], env)).out).to.include(
      `${compressed}: ${content}`,
    );
    const input = readFileSync(compressed);
    const piped = await runInProcess(['backup', '--check', '-'], env, input);
    expect(piped).to.deep.equal({ status: 0, out: `standard input: ${content}\n`, err: '' });
    const { out } = await runInProcess(['backup', '--check', '--json', file], env);
    const { sha256, ...others } = JSON.parse(out);
    expect(others).to.deep.equal({
      rev: 2,
      keys: 2,
      bytes: Buffer.byteLength(backup),
    });
    expect(backup).to.include(sha256);
  });

  it('backup --check exits with 2 for a corrupt backup, and reports the byte offset and the reason', async () => {
    const lines = backup.split('\n');
    const thirdLineOffset = Buffer.byteLength(lines.slice(0, 2).join('\n')) + 1;
    for (const [content, message] of [
      [backup.replace('"pg"', '"pq"'), `is corrupt at byte ${thirdLineOffset}: the checksum`],
      [lines.slice(0, 4).join('\n'), 'it ends before its last record'],
      [gzipSync(backup).subarray(0, 200), 'is a corrupt gzip file: unexpected end of file'],
      ['', 'is empty'],
      ['a: 1\n', 'does not look like a backup: is it the right file?'],
      [
        '{"key":"/a","value":"b"}\n',
        'is the output of raftline export, not a backup: load it into a running cluster with raftline import',
      ],
    ] as const) {
      writeFileSync(file, content);
      const { status, out, err } = await runInProcess(['backup', '--check', file]);
      expect({ status, out }).to.deep.equal({ status: 2, out: '' });
      expect(err).to.include(`backup: ${file} ${message.startsWith('it') ? 'is corrupt at byte' : message}`);
      expect(err).to.include(message);
    }
    const missing = await runInProcess(['backup', '--check', join(directory, 'none')]);
    expect(missing).to.include({ status: 2, out: '' });
    expect(missing.err).to.include('none does not exist (ENOENT)');
  });
});

long.describe('raftline backup with devices, pipes and signals', () => {
  useScriptedNode();

  it('a backup can be written to a pipe or a device without replacing it with a file', async () => {
    expect(spawnSync('mkfifo', [file]).status).to.equal(0);
    const [read, result] = await Promise.all([readFile(file, 'utf8'), backUp(file)]);
    expect(result, result.err).to.include({ status: 0, err: '' });
    expect(read).to.equal(BACKUP_TEXT);
    expect(lstatSync(file).isFIFO()).to.equal(true);
    // Use a link, so that a faulty backup cannot replace the real device.
    const device = join(directory, 'device');
    symlinkSync('/dev/null', device);
    expect(await backUp(device)).to.include({ status: 0, err: '' });
    expect(lstatSync('/dev/null').isCharacterDevice()).to.equal(true);
    symlinkSync('/dev/full', join(directory, 'full'));
    const full = await backUp(join(directory, 'full'));
    expect(full).to.include({ status: 2, out: '' });
    expect(full.err)
      .to.include('backup: ')
      .and.include('/full cannot be written, because the disk is full (ENOSPC)');
  });

  it('a backup to standard output is not mixed with other output', async () => {
    for (const name of ['-', '/dev/stdout']) {
      const { status, out, err } = await backUp(name);
      expect(status, err).to.equal(0);
      expect(out).to.equal(BACKUP_TEXT);
      expect(err).to.include(`${name}: revision 1`);
    }
  });

  it('a closed pipe makes a backup to standard output fail', async () => {
    let sendBackup = () => {};
    node = await scriptedNode(({ op, id }, socket) => {
      if (op !== 'backup') reply(socket, id, OK);
      else sendBackup = () => void socket.write(CHUNK_LINE + DONE_LINE);
    });
    const program = new Program(['backup', '/dev/stdout', '--address', node.address]);
    await eventually('the backup has started', () => backupRequests() === 1);
    program.child.stdout?.destroy();
    sendBackup();
    const { status, err: message } = await program.finish();
    expect([status, message]).to.satisfy(() => status !== 0 && message.startsWith('raftline: backup'));
  });

  it('a backup that is ended by a signal leaves the previous file unchanged', async () => {
    node = await scriptedNode(({ op, id }, socket) => {
      if (op === 'backup') socket.write(CHUNK_LINE);
      else reply(socket, id, OK);
    });
    writeFileSync(file, 'old');
    for (const [index, signal] of (['SIGINT', 'SIGTERM', 'SIGHUP'] as const).entries()) {
      const { child } = new Program(['backup', file, '--address', node.address]);
      await eventually('the backup has started', async () => backupRequests() === index + 1);
      expect(readdirSync(directory)).to.have.length(2);
      child.kill(signal);
      expect(await once(child, 'exit')).to.deep.equal([null, signal]);
      expect(readdirSync(directory)).to.deep.equal(['all.ndjson']);
    }
    expect(readFileSync(file, 'utf8')).to.equal('old');
  });
});
