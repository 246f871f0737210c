/* The `raftline` program of a next version, which has one more operation and feature level. It runs from source. */
import { importCopy } from '../../sim/mutants/loader.ts';
import { NEXT_VERSION_PATCHES, patchedSources } from '../../sim/mutants/variants.ts';

export const NEXT_PROGRAM = import.meta.filename;

if (import.meta.main) await importCopy('bin/raftline.ts', patchedSources(NEXT_VERSION_PATCHES));
