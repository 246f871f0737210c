/** In a clone, people edit the source while a lab runs. An installed package has neither sources nor build scripts. */
import { execFile } from 'node:child_process';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { PACKAGE } from '../../src/wire/version.ts';

const REBUILD_SCRIPT = join(PACKAGE.directory, 'tools', 'build', 'rebuild.mjs');

export function isClone(): boolean {
  return existsSync(REBUILD_SCRIPT);
}

/** Brings a target of the build up to date, and resolves with its log. Rejects with the compiler's errors. */
export async function rebuild(target: 'program' | 'page'): Promise<string> {
  try {
    const { stderr } = await promisify(execFile)(process.execPath, [REBUILD_SCRIPT, target]);
    return stderr.trim();
  } catch (error) {
    const { stderr, message } = error as Error & { stderr?: string };
    throw new Error(`${stderr?.trim() || message}\nno node was started or stopped`);
  }
}
