import { execFileSync, spawnSync } from 'node:child_process';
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

export function skipWithoutGit(this: Mocha.Context): void {
  if (spawnSync('git', ['--version']).error !== undefined) skip(this, 'needs git');
}
