import { type ChildProcess, execFileSync, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { expect } from 'chai';
import { readOptionalFile } from '../../../cli/program/optional-file.ts';
import { LOG_KINDS, type LogKind, LogReader } from '../../../tools/shared/log-reader.ts';
import { eventually } from '../../shared/cluster.ts';
import { long } from '../../shared/long.ts';
import { PROGRAM } from '../../shared/program.ts';
import { skip } from '../../shared/skip.ts';
import { TestCluster } from '../../shared/test-cluster.ts';

/** Notes in files that it has started and stopped. */
const SERVER = `trap 'echo "$SIZE" >> stopped; exit 7' TERM; echo "$SIZE $RAFTLINE_LOCK_KEY" >> started
  while :; do sleep 0.05; done`;
const WRAPPED = ['--', 'sh', '-c', `exec 2> /dev/null; ${SERVER}`];

long.describe('a command that keeps running', function () {
  this.timeout(120_000);
  before(function () {
    for (const program of ['script', 'prlimit'])
      if (spawnSync(program, ['--version']).status !== 0) skip(this, `needs ${program} from util-linux`);
  });
  const running: { child: ChildProcess; exit: Promise<unknown> }[] = [];
  const logs: LogReader[] = [];
  afterEach(async () => {
    for (const { child, exit } of running.splice(0)) {
      child.kill('SIGKILL');
      await exit;
    }
    for (const log of logs.splice(0)) await log.close();
  });
  const cluster = TestCluster.forEachTest({ nodes: 1 });
  const setSize = (size: string) => cluster.set('n1', '/app/size', size);
  const get = (key: string) => cluster.request('n1', { op: 'get', key });
  beforeEach(() => setSize('1'));

  async function openLog(kind: LogKind, state?: 'stalled' | 'closed'): Promise<LogReader> {
    const log = await LogReader.open(kind, cluster.path(`log-${logs.length}`));
    logs.push(log);
    if (state === 'stalled') await log.stall();
    if (state === 'closed') log.leave();
    return log;
  }

  function start(args: readonly string[], stdout: LogReader, stderr = stdout, variables = {}) {
    const child = spawn(process.execPath, [PROGRAM, ...args], {
      env: { ...process.env, RAFTLINE_ADDRESS: cluster.address('n1'), ...variables },
      cwd: cluster.temporaryDirectory,
      stdio: ['ignore', stdout.fd, stderr.fd],
    });
    const run = { child, exit: once(child, 'exit').then(([status, signal]) => ({ status, signal })) };
    running.push(run);
    return run;
  }

  const read = (name: string) => readOptionalFile(cluster.path(name));
  const waitForText = (name: string, text: string) =>
    eventually(`${name} has ${text}`, () => read(name).includes(text));
  const waitForValue = (key: string, text: string) =>
    eventually(`${key} has ${text}`, async () => String((await get(key)).value).includes(text));

  /** Removes the key of the lock that the server holds. */
  async function takeLockAway(): Promise<void> {
    await waitForText('started', '\n');
    await cluster.request('n1', { op: 'remove', key: read('started').trim() });
  }

  const mirrorArgs = () => ['mirror', '/app/', '--to', cluster.address('n1'), '--as', '/copy/'];

  describe('leaves its log blocking:', () => {
    for (const kind of ['pipe', 'socket'] as const)
      it(`register, after it has printed to a ${kind} that its server shares`, async () => {
        const log = await openLog(kind);
        start(['register', 'web', 'a', 'a:80', '--check=true', ...WRAPPED], log);
        await log.waitFor('is registered');
        expect(log).to.include({ isNonBlocking: false });
      });

    it('lock, elect and env, after they have lost their connection', async () => {
      const log = await openLog('pipe');
      for (const line of ['lock job --ttl=600', 'elect job --ttl=600', 'env /app/ --watch'])
        start([...line.split(' '), ...WRAPPED], log);
      await eventually('the servers run', () => read('started').split('\n').length > 3);
      await cluster.node('n1').stop();
      await log.waitFor('not receiving changes');
      expect(log).to.include({ isNonBlocking: false });
    });

    it('services, watch, render and mirror, after they have printed', async () => {
      await cluster.client().register('web', { id: 'a', address: 'a:80' }, { ttl: 600 });
      const log = await openLog('pipe');
      for (const line of [
        'services web --watch',
        'watch /app/ --from=1',
        'render /app/ --out=a.json --watch',
      ])
        start(line.split(' '), log);
      start(mirrorArgs(), log);
      for (const text of ['a:80', '/app/size', 'a.json is written', '1 written']) await log.waitFor(text);
      expect(log).to.include({ isNonBlocking: false });
    });
  });

  for (const kind of LOG_KINDS)
    describe(`while its ${kind} is stalled`, () => {
      it('stops the command of a lost lock, and then waits until its last line is read', async () => {
        const log = await openLog(kind, 'stalled');
        const { exit } = start(['lock', 'job', '--ttl=600', ...WRAPPED], log);
        await takeLockAway();
        await waitForText('stopped', '\n');
        log.resume();
        await log.waitFor('lock job is lost');
        expect(await exit).to.include({ status: 3 });
      });

      it('renews and forwards a signal without free descriptors, and then dies of that signal', async () => {
        const log = await openLog(kind, 'stalled');
        const { child, exit } = start(['register', 'web', 'a', 'a:80', '--ttl=6', ...WRAPPED], log, log, {
          DEBUG: 'raftline*',
        });
        await waitForText('started', '\n');
        execFileSync('prlimit', [`--pid=${child.pid}`, '--nofile=3:']);
        let lastLeft = Number.POSITIVE_INFINITY;
        await eventually('the lease is renewed', async () => {
          const { leases } = await cluster.request('n1', { op: 'leases' });
          const [before, left] = [lastLeft, (leases as { left: number }[])[0]?.left ?? 0];
          lastLeft = left;
          return left > before;
        });
        child.kill('SIGTERM');
        expect(await exit).to.include({ signal: 'SIGTERM' });
        expect(existsSync(cluster.path('stopped')), 'the server was told to stop').to.equal(true);
      });
    });

  describe('while its log is stalled', () => {
    it('restarts the server of env, and runs the hook of render', async () => {
      const log = await openLog('terminal', 'stalled');
      start(['env', '/app/', '--watch', ...WRAPPED], log);
      start(['render', '/app/', '--out=a.json', '--watch', '--then=cp a.json loaded'], log);
      for (const size of ['2', '3']) {
        await setSize(size);
        for (const name of ['started', 'loaded']) await waitForText(name, size);
      }
    });

    it('copes with a child that has made the log non-blocking', async () => {
      const log = await openLog('pipe', 'stalled');
      const server = `process.stderr; process.on('SIGTERM', () => fs.writeFileSync('stopped', 'x'));
        fs.writeFileSync('started', process.env.RAFTLINE_LOCK_KEY + '\\n'); setInterval(() => {}, 1000)`;
      const { child } = start(['lock', 'job', '--ttl=600', '--', process.execPath, '-e', server], log);
      await takeLockAway();
      await waitForText('stopped', 'x');
      expect(log).to.include({ isNonBlocking: true });
      log.resume();
      await log.waitFor('lock job is lost');
      // Its watchdog would give the server minutes.
      execFileSync('sh', ['-c', `kill -KILL $(cat /proc/${child.pid}/task/${child.pid}/children)`]);
    });

    it('dies of a signal that arrives after it has finished', async () => {
      const { child, exit } = start(
        ['lock', 'job', '--ttl=600', ...WRAPPED],
        await openLog('pipe', 'stalled'),
      );
      await takeLockAway();
      await waitForText('stopped', '\n');
      child.kill('SIGINT');
      expect(await exit).to.include({ signal: 'SIGINT' });
    });
  });

  describe('while the reader of its data is stalled', () => {
    const COUNT = 4;

    /** Starts a watch with more than 1 MiB to print, and resolves once it writes a line that the pipe cannot take. */
    async function startWatch() {
      const from = Number((await get('/app/size')).mod) + 1;
      for (let number = 1; number <= COUNT; number += 1) await setSize(`${'x'.repeat(400_000)}<${number}>`);
      const [data, log] = [await openLog('pipe'), await openLog('pipe')];
      data.pause();
      const run = start(['watch', '/app/', `--from=${from}`], data, log);
      await eventually('it has begun to write', () => data.hasUnreadBytes);
      return { ...run, data };
    }

    it('loses none', async () => {
      const { data } = await startWatch();
      data.resume();
      await data.waitFor(`<${COUNT}>`);
      expect(data.text.match(/<\d+>/g)).to.have.length(COUNT);
    });

    it('dies of SIGTERM', async () => {
      const { child, exit } = await startWatch();
      child.kill('SIGTERM');
      expect(await exit).to.include({ signal: 'SIGTERM' });
    });

    it('render --out /dev/stdout dies of SIGTERM', async () => {
      await setSize('x'.repeat(400_000));
      const data = await openLog('pipe');
      data.pause();
      const args = ['render', '/app/', '--format=json', '--out=/dev/stdout', '--watch'];
      const { child, exit } = start(args, data, await openLog('pipe'));
      await eventually('it has begun to write', () => data.hasUnreadBytes);
      child.kill('SIGTERM');
      await eventually('render has ended', () => child.signalCode !== null || child.exitCode !== null);
      expect(await exit).to.include({ signal: 'SIGTERM' });
    });
  });

  describe('after the reader has gone', () => {
    it('register keeps its server, render runs its hook, and mirror copies', async () => {
      const log = await openLog('pipe', 'closed');
      const register = start(['register', 'web', 'a', 'a:80', '--ttl=600', ...WRAPPED], log);
      start(['render', '/app/', '--out=a.json', '--watch', '--then=cp a.json loaded'], log);
      start(mirrorArgs(), log);
      for (const size of ['2', '3']) {
        await setSize(size);
        await waitForText('loaded', size);
        await waitForValue('/copy/size', size);
      }
      await waitForText('started', '\n');
      register.child.kill('SIGTERM');
      expect(await register.exit).to.include({ status: 7 });
    });

    it('render --out /dev/stdout ends at its next change', async () => {
      const line =
        '"$0" "$1" render /app/ --format=json --out=/dev/stdout --watch 2> errors | head -1 > first';
      const shell = spawn('sh', ['-c', line, process.execPath, PROGRAM], {
        env: { ...process.env, RAFTLINE_ADDRESS: cluster.address('n1') },
        cwd: cluster.temporaryDirectory,
      });
      running.push({ child: shell, exit: once(shell, 'exit') });
      let size = 1;
      await eventually('render has ended', async () => {
        if (read('first') !== '') await setSize(String(++size));
        await sleep(100);
        return shell.exitCode !== null;
      });
      expect(read('errors')).to.include('EPIPE');
    });

    it('a command that prints data ends', async () => {
      for (const line of ['watch /app/ --from=1', 'elect job me'])
        expect(await start(line.split(' '), await openLog('pipe', 'closed')).exit, line).to.include({
          status: 0,
        });
    });
  });

  it('keeps the order of its lines and those of its hooks', async () => {
    const log = await openLog('pipe');
    const hooks = ['--check=echo check >&2', '--then=echo then; exit 1'];
    expect(await start(['render', '/app/', '--out=a.json', ...hooks], log).exit).to.include({ status: 1 });
    await log.waitFor('exited with 1\n');
    expect(log.text).to.match(/^check\na.json is written\nthen\nraftline: .* exited with 1\n$/);
  });
});
