import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import type { Client } from '../../../client/client.ts';
import { encodeBinaryValue } from '../../../src/wire/binary-value.ts';
import { eventually } from '../../shared/cluster.ts';
import { long } from '../../shared/long.ts';
import { connectWithLongTimeout } from '../../shared/patient-client.ts';
import { Program, runInProcess } from '../../shared/program.ts';
import { TestCluster } from '../../shared/test-cluster.ts';

describe('the env, render and watch commands', function () {
  this.timeout(120_000).slow(20_000);
  const programs: Program[] = [];
  let directory: string;
  let cluster: TestCluster;
  let client: Client;
  let env: { RAFTLINE_ADDRESS: string };

  before(async () => {
    directory = mkdtempSync(join(tmpdir(), 'raftline-test-'));
    cluster = await TestCluster.of('n1');
    env = { RAFTLINE_ADDRESS: cluster.address('n1') };
    client = connectWithLongTimeout(cluster.address('n1'));
  });
  afterEach(() => Promise.all(programs.splice(0).map(program => program.terminate())));
  after(async () => {
    await client.close();
    await cluster.close();
    rmSync(directory, { recursive: true });
  });

  const run = (...args: string[]) => runInProcess([...args, '--timeout', '60s'], env);
  function start(name: string, ...args: string[]): Program {
    const program = new Program([name, '--timeout', '60s', ...args], 'ignore', env);
    programs.push(program);
    return program;
  }

  it('env warns about values that dotenv parsers would misread, and --format selects the target syntax', async () => {
    await client.set('/quoted/motto', "Don't panic!");
    const motto = 'MOTTO="Don\'t panic!"\n';
    expect(await run('env', '/quoted/')).to.deep.equal({ status: 0, out: motto, err: '' });
    await client.set('/quoted/price', "it's $5");
    const forShell = `${motto}PRICE='it'\\''s $5'\n`;
    const byDefault = await run('env', '/quoted/');
    expect(byDefault).to.include({ status: 0, out: forShell });
    expect(byDefault.err).to.include('dotenv parsers may misread PRICE,');
    expect(await run('env', '/quoted/', '--format', 'shell')).to.deep.equal({
      status: 0,
      out: forShell,
      err: '',
    });
    const dotenv = () => run('env', '/quoted/', '--format', 'dotenv');
    expect(await dotenv()).to.deep.equal({ status: 0, out: `${motto}PRICE="it's $5"\n`, err: '' });
    await client.set('/quoted/price', `$\{HOME}`);
    expect((await dotenv()).err).to.include('in PRICE unless interpolation is off');
    await client.set('/quoted/price', 'a\r\nb');
    const rejected = await dotenv();
    expect(rejected).to.include({ status: 2, out: '' });
    expect(rejected.err).to.include('no way to quote the value of PRICE');
  });

  it('options that would have no effect are rejected', async () => {
    for (const [args, message] of [
      [['env', '/a/', '--format', 'yaml'], '--format must be shell or dotenv'],
      [['env', '/a/', '--format', 'shell', '--json'], '--format cannot be combined'],
      [['env', '/a/', '--settle', '1s'], '--settle requires --watch'],
      [['render', 'a.liquid', '--settle', '1s'], '--settle requires --watch'],
      [['watch', '/a/', '--settle', '1s'], '--settle requires a command'],
      [['export', '/a/', '--bytes'], '--bytes requires --to'],
    ] as const) {
      const { status, err } = await run(...args);
      expect(status).to.equal(2);
      expect(err).to.include(message);
    }
  });

  long.it(
    'env --watch leaves its command running if a restart with the new variables would fail',
    async () => {
      await client.set('/kept/port', '80');
      const program = start(
        'env',
        '/kept/',
        '--watch',
        '--',
        'sh',
        '-c',
        'echo "port $PORT"; exec sleep 600',
      );
      await program.waitForOutput(/port 80\n/);
      // Together these values exceed the environment size limit. With 4 kB pages, each exceeds the per-variable limit.
      const blob = encodeBinaryValue(Buffer.alloc(700_000, 0xff));
      for (let index = 0; index < 8; index += 1) await client.set(`/kept/blob/${index}`, blob);
      await eventually('the size is reported', () =>
        program.errors.includes('the largest variable is BLOB_0'),
      );
      await client.set('/kept/PATH', directory);
      await client.remove({ prefix: '/kept/blob/' });
      await eventually('the command is missed', () =>
        program.errors.includes('cannot run sh: command not found'),
      );
      await client.set('/kept/port', '81');
      await client.remove('/kept/PATH');
      await program.waitForOutput(/port 81\n/);
      expect(program.output).to.equal('port 80\nport 81\n');
    },
  );

  long.it('env does not act halfway through a move, nor do render and watch with --settle', async () => {
    await Promise.all(Array.from({ length: 300 }, (_, index) => client.set(`/old/moved_${index}`, 'v')));
    const template = join(directory, 'count.liquid');
    const out = join(directory, 'count');
    writeFileSync(template, '{{ "/old/" | keys | size }}\n');
    const server = start(
      'env',
      '/old/',
      '--watch',
      '--',
      'sh',
      '-c',
      'env | grep -c ^MOVED_; exec sleep 600',
    );
    const settle = ['--settle', '250ms'];
    const renderer = start(
      'render',
      template,
      '--out',
      out,
      '--watch',
      ...settle,
      '--quiet',
      '--then',
      `cat "${out}"`,
    );
    const watcher = start('watch', '/old/', ...settle, '--', 'sh', '-c', 'echo $(wc -l)');
    for (const program of [server, renderer, watcher]) await program.waitForOutput(/300\n/);
    expect((await run('move', '/old/', '/new/')).out).to.include('in 5 revisions');
    await eventually('env has seen the end of the move', () =>
      server.errors.includes('all keys were removed'),
    );
    expect(server.output).to.equal('300\n');
    for (const program of [renderer, watcher]) {
      await program.waitForOutput(/^0\n/m);
      expect(program.output).to.equal('300\n0\n');
    }
    expect(readFileSync(out, 'utf8')).to.equal('0\n');
  });
});
