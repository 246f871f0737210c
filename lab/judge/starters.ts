import { cpSync, existsSync, readdirSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { UsageError } from '../../cli/program/command-spec.ts';
import { PACKAGE } from '../../src/wire/version.ts';

export interface Starter {
  /** The command that builds it, if it needs one. */
  readonly build?: string;
  readonly run: string;
}

/** The programs in examples/starters. */
export const STARTERS: Readonly<Record<string, Starter>> = {
  typescript: { build: 'npm install && npx tsc', run: 'node server.js' },
  python: { run: 'python3 server.py' },
  go: { build: 'go build -o server .', run: './server' },
  rust: { build: 'cargo build', run: 'target/debug/server' },
};

/** Copies a starter into a directory that is new or empty. */
export function copyStarter(language: string, directory: string): Starter {
  const starter = Object.hasOwn(STARTERS, language) ? STARTERS[language] : undefined;
  if (starter === undefined)
    throw new UsageError(
      `judge: unknown starter ${JSON.stringify(language)}: choose ${Object.keys(STARTERS).join(', ')}`,
    );
  if (existsSync(directory) && (!statSync(directory).isDirectory() || readdirSync(directory).length > 0))
    throw new UsageError(`judge: ${directory} exists and is not an empty directory: choose a new name`);
  cpSync(join(PACKAGE.directory, 'examples', 'starters', language), directory, { recursive: true });
  return starter;
}
