import { type ChildProcess, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { copyFileSync, mkdirSync, rmSync, writeFileSync } from 'node:fs';
import { delimiter, join } from 'node:path';
import { expect } from 'chai';
import { PACKAGE } from '../../../src/wire/version.ts';
import { freeAddresses } from '../../../tools/shared/free-ports.ts';
import { eventually } from '../../shared/cluster.ts';
import { long } from '../../shared/long.ts';
import { PROGRAM } from '../../shared/program.ts';
import { makeScratchDirectory } from '../../shared/scratch.ts';
import { skip } from '../../shared/skip.ts';
import { readProjectFile } from './runbook.ts';

/** A file to save, or commands with their output. */
const STEP =
  /Save this as `(?<file>.+?)`.*\n\n```\w+\n(?<content>[\s\S]*?)^```$|^```console\n(?<session>[\s\S]*?)^```$/gm;
const PASSWORD = 's3cret';

long.describe('the guide to other languages', function () {
  this.timeout(300_000).slow(30_000);
  const daemons: ChildProcess[] = [];
  let project: string;
  let page: string;
  let env: NodeJS.ProcessEnv;

  function run(command: string, input = ''): string {
    const options = { cwd: project, env, input, encoding: 'utf8' } as const;
    const { status, stdout, stderr } = spawnSync('sh', ['-c', command], options);
    expect(status, `${command}\n${stdout}${stderr}`).to.equal(0);
    return stdout + stderr;
  }

  /** Starts a command that keeps running, and returns it with its first line. */
  async function start(command: string): Promise<{ child: ChildProcess; line: string }> {
    const child = spawn('sh', ['-c', `exec ${command} 2>&1`], { cwd: project, env });
    daemons.push(child);
    let output = '';
    child.stdout.on('data', text => (output += text));
    await eventually(`${command} has started`, () => output.includes('\n'), 60_000);
    return { child, line: output.split('\n')[0] ?? '' };
  }

  async function follow(heading: string): Promise<void> {
    const section = page.split(/^#{2,} /m).find(text => text.startsWith(`${heading}\n`)) ?? '';
    const steps = [...section.matchAll(STEP)];
    expect(steps, `the steps of "${heading}"`).not.to.have.length(0);
    for (const { groups: { file, content = '', session } = {} } of steps) {
      if (file !== undefined) writeFileSync(join(project, file), content);
      for (const step of session?.split(/^\$ /m).slice(1) ?? []) {
        const [command = '', ...expected] = step.split('\n');
        expect(run(command), command).to.equal(expected.join('\n'));
      }
    }
  }

  /** Stores the two files that the page shows, which it assumes to be applied. */
  function applyLayers(): void {
    const [common = '', production = ''] = [...page.matchAll(/^```yaml\n([\s\S]*?)^```$/gm)].map(
      ([, text]) => text,
    );
    const recipient = /age1\w+/.exec(run('raftline secrets keygen production.key'))?.[0];
    const manifest = `name: shop
encrypt: ['*password']
layers:
  /shop/common/: { file: common.yaml }
  /shop/production/: { file: production.yaml, base: /shop/common/, recipients: [${recipient}] }
`;
    writeFileSync(join(project, 'common.yaml'), common);
    writeFileSync(join(project, 'production.yaml'), production.replace('encrypted:…', 'TOKEN'));
    writeFileSync(join(project, 'raftline.yaml'), manifest);
    run('raftline secrets encrypt /shop/production/db/password --write', PASSWORD);
    run('raftline apply');
  }

  before(async function () {
    if (spawnSync('python3', ['--version']).status !== 0) skip(this, 'needs python3');
    project = makeScratchDirectory();
    const bin = join(project, 'bin');
    mkdirSync(bin);
    writeFileSync(join(bin, 'raftline'), `#!/bin/sh\nexec '${process.execPath}' '${PROGRAM}' "$@"\n`, {
      mode: 0o755,
    });
    const [address = '', etcdAddress = ''] = await freeAddresses(2);
    page = readProjectFile('docs/guides/other-languages.md')
      .replaceAll('127.0.0.1:7001', address)
      .replaceAll('127.0.0.1:2379', etcdAddress);
    env = {
      ...process.env,
      PATH: bin + delimiter + process.env.PATH,
      RAFTLINE_LISTEN: address,
      RAFTLINE_ADDRESS: address,
    };
    await start(`raftline serve --temporary --etcd ${etcdAddress}`);
    applyLayers();
  });

  after(async () => {
    for (const child of daemons.reverse()) if (child.kill()) await once(child, 'close');
    if (project !== undefined) rmSync(project, { recursive: true });
  });

  it('the first example prints a key as a variable', () => {
    const [set = '', print = ''] = /^```sh\n([\s\S]*?)\n```$/m.exec(page)?.[1]?.split('\n') ?? [];
    run(set);
    expect(run(print)).to.equal('pg\n');
  });

  it('a Python program gets the merged layers and the secret as variables', () =>
    follow('As environment variables'));

  it('a Python program gets the merged layers and the secret from a file, with their types', () =>
    follow('As a file'));

  it('etcdctl writes a key that raftline reads under its lock', async function () {
    if (spawnSync('etcdctl', ['version']).status !== 0) skip(this, 'needs etcdctl');
    await follow('An etcd client');
  });

  it('a copy of the Python client counts a visit', async () => {
    copyFileSync(join(PACKAGE.directory, 'examples/clients/raftline.py'), join(project, 'raftline.py'));
    await follow('The single-file clients');
  });

  it('a direct reader gets ciphertext, and no key for an outline or a null', async () => {
    await follow('What a direct reader sees');
    const [firstLine] = run('raftline get /shop/production/db/password --quiet').split('\n');
    expect(page).to.include(`starts with \`${firstLine}\``);
  });

  it('the command of the systemd unit runs the service, and exits on SIGTERM with a status that the unit accepts', async () => {
    const unit = readProjectFile('docs/guides/other-languages.md').replace(
      /\/(?:etc|opt|var\/cache)\/shop\//g,
      `${project}/`,
    );
    const setting = (name: string) => new RegExp(`^${name}=(.+)$`, 'm').exec(unit)?.[1];
    const service = 'import os, time\nprint(os.environ["DB_PASSWORD"], flush=True)\ntime.sleep(300)\n';
    writeFileSync(join(project, 'shop.py'), service);
    const identity = setting('Environment=RAFTLINE_IDENTITY');
    const { child, line } = await start(`env RAFTLINE_IDENTITY=${identity} ${setting('ExecStart')}`);
    expect(line).to.equal(PASSWORD);
    child.kill('SIGTERM');
    expect(await once(child, 'close')).to.deep.equal([Number(setting('SuccessExitStatus')), null]);
  });
});
