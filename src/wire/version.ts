import { readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';

/** The package's root directory and version, found by searching upwards from this file for its package.json. */
export const PACKAGE = findPackage();

export const VERSION: string = PACKAGE.version;

function findPackage(): { readonly directory: string; readonly version: string } {
  let directory = dirname(fileURLToPath(import.meta.url));
  for (
    let parent = dirname(directory);
    parent !== directory;
    directory = parent, parent = dirname(directory)
  ) {
    try {
      const { name, version } = JSON.parse(readFileSync(join(directory, 'package.json'), 'utf8'));
      if (name === 'raftline' || name === 'raftline-client') return { directory, version };
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== 'ENOENT') throw error;
    }
  }
  throw new Error('raftline: package.json is missing; install the package again');
}
