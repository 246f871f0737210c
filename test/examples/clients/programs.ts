import { spawnSync } from 'node:child_process';
import { copyFileSync, mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import { RUNS_FULL_TESTS } from '../../shared/long.ts';
import { isInstalled } from '../../shared/netcats.ts';
import { skip } from '../../shared/skip.ts';

const CLIENTS = join(import.meta.dirname, '../../../examples/clients/');
export const PROGRAMS = join(import.meta.dirname, '../../../test/examples/clients/');

export const LANGUAGES = ['Python', 'Go'] as const;
export type Language = (typeof LANGUAGES)[number];

export const PROGRAM_ENV = {
  ...process.env,
  CLIENTS,
  PYTHONDONTWRITEBYTECODE: '1',
  GORACE: 'halt_on_error=1 atexit_sleep_ms=0',
};

/** Lets a test shorten the minute for which a watch outlasts a rejected password. */
const GO_IMPATIENCE = `package raftline

import ("os"; "time")

func init() {
	if os.Getenv("IMPATIENT") != "" {
		passwordGrace = 100 * time.Millisecond
	}
}
`;

/** Returns the command that runs a program of this directory. Skips the suite if the language is not installed. */
export function buildProgram(
  context: Mocha.Context,
  language: Language,
  name: string,
  directory: string,
): string[] {
  if (language === 'Python') {
    // `python3` may be a slow script that chooses a version.
    const python = spawnSync('python3', ['-c', 'import sys; print(sys.executable)'], { encoding: 'utf8' });
    if (python.status !== 0) skip(context, 'needs python3');
    return [python.stdout.trim(), join(PROGRAMS, `${name}.py`)];
  }
  const cgo = spawnSync('go', ['env', 'CGO_ENABLED'], { encoding: 'utf8' });
  if (cgo.status !== 0) skip(context, 'needs go');
  // The race detector needs its own build of the standard library, which costs more than all tests of the client.
  const race = RUNS_FULL_TESTS ? ['-race'] : [];
  if (RUNS_FULL_TESTS && cgo.stdout.trim() !== '1') skip(context, 'needs gcc, for the race detector');
  // A module with a copy of the client, as a user would have it.
  mkdirSync(join(directory, 'raftline'), { recursive: true });
  copyFileSync(join(CLIENTS, 'raftline.go'), join(directory, 'raftline/raftline.go'));
  writeFileSync(join(directory, 'raftline/impatience.go'), GO_IMPATIENCE);
  copyFileSync(join(PROGRAMS, `${name}.go`), join(directory, 'main.go'));
  writeFileSync(join(directory, 'go.mod'), 'module drive\n\ngo 1.27\n');
  const env = { ...process.env, GOPROXY: 'off', GOTOOLCHAIN: 'local', GOFLAGS: '' };
  // One build at a time. With an empty cache, each test file would otherwise compile the standard library.
  const lock = isInstalled('flock') ? ['flock', PROGRAMS] : [];
  const [command = '', ...args] = [...lock, 'go', 'build', ...race, '-ldflags=-w', '-o', name, '.'];
  const build = spawnSync(command, args, { cwd: directory, env, encoding: 'utf8' });
  expect(build, build.stderr).to.include({ status: 0 });
  return [join(directory, name)];
}
