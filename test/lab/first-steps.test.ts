/**
 * Pastes the commands of the README's first screen and of the lab's banners into a clone in which nothing is built. The
 * clone shares the installed packages, and its labs take free ports.
 */
import { execFileSync, spawnSync } from 'node:child_process';
import { cpSync, existsSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import { full, long, sample } from '../shared/long.ts';
import { isInstalled, NETCATS } from '../shared/netcats.ts';
import { makeScratchDirectory } from '../shared/scratch.ts';
import { skip } from '../shared/skip.ts';
import { hasNetcat, hasTerminal, NO_NETCAT, NO_TERMINAL, ROOT, RunningLab } from './servers/lab-terminal.ts';

/** The README up to its picture: three blocks of shell commands, and a paragraph of commands for the lab's prompt. */
function readFirstScreen() {
  const [screen = ''] = readFileSync(join(ROOT, 'README.md'), 'utf8').split('![');
  const [, npmBlock = '', , netcat = '', stages = '', otherClients = '', paragraph = '', ...otherBlocks] =
    screen.split('```\n');
  const [start = '', suite, ...otherLines] = npmBlock.trim().split('\n');
  const [test = ''] = /npm test \d/.exec(stages) ?? [];
  const transcript = netcat + otherClients;
  expect(suite, 'the command that runs this suite').to.match(/^npm test +#/);
  expect([...otherBlocks, ...otherLines], 'commands that no test runs').to.deep.equal([]);
  const steps = Array.from(transcript.matchAll(/^\$ (.*)\n([^$]*)/gm), ([, command = '', shown = '']) => ({
    command,
    shown,
  }));
  const promptLines = Array.from(paragraph.matchAll(/`(.+?)`/g), ([, line = '']) => line);
  return { start: start.replace(/ +#.*/, ''), test, steps, promptLines };
}

async function pasteBanner(lab: RunningLab): Promise<void> {
  const [, block = ''] = /^from another terminal, in the clone:\n((?: {2}.*\n)+)/m.exec(lab.output) ?? [];
  // `npm start STAGE` builds only the page, and leaves the rest to the launcher or to npx.
  const output = (await lab.runInShell(block)).replace(/^raftline: building the \w+\n/gm, '');
  expect(output, block + output).to.match(
    /^\{"ok":true,.*\n\{"ok":true,.*"value":"pg".*\n(?:\{"ok":true.*\n)?pg\n$/,
  );
}

async function pasteTelnetOfBanner(lab: RunningLab): Promise<void> {
  const [telnet = ''] = /telnet .*/.exec(lab.output) ?? [];
  const output = await lab.runInShell(telnet, '{"op":"set","key":"/typed","value":"1"}\nquit\n');
  expect(output).to.include('{"ok":true,').and.not.to.include('"ok":false');
}

long.describe('the first steps in a fresh clone', function () {
  this.timeout(300_000);
  const startLab = RunningLab.forEachTest();
  let scratch = '';
  let cwd = '';

  before(function () {
    if (!hasTerminal()) skip(this, NO_TERMINAL);
    if (!hasNetcat()) skip(this, NO_NETCAT);
    for (const tool of ['telnet', 'openssl', 'git']) if (!isInstalled(tool)) skip(this, `needs ${tool}`);
    if (!existsSync(join(ROOT, '.git'))) skip(this, 'needs a git clone');
    scratch = makeScratchDirectory();
    cwd = join(scratch, 'raftline');
    const files = execFileSync('git', ['ls-files', '-z', '--cached', '--others', '--exclude-standard'], {
      cwd: ROOT,
      encoding: 'utf8',
    });
    for (const file of files.split('\0').slice(0, -1))
      if (existsSync(join(ROOT, file))) cpSync(join(ROOT, file), join(cwd, file));
    symlinkSync(join(ROOT, 'node_modules'), join(cwd, 'node_modules'));
  });
  after(() => rmSync(scratch, { recursive: true, force: true }));

  /** Each npm command builds only what it needs, so each must work as the first one. */
  const removeBuild = () => rmSync(join(cwd, 'dist'), { recursive: true, force: true });

  function start(command: string, ...flags: string[]): Promise<RunningLab> {
    // npx records the clone in npm's cache, and must find the program without the registry.
    const env = {
      npm_config_cache: join(scratch, 'npm'),
      npm_config_offline: 'true',
      npm_config_loglevel: 'error', // npm 12 announces each command that it runs
    };
    const args = command.startsWith('npm ') ? ['--', ...flags] : flags;
    return startLab(args, { program: command.split(' '), isTerminal: true, cwd, env });
  }

  describe('npm start', () => {
    before(removeBuild);

    it('the commands of the README and of the banner do what they say', async () => {
      const { start: startCommand, steps, promptLines } = readFirstScreen();
      const lab = await start(startCommand);
      expect(steps.map(({ command }) => /\b(?:nc|raftline|telnet)\b/.exec(command)?.[0])).to.deep.equal([
        'nc',
        'raftline',
        'telnet',
      ]);
      for (const { command, shown } of steps) {
        const [request, reply, quit] = shown.split('\n');
        const typed = command.startsWith('telnet') ? `${request}\n${quit}\n` : '';
        const output = await lab.runInShell(lab.withOwnPorts(command), typed);
        if (typed !== '') expect(output, command).to.include(reply);
        else expect(output, command).to.equal(shown);
      }
      await pasteBanner(lab);
      await pasteTelnetOfBanner(lab);

      const replies = [
        /running +leader/,
        /n\d is killed/,
        /n\d {2}\{"ok":true,.*"value":"pg"/,
        /n\d is started/,
        /cut: n1,n2 \| n3,n4,n5/,
        /n1 {2}\{"ok":false,.*\n.*minority.*\nn3 {2}\{"ok":true,.*"value":"pg"/,
        /no link is cut/,
      ];
      for (const reply of replies) expect(await lab.type(promptLines.shift() ?? '')).to.match(reply);
      expect(promptLines).to.deep.equal(['quit']);
      expect(await lab.quit()).to.equal(0);
    });

    it('the value of a flag is not a stage', async () => {
      const lab = await start('npm start', '--nodes', '1');
      expect(lab.output).to.match(/stage 8 .* 1 node of the production server/);
    });

    for (const netcat of sample(NETCATS, 1))
      it(`the README's request works where nc is ${netcat}`, async function () {
        if (!isInstalled(netcat)) skip(this, `needs ${netcat}`);
        const { command = '', shown } = readFirstScreen().steps[0] ?? {};
        const lab = await start('npm start', '--nodes', '1');
        const script = `nc() { ${netcat} "$@"; }\n${lab.withOwnPorts(command)}\necho "status $?"`;
        expect(await lab.runInShell(script)).to.equal(`${shown}status 0\n`);
      });

    it('with --secure, the commands of the banner use TLS', async () => {
      const lab = await start('npm start', '--nodes', '1', '--secure');
      await pasteBanner(lab);
      expect(lab.output).not.to.include('telnet');
    });
  });

  describe('npm start STAGE', () => {
    before(removeBuild);

    // A single server, gRPC on the clients' port, and the stages at which any node may lead.
    for (const stage of sample([0, 3, 6, 8], 2))
      it(`the commands of the banner work at stage ${stage}`, async () => {
        const lab = await start(`npm start ${stage}`);
        expect(lab.output).to.include(`of the small server, stages/${stage}-`);
        await pasteBanner(lab);
        await pasteTelnetOfBanner(lab);
      });

    it('npm run cluster is another name, and the banner names the command for the production node', async () => {
      const small = await start('npm run cluster 0');
      expect(small.output).to.include('stages/0-kv/server.ts');
      const [command = ''] = /npx raftline lab \d/.exec(small.output) ?? [];
      const production = await start(command);
      expect(production.output).to.match(/stage 0 .* of the production server/);
    });
  });

  describe('an edit while the lab runs', () => {
    const CHAPTER = 'stages/4-log-replication/replication.ts';
    const source = readFileSync(join(ROOT, CHAPTER), 'utf8');
    const addedLine = `${CHAPTER}:${source.split('\n').length}`;
    const saveWith = (line: string) => writeFileSync(join(cwd, CHAPTER), source + line);
    afterEach(() => saveWith(''));

    for (const command of sample(['npm start 4', 'npx raftline lab 4'], 1))
      it(`in ${command}, a node that starts runs the edit, and errors cite the source`, async () => {
        const lab = await start(command, '--nodes', '1');
        const isBundled = command.startsWith('npx');
        saveWith('const = 1;');
        expect(await lab.type('restart n1'))
          .to.include(addedLine)
          .and.include(isBundled ? 'no node was started or stopped' : 'SyntaxError');
        expect(await lab.type('status')).to.match(isBundled ? /n1 .* running/ : /n1 .* exited/);

        saveWith("throw new Error('my edit');");
        expect(await lab.type('restart n1'))
          .to.include('Error: my edit')
          .and.include(addedLine);

        saveWith('');
        expect(await lab.type('start n1')).to.include('n1 is started');
      });
  });

  // It repeats the tests of a stage.
  full.it("the README's test command passes, shows the rules of its stage, and builds nothing", () => {
    removeBuild();
    const { RAFTLINE_TEST, MOCHA_WORKER_ID, ...env } = process.env;
    const { status, stdout, stderr } = spawnSync(readFirstScreen().test, {
      shell: true,
      cwd,
      env,
      encoding: 'utf8',
    });
    expect(status, stdout + stderr).to.equal(0);
    expect(stdout).to.include('the nodes elect a leader, and replace it when it dies');
    expect(existsSync(join(cwd, 'dist')), 'whether dist exists').to.equal(false);
  });
});
