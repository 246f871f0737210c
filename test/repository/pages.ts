import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';

export const root = join(import.meta.dirname, '../../');

/** `test` is excluded because it holds the frozen documentation of past releases. */
const DIRECTORIES = [
  'client',
  'config',
  'docs',
  'examples',
  'lab',
  'server',
  'sim',
  'src',
  'stages',
  'tools',
];

export function listPages(): string[] {
  const nested = DIRECTORIES.flatMap(directory =>
    readdirSync(join(root, directory), { recursive: true, encoding: 'utf8' }).map(path =>
      join(directory, path),
    ),
  );
  return [...readdirSync(root), ...nested].filter(path => path.endsWith('.md'));
}

export const readPage = (page: string): string => readFileSync(join(root, page), 'utf8');
