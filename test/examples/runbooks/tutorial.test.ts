import { type ChildProcess, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import { splitWords } from '../../../cli/program/split-words.ts';
import { PACKAGE } from '../../../src/wire/version.ts';
import { freeAddresses } from '../../../tools/shared/free-ports.ts';
import { eventually } from '../../shared/cluster.ts';
import { long } from '../../shared/long.ts';
import { PROGRAM } from '../../shared/program.ts';
import { readProjectFile } from './runbook.ts';

/** A file to save, a command for a terminal of its own, commands with their output, or a line of the application. */
const STEP =
  /Save this as `(?<file>.+?)`.*\n\n```\w+\n(?<content>[\s\S]*?)^```$|^```sh\n(?<daemon>.+)\n```$|^```console\n(?<session>[\s\S]*?)^```$|It prints `(?<printed>.+?)`/gm;

long.describe('the tutorial', function () {
  this.timeout(300_000).slow(30_000);
  const daemons: ChildProcess[] = [];
  let project: string;

  before(() => {
    project = mkdtempSync(join(tmpdir(), 'raftline-tutorial-'));
    mkdirSync(join(project, 'node_modules'));
    symlinkSync(PACKAGE.directory, join(project, 'node_modules', 'raftline'), 'junction');
  });

  after(async () => {
    for (const child of daemons.reverse()) if (child.kill()) await once(child, 'close');
    rmSync(project, { recursive: true });
  });

  /** The arguments of Node.js for a command of the page. */
  const argsOf = (command: string) =>
    command.startsWith('npx raftline ')
      ? [PROGRAM, ...splitWords(command).slice(2)]
      : splitWords(command).slice(1);

  it('its commands and its application print what it shows', async () => {
    const [address = ''] = await freeAddresses(1);
    const page = readProjectFile('docs/guides/tutorial.md').replaceAll('127.0.0.1:7001', address);
    const options = {
      cwd: project,
      env: { ...process.env, RAFTLINE_LISTEN: address, RAFTLINE_ADDRESS: address },
    };
    const expectedLines: string[] = [];
    let latestDaemon = { output: '' };

    for (const { groups: { file, content = '', daemon, session, printed } = {} } of page.matchAll(STEP)) {
      if (file !== undefined) writeFileSync(join(project, file), content);
      if (daemon !== undefined) {
        const child = spawn(process.execPath, argsOf(daemon), options);
        const started = { output: '' };
        child.stdout.on('data', text => (started.output += text));
        child.stderr.on('data', text => (started.output += text));
        daemons.push(child);
        latestDaemon = started;
        await eventually(`${daemon} has started`, () => started.output.includes('\n'));
      }
      for (const step of session?.split(/^\$ /m).slice(1) ?? []) {
        const [command = '', ...expected] = step.split('\n');
        const { stdout, stderr } = spawnSync(process.execPath, argsOf(command), options);
        expect(`${stdout}${stderr}`, command).to.equal(expected.join('\n'));
      }
      if (printed !== undefined) {
        expectedLines.push(`${printed}\n`);
        await eventually(printed, () => latestDaemon.output.split('\n').length > expectedLines.length);
        expect(latestDaemon.output).to.equal(expectedLines.join(''));
      }
    }
    expect(expectedLines).to.have.length(3);
  });
});
