import { join } from 'node:path';
import { compileFunction } from 'node:vm';
import { build, type Plugin, stop } from 'esbuild';
import { PACKAGE } from '../../src/wire/version.ts';
import type { MakeCore } from '../core/core-cluster.ts';
import { replacedSources, type Sources } from '../mutants/loader.ts';
import { type Patch, patchedSources } from '../mutants/variants.ts';

export const STAGE_DIRECTORIES: Readonly<Record<number, string>> = {
  6: 'stages/6-election',
  7: 'stages/7-compaction',
  8: 'stages/8-membership',
};

/**
 * Loads a copy of a stage's core in which each `#field` is an ordinary `_field`. The search can then compare
 * whole states, including any field that a student adds, and the chapters need no code for that.
 */
export async function loadOpenCore(stage: number, bug?: Patch): Promise<MakeCore> {
  const { outputFiles } = await build({
    entryPoints: [join(PACKAGE.directory, `${STAGE_DIRECTORIES[stage]}/raft.ts`)],
    bundle: true,
    globalName: 'wiring',
    write: false,
    plugins: [substitute(patchedSources(bug === undefined ? [] : [bug], replacedSources))],
  }).finally(stop);
  const code = outputFiles[0]?.text.replace(/#(?=[a-z_$])/gi, '_');
  const Raft = compileFunction(`${code}\nreturn wiring.Raft;`)();
  return (...args) => new Raft(...args);
}

/** Bundles these texts, such as a learner's chapter or a planted bug, in place of their files. */
function substitute(sources: Sources): Plugin {
  const texts = new Map(Object.entries(sources).map(([file, text]) => [join(PACKAGE.directory, file), text]));
  return {
    name: 'substitute',
    setup: ({ onLoad }) =>
      onLoad({ filter: /\.ts$/ }, ({ path }) => {
        const contents = texts.get(path);
        return contents === undefined ? undefined : { contents, loader: 'ts' };
      }),
  };
}
