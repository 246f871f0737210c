import { createHash } from 'node:crypto';
import { existsSync, readdirSync, rmSync, statSync } from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import { imageOf } from '../state/image.ts';
import type { Store } from '../state/store.ts';
import type { SnapshotHead } from '../ports/storage.ts';
import { initialConfiguration } from '../raft/configuration.ts';
import type { NodeAddress } from '../wire/address.ts';
import { loadBackup } from './backup-file.ts';
import { clusterOf, DataDirectory, lockDirectory, RESTORING } from './data-directory.ts';
import { DataError } from './disk-errors.ts';
import { AppendFile, DISK, FILE_MODE, giveTo, syncDirectory } from './file-system.ts';
import { encodeRecord } from './record.ts';
import { segmentPath } from './segmented-log.ts';
import { snapshotPath } from './snapshot-files.ts';
import { SnapshotSource } from './snapshot-format.ts';

/** Characters of one write. */
const BLOCK = 1_048_576;

interface RestoreOptions {
  /** The path of the backup, or `-` for standard input. It may be compressed with gzip. */
  readonly backup: string;
  readonly data: string;
  readonly id: string;
  /** The members of the new cluster, all of which restore from the same file and list. */
  readonly nodes: readonly NodeAddress[];
}

/** The id of the new cluster, and its state. */
interface Restored {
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
export async function restore({ backup, data, id, nodes }: RestoreOptions): Promise<Restored> {
  const target = new DataDirectory(DISK, resolve(data));
  const draft = new DataDirectory(DISK, join(target.path, RESTORING));
  refuseData(data);
  const loaded = await loadBackup(backup, 'Nothing was written; use another backup.');
  const { state } = loaded;
  state.succeed();
  const list = clusterOf(nodes);
  // An earlier version of raftline continues with another revision. With the revision in the id, a member that such a
  // version restores does not match the others, and is refused.
  const source = `${loaded.hash} ${state.rev} ${list}`;
  const cluster = createHash('sha256').update(source).digest('hex').slice(0, 16);
  const { place, isNew } = placeOf(target.path);
  const owner = statSync(place);
  DISK.makeDirectory(target.path);
  const lock = await lockDirectory(target.path, () => {});
  try {
    refuseData(data); // a node may have started there while the backup was read
    target.giveTo(owner); // the new file of the lock
    rmSync(draft.path, { recursive: true, force: true, maxRetries: 5 });
    const { index, term } = loaded.head;
    const position = { index, term };
    beginWith(draft, { ...position, configuration: initialConfiguration(nodes), base: position }, state);
    draft.writeIdentity({ node: id, cluster, list, level: state.level });
    giveTo(owner, isNew ?? draft.path);
    // The directory itself may be a volume, which cannot be replaced.
    for (const part of PARTS) {
      DISK.rename(draft[part], target[part]);
      target.syncDirectory(target.path);
    }
    rmSync(draft.path, { recursive: true, maxRetries: 5 });
  } finally {
    lock.release();
  }
  return { cluster, rev: state.rev, keys: state.size, hash: state.hash };
}

function refuseData(path: string): void {
  if (!existsSync(path) || readdirSync(path).every(name => NO_DATA.includes(name))) return;
  throw new DataError('unusable', `${path} is not empty: keep it, and name a new directory`, path);
}

/** What a restore moves from its folder. A node refuses a directory that has a vote and no `node.json`: the restore was interrupted. */
const PARTS = ['vote', 'log', 'snapshots', 'node'] as const;

/** What an empty directory may have: the traces of an interrupted restore, and the folder for lost files in each ext4 volume. */
const NO_DATA = [RESTORING, 'lock', 'lost+found'];

/**
 * Whose directory a new data directory becomes: that of the owner of `place`, which is the directory itself if it exists,
 * or else the nearest one above it. `isNew`: the first directory below `place`, if any has to be created.
 */
function placeOf(data: string): { readonly place: string; readonly isNew: string | undefined } {
  let isNew: string | undefined;
  let place = data;
  while (!existsSync(place)) {
    isNew = place;
    place = dirname(place);
  }
  return { place, isNew };
}

/**
 * Makes a data directory begin with a state: writes the state as a snapshot, after which the log is empty. In a directory
 * that has a log already, the new segment comes last. From then on the earlier segments no longer count.
 */
export function beginWith(directory: DataDirectory, head: SnapshotHead, state: Store): void {
  DISK.makeDirectory(directory.snapshots);
  const source = new SnapshotSource(head, imageOf(state, true));
  writeFile(snapshotPath(directory.snapshots, head), () => source.read(characters => characters >= BLOCK));
  const vote = [`${encodeRecord({ term: head.term, vote: null })}\n`];
  writeFile(directory.vote, () => vote.pop() ?? '');
  directory.create(segmentPath(directory.log, head.index + 1));
}

/** Writes the texts that `more` returns until one is empty. The file gets its name when all of it is durable. */
function writeFile(path: string, more: () => string): void {
  const temporary = `${path}.tmp`;
  const fd = DISK.open(temporary, 'w', FILE_MODE);
  try {
    const file = new AppendFile(DISK, temporary, fd, 0);
    for (let text = more(); text !== ''; text = more()) {
      if (file.append(text)) continue;
      throw new DataError('unusable', `${path}: the disk is full; free some space, and run this again`, path);
    }
    DISK.fsyncNow(fd);
  } finally {
    DISK.close(fd);
  }
  DISK.rename(temporary, path);
  syncDirectory(DISK, dirname(path));
}
