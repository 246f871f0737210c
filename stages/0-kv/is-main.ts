import { existsSync, realpathSync } from 'node:fs';

/** Whether Node.js was started with this module. It resolves symlinks in a module's path, but not in `argv`. */
export function isMain({ filename }: ImportMeta): boolean {
  const [, program = ''] = process.argv;
  return existsSync(program) && realpathSync(program) === realpathSync(filename);
}
