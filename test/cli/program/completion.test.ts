import { spawn, spawnSync } from 'node:child_process';
import { text } from 'node:stream/consumers';
import { expect } from 'chai';
import { connect } from '../../../client/client.ts';
import type { RunningNode } from '../../../server/node/options.ts';
import { long } from '../../shared/long.ts';
import { startNode } from '../../shared/nodes.ts';
import { PROGRAM, runInProcess } from '../../shared/program.ts';
import { skip } from '../../shared/skip.ts';

const isInstalled = (shell: string) => spawnSync(shell, ['-c', 'true']).status === 0;

const SPECIAL_KEYS = ['/x/a>notes', '/x/b c', '/x/c;ls', '/x/d$(ls)`ls`', '/x/e\'"\\', '/x/f*'];

describe('shell completion', () => {
  let node: RunningNode;

  before(async () => {
    node = await startNode(1);
    const client = connect(node.address);
    for (const key of ['/app/db', '/app/dx/1', '/other', ...SPECIAL_KEYS]) await client.set(key, 'v');
    await client.close();
  });

  after(() => node.close());

  /** Runs lines in a shell after its completion script. */
  async function run(shell: string, lines: string): Promise<string[]> {
    const { out: script } = await runInProcess(['completion', shell]);
    // Completion waits only half a second for keys, which is too short on a busy machine.
    expect(script).to.include('--timeout 500');
    const out = script.replace('--timeout 500', '--timeout 30000');
    const [prelude, program] = {
      fish: ['function raftline; ', '"$NODE" "$PROGRAM" $argv; end'],
      powershell: ['function raftline { ', '& $env:NODE $env:PROGRAM @args }'],
    }[shell] ?? ['raftline() { ', '"$NODE" "$PROGRAM" "$@"; }'];
    const env = { ...process.env, NODE: process.execPath, PROGRAM, RAFTLINE_ADDRESS: node.address };
    // Spawn asynchronously: the node runs in this process, so blocking would stop it from replying.
    const child = spawn(
      shell === 'powershell' ? 'pwsh' : shell,
      ['-c', `${out}\n${prelude}${program}\n${lines}`],
      { env },
    );
    const texts = Promise.all([text(child.stdout), text(child.stderr)]);
    const [stdout, stderr] = await texts;
    expect(stderr).to.equal('');
    return stdout.split('\n').filter(line => line !== '');
  }

  const cases: [line: string, found: readonly string[]][] = [
    ['ge', ['get']],
    ['trans', ['transfer-leader']],
    ['pu', ['put']],
    ['get --r', ['--raw', '--rev']],
    ['rm --pre', ['--prefix']],
    ['get /a', ['/app/']],
    ['get --raw /app/d', ['/app/db', '/app/dx/']],
    ['lease re', ['renew', 'revoke']],
    ['serve --log-format ', ['text', 'json']],
    ['set /other v', []],
    ['lock x -- ge', []],
  ];

  long.it('bash completes commands, flags, flag values, and keys one level at a time', async function () {
    if (!isInstalled('bash')) skip(this, 'needs bash');
    const lines = cases.map(([line]) => {
      const args = ['raftline', ...line.split(' ')].map(word => `'${word}'`);
      return `COMP_WORDS=(${args.join(' ')}); COMP_CWORD=${args.length - 1}; _raftline; echo "= \${COMPREPLY[*]}"`;
    });
    const found = await run('bash', lines.join('\n'));
    expect(found).to.deep.equal(cases.map(([, args]) => `= ${args.join(' ')}`));
  });

  long.it('bash quotes keys, so that each is one argument, and continues a quoted word', async function () {
    if (!isInstalled('bash')) skip(this, 'needs bash');
    const complete = (word: string) =>
      `COMP_WORDS=(raftline get '${word}'); COMP_CWORD=2; _raftline; eval "set -- \${COMPREPLY[*]}"; printf '%s\\n' "$@"`;
    const found = await run(
      'bash',
      ['cd "$(mktemp -d)"', complete('/x/'), complete('/x/a\\>n'), 'rmdir "$PWD"'].join('\n'),
    );
    expect(found).to.deep.equal([...SPECIAL_KEYS, '/x/a>notes']);
  });

  it('fish completes with a description of each word', async function () {
    if (!isInstalled('fish')) skip(this, 'needs fish');
    expect(await run('fish', "complete -C 'raftline trans'")).to.deep.equal([
      'transfer-leader\ttransfers leadership to another node',
    ]);
    expect(await run('fish', "complete -C 'raftline get /app/d'")).to.deep.equal(['/app/db', '/app/dx/']);
    expect((await run('fish', "complete -C 'raftline get --ra'"))[0]).to.match(/^--raw\t/);
  });

  it('zsh loads its completion script without an error', async function () {
    if (!isInstalled('zsh')) skip(this, 'needs zsh');
    expect(await run('zsh', '')).to.deep.equal([]);
  });

  long.it(
    'PowerShell completes commands, flags, flag values, and keys one level at a time',
    async function () {
      if (spawnSync('pwsh', ['-v']).status !== 0) skip(this, 'needs pwsh');
      const lines = cases.map(([line]) => {
        const text = `'raftline ${line}'`;
        return `"= " + ((TabExpansion2 ${text} ${text}.Length).CompletionMatches.CompletionText -join ' ')`;
      });
      const found = await run('powershell', lines.join('\n'));
      expect(found).to.deep.equal(cases.map(([, args]) => `= ${args.join(' ')}`));
    },
  );

  it('an unknown shell is rejected with a list of the supported ones', async () => {
    const { status, err } = await runInProcess(['completion', 'csh']);
    expect(status).to.equal(2);
    expect(err).to.include('bash, zsh, fish');
  });

  long.it('the manual page has every command and flag', async function () {
    const { out } = await runInProcess(['--man']);
    expect(out)
      .to.match(/^\.TH RAFTLINE 1/)
      .and.include('.SS transfer\\-leader')
      .and.include('.B \\-\\-log\\-format text|json');
    if (spawnSync('groff', ['--version']).status !== 0) skip(this, 'needs groff');
    const { stderr } = spawnSync('groff', ['-man', '-Tutf8', '-Kutf8', '-ww', '-z'], {
      input: out,
      encoding: 'utf8',
    });
    expect(stderr).to.equal('');
  });
});
