import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { MAX_FEATURE_LEVEL } from '../../server/state/command-levels.ts';
import { PACKAGE } from '../../src/wire/version.ts';
import type { Sources } from './loader.ts';

/** A replacement of some text in a source file. */
export interface Patch {
  /** The path in the project. */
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

/** The texts of the patched files. White space need not match, since the formatter may break a line anywhere. */
export function patchedSources(patches: readonly Patch[], base: Sources = {}): Sources {
  const sources = { ...base };
  for (const patch of patches) {
    const text = sources[patch.file] ?? readFileSync(join(PACKAGE.directory, patch.file), 'utf8');
    const pattern = patch.find.split(/\s+/).map(RegExp.escape).join('\\s+');
    const [find = patch.find] = new RegExp(pattern).exec(text) ?? [];
    sources[patch.file] = applyPatch(text, { ...patch, find });
  }
  return sources;
}

/** Turns this version into a "next" one, with a new operation `put` that needs a new feature level. */
export const NEXT_VERSION_PATCHES: readonly Patch[] = [
  {
    file: 'src/wire/ops.ts',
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
    file: 'server/state/commands.ts',
    find: 'function applyWrite(',
    replace: `function applyWrite(store, command) {
      return applyKnownWrite(store, command.op === 'put' ? { ...command, op: 'set' } : command);
    }
    function applyKnownWrite(`,
  },
];
