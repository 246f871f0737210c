/* The `raftline` program with a node that never notices a stall. */
import { importCopy } from '../../../sim/mutants/loader.ts';
import { patchedSources } from '../../../sim/mutants/variants.ts';

const NO_STALL_DETECTION = {
  file: 'server/replica/cluster/health.ts',
  find: 'Math.max(NODE_STALLED_AFTER_MS, ',
  replace: 'Math.max(Infinity, ',
};

await importCopy('bin/raftline.ts', patchedSources([NO_STALL_DETECTION]));
