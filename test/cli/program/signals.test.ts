import { spawnSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { get } from 'node:http';
import { connect } from 'node:net';
import { text } from 'node:stream/consumers';
import { expect } from 'chai';
import { freeAddresses } from '../../../tools/shared/free-ports.ts';
import { eventually } from '../../shared/cluster.ts';
import { long } from '../../shared/long.ts';
import { Program } from '../../shared/program.ts';
import { skip } from '../../shared/skip.ts';
import { TestCluster } from '../../shared/test-cluster.ts';

/** The arguments of each wrapper, and the prefix of the key that must outlast a reload. */
const WRAPPERS = {
  env: { args: ['env', '/app/'], prefix: '/app/' },
  'env --watch': { args: ['env', '/app/', '--watch'], prefix: '/app/' },
  lock: { args: ['lock', 'web', '--ttl=600'], prefix: '/locks/' },
  elect: { args: ['elect', 'web', '--ttl=600'], prefix: '/elections/' },
  register: { args: ['register', 'web', 'w1', 'web-1:80', '--ttl=600', '--quiet'], prefix: '/services/' },
};

/** Who gets each signal. The stop signals come last. */
const RECEIVERS = {
  USR1: ['server'],
  USR2: ['server'],
  WINCH: ['server'],
  HUP: ['server', 'worker'],
  QUIT: ['server', 'worker'],
  INT: ['server', 'worker'],
  TERM: ['server', 'worker'],
};

/** A server with a worker. Both print each signal, and run until their input ends. */
const SERVER = `const [, script, name = 'server'] = process.argv;
for (const signal of ${JSON.stringify(Object.keys(RECEIVERS))}) process.on('SIG' + signal, () => console.log(name, signal));
if (name === 'server') require('node:child_process').spawn(process.execPath, [script, 'worker'], { stdio: 'inherit' });
else console.log('ready');
process.stdin.resume();
process.exitCode = 7;`;

long.describe('the signals of a wrapper', function () {
  this.timeout(300_000);
  const cluster = TestCluster.forEachTest({ nodes: 1 });
  const running: Program[] = [];

  function start(args: readonly string[], ...command: string[]): Program {
    const env = { RAFTLINE_ADDRESS: cluster.addresses.join(), PYTHONDONTWRITEBYTECODE: '1' };
    const wrapper = new Program([...args, '--', ...command], 'pipe', env);
    running.push(wrapper);
    return wrapper;
  }

  async function entriesUnder(prefix: string): Promise<unknown[]> {
    return (await cluster.request('n1', { op: 'list', prefix, values: true })).entries as unknown[];
  }

  /** Each function writes the configuration of a server that answers with `reply`, and returns its command. */
  const servers = {
    gunicorn: {
      reload: 'SIGHUP',
      configure(address: string, reply: string) {
        cluster.write('shop.py', `def app(_, start):\n  start('200 OK', [])\n  return [b'${reply}']\n`);
        return ['gunicorn', '--bind', address, '--chdir', cluster.temporaryDirectory, 'shop:app'];
      },
    },
    haproxy: {
      reload: 'SIGUSR2',
      configure(address: string, reply: string) {
        const rule = `http-request return status 200 content-type text/plain string ${reply}`;
        const config = `global\n maxconn 10\nfrontend web\n mode http\n timeout client 1m\n bind ${address}\n ${rule}\n`;
        return ['haproxy', '-W', '-S', cluster.path('master'), '-f', cluster.write('haproxy.cfg', config)];
      },
    },
  } as const;

  function replyAt(address: string): Promise<string> {
    return new Promise<string>((resolve, reject) => {
      get(`http://${address}`, { agent: false }, response => resolve(text(response))).on('error', reject);
    }).catch(String);
  }

  /** The master discards signals while it starts, and its worker may answer before that has ended. */
  async function waitForHaproxyMaster(): Promise<void> {
    const listProcesses = () => text(connect(cluster.path('master')).end('show proc\n')).catch(String);
    await eventually('the master answers', async () => (await listProcesses()).includes('# workers'));
  }

  beforeEach(() => cluster.client().set('/app/size', '1'));
  afterEach(() => Promise.all(running.splice(0).map(wrapper => wrapper.end())));

  for (const [name, { args, prefix }] of Object.entries(WRAPPERS)) {
    it(`${name} forwards each one to its receivers, and runs as long as its command`, async () => {
      const wrapper = start(args, process.execPath, cluster.write('server.cjs', SERVER));
      await wrapper.waitForOutput(/ready/);
      const held = await entriesUnder(prefix);
      expect(held).to.have.length(1);
      const lines = ['ready'];
      for (const [signal, receivers] of Object.entries(RECEIVERS)) {
        wrapper.kill(`SIG${signal}` as NodeJS.Signals);
        lines.push(...receivers.map(receiver => `${receiver} ${signal}`));
        await eventually(`${signal} arrives`, () => lines.every(line => wrapper.output.includes(line)));
        if (name === 'register' && ['INT', 'TERM'].includes(signal))
          await eventually(
            'the instance is withdrawn',
            async () => (await entriesUnder(prefix)).length === 0,
          );
        else expect(await entriesUnder(prefix), `after ${signal}`).to.deep.equal(held);
      }
      const { out, ...result } = await wrapper.finish();
      expect(out.trim().split('\n')).to.have.members(lines);
      expect(result).to.deep.equal({ status: 7, err: '' });
    });

    for (const [program, { reload, configure }] of Object.entries(servers))
      it(`${program} reloads under ${name}`, async function () {
        if (spawnSync('sh', ['-c', `command -v ${program}`]).status !== 0) skip(this, `needs ${program}`);
        const [address = ''] = await freeAddresses(1);
        const wrapper = start(args, ...configure(address, 'first'));
        await eventually('the server answers', async () => (await replyAt(address)) === 'first');
        const held = await entriesUnder(prefix);
        configure(address, 'second');
        if (program === 'haproxy') await waitForHaproxyMaster();
        wrapper.kill(reload);
        await eventually('the server has reloaded', async () => (await replyAt(address)) === 'second');
        expect(await entriesUnder(prefix)).to.deep.equal(held);
        if (program === 'haproxy') await waitForHaproxyMaster();
        expect(await wrapper.terminate()).to.include({ signal: null });
      });
  }

  it('register withdraws a command that SIGHUP ends, and exits with its status', async () => {
    const wrapper = start(WRAPPERS.register.args, 'sh', '-c', 'echo ready; read -r _');
    await wrapper.waitForOutput(/ready/);
    wrapper.kill('SIGHUP');
    expect(await wrapper.exit).to.include({ status: 129 });
    expect(await entriesUnder('/services/')).to.deep.equal([]);
  });

  it('SIGUSR1 opens no debugger in a command that is no wrapper either', async () => {
    const file = cluster.write('app.yaml', '');
    const render = new Program(['render', '/app/', '--out', file, '--watch'], 'pipe', {
      RAFTLINE_ADDRESS: cluster.addresses.join(),
      NODE_OPTIONS: '--inspect-port=0',
    });
    running.push(render);
    await eventually('the file is written', () => readFileSync(file, 'utf8').includes('size: 1'));
    render.kill('SIGUSR1');
    await cluster.client().set('/app/size', '2');
    await eventually('the file is updated', () => readFileSync(file, 'utf8').includes('size: 2'));
    await render.terminate();
    expect(render.errors).not.to.include('Debugger');
  });

  it('SIGUSR1 opens no debugger in a command that waits for its input', async () => {
    const set = new Program(['set', '/large', '-'], 'pipe', {
      RAFTLINE_ADDRESS: cluster.addresses.join(),
      NODE_OPTIONS: '--inspect-port=0',
    });
    running.push(set);
    // This is more than the pipe holds, so the write ends only once the command reads.
    await new Promise(resolve => set.stdin?.write('v'.repeat(900_000), resolve));
    set.kill('SIGUSR1');
    set.stdin?.end();
    expect({ ...(await set.exit), errors: set.errors }).to.deep.equal({
      status: 0,
      signal: null,
      errors: '',
    });
  });

  it('a wrapper that waits for its lock ignores those for the command alone', async () => {
    const lock = await cluster.client().lock('web', { ttl: 600 });
    const wrapper = start(WRAPPERS.lock.args, 'true');
    await eventually('the wrapper waits', async () => (await entriesUnder('/locks/')).length === 2);
    for (const signal of ['SIGUSR1', 'SIGUSR2', 'SIGWINCH', 'SIGTERM'] as const) wrapper.kill(signal);
    expect(await wrapper.finish()).to.include({ status: 143, err: '' });
    await lock.release();
  });
});
