import { cpSync, linkSync, mkdirSync, readdirSync, readFileSync, unlinkSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { MAX_FEATURE_LEVEL } from '../../server/state/command-levels.ts';

export const DIST_DIR = fileURLToPath(new URL('../..', import.meta.url));

/** A replacement of some text in a compiled file. */
export interface Patch {
  /** A compiled file, relative to dist. */
  readonly file: string;
  /** Must occur exactly once. */
  readonly find: string;
  readonly replace: string;
}

/** Throws unless the patch matches exactly once. */
export function applyPatch(text: string, { file, find, replace }: Patch): string {
  const parts = text.split(find);
  if (parts.length !== 2) throw new Error(`expected 1 match in ${file}, found ${parts.length - 1}: ${find}`);
  return parts.join(replace);
}

/**
 * Applies a patch that is spelt as in the source. The compiler changes white space and quotes, writes `undefined` as
 * `void 0`, and puts a single parameter in parentheses. It also drops needless parentheses, which a patch must avoid.
 */
function patchCompiled(code: string, patch: Patch): string {
  const pattern = patch.find
    .replace(/[\\^$.*+?()[\]{}|]/g, '\\$&')
    .replace(/(\w+) =>/g, '\\s*\\($1\\) =>')
    .replaceAll("'", '"')
    .replaceAll('undefined', 'void 0')
    .replace(/\s+/g, '\\s+');
  const [find = patch.find] = new RegExp(pattern).exec(code) ?? [];
  return applyPatch(code, { ...patch, find });
}

export function patchedFile(patch: Patch): string {
  return patchCompiled(readFileSync(join(DIST_DIR, patch.file), 'utf8'), patch);
}

/** The compiled code without the tools and the tests. */
export const PRODUCT_DIRECTORIES: readonly string[] = [
  'src',
  'stages',
  'config',
  'server',
  'sim',
  'client',
  'cli',
  'lab',
  'bin',
];

/** Creates a patched copy of the compiled product, and of any other directories, and returns its dist directory. */
export function makeVariant(
  root: string,
  patches: readonly Patch[],
  otherDirectories: readonly string[] = [],
): string {
  const tree = join(root, 'dist/');
  for (const directory of new Set([...PRODUCT_DIRECTORIES, ...otherDirectories])) {
    for (const entry of readdirSync(join(DIST_DIR, directory), { recursive: true, withFileTypes: true })) {
      if (!entry.isFile() || !entry.name.endsWith('.js')) continue;
      const from = join(entry.parentPath, entry.name);
      const to = join(tree, from.slice(DIST_DIR.length));
      mkdirSync(dirname(to), { recursive: true });
      linkSync(from, to);
    }
  }
  mkdirSync(join(root, 'proto'));
  for (const file of ['package.json', 'proto/raftline.proto'])
    linkSync(join(DIST_DIR, '..', file), join(root, file));
  cpSync(join(DIST_DIR, '../proto/etcd'), join(root, 'proto/etcd'), { recursive: true });
  for (const patch of patches) {
    const file = join(tree, patch.file);
    const text = patchCompiled(readFileSync(file, 'utf8'), patch);
    unlinkSync(file); // the file is a hard link to the original
    writeFileSync(file, text);
  }
  return tree;
}

/** The compiled modules that export the members of a `Build` (world/builds.ts). The web page bundles them too. */
export const BUILD_MODULES: readonly string[] = [
  'server/disk/journal-open.js',
  'server/node/raft-node.js',
  'server/state/image.js',
  'server/state/store.js',
  'src/wire/ops.js',
  'stages/8-membership/raft.js',
];

/** Turns this version into a "next" one, with a new operation `put` that needs a new feature level. */
export const NEXT_VERSION_PATCHES: readonly Patch[] = [
  {
    file: 'src/wire/ops.js',
    find: 'export const OPS = {',
    replace: `export const OPS = {
    put: {
        kind: 'change',
        stage: 0,
        about: 'put key value: sets a key',
        example: '{"op":"put","key":"/app/db","value":"pg"}',
        level: ${MAX_FEATURE_LEVEL + 1},
        retains: 'data',
        needsTime: false,
        required: SINGLE_OPS.set.required,
        optional: { ...SINGLE_OPS.set.optional, ...SESSION_FIELDS },
    },`,
  },
  {
    file: 'server/state/commands.js',
    find: 'function applyWrite(store, command) {',
    replace: `function applyWrite(store, command) {
    if (command.op === 'put') return applyWrite(store, { ...command, op: 'set' });`,
  },
];
