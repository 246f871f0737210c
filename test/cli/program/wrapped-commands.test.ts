import { type ChildProcess, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, readFileSync } from 'node:fs';
import { get } from 'node:http';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { expect } from 'chai';
import { freeAddress } from '../../../tools/shared/free-ports.ts';
import { eventually } from '../../shared/cluster.ts';
import { long } from '../../shared/long.ts';
import { PROGRAM } from '../../shared/program.ts';
import { skip } from '../../shared/skip.ts';
import { TestCluster } from '../../shared/test-cluster.ts';

/** Each runs the shell line in $COMMAND. */
const WRAPPERS = {
  env: 'env /app/ -- sh -c "$COMMAND"',
  'env --watch': 'env /app/ --watch -- sh -c "$COMMAND"',
  lock: 'lock web --ttl=600 -- sh -c "$COMMAND"',
  'lock --once': 'lock web --ttl=600 --once 2027-01-05 -- sh -c "$COMMAND"',
  elect: 'elect web --ttl=600 -- sh -c "$COMMAND"',
  register: 'register web w1 web-1:80 --ttl=600 --quiet -- sh -c "$COMMAND"',
  'render --check': 'render /app/ --out app.json --quiet --check "$COMMAND"',
  'render --then': 'render /app/ --out app.json --quiet --then "$COMMAND"',
};
const RAFTLINE = `'${process.execPath}' '${PROGRAM}'`;

long.describe('a wrapped command', function () {
  this.timeout(300_000);
  const cluster = TestCluster.forEachTest({ nodes: 1 });
  const running: ChildProcess[] = [];

  function start([file = '', ...args]: readonly string[], variables = {}) {
    const env = {
      ...process.env,
      RAFTLINE_ADDRESS: cluster.addresses.join(),
      SHELL: '/bin/sh',
      ...variables,
    };
    const child = spawn(file, args, { env, cwd: cluster.temporaryDirectory });
    running.push(child);
    const run = { child, output: '', closed: once(child, 'close') };
    for (const stream of [child.stdout, child.stderr])
      stream.on('data', chunk => {
        run.output += chunk;
      });
    return run;
  }

  function need(context: Mocha.Context, ...programs: string[]): void {
    if (process.platform !== 'linux') skip(context, 'needs Linux');
    for (const program of programs)
      if (spawnSync('sh', ['-c', `command -v ${program}`]).status !== 0) skip(context, `needs ${program}`);
  }

  async function heldKeys(): Promise<string[]> {
    const { entries } = await cluster.request('n1', { op: 'list', prefix: '/', values: true });
    const all = entries as { key: string; lease?: number; value: string }[];
    return all.filter(({ key }) => /^\/(locks|elections|services)\//.test(key)).map(({ key }) => key);
  }

  beforeEach(() => cluster.client().set('/app/size', '1'));
  afterEach(async () => {
    for (const child of running.splice(0))
      if (child.exitCode === null && child.signalCode === null && child.kill()) await once(child, 'close');
  });

  describe('after Ctrl-C', () => {
    const isStarted = () => existsSync(cluster.path('started'));

    /** Runs a script of two steps at a terminal, interrupts the first, and resolves with what the terminal shows. */
    async function interrupt(wrapper: string, COMMAND: string, isReady: () => unknown = isStarted) {
      const script = cluster.write('steps.sh', `${RAFTLINE} ${wrapper}\necho "second step after $?"\n`);
      const terminal = start(['script', '-qec', `exec bash ${script}`, '/dev/null'], { COMMAND });
      await eventually(() => `the first step has begun: ${terminal.output}`, isReady);
      terminal.child.stdin.write('\u0003');
      const [status] = await terminal.closed;
      return { status, nextStep: /second step.*\d/.exec(terminal.output)?.[0] };
    }

    beforeEach(function () {
      need(this, 'script', 'bash');
    });

    for (const [name, wrapper] of Object.entries(WRAPPERS))
      it(`ends the script that runs ${name}, which has cleaned up`, async () => {
        const result = await interrupt(wrapper, ': > started; exec sleep 600');
        expect(result).to.deep.equal({ status: 130, nextStep: undefined });
        expect(await heldKeys()).to.deep.equal([]);
      });

    it('ends the script even if the command dies before raftline has received the signal', async () => {
      const steps = `export SCRIPT=$$\n${RAFTLINE} ${WRAPPERS.env}\necho "second step"\n`;
      const terminal = start(
        ['script', '-qec', `exec bash ${cluster.write('steps.sh', steps)}`, '/dev/null'],
        {
          COMMAND: 'kill -INT $SCRIPT $$',
        },
      );
      const [status] = await terminal.closed;
      expect({ status, output: terminal.output }).to.deep.equal({ status: 130, output: '' });
    });

    it('ends a script that waits for a lock', async () => {
      const lock = await cluster.client().lock('web', { ttl: 600 });
      const result = await interrupt(WRAPPERS.lock, 'true', async () => (await heldKeys()).length === 2);
      expect(result).to.deep.equal({ status: 130, nextStep: undefined });
      expect(await heldKeys()).to.deep.equal([lock.key]);
      await lock.release();
    });

    it('lets the script go on if the command has handled the signal', async () => {
      const command = 'trap "exit 130" INT; : > started; while :; do sleep 0.1; done';
      expect(await interrupt(WRAPPERS.lock, command)).to.deep.equal({
        status: 0,
        nextStep: 'second step after 130',
      });
    });
  });

  describe('has the descriptors of an unwrapped one', () => {
    const COMMAND = 'ls /proc/$$/fd; cat /dev/fd/3 /dev/fd/12 /dev/fd/40';

    async function outputOf(line: string): Promise<string> {
      cluster.write('file', 'from a file\n');
      // Descriptors 7 and 8 are the two ends of one pipe, as in a job of make.
      const pipe = 'exec 6< <(:) 7</dev/fd/6 8>/dev/fd/6 6<&-';
      const run = start(['bash', '-c', `${pipe}; ${line} 3<file 12< <(echo from a pipe) 40<file; :`], {
        COMMAND,
      });
      await run.closed;
      return run.output;
    }

    const lines = {
      ...Object.fromEntries(
        Object.entries(WRAPPERS).map(([name, wrapper]) => [name, `${RAFTLINE} ${wrapper}`]),
      ),
      'the launcher of a clone': `'${process.execPath}' -e 'process.argv.splice(1, 0, "raftline"); require(process.argv.splice(2, 1)[0]); fs.openSync("file")' '${join(PROGRAM, '../../bin/launcher.cjs')}' ${WRAPPERS.env}`,
    };
    for (const [name, line] of Object.entries(lines))
      it(`under ${name}`, async function () {
        need(this, 'bash');
        const unwrapped = await outputOf('sh -c "$COMMAND"');
        expect(unwrapped).to.include('7\n8\nfrom a file\nfrom a pipe\nfrom a file\n');
        expect(await outputOf(line)).to.equal(unwrapped);
      });
  });

  describe('under flock', () => {
    const LOCKERS = {
      'flock FILE COMMAND': (command: string) => `flock lock ${command}`,
      'flock with descriptor 200': (command: string) => `(flock 200; ${command}) 200>lock`,
    };
    // The daemon lives until the test removes its file.
    const COMMAND = '(while [ -e running ]; do sleep 0.05; done) >/dev/null 2>&1 &';

    for (const [name, locked] of Object.entries(LOCKERS))
      it(`a daemon that a hook starts does not keep the lock of ${name}`, async function () {
        need(this, 'bash', 'flock');
        const line = `: >running; ${locked(`${RAFTLINE} ${WRAPPERS['render --then']}`)}; flock -n lock echo free; rm running`;
        const run = start(['bash', '-c', line], { COMMAND });
        await run.closed;
        expect(run.output).to.equal('free\n');
      });

    it('a wrapped command has the descriptor of the lock', async function () {
      need(this, 'flock');
      const run = start(['sh', '-c', `flock lock ${RAFTLINE} ${WRAPPERS.env}`], {
        COMMAND: 'grep -c ^lock: /proc/$$/fdinfo/3',
      });
      await run.closed;
      expect(run.output).to.equal('1\n');
    });
  });

  describe('under socket activation', () => {
    async function activate(...args: string[]) {
      const address = await freeAddress();
      const variables = ['-E', 'RAFTLINE_ADDRESS', '-E', 'PYTHONDONTWRITEBYTECODE=1'];
      const run = start([
        'systemd-socket-activate',
        '-l',
        address,
        ...variables,
        process.execPath,
        PROGRAM,
        ...args,
      ]);
      await eventually('the socket is open', () => run.output.includes('Listening on'));
      const request = () =>
        new Promise<string>((resolve, reject) => {
          get(`http://${address}`, { agent: false }, response => resolve(text(response))).on('error', reject);
        }).catch(String);
      return { run, request };
    }

    it('serves the socket, also after a restart by env --watch', async function () {
      need(this, 'systemd-socket-activate', 'gunicorn');
      cluster.write(
        'shop.py',
        `import os\ndef app(_, start):\n  start('200 OK', [])\n  return [os.environb[b'SIZE']]\n`,
      );
      const command = ['gunicorn', '--bind', 'unix:unused', 'shop:app'];
      const { request } = await activate('env', '/app/', '--watch', '--', ...command);
      expect(await request()).to.equal('1');
      await cluster.client().set('/app/size', '2');
      await eventually('the new server answers', async () => (await request()) === '2');
    });

    it('is reported by raftline if it does not exist', async function () {
      need(this, 'systemd-socket-activate');
      const { run, request } = await activate('env', '/app/', '--', 'no-such-server');
      await request();
      expect(await run.closed).to.deep.equal([127, null]);
      expect(run.output).to.include('env: cannot run no-such-server: command not found');
    });

    it('does not get sockets that were meant for another process', async function () {
      need(this);
      const COMMAND = 'echo $LISTEN_PID > pid';
      await start(['sh', '-c', `${RAFTLINE} ${WRAPPERS.env}`], { COMMAND, LISTEN_PID: '1' }).closed;
      expect(readFileSync(cluster.path('pid'), 'utf8')).to.equal('1\n');
    });
  });
});
