import { rmSync } from 'node:fs';
import { createRequire } from 'node:module';
import { join } from 'node:path';
import { threadId } from 'node:worker_threads';
import { openLocked } from '../../server/disk/journal-open.ts';
import { RaftNode } from '../../server/node/raft-node.ts';
import { ImageReader, serializeStore } from '../../server/state/image.ts';
import { Store } from '../../server/state/store.ts';
import { isMutating, OPS } from '../../src/wire/ops.ts';
import { Raft } from '../../stages/8-membership/raft.ts';
import { BUILD_MODULES, DIST_DIR, makeVariant, NEXT_VERSION_PATCHES } from '../mutants/variants.ts';

/** One version of the production code, as a simulated node runs it. */
export interface Build {
  readonly openLocked: typeof openLocked;
  readonly RaftNode: typeof RaftNode;
  readonly Raft: typeof Raft;
  readonly OPS: typeof OPS;
  readonly isMutating: typeof isMutating;
  readonly Store: typeof Store;
  readonly serializeStore: typeof serializeStore;
  readonly ImageReader: typeof ImageReader;
}

export const CURRENT_BUILD: Build = {
  openLocked,
  RaftNode,
  Raft,
  OPS,
  isMutating,
  Store,
  serializeStore,
  ImageReader,
};

let cachedNextBuild: Build | undefined;

/** Loads the next version: a copy of the compiled code with one more operation. */
export function nextBuild(): Build {
  cachedNextBuild ??= loadNextBuild(join(DIST_DIR, 'next', `${process.pid}-${threadId}`));
  return cachedNextBuild;
}

function loadNextBuild(root: string): Build {
  try {
    const tree = makeVariant(root, NEXT_VERSION_PATCHES);
    const requireFromTree = createRequire(join(tree, 'src'));
    return Object.assign({}, ...BUILD_MODULES.map(path => requireFromTree(`./${path}`)));
  } finally {
    rmSync(root, { recursive: true, force: true });
  }
}
