import { execFileSync, spawnSync } from 'node:child_process';
import { rmSync, writeFileSync } from 'node:fs';
import { delimiter, join } from 'node:path';
import { makeScratchDirectory } from '../../../shared/scratch.ts';
import { skip } from '../../../shared/skip.ts';

const SETTINGS = [
  'user.name=test',
  'user.email=test@example.com',
  'protocol.file.allow=always',
  'maintenance.auto=false',
];

/** Runs git without the user's settings. Each command runs a minute after the previous one. */
export class Git {
  seconds = 1_700_000_000;

  run(directory: string, ...args: string[]): string {
    this.seconds += 60;
    const date = `${this.seconds} +0000`;
    return execFileSync('git', [...SETTINGS.flatMap(setting => ['-c', setting]), ...args], {
      cwd: directory,
      env: { PATH: process.env.PATH, GIT_AUTHOR_DATE: date, GIT_COMMITTER_DATE: date },
      encoding: 'utf8',
      stdio: 'pipe',
    }).trim();
  }
}

/** While `action` runs, the git of this process fails if one of its arguments is `word`, such as a subcommand. */
export function withFailingGit<Result>(word: string, action: () => Promise<Result>): Promise<Result> {
  const check = `for word; do [ "$word" = '${word}' ] && echo 'fatal: injected failure' >&2 && exit 128; done`;
  return withWrappedGit(check, action);
}

/** While `action` runs, this line of shell precedes each run of git by this process, and sees its arguments. */
export async function withWrappedGit<Result>(line: string, action: () => Promise<Result>): Promise<Result> {
  const { PATH } = process.env;
  const directory = makeScratchDirectory();
  const script = `#!/bin/sh
${line}
PATH=\${PATH#*:} exec git "$@"
`;
  writeFileSync(join(directory, 'git'), script, { mode: 0o755 });
  process.env.PATH = directory + delimiter + PATH;
  try {
    return await action();
  } finally {
    process.env.PATH = PATH;
    rmSync(directory, { recursive: true });
  }
}

export function skipWithoutGit(this: Mocha.Context): void {
  if (spawnSync('git', ['--version']).error !== undefined) skip(this, 'needs git');
}
