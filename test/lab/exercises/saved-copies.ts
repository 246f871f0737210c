import { readFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { PROJECT_ROOT } from '../../../lab/exercises/exercise.ts';

/** A source file as a release had it, and so as a student's solved exercise of that release has it. */
export function savedCopyOf(file: string, release: string): string {
  const name = `${basename(file, '.ts')}-${release}.txt`;
  return readFileSync(join(PROJECT_ROOT, 'test/lab/exercises/saved', name), 'utf8');
}
