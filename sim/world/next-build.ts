import { createRequire } from 'node:module';
import { addCopy } from '../mutants/loader.ts';
import { NEXT_VERSION_PATCHES, patchedSources } from '../mutants/variants.ts';
import type { Build } from './builds.ts';

const ENTRY = 'sim/world/next-build-entry.ts';

let cachedNextBuild: Build | undefined;

/** Loads the next version: a copy of the code with one more operation. It has any bug that is planted in this thread. */
export function nextBuild(): Build {
  if (cachedNextBuild !== undefined) return cachedNextBuild;
  const edit = (file: string, text: string) => {
    const patches = NEXT_VERSION_PATCHES.filter(patch => patch.file === file);
    return patchedSources(patches, { [file]: text })[file] ?? text;
  };
  addCopy({ edit, entry: ENTRY });
  cachedNextBuild = createRequire(import.meta.url)(`../../${ENTRY}`).NEXT_BUILD as Build;
  return cachedNextBuild;
}
