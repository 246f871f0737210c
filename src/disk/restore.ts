import { createHash } from 'node:crypto';
import { existsSync, readdirSync, rmSync, statSync } from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import type { SnapshotHeader } from '../ports/storage.ts';
import { initialConfiguration } from '../raft/configuration.ts';
import { serializeStore } from '../state/image.ts';
import type { Store } from '../state/store.ts';
import type { NodeAddress } from '../wire/address.ts';
import { loadBackup } from './backup-file.ts';
import { DataDirectory, deriveClusterId, lockDirectory, RESTORE_STAGING_DIR } from './data-directory.ts';
import { DataDirectoryError } from './disk-errors.ts';
import { AppendFile, chownRecursive, FILE_MODE, REAL_FILE_SYSTEM, syncDirectory } from './file-system.ts';
import { encodeRecord } from './record.ts';
import { segmentPath } from './segmented-log.ts';
import { snapshotPath } from './snapshot-files.ts';
import { SnapshotSource } from './snapshot-format.ts';

/** Characters of one write. */
const WRITE_BLOCK_CHARACTERS = 1_048_576;

interface RestoreOptions {
  /** The path of the backup, or `-` for standard input. It may be compressed with gzip. */
  readonly backup: string;
  readonly data: string;
  readonly id: string;
  /** The members of the new cluster, all of which restore from the same file and list. */
  readonly nodes: readonly NodeAddress[];
}

/** The id of the new cluster, and its state. */
interface RestoreResult {
  readonly cluster: string;
  readonly rev: number;
  readonly keys: number;
  readonly hash: string;
}

/**
 * Creates the data directory of one member of a new cluster from a backup: a snapshot and an empty log. Revisions
 * continue far above those of the backup (see `Store.succeed`). The state and the cluster's id depend only on the
 * backup and the list of nodes. So they are the same at every member, and differ from those of the old cluster, whose
 * nodes are refused.
 */
export async function restore({ backup, data, id, nodes }: RestoreOptions): Promise<RestoreResult> {
  const target = new DataDirectory(REAL_FILE_SYSTEM, resolve(data));
  const staging = new DataDirectory(REAL_FILE_SYSTEM, join(target.path, RESTORE_STAGING_DIR));
  assertNoData(data);
  const loaded = await loadBackup(backup, 'Nothing was written; use another backup.');
  const { state } = loaded;
  state.rebaseForNewCluster();
  const nodeListId = deriveClusterId(nodes);
  // An earlier version of raftline continues with another revision. With the revision in the id, a member that such a
  // version restores does not match the others, and is refused.
  const idInput = `${loaded.hash} ${state.rev} ${nodeListId}`;
  const cluster = createHash('sha256').update(idInput).digest('hex').slice(0, 16);
  const { ancestor, firstMissing } = findExistingAncestor(target.path);
  const owner = statSync(ancestor);
  REAL_FILE_SYSTEM.makeDirectory(target.path);
  const lock = await lockDirectory(target.path, () => {});
  try {
    assertNoData(data); // a node may have started there while the backup was read
    target.changeOwner(owner); // the new file of the lock
    rmSync(staging.path, { recursive: true, force: true, maxRetries: 5 });
    const { index, term } = loaded.head;
    const position = { index, term };
    seedDirectory(
      staging,
      { ...position, configuration: initialConfiguration(nodes), base: position },
      state,
    );
    staging.writeIdentity({ node: id, cluster, list: nodeListId, level: state.level });
    chownRecursive(owner, firstMissing ?? staging.path);
    // The directory itself may be a volume, which cannot be replaced.
    for (const part of RESTORED_PATHS) {
      REAL_FILE_SYSTEM.rename(staging[part], target[part]);
      target.syncDirectory(target.path);
    }
    rmSync(staging.path, { recursive: true, maxRetries: 5 });
  } finally {
    lock.release();
  }
  return { cluster, rev: state.rev, keys: state.size, hash: state.hash };
}

function assertNoData(path: string): void {
  if (!existsSync(path) || readdirSync(path).every(name => IGNORED_NAMES.includes(name))) return;
  throw new DataDirectoryError('unusable', `${path} is not empty: keep it, and name a new directory`, path);
}

/** What a restore moves from its folder. A node refuses a directory that has a vote and no `node.json`: the restore was interrupted. */
const RESTORED_PATHS = ['vote', 'log', 'snapshots', 'node'] as const;

/** What an empty directory may have: the traces of an interrupted restore, and the folder for lost files in each ext4 volume. */
const IGNORED_NAMES = [RESTORE_STAGING_DIR, 'lock', 'lost+found'];

/**
 * Whose directory a new data directory becomes: that of the owner of `place`, which is the directory itself if it exists,
 * or else the nearest one above it. `firstMissing`: the first directory below `place`, if any has to be created.
 */
function findExistingAncestor(data: string): {
  readonly ancestor: string;
  readonly firstMissing: string | undefined;
} {
  let firstMissing: string | undefined;
  let ancestor = data;
  while (!existsSync(ancestor)) {
    firstMissing = ancestor;
    ancestor = dirname(ancestor);
  }
  return { ancestor, firstMissing };
}

/**
 * Makes a data directory begin with a state: writes the state as a snapshot, after which the log is empty. In a directory
 * that has a log already, the new segment comes last. From then on the earlier segments no longer count.
 */
export function seedDirectory(directory: DataDirectory, header: SnapshotHeader, state: Store): void {
  REAL_FILE_SYSTEM.makeDirectory(directory.snapshots);
  const idInput = new SnapshotSource(header, serializeStore(state, true));
  writeFile(snapshotPath(directory.snapshots, header), () =>
    idInput.read(characters => characters >= WRITE_BLOCK_CHARACTERS),
  );
  const vote = [`${encodeRecord({ term: header.term, vote: null })}\n`];
  writeFile(directory.vote, () => vote.pop() ?? '');
  directory.create(segmentPath(directory.log, header.index + 1));
}

/** Writes the texts that `more` returns until one is empty. The file gets its name when all of it is durable. */
function writeFile(path: string, nextChunk: () => string): void {
  const temporary = `${path}.tmp`;
  const fd = REAL_FILE_SYSTEM.open(temporary, 'w', FILE_MODE);
  try {
    const file = new AppendFile(REAL_FILE_SYSTEM, temporary, fd, 0);
    for (let text = nextChunk(); text !== ''; text = nextChunk()) {
      if (file.append(text)) continue;
      throw new DataDirectoryError(
        'unusable',
        `${path}: the disk is full; free some space, and run this again`,
        path,
      );
    }
    REAL_FILE_SYSTEM.fsyncNow(fd);
  } finally {
    REAL_FILE_SYSTEM.close(fd);
  }
  REAL_FILE_SYSTEM.rename(temporary, path);
  syncDirectory(REAL_FILE_SYSTEM, dirname(path));
}
