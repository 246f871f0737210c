import { createHash } from 'node:crypto';
import { existsSync, readdirSync, rmSync, statSync } from 'node:fs';
import { basename, dirname, join, resolve } from 'node:path';
import { initialConfiguration } from '../../src/raft/configuration.ts';
import type { NodeAddress } from '../../src/wire/address.ts';
import type { SnapshotHeader } from '../ports/storage.ts';
import { serializeStore } from '../state/image.ts';
import { rebaseForNewCluster } from '../state/new-cluster.ts';
import type { Store } from '../state/store.ts';
import { loadBackup } from './backup-file.ts';
import { DataDirectory, deriveClusterId, lockDirectory, RESTORE_STAGING_DIR } from './data-directory.ts';
import { DataDirectoryError } from './disk-errors.ts';
import { chownRecursive, REAL_FILE_SYSTEM, writeFileAtomically } from './file-system.ts';
import { encodeRecord } from './record.ts';
import { segmentPath } from './segmented-log.ts';
import { snapshotPath } from './snapshot-files.ts';
import { SnapshotSource } from './snapshot-format.ts';

const WRITE_BLOCK_BYTES = 262_144;

interface RestoreOptions {
  /** The path of the backup, or `-` for standard input. It may be compressed with gzip. */
  readonly backup: string;
  readonly data: string;
  readonly id: string;
  /** The members of the new cluster, all of which restore from the same file and list. */
  readonly nodes: readonly NodeAddress[];
  /** A revision of the cluster that is replaced (see `rebaseForNewCluster`). */
  readonly aboveRev?: number | undefined;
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
 * continue far above those of the backup (see `rebaseForNewCluster`). The state and the cluster id depend only on
 * the backup, the node list and `aboveRev`, so all members compute the same values. The id differs from the old
 * cluster's, so nodes of the old cluster are rejected.
 */
export async function restore({ backup, data, id, nodes, aboveRev }: RestoreOptions): Promise<RestoreResult> {
  const target = new DataDirectory(REAL_FILE_SYSTEM, resolve(data));
  const staging = new DataDirectory(REAL_FILE_SYSTEM, join(target.path, RESTORE_STAGING_DIR));
  assertNoData(data, target, staging);
  const loaded = await loadBackup(backup, 'Nothing was written; use another backup.');
  const { state } = loaded;
  rebaseForNewCluster(state, loaded.head.configuration.origin, aboveRev);
  const nodeListId = deriveClusterId(nodes);
  // Members that have restored different states must reject each other, so they must get different cluster ids. The id
  // therefore covers the revision, which depends on `aboveRev`. The word `unstarted` sets it apart from the id that a
  // version before 0.15.0 computes, whose restored state differs.
  const idInput = `${loaded.hash} ${state.rev} unstarted ${nodeListId}`;
  const cluster = createHash('sha256').update(idInput).digest('hex').slice(0, 16);
  const { ancestor, firstMissing } = findExistingAncestor(target.path);
  const owner = statSync(ancestor);
  REAL_FILE_SYSTEM.makeDirectory(target.path);
  const lock = await lockDirectory(target.path, () => {});
  try {
    assertNoData(data, target, staging); // a node may have started there while the backup was read
    target.changeOwner(owner); // covers the lock file that was just created
    removeInterruptedRestore(target, staging);
    const { index, term } = loaded.head;
    const position = { index, term };
    const header = { ...position, configuration: initialConfiguration(nodes), base: position };
    // Only `node.json` is staged and renamed into place. The log and the snapshots may be on other disks, which a
    // rename cannot cross, so they are written in place. While the staged file exists, no node starts on the directory,
    // and a repeated restore knows that it may remove the other files.
    REAL_FILE_SYSTEM.makeDirectory(staging.path);
    staging.writeIdentity({ node: id, cluster, list: nodeListId, level: state.level });
    seedDirectory(target, header, state);
    target.changeOwner(owner);
    // `changeOwner` does not follow a `log` or `snapshots` that is a symbolic link, so change the files in them too.
    for (const path of [firstMissing ?? staging.path, ...filesOf(target)]) chownRecursive(owner, path);
    REAL_FILE_SYSTEM.rename(staging.node, target.node);
    target.syncDirectory(target.path);
    rmSync(staging.path, { recursive: true, maxRetries: 5 });
  } finally {
    lock.release();
  }
  return { cluster, rev: state.rev, keys: state.size, hash: state.hash };
}

function assertNoData(path: string, target: DataDirectory, staging: DataDirectory): void {
  if (!existsSync(path)) return;
  const isRepeated = hasUnusedRestore(target, staging);
  // A subdirectory may be a link to a disk with other files, which the cleanup must not remove.
  const isLeftOver = (file: string) => isRepeated && RESTORED_FILE.test(basename(file));
  const allowedPaths = [
    ...(isRepeated ? [target.node, target.vote, `${target.vote}.tmp`] : []),
    ...subdirectoriesOf(target).filter(subdirectory => contentOf(subdirectory).every(isLeftOver)),
  ];
  const allowedNames = [...IGNORED_NAMES, ...allowedPaths.map(allowed => basename(allowed))];
  if (readdirSync(path).every(name => allowedNames.includes(name))) return;
  throw new DataDirectoryError('unusable', `${path} is not empty: keep it, and choose a new directory`, path);
}

/**
 * Whether the files in `target` come from an interrupted restore, and no node has run on them. A node does not start
 * without `node.json`, and adds its `instance` to that file at its first start.
 */
function hasUnusedRestore(target: DataDirectory, staging: DataDirectory): boolean {
  if (!existsSync(target.node)) return existsSync(staging.node);
  return existsSync(staging.path) && target.readIdentity()?.instance === undefined;
}

/** Removes the staged `node.json` last, so that an interrupted cleanup can be repeated. */
function removeInterruptedRestore(target: DataDirectory, staging: DataDirectory): void {
  if (existsSync(target.node)) {
    REAL_FILE_SYSTEM.rename(target.node, staging.node);
    target.syncDirectory(staging.path);
    target.syncDirectory(target.path);
  }
  const options = { recursive: true, force: true, maxRetries: 5 };
  for (const path of [target.vote, ...filesOf(target)]) rmSync(path, options);
  for (const path of [...subdirectoriesOf(target), target.path]) target.syncDirectory(path);
  rmSync(staging.path, options);
}

/**
 * The paths of `log` and `snapshots`, if they exist. They may be mount points or links, so a restore never removes
 * them.
 */
function subdirectoriesOf({ log, snapshots }: DataDirectory): string[] {
  return [log, snapshots].filter(path => statSync(path, { throwIfNoEntry: false })?.isDirectory());
}

/** The segments and snapshots. */
function filesOf(directory: DataDirectory): string[] {
  return subdirectoriesOf(directory).flatMap(contentOf);
}

function contentOf(subdirectory: string): string[] {
  return readdirSync(subdirectory)
    .filter(name => name !== LOST_AND_FOUND)
    .map(name => join(subdirectory, name));
}

/**
 * Matches the file name of a log segment or a snapshot, including the temporary name that it has while it is written.
 */
const RESTORED_FILE = /^\d+(?:-\d+)?\.ndjson(?:\.tmp)?$/;

/** ext4 has this directory in the root of each file system. */
const LOST_AND_FOUND = 'lost+found';

/** What a data directory may contain and still count as empty. The first two are traces of an interrupted restore. */
const IGNORED_NAMES = [RESTORE_STAGING_DIR, 'lock', LOST_AND_FOUND];

/**
 * The nearest existing directory at or above `data`, whose owner the new data directory inherits, and the topmost
 * directory that has to be created, if any.
 */
function findExistingAncestor(data: string): { ancestor: string; firstMissing: string | undefined } {
  let firstMissing: string | undefined;
  let ancestor = data;
  while (!existsSync(ancestor)) {
    firstMissing = ancestor;
    ancestor = dirname(ancestor);
  }
  return { ancestor, firstMissing };
}

/**
 * Seeds a data directory with a state, as a snapshot followed by an empty log. If the directory already has a log,
 * the new segment comes last and supersedes it.
 */
export function seedDirectory(directory: DataDirectory, header: SnapshotHeader, state: Store): void {
  REAL_FILE_SYSTEM.makeDirectory(directory.snapshots);
  const source = new SnapshotSource(header, serializeStore(state, true));
  writeFileAtomically(REAL_FILE_SYSTEM, snapshotPath(directory.snapshots, header), blocksOf(source));
  writeFileAtomically(REAL_FILE_SYSTEM, directory.vote, [
    `${encodeRecord({ term: header.term, vote: null })}\n`,
  ]);
  directory.create(segmentPath(directory.log, header.index + 1));
}

function* blocksOf(source: SnapshotSource): Generator<Buffer> {
  while (source.hash === undefined) yield source.readBytes(bytes => bytes >= WRITE_BLOCK_BYTES);
}
