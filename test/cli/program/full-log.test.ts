import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { closeSync, existsSync, openSync } from 'node:fs';
import { expect } from 'chai';
import { readOptionalFile } from '../../../cli/program/optional-file.ts';
import { eventually } from '../../shared/cluster.ts';
import { long } from '../../shared/long.ts';
import { PROGRAM } from '../../shared/program.ts';
import { skip } from '../../shared/skip.ts';
import { TestCluster } from '../../shared/test-cluster.ts';

type Stream = 'full' | 'pipe';

long.describe('a command whose output cannot be written', function () {
  this.timeout(120_000);
  before(function () {
    if (!existsSync('/dev/full')) skip(this, 'needs /dev/full');
  });
  const running: { child: ChildProcess; closed: Promise<unknown> }[] = [];
  afterEach(async () => {
    for (const { child, closed } of running.splice(0)) {
      child.kill();
      await closed;
    }
  });
  const cluster = TestCluster.forEachTest({ nodes: 1 });
  const setSize = (size: string) => cluster.set('n1', '/app/size', size);
  beforeEach(() => setSize('1'));

  function start(args: readonly string[], stdout: Stream = 'full', stderr: Stream = 'full', variables = {}) {
    const full = openSync('/dev/full', 'w');
    const child = spawn(process.execPath, [PROGRAM, ...args], {
      env: { ...process.env, RAFTLINE_ADDRESS: cluster.address('n1'), ...variables },
      cwd: cluster.temporaryDirectory,
      stdio: ['ignore', stdout === 'full' ? full : stdout, stderr === 'full' ? full : stderr],
    });
    closeSync(full);
    const run = { child, errors: '', closed: once(child, 'close').then(([status]) => status) };
    child.stderr?.on('data', chunk => {
      run.errors += chunk;
    });
    running.push(run);
    return run;
  }

  const waitForText = (name: string, text: string) =>
    eventually(`${name} has ${text}`, () => readOptionalFile(cluster.path(name)).includes(text));

  describe('goes on without its log:', () => {
    it('register keeps its server through a failed check and a registration', async () => {
      const check = 'printf x >> checks; test "$(cat checks)" != x';
      const server = 'until grep -qs xxx checks; do sleep 0.05; done; exit 7';
      const flags = ['--ttl=600', '--check', check, '--every=50ms'];
      const { closed } = start(['register', 'web', 'a', 'a:80', ...flags, '--', 'sh', '-c', server]);
      expect(await closed).to.equal(7);
    });

    it('env --watch restarts its server', async () => {
      const server = 'echo "$SIZE" > size; test "$SIZE" = 1 && exec sleep 600; exit 7';
      const { closed } = start(['env', '/app/', '--watch', '--', 'sh', '-c', server]);
      await waitForText('size', '1');
      await setSize('2');
      expect(await closed).to.equal(7);
    });

    for (const command of ['lock', 'elect'])
      it(`${command} runs its command, although it has a debug log`, async () => {
        const args = [command, 'job', '--ttl=600', '--', 'sh', '-c', 'exit 7'];
        expect(await start(args, 'full', 'full', { DEBUG: 'raftline*' }).closed).to.equal(7);
      });

    it('render runs its hook after each write, and warns once', async () => {
      const args = ['render', '/app/', '--out=app.json', '--watch', '--then=cp app.json loaded'];
      const run = start(args, 'full', 'pipe');
      await waitForText('loaded', '1');
      await setSize('2');
      await waitForText('loaded', '2');
      run.child.kill();
      await run.closed;
      expect(run.errors.match(/^.*standard output.*$/gm)).to.deep.equal([
        'raftline: warning: messages are lost while standard output cannot be written (ENOSPC)',
      ]);
    });

    it('watch runs a hook again that has failed', async () => {
      start(['watch', '/app/', '--', 'sh', '-c', 'cat > keys; exit 1']);
      await waitForText('keys', '"value":"1"');
      await setSize('2');
      await waitForText('keys', '"value":"2"');
    });

    it('mirror follows changes', async () => {
      start(['mirror', '/app/', '--to', cluster.address('n1'), '--as', '/copy/']);
      for (const size of ['2', '3']) {
        await setSize(size);
        const copy = () => cluster.request('n1', { op: 'get', key: '/copy/size' });
        await eventually(`the copy has ${size}`, async () => (await copy()).value === size);
      }
    });
  });

  it('env exits with its command although its cache file can never be written', async () => {
    for (const flags of [[], ['--watch']]) {
      const args = ['env', '/app/', '--cache-file=/dev/full/cache', ...flags, '--', 'sh', '-c', 'exit 7'];
      expect(await start(args, 'pipe', 'pipe').closed, flags.join()).to.equal(7);
    }
  });

  it('fails if that output is data', async () => {
    await cluster.client().register('web', { id: 'a', address: 'a:80' }, { ttl: 600 });
    for (const line of [
      'watch /app/ --from=1',
      'env /app/',
      'render /app/ --format=json',
      'services web --watch',
      'elect first me --json',
      'elect second me',
    ])
      expect(await start(line.split(' ')).closed, line).to.equal(3);
  });
});
