import { type ChildProcess, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { chmodSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import { type Client, connect } from '../../client/client.ts';
import type { Cluster } from '../../lab/cluster/cluster.ts';
import { encodeBinaryValue, MAX_BINARY_VALUE_BYTES } from '../../src/wire/binary-value.ts';
import { freeAddresses } from '../../tools/shared/free-ports.ts';
import { connectedLeader, eventually, startCluster } from '../shared/cluster.ts';
import { full, long } from '../shared/long.ts';
import { PROGRAM } from '../shared/program.ts';
import { collect } from '../shared/scripted-server.ts';
import { skip } from '../shared/skip.ts';

const PAGE = join(import.meta.dirname, '../../docs/guides/migration.md');

/** A command that runs until Ctrl-C. */
const LONG_RUNNING_COMMAND = /^(raftline|etcdctl) (watch|elect|register)\b/;

/** One section of the page: pairs of commands, and the commands that move data. */
function sectionOf(name: string) {
  const text =
    readFileSync(PAGE, 'utf8')
      .split(/^## /m)
      .find(part => part.startsWith(name)) ?? '';
  const rows = [...text.matchAll(/^\| `(.*)` \| `(.*)` \|$/gm)];
  const unescapeCell = (cell = '') => cell.replaceAll('\\|', '|');
  // An indented line continues a command.
  const [from = '', to = ''] = /^```sh\n([\s\S]*?)\n```$/m.exec(text)?.[1]?.split(/\n(?! )/) ?? [];
  return {
    rows: rows.map(
      ([, foreignCommand, raftlineCommand]) =>
        [unescapeCell(foreignCommand), unescapeCell(raftlineCommand)] as const,
    ),
    from,
    to,
  };
}

describe('the migration guide for users of other stores', function () {
  this.timeout(120_000).slow(30_000);
  let directory: string;
  let cluster: Cluster;
  let client: Client;
  let env: NodeJS.ProcessEnv;
  const servers: ChildProcess[] = [];

  before(function () {
    if (process.platform === 'win32') skip(this, 'does not run on Windows'); // the commands of the page are for a Unix shell
  });
  beforeEach(async () => {
    directory = mkdtempSync(join(tmpdir(), 'raftline-page-'));
    cluster = await startCluster({ nodes: 1, data: join(directory, 'data') });
    await connectedLeader(cluster);
    client = connect(cluster.addresses);
    mkdirSync(join(directory, 'bin'));
    program('bin/raftline', `exec "${process.execPath}" "${PROGRAM}" "$@"`);
    for (const name of ['reload', 'make-report', 'server']) program(name, `echo ${name}`);
    writeFileSync(join(directory, 'site.liquid'), '{{ "/app/db" | key }}');
    env = {
      ...process.env,
      PATH: `${join(directory, 'bin')}:${process.env.PATH}`,
      RAFTLINE_ADDRESS: cluster.addresses.join(),
    };
  });
  afterEach(async () => {
    for (const server of servers.splice(0)) {
      server.kill('SIGKILL');
      await once(server, 'close');
    }
    await client.close();
    await cluster.stop();
    rmSync(directory, { recursive: true });
  });

  function program(path: string, script: string): void {
    writeFileSync(join(directory, path), `#!/bin/sh\n${script}\n`);
    chmodSync(join(directory, path), 0o755);
  }

  const hasPrograms = (...programs: string[]) =>
    programs.every(name => spawnSync('sh', ['-c', `command -v ${name}`]).status === 0);

  /** Runs a line in a shell. A long-running command gets Ctrl-C once it has printed something. */
  async function run(line: string): Promise<string> {
    const isEndless = LONG_RUNNING_COMMAND.test(line);
    // `exec` replaces the shell, so that the signal reaches the program itself.
    const child = spawn('sh', ['-c', isEndless ? `exec ${line}` : line], { cwd: directory, env });
    let out = '';
    let err = '';
    child.stdout.on('data', text => {
      out += text;
    });
    child.stderr.on('data', text => {
      err += text;
    });
    const exited = once(child, 'close');
    // Some commands wait for input until standard input is closed.
    child.stdin.end();
    if (isEndless && !/make-report$/.test(line)) {
      await eventually(`something comes of ${line}: ${err}`, async () => {
        if (line.includes('watch')) await prepareKeys(line);
        return out !== '';
      });
      child.kill('SIGINT');
    }
    const [status] = await exited;
    if (!isEndless || line.startsWith('raftline')) expect(status, `${line}\n${out}${err}`).to.equal(0);
    return out;
  }

  async function prepareKeys(line: string): Promise<void> {
    if (line.startsWith('etcdctl')) spawnSync('etcdctl', ['put', '/app/touched', 'x'], { env });
    else await client.set('/app/touched', 'x');
  }

  async function runBoth(
    rows: readonly (readonly [theirs: string, ours: string])[],
    isInstalled: boolean,
  ): Promise<void> {
    expect(rows.length).to.be.greaterThan(5);
    for (const [foreignCommand, raftlineCommand] of rows) {
      const output = await run(raftlineCommand);
      if (!isInstalled) continue;
      const other = await run(foreignCommand);
      if (raftlineCommand.includes(' get ')) expect(output, raftlineCommand).to.equal(other);
    }
  }

  const UNUSUAL_ENTRIES: Readonly<Record<string, string>> = {
    '/move/a b': 'two\nlines\n',
    '/move/empty': '',
    '/move/quotes': `"double" 'single' \\ $HOME \\u0041`,
    '/move/controls': '\u0000 \u001b[0m \u007f\b\f\t\r',
    ...Object.fromEntries([1, 2, 3, 4, 5].map(number => [`/move/long/${number}`, 'x"\n'.repeat(150_000)])),
    '/move/ä': '-語\u{1f600}',
  };
  const BINARY_VALUES: Readonly<Record<string, Buffer>> = {
    '/move/binary/all bytes': Buffer.from(Array.from({ length: 256 }, (_, byte) => byte)),
    '/move/binary/largest': Buffer.alloc(MAX_BINARY_VALUE_BYTES, 0xff),
    '/move/binary/text like a data URL': Buffer.from('data:application/octet-stream;base64,AP+A'),
  };
  const ENTRIES_WITH_BINARY = {
    ...UNUSUAL_ENTRIES,
    ...Object.fromEntries(
      Object.entries(BINARY_VALUES).map(([key, bytes]) => [key, encodeBinaryValue(bytes)]),
    ),
  };
  async function fill(entries = UNUSUAL_ENTRIES): Promise<void> {
    await client.remove({ prefix: '' });
    for (const [key, value] of Object.entries(entries)) await client.set(key, value);
  }
  async function expectAllEntries(entries = UNUSUAL_ENTRIES): Promise<void> {
    const found = await collect(client.list('/move/', { values: true }));
    expect(Object.fromEntries(found.map(({ key, value }) => [key, value]))).to.deep.equal(entries);
  }

  long.it('the commands for users of etcd work, and all keys can be moved there and back', async function () {
    const missing = ['etcd', 'etcdctl', 'jq', 'curl'].filter(name => !hasPrograms(name));
    const isInstalled = missing.length === 0;
    if (isInstalled) {
      const [clients = '', peers = ''] = (await freeAddresses(2)).map(address => `http://${address}`);
      const etcdFlags = ['--data-dir', join(directory, 'etcd'), '--log-level', 'error'];
      const listen = ['--listen-client-urls', clients, '--advertise-client-urls', clients];
      const peer = ['--listen-peer-urls', peers, '--initial-advertise-peer-urls', peers];
      const args = [...etcdFlags, ...listen, ...peer, '--initial-cluster', `default=${peers}`];
      servers.push(spawn('etcd', args, { stdio: 'ignore' }));
      Object.assign(env, { ETCDCTL_ENDPOINTS: clients, ETCDCTL_API: '3', ENDPOINT: clients });
      await eventually(
        'etcd answers',
        () => spawnSync('etcdctl', ['endpoint', 'health'], { env }).status === 0,
      );
    }
    // A new etcd starts at revision 1. Write once, so that both stores have the same revisions.
    await client.set('/first', '');
    const { rows, from, to } = sectionOf('etcd');
    await runBoth(rows, isInstalled);
    if (!isInstalled) skip(this, `the comparison needs ${missing.join(', ')}`);
    await fill(ENTRIES_WITH_BINARY);
    await run(to);
    for (const [key, bytes] of Object.entries(BINARY_VALUES)) {
      const { kvs } = JSON.parse(await run(`etcdctl get '${key}' -w json`));
      expect(bytes.equals(Buffer.from(kvs[0].value, 'base64')), key).to.equal(true);
    }
    await client.remove({ prefix: '' });
    await run(from);
    await expectAllEntries(ENTRIES_WITH_BINARY);
  });

  long.it('the commands for users of Consul work, and keys can be exported and imported', async function () {
    await client.register('other', { id: 'one', address: '10.0.0.1:80' });
    const { rows, from, to } = sectionOf('Consul');
    for (const [, raftlineCommand] of rows) await run(raftlineCommand);
    if (!hasPrograms('jq')) skip(this, 'export and import need jq');
    // A fake `consul` stores the input of `kv import`, and prints it for `kv export`.
    program('bin/consul', 'case "$2" in import) cat > kv.json;; export) cat kv.json;; *) exit 1;; esac');
    await fill(ENTRIES_WITH_BINARY);
    await run(to);
    const [first] = JSON.parse(readFileSync(join(directory, 'kv.json'), 'utf8'));
    expect(first).to.deep.equal({
      key: 'move/a b',
      flags: 0,
      value: Buffer.from('two\nlines\n').toString('base64'),
    });
    await client.remove({ prefix: '' });
    await run(from);
    await expectAllEntries(ENTRIES_WITH_BINARY);
  });

  for (const [store, command, script] of [
    ['Consul', 'consul', `echo '[{"key":"app/db","flags":0,"value":"cGc="}]'`],
    ['Redis', 'redis-cli', 'case "$1" in --scan) echo app:db;; *) echo pg;; esac'],
  ] as const)
    long.it(`after the import from ${store}, the get of its table finds the key`, async function () {
      if (store === 'Redis' && !hasPrograms('jq')) skip(this, 'the import needs jq');
      program(`bin/${command}`, script);
      const { rows, from } = sectionOf(store);
      await run(from);
      const [, get = ''] = rows.find(([, ours]) => ours.startsWith('raftline get')) ?? [];
      expect(await run(get)).to.equal('pg\n');
    });

  full.it(
    'the commands for users of Redis work, and all keys can be moved there and back',
    async function () {
      const isInstalled = hasPrograms('redis-server', 'redis-cli', 'jq');
      if (isInstalled) {
        const [address = ''] = await freeAddresses(1);
        const port = address.split(':')[1] ?? '';
        servers.push(
          spawn('redis-server', ['--port', port, '--bind', '127.0.0.1', '--save', ''], { stdio: 'ignore' }),
        );
        const redisCliPath = String(spawnSync('sh', ['-c', 'command -v redis-cli']).stdout).trim();
        program('bin/redis-cli', `exec ${redisCliPath} -p ${port} "$@"`);
        await eventually('Redis answers', () => spawnSync('redis-cli', ['ping'], { env }).status === 0);
      }
      const { rows, from, to } = sectionOf('Redis');
      await runBoth(rows, isInstalled);
      if (!isInstalled) skip(this, 'the comparison needs Redis and jq');
      await fill();
      await run('redis-cli FLUSHALL');
      await run(to);
      await client.remove({ prefix: '' });
      await run(from);
      await expectAllEntries();
    },
  );
});
