import { type ChildProcess, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { type AddressInfo, connect, createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Readable } from 'node:stream';
import { expect } from 'chai';
import { PROGRAM, requestOnce } from '../../../../lab/cluster/node-process.ts';
import { Switchboard } from '../../../../lab/cluster/switchboard.ts';
import { STAGES } from '../../../../server/stages/stages.ts';
import { freePorts } from '../../../../tools/shared/free-ports.ts';
import { eventually } from '../../../shared/cluster.ts';
import { long, slow } from '../../../shared/long.ts';
import { Program, runInProcess } from '../../../shared/program.ts';

/** Kills the process group that a child leads, if it still exists. */
function killProcessGroup({ pid = 0 }: ChildProcess): void {
  try {
    process.kill(-pid, 'SIGKILL');
  } catch (error) {
    expect((error as NodeJS.ErrnoException).code).to.equal('ESRCH');
  }
}

describe('raftline serve', () => {
  const started: Program[] = [];

  function serve(...flags: string[]): Program {
    const listen = flags.includes('--listen') ? [] : ['--listen', '127.0.0.1:0'];
    const stage = flags.includes('--stage') ? [] : ['--stage', '0'];
    const program = new Program(['serve', ...stage, ...listen, ...flags]);
    started.push(program);
    return program;
  }

  /** The address in the "listens on" line. */
  async function listening(program: Program): Promise<string> {
    return (await program.waitForOutput(/^raftline n1 listens on (\S+) \(stage 0, 1 node\)\n/))[1] ?? '';
  }

  afterEach(async () => {
    for (const program of started.splice(0)) await program.end();
  });

  long.it('serve prints one line when it listens, and then serves requests', async () => {
    const node = serve();
    const address = await listening(node);
    expect(await requestOnce(address, 'ping', 30_000)).to.equal('{"ok":true,"rev":0,"pong":true}');
    expect(node.output.match(/\n/g)).to.have.length(1);
  });

  for (const signal of ['SIGTERM', 'SIGINT'] as const) {
    slow.orLong(signal !== 'SIGTERM')(`${signal} shuts a node down, with exit status 0`, async () => {
      const node = serve();
      await listening(node);
      node.child.kill(signal);
      expect(await node.exit).to.deep.equal({ status: 0, signal: null });
      expect(node.errors).to.match(/^\d{4}-\S+Z n1 is shutting down: received SIG\w+\n$/);
    });
  }

  long.it('a node keeps running when the lab that observes it over IPC disconnects', async () => {
    const data = mkdtempSync(join(tmpdir(), 'raftline-test-'));
    const child = spawn(process.execPath, [PROGRAM, 'serve', '--listen', '127.0.0.1:0', '--data', data], {
      stdio: ['ignore', 'pipe', 'ignore', 'ipc'],
    });
    const exit = once(child, 'exit');
    const [line] = await once(child.stdout as Readable, 'data');
    const address = / listens on (\S+)/.exec(String(line))?.[1] ?? '';
    child.send({ raftline: 'look', every: 1, isDetailed: true, pace: 0.1 });
    await once(child, 'message');
    // `init` changes the node's state after the disconnect, so the node has events to report.
    child.disconnect();
    expect(
      await requestOnce(address, JSON.stringify({ op: 'init', nodes: { n1: address } }), 30_000),
    ).to.contain('"ok":true');
    expect(await requestOnce(address, '{"op":"set","key":"/a","value":"1"}', 10_000)).to.contain('"ok":true');
    child.kill();
    expect(await exit).to.deep.equal([0, null]);
    rmSync(data, { recursive: true, force: true });
  });

  long.it('SIGHUP does not stop a node', async () => {
    const node = serve();
    const address = await listening(node);
    node.child.kill('SIGHUP');
    expect(await requestOnce(address, 'ping', 30_000)).to.contain('pong');
    node.child.kill('SIGTERM');
    expect((await node.exit).status).to.equal(0);
  });

  long.it('--log-format json writes every message as JSON', async () => {
    const startedAt = Date.now();
    const node = serve('--log-format', 'json');
    await node.waitForOutput(/ listens on /);
    node.child.kill('SIGTERM');
    await node.exit;
    const records = `${node.output}${node.errors}`.trimEnd().split('\n');
    const [listening, stopping] = records.map(line => JSON.parse(line));
    expect(listening).to.include({ node: 'n1', level: 'info', event: 'listening' });
    expect(stopping).to.include({ event: 'stopping', message: 'n1 is shutting down: received SIGTERM' });
    expect(Date.parse(stopping.time)).to.be.within(startedAt, Date.now());
    expect(records).to.have.length(2);
  });

  long.it('a node can be stopped while it hangs during startup', async () => {
    const hangScript = "import{Server}from'node:net';Server.prototype.listen=()=>setInterval(()=>{},1000)";
    const args = ['serve', '--stage', '0', '--listen', '127.0.0.1:0', '--stop-with-stdin'];
    const preload = `--import=data:text/javascript,${encodeURIComponent(hangScript)}`;
    const node = new Program(args, 'pipe', { NODE_OPTIONS: preload });
    started.push(node);
    node.child.stdin?.end();
    expect((await node.exit).status).to.equal(1);
    expect(node.errors).to.contain('was stopped during startup');
  });

  for (const transport of ['lines', 'grpc']) {
    long.it(
      `a start that fails after the sockets are open exits with status 3 and the reason, over ${transport}`,
      async () => {
        const data = mkdtempSync(join(tmpdir(), 'raftline-test-'));
        const fault =
          'process.getBuiltinModule("node:crypto").randomInt=()=>{throw new Error("a planted fault")}';
        const preload = `--import=data:text/javascript,${encodeURI(fault)}`;
        const nodes = ['--nodes', 'n1=127.0.0.1:7001', '--listen', '127.0.0.1:0', '--data', data];
        const args = ['serve', ...nodes, '--transport', transport, '--grpc-listen', '127.0.0.1:0'];
        const node = new Program(args, 'pipe', { NODE_OPTIONS: preload });
        started.push(node);
        const { status } = await node.exit;
        rmSync(data, { recursive: true });
        expect(status).to.equal(3);
        expect(node.output).to.equal('');
        expect(node.errors).to.match(/^raftline: serve failed: a planted fault.*\n$/);
      },
    );
  }

  long.it('a second signal terminates a node at once', async () => {
    const node = serve();
    const address = await listening(node);
    // An open client connection delays the shutdown.
    const port = Number(address.split(':')[1]);
    const client = connect({ port, host: '127.0.0.1', allowHalfOpen: true }).resume();
    client.on('error', () => {});
    client.write('ping\n');
    await once(client, 'data');
    // Send both at once, since the delay is short. They differ, because the kernel merges equal pending signals.
    node.child.kill('SIGINT');
    node.child.kill('SIGTERM');
    expect((await node.exit).status).to.be.oneOf([130, 143]);
    client.destroy();
  });

  for (const signal of ['SIGTERM', 'SIGKILL'] as const) {
    long.it(`a node exits when its parent npm process is terminated by ${signal}`, async () => {
      const script = `"${process.execPath}" "${PROGRAM}" serve --stage 0 --listen 127.0.0.1:0`;
      // Run npm in its own process group, so that the test can kill all its descendants.
      const npm = spawn('npm', ['exec', '-c', script], {
        stdio: ['ignore', 'pipe', 'ignore'],
        detached: true,
      });
      const exited = once(npm, 'close'); // fires when the last process that shares its standard output exits
      try {
        await once(npm.stdout, 'data');
        npm.kill(signal);
        await exited;
      } finally {
        killProcessGroup(npm);
      }
    });
  }

  long.it('a node exits with npm only if the npm script runs it directly in the foreground', () => {
    const module = JSON.stringify(new URL('../../../../cli/program/npm.ts', import.meta.url).href);
    const code = `import(${module}).then(npm => console.log(String(npm.endWithNpm())))`;
    for (const [script, endsWithNpm] of [
      ['node -e "$CODE" 2>&1 && true', true],
      ['node -e "$CODE" & wait', false],
      ['nohup node -e "$CODE"', false],
      [`sh -c 'node -e "$CODE"; true'`, false],
    ] as const) {
      const env = { ...process.env, CODE: code, npm_lifecycle_script: script };
      const { stdout } = spawnSync('sh', ['-c', script], { env, encoding: 'utf8' });
      expect(stdout, script).to.equal(`${endsWithNpm}\n`);
    }
  });

  long.it('--stop-with-stdin stops the node when standard input ends', async () => {
    const node = serve('--stop-with-stdin');
    await listening(node);
    node.child.stdin?.end();
    expect((await node.exit).status).to.equal(0);
  });

  long.it('a node continues when its standard input, output and error are closed', async () => {
    const node = serve();
    const address = await listening(node);
    node.child.stdin?.end();
    node.child.stdout?.destroy();
    node.child.stderr?.destroy();
    expect(await requestOnce(address, '{"op":"set","key":"/a","value":"1"}', 30_000)).to.contain('"ok":true');
    expect(await requestOnce(address, 'ping', 30_000)).to.contain('pong');
    node.child.kill('SIGTERM');
    expect((await node.exit).status).to.equal(0);
  });

  for (const [name, fields, message] of [
    ['a bug in a node', '{}', 'n1 is stopping because of an internal error: Error: a planted fault'],
    [
      'a failed disk',
      '{code:"EIO",syscall:"fsync",path:"/data/node.json"}',
      'n1 is stopping: /data/node.json cannot be read or written (EIO): check the disk',
    ],
  ] as const)
    long.it(`${name} is reported, and the node exits with status 1`, async () => {
      const error = `Object.assign(new Error("a planted fault"),${fields})`;
      const fault = `data:text/javascript,process.once("SIGUSR2",()=>{throw ${error}})`;
      const args = ['serve', '--stage', '0', '--listen', '127.0.0.1:0', '--stop-with-stdin'];
      const node = new Program(args, 'pipe', { NODE_OPTIONS: `--import=${encodeURI(fault)}` });
      started.push(node);
      await listening(node);
      node.child.kill('SIGUSR2');
      expect((await node.exit).status).to.equal(1);
      expect(node.errors).to.contain(message);
    });

  long.it('an address in use is reported on one line, with exit status 3', async () => {
    const other = createServer().listen(0, '127.0.0.1');
    await once(other, 'listening');
    const address = `127.0.0.1:${(other.address() as AddressInfo).port}`;
    const node = serve('--listen', address, '--stop-with-stdin');
    const { status } = await node.exit;
    other.close();
    expect(status).to.equal(3);
    expect(node.errors).to.match(/^raftline: serve: .* is in use: .*\n$/);
    expect(node.errors).to.contain(address);
  });

  const cluster = 'n1=127.0.0.1:7001,n2=127.0.0.1:7002';
  const invalidCases: [title: string, flags: string[], words: RegExp][] = [
    ['a stage that does not exist yet', ['--stage', '99'], /unknown stage/],
    ['both --temporary and --data', ['--stage', '8', '--temporary', '--data', 'x'], /are mutually exclusive/],
    [
      'both --temporary and --nodes',
      ['--stage', '8', '--temporary', '--id', 'n1', '--nodes', cluster],
      /mutually exclusive/,
    ],
    ['--temporary before stage 6', ['--temporary'], /needs stage 6/],
    ['an address without a port', ['--listen', 'localhost'], /--listen: .*it has no port/],
    ['a port without an address', ['--etcd', '2380'], /--etcd: .*it has no host; write it as 127.0.0.1:2380/],
    [
      'one address for two kinds of clients',
      ['--listen', '127.0.0.1:7001', '--etcd', '127.0.0.1:7001'],
      /--etcd: 127.0.0.1:7001 is already the address of --listen/,
    ],
    ['no port for the clients of etcd', ['--etcd', 'localhost'], /--etcd: .*write it as localhost:2379/],
    [
      'an address of another machine',
      ['--listen', '192.0.2.1:7001', '--insecure'],
      /not an address of this machine/,
    ],
    [
      'to listen on all interfaces without authentication',
      ['--listen', '0.0.0.0:0'],
      /other machines can reach 0\.0\.0\.0:0.*raftline certs.*--insecure/,
    ],
    ['TLS with a file missing', ['--tls-cert', 'n1.crt', '--tls-key', 'n1.key'], /--tls-ca missing/],
    ['a node id with a slash', ['--id', '../n1'], /--id/],
    ['a node id that names a directory', ['--id', '..'], /--id "\.\.": .*but neither \. nor \.\. alone/],
    [
      'an id that is not in the list',
      ['--id', 'n3', '--nodes', cluster],
      /--id n3 is not in --nodes: it has n1, n2/,
    ],
    ['a list without an id', ['--nodes', cluster], /missing option --id: which of n1, n2/],
    ['a list with a bad address', ['--nodes', 'n1=x'], /--nodes: "x" is not an address/],
    ['several nodes at a stage of one', ['--id', 'n1', '--nodes', cluster], /runs one node, not 2/],
    ['an unknown transport', ['--transport', 'pigeon'], /unknown transport/],
    [
      'a proxy without an id',
      ['--peer-proxy', 'http://127.0.0.1:9'],
      /--peer-proxy: .*is not http:\/\/ID@host:port/,
    ],
  ];
  it('serve names the variable that has asked for TLS', async () => {
    const errorOf = async (flags: string[], env: Record<string, string>) =>
      (await runInProcess(['serve', '--stage', '0', ...flags], env)).err;
    expect(await errorOf([], { RAFTLINE_TLS_CA: 'ca.crt' })).to.include('without TLS, unset RAFTLINE_TLS_CA');
    expect(await errorOf(['--tls-ca', 'ca.crt'], {})).to.match(/creates the files\n$/);
  });

  for (const [index, [title, flags, message]] of invalidCases.entries()) {
    long.unless(index === 0)(`serve rejects ${title} with exit status 2`, async () => {
      const node = serve(...flags);
      expect((await node.exit).status).to.equal(2);
      expect(node.errors)
        .to.match(message)
        .and.match(/^[^\n]+\n$/);
    });
  }

  long.it(
    'a node without data probes its peers through --peer-proxy, and does not bootstrap while they are unreachable',
    async () => {
      const directory = mkdtempSync(join(tmpdir(), 'raftline-test-'));
      const board = new Switchboard();
      await board.open();
      try {
        const [first, second] = (await freePorts(2)).map(port => `127.0.0.1:${port}`) as [string, string];
        await board.register('n1', first);
        await board.register('n2', second);
        board.partition([['n1'], ['n2']]);
        const start = async (id: string) => {
          const nodeFlags = ['--id', id, '--data', join(directory, id), '--peer-proxy', board.proxyOf(id)];
          const node = new Program(['serve', '--nodes', `n1=${first},n2=${second}`, ...nodeFlags]);
          started.push(node);
          await node.waitForOutput(/listens on/);
        };
        const status = async () => JSON.parse(await requestOnce(first, 'status', 30_000));
        await start('n2');
        await start('n1');
        await eventually('n1 waits for n2', async () => /waits for n2/.test((await status()).notice));
        board.heal();
        await eventually('the cluster has bootstrapped', async () => (await status()).leader !== null);
      } finally {
        await Promise.all(started.splice(0).map(node => node.end()));
        await board.close();
        rmSync(directory, { recursive: true, force: true });
      }
    },
  );

  long.it('serve runs the last stage by default', async () => {
    const data = mkdtempSync(join(tmpdir(), 'raftline-test-'));
    try {
      const node = new Program(['serve', '--id', 'n1', '--listen', '127.0.0.1:0', '--data', data]);
      started.push(node);
      await node.waitForOutput(new RegExp(`\\(stage ${STAGES.at(-1)?.number}\\)`));
      await node.end();
    } finally {
      rmSync(data, { recursive: true, force: true });
    }
  });
});
