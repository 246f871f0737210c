import { openLocked } from '../../server/disk/journal-open.ts';
import { RaftNode } from '../../server/node/raft-node.ts';
import { ImageReader, serializeStore } from '../../server/state/image.ts';
import { Store } from '../../server/state/store.ts';
import { isMutating, OPS } from '../../src/wire/ops.ts';
import { Raft } from '../../stages/8-membership/raft.ts';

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
