import { spawnSync } from 'node:child_process';
import { readdirSync, readFileSync, symlinkSync } from 'node:fs';
import { join, relative, sep } from 'node:path';
import { expect } from 'chai';
import { STARTERS } from '../../../lab/judge/starters.ts';
import { PACKAGE, VERSION } from '../../../src/wire/version.ts';
import { full, long } from '../../shared/long.ts';
import { raftline } from '../../shared/program.ts';
import { skip } from '../../shared/skip.ts';
import { useJudge } from './run-judge.ts';

/** A command that succeeds if the starter can be built here. */
const TOOLCHAIN_PROBES: Readonly<Record<string, string>> = {
  typescript: 'node --version',
  python: 'python3 --version',
  go: 'go version',
  rust: 'cargo fetch --offline || cargo fetch --config net.retry=0 --config http.timeout=10',
};

describe('the starters of the judge', function () {
  const judge = useJudge(this);

  it('the package has every file of them', () => {
    const { files } = JSON.parse(readFileSync(join(PACKAGE.directory, 'package.json'), 'utf8'));
    const paths = readdirSync(join(PACKAGE.directory, 'examples/starters'), {
      recursive: true,
      withFileTypes: true,
    })
      .filter(entry => entry.isFile())
      .map(entry => relative(PACKAGE.directory, join(entry.parentPath, entry.name)).replaceAll(sep, '/'));
    expect(files).to.include.members(paths);
  });

  long.it('under npx, the printed command runs this raftline from the new directory', async function () {
    if (process.platform === 'win32') skip(this, 'needs a POSIX shell');
    const cwd = judge.path('project');
    const { out } = await raftline(['judge', '--starter', 'typescript', cwd], {
      env: { npm_command: 'exec' },
    });
    const [, program = ''] = /^ +(.*) judge 0 -- /m.exec(out) ?? [];
    // With npx, the command below would ask the registry.
    expect(program).not.to.include('npx');
    const { stdout } = spawnSync(`${program} --version`, { shell: true, cwd, encoding: 'utf8' });
    expect(stdout).to.include(VERSION);
  });

  // Go and Rust compile their libraries first.
  for (const [language, { build, run }] of Object.entries(STARTERS))
    (['go', 'rust'].includes(language) ? full : long).it(
      `the ${language} starter builds and answers ping, and fails at the first set`,
      async function () {
        if (process.platform === 'win32') skip(this, 'needs a POSIX shell');
        const cwd = judge.path('project');
        expect((await judge.run('--starter', language, cwd)).out).to.include(`judge 0 -- ${run}`);
        const shell = (line: string) =>
          spawnSync(line, {
            shell: true,
            cwd,
            encoding: 'utf8',
            env: { ...process.env, CARGO_TARGET_DIR: 'target' },
          });
        if (shell(TOOLCHAIN_PROBES[language] ?? 'false').status !== 0)
          skip(this, `cannot build ${language} here`);
        // This repository has the same packages, so the test needs no registry.
        if (language === 'typescript')
          symlinkSync(join(PACKAGE.directory, 'node_modules'), join(cwd, 'node_modules'));
        const built = shell(build?.replace('npm install && npx ', 'node_modules/.bin/') ?? 'true');
        expect(built.status, built.stdout + built.stderr).to.equal(0);
        const { checks, failure } = await judge.verdict(0, ['sh', '-c', `cd "$0" && ${run} "$@"`, cwd]);
        expect(checks.map(({ ok }) => ok)).to.deep.equal([true, false]);
        expect(failure?.message).to.include('"op":"set"').and.include('unknown op');
      },
    );
});
