import { linkSync, mkdirSync, readdirSync, readFileSync, unlinkSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { LEVEL } from '../src/state/command-levels.ts';

/** The folder of the compiled code. */
export const DIST = fileURLToPath(new URL('..', import.meta.url));

/** A replacement of some text in a compiled file. */
export interface Patch {
  /** Compiled, below dist. */
  readonly file: string;
  /** Occurs once, exactly. */
  readonly find: string;
  readonly replace: string;
}

/** The text with the patch in it; throws unless there is exactly one place for it. */
export function patched(text: string, { file, find, replace }: Patch): string {
  const parts = text.split(find);
  if (parts.length !== 2) throw new Error(`there are ${parts.length - 1} places in ${file}, not 1: ${find}`);
  return parts.join(replace);
}

/** The text of a compiled file with the patch in it. */
export function patchedFile(patch: Patch): string {
  return patched(readFileSync(join(DIST, patch.file), 'utf8'), patch);
}

/** Makes another version of the package, with these folders of its compiled code and the patches; returns where that code is. */
export function makeVariant(root: string, folders: readonly string[], patches: readonly Patch[]): string {
  const tree = join(root, 'dist/');
  for (const folder of folders) {
    for (const entry of readdirSync(join(DIST, folder), { recursive: true, withFileTypes: true })) {
      if (!entry.isFile() || !entry.name.endsWith('.js')) continue;
      const from = join(entry.parentPath, entry.name);
      const to = join(tree, from.slice(DIST.length));
      mkdirSync(dirname(to), { recursive: true });
      linkSync(from, to);
    }
  }
  mkdirSync(join(root, 'proto'));
  for (const file of ['package.json', 'proto/raftline.proto'])
    linkSync(join(DIST, '..', file), join(root, file));
  for (const patch of patches) {
    const file = join(tree, patch.file);
    const text = patched(readFileSync(file, 'utf8'), patch);
    unlinkSync(file); // or the text would be changed where it is linked from, too
    writeFileSync(file, text);
  }
  return tree;
}

/** The changes of the next version: a new operation `put`, which sets a key, and a new level for it. */
export const NEXT_VERSION: readonly Patch[] = [
  {
    file: 'src/wire/ops.js',
    find: 'export const OPS = {',
    replace: `export const OPS = {
    put: {
        kind: 'change',
        stage: 0,
        about: 'put key value: sets a key',
        example: '{"op":"put","key":"/app/db","value":"pg"}',
        level: ${LEVEL + 1},
        addsData: true,
        needsTime: false,
        required: KEY_OPS.set.required,
        optional: { ...KEY_OPS.set.optional, ...ONCE_FIELDS },
    },`,
  },
  {
    file: 'src/state/commands.js',
    find: 'function change(store, command) {',
    replace: `function change(store, command) {
    if (command.op === 'put') return change(store, { ...command, op: 'set' });`,
  },
];
