import { spawnSync } from 'node:child_process';
import { existsSync, readFileSync } from 'node:fs';
import { dirname, join, relative } from 'node:path';
import { expect } from 'chai';
import { arePortsFree, randomFirstPort } from '../../../lab/cluster/ports.ts';
import { CLUSTER_STAGES, serverOf } from '../../../lab/servers/programs.ts';
import { eventually } from '../../shared/cluster.ts';
import { long } from '../../shared/long.ts';
import { isAlive, PROGRAM } from '../../shared/program.ts';
import { skip } from '../../shared/skip.ts';
import { hasTerminal, CLUSTER_MAIN as MAIN, NO_TERMINAL, RunningLab } from './lab-terminal.ts';

const PROJECT = join(import.meta.dirname, '../../../');

const run = (args: readonly string[], input = '') =>
  spawnSync(process.execPath, args, { input, encoding: 'utf8', timeout: 50_000 });

long.describe('npm start STAGE', () => {
  const startLab = RunningLab.forEachTest();
  const pidsOf = ({ output }: RunningLab) =>
    Array.from(output.matchAll(/^n\d +\S+ +(\d+)$/gm), ([, pid]) => Number(pid));

  it('runs the servers, takes commands, and leaves no process or file behind', async () => {
    const commands = 'kill n2\nkill n2\nstart n2 n7\npause n1\nresume n2 n1\nrestart n1\nquit\n';
    const { status, stdout } = run(
      [MAIN, '6', '--nodes', '2', '--port', String(randomFirstPort())],
      commands,
    );
    expect(status).to.equal(0);
    expect(stdout).to.match(
      /^raftline lab, stage 6 .* 2 nodes of the small server, stages\/6-election\/server\.ts\n/,
    );
    expect(stdout).to.include('n2 is not running').and.include('unknown node "n7"');
    expect(stdout).to.include('n2 is not paused: it is running\nn1 goes on');
    const ports = Array.from(stdout.matchAll(/^n\d listening on 127\.0\.0\.1:(\d+)$/gm), ([, port]) =>
      Number(port),
    );
    expect(ports).to.have.length(4);
    expect(await arePortsFree(ports)).to.equal(true);
    const [, data = ''] = /files are in (\S+),/.exec(stdout) ?? [];
    expect([data !== '', existsSync(data)]).to.deep.equal([true, false]);
  });

  it("a pipe gets all of the servers' own lines, heartbeats included, and no narration", async () => {
    const lab = await startLab(['6', '--nodes', '2'], { env: { DEBUG: 'raftline:*' } });
    await lab.waitForOutput(/^n\d .*"type":"heartbeat"/m);
    expect(lab.output).to.match(/^n\d is the leader in term \d+$/m);
    await lab.quit();
    expect(lab.output + lab.errors).not.to.include('votes for');
  });

  it('at a terminal, DEBUG shows votes and entries, but no heartbeats', async function () {
    if (!hasTerminal()) skip(this, NO_TERMINAL);
    const lab = await startLab(['6', '--nodes', '2'], { isTerminal: true, env: { DEBUG: 'raftline:*' } });
    // A linearizable read succeeds only after a round of heartbeats.
    await eventually('a read succeeds', async () => (await lab.type('get /a')).includes('"ok":true'));
    expect(lab.output).to.include('"type":"request-vote"').and.include('"type":"append"');
    expect(lab.output).not.to.include('"heartbeat');
  });

  it('at stage 0, DEBUG shows requests and replies, but not those of the lab itself', async function () {
    if (!hasTerminal()) skip(this, NO_TERMINAL);
    const lab = await startLab(['0'], { isTerminal: true, env: { DEBUG: 'raftline:*' } });
    await lab.sendAndWait('set /a 1', /request \{"op":"set","key":"\/a".*reply \{"ok":true,"rev":1/s);
    expect(lab.output).not.to.include('"role"');
  });

  it('JSON stays as typed at the terminals of the lab and the CLI, and a pipe gets a warning', async function () {
    if (!hasTerminal()) skip(this, NO_TERMINAL);
    const lab = await startLab(['0'], { isTerminal: true });
    await lab.type('set /lab {"host": "db"}');
    const repl = `'${process.execPath}' '${PROGRAM}' repl --address 127.0.0.1:${lab.firstPort}`;
    const input = 'set /cli {"host": "db"}\nquit\n';
    await lab.runInShell(`XDG_STATE_HOME=/dev/null script -qec "${repl}" /dev/null`, input);
    for (const key of ['/lab', '/cli'])
      expect(await lab.type(`get ${key}`)).to.include(JSON.stringify('{"host": "db"}'));
    const piped = run([MAIN, '0', '--port', String(randomFirstPort())], 'set /c {"a":1}\nget /c\nquit\n');
    expect(piped.stdout).to.include('"value":"{a:1}"').and.not.include('warning');
    expect(piped.stderr).to.include('loses its quotes');
  });

  it('raftline lab narrates at a terminal too, and takes start and leader', async function () {
    if (!hasTerminal()) skip(this, NO_TERMINAL);
    const lab = await startLab(['4', '--nodes', '2'], {
      isTerminal: true,
      program: [process.execPath, PROGRAM, 'lab'],
    });
    expect(lab.output).to.match(/^raftline lab, stage 4 .* 2 nodes of the production server\n/);
    expect(lab.output).to.match(/guided tour of this stage: http:\S+#tour-4\n/);
    await lab.sendAndWait('set /a 1', /n1 appends entr[\s\S]*n2 stores entr[\s\S]*n1 commits entr/);
    expect(await lab.type('kill leader')).to.include('n1 is killed');
    expect(await lab.type('kill leader')).to.include('no running node is the leader');
    expect(await lab.type('start')).to.include('n1 is started');
  });

  it('commands are read from a terminal even if the output goes to a pipe', function () {
    if (!hasTerminal()) skip(this, NO_TERMINAL);
    const line = `'${process.execPath}' '${MAIN}' 0 --port ${randomFirstPort()} | cat`;
    const options = { input: 'kill n1\nquit\n', encoding: 'utf8', timeout: 50_000 } as const;
    expect(spawnSync('script', ['-qec', line, '/dev/null'], options).stdout).to.include('n1 is killed');
  });

  it('stage 2 has five nodes, and its help lists only what they can do', () => {
    const { stdout } = run([MAIN, '2', '--port', String(randomFirstPort())], 'help\nquit\n');
    expect(stdout).to.include('5 nodes of the small server').and.include('partition n1');
    expect(stdout).not.to.match(/\b(?:txn|history|rollback|add-learner)\b|add \/KEY|add \[n6\]|remove n3/);
  });

  it('a dead node refuses connections, although they pass through the lab', async () => {
    const lab = await startLab(['2', '--nodes', '2'], { env: { DEBUG: 'raftline:*' } });
    await lab.type('kill n2');
    await lab.sendAndWait('', new RegExp(`n1 .*n2: connect ECONNREFUSED 127.0.0.1:${lab.firstPort + 1}\n`));
  });

  it('add and remove change the voters of stage 8', async () => {
    const lab = await startLab(['8', '--nodes', '1']);
    expect(await lab.type('help'))
      .to.include('add [n6]')
      .and.include('add-learner, change-membership')
      .and.not.match(/\b(?:txn|history|rollback|remove-node|partition)\b|add \/KEY/);
    expect(await lab.type('add')).to.include(`n2 at 127.0.0.1:${lab.firstPort + 1} votes now`);
    expect(await lab.type('remove n1')).to.include('n1 is no longer a member; members: n2');
    expect(await lab.type('add x')).to.include(`x at 127.0.0.1:${lab.firstPort + 2} votes now`);
    await eventually('the new voters accept a write', async () =>
      (await lab.type('set /a 1')).includes('"ok":true'),
    );
  });

  long.it('remove does not list a node that change-membership has removed', async () => {
    const lab = await startLab(['8']);
    await lab.sendAndWait('change-membership --members n2,n3', /n3\t\S+\tvoter/);
    await lab.sendAndWait('remove n3', /n3 is no longer a member; members: n2\n/);
  });

  it('load reaches the leader through every node', async () => {
    const lab = await startLab(['4', '--nodes', '2']);
    await lab.type('load 50');
    // With two nodes, half of the four keys are written only through the follower.
    await eventually('all keys exist', async () =>
      /1","\/load\/2","\/load\/3","\/load\/4"/.test(await lab.type('list')),
    );
  });

  it('killing the lab ends its servers, even a paused one', async () => {
    const lab = await startLab(['2', '--nodes', '2']);
    await lab.type('pause n2');
    expect(pidsOf(lab).filter(isAlive)).to.have.length(2);
    await lab.end();
    await eventually('the servers have exited', () => !pidsOf(lab).some(isAlive));
  });

  it('--help prints the usage of a server, in which only the optional flags have brackets', () => {
    for (const [stage, usage] of [
      [0, /^usage: server\.ts \[PORT\]\n$/],
      [2, /^usage: server\.ts --id \S+ --nodes \S+ \[--listen \S+\]\n$/],
      [8, /^usage: server\.ts --id \S+ --nodes \S+ --data DIR \[--listen \S+\] \[--voters \S+\]\n$/],
    ] as const) {
      const { status, stdout, stderr } = run([serverOf(stage), '--help']);
      expect({ status, stderr }).to.deep.equal({ status: 0, stderr: '' });
      expect(stdout).to.match(usage);
    }
  });

  it('an invalid command line is explained, by the command and by a server', () => {
    const nodes = ['--nodes', 'n1=127.0.0.1:1'];
    for (const [args, message] of [
      [[MAIN, '9'], 'unknown stage 9'],
      [[MAIN], 'name one stage from 0 to 8'],
      [[MAIN, '6', '--secure'], 'the small servers have no TLS or users: try npx raftline lab 6 --secure'],
      [[MAIN, '6', '--port', '70000'], 'a port is from 1 to 65535'],
      [[MAIN, '6', '--nodes', 'many'], '--nodes many: a lab has 1 to 25 nodes'],
      [[serverOf(6), '--id', 'n1', ...nodes], '--data needs one value'],
      [[serverOf(2), '--id', 'n2', ...nodes], '"n2" is not in --nodes'],
      [[serverOf(2), '--id', 'n1', ...nodes, '--voter', 'n1'], 'unknown argument --voter'],
    ] as const) {
      const { status, stderr } = run(args);
      expect([status, stderr.includes(message)], stderr).to.deep.equal([2, true]);
    }
  });
});

/** The files that a program loads, which excludes imports of types. */
function loadedFiles(file: string, found = new Set<string>()): Set<string> {
  if (found.has(file)) return found;
  found.add(file);
  for (const [, path = ''] of readFileSync(file, 'utf8').matchAll(
    /^(?:import|export) (?!type )[^;']*'(\.[^']+\.ts)';/gm,
  ))
    loadedFiles(join(dirname(file), path), found);
  return found;
}

describe('the small servers', () => {
  it('none of them loads a part of the production node', () => {
    for (const stage of CLUSTER_STAGES) {
      const files = [...loadedFiles(serverOf(stage))].map(file =>
        relative(PROJECT, file).replaceAll('\\', '/'),
      );
      expect(files).to.include('src/kv/keyspace.ts');
      const others = files.filter(
        file => !/^(stages\/\d|src\/(kv|raft|wire|text|collections|tuning)\/)/.test(file),
      );
      expect(others, `stage ${stage}`).to.deep.equal([]);
    }
  });
});
