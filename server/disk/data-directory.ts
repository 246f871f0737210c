import { spawn } from 'node:child_process';
import { createHash } from 'node:crypto';
import { once } from 'node:events';
import { type BigIntStats, closeSync, constants, existsSync, openSync, statSync } from 'node:fs';
// biome-ignore lint/style/noRestrictedImports: an abstract socket serves as the lock of a real directory
import { createServer, type Server } from 'node:net';
import { dirname, join } from 'node:path';
import { isNonNegativeInteger } from '../../src/raft/log.ts';
import { outvotedMessage } from '../../src/raft/safety-errors.ts';
import type { NodeAddress } from '../../src/wire/address.ts';
import { isObject, parseJson } from '../../src/wire/json.ts';
import { type LevelHold, MAX_FEATURE_LEVEL, parseLevelHold } from '../state/command-levels.ts';
import { DataDirectoryError, errorCodeOf, throwCorruption } from './disk-errors.ts';
import {
  chownRecursive,
  FILE_MODE,
  type FileSystem,
  ifExists,
  type Owner,
  retryBlocking,
  syncDirectory,
  withFile,
  writeFileAtomically,
} from './file-system.ts';
import { encodeRecord, RecordReader } from './record.ts';

/** The content of `node.json`: the node and the cluster that a data directory belongs to. */
export interface DirectoryIdentity {
  readonly node: string;
  /** The cluster's id; null until the node is part of a cluster. */
  readonly cluster: string | null;
  /**
   * The cluster id derived from this node's `--nodes`. Set only if the cluster was not bootstrapped from that list,
   * because it was restored or the node joined later.
   */
  readonly list?: string;
  /** The id of the cluster that this node belonged to before `recover` made it a single-node cluster. */
  readonly left?: string;
  /** Set until `recover` has finished, with the file name of the first corrupt log segment, if there is one. */
  readonly recovering?: { readonly corruptSegment?: string };
  /** The data-directory id. It is unique, so other nodes notice when a node has lost its directory. */
  readonly instance?: string;
  /** The data-directory ids of other nodes, from their first handshakes. */
  readonly peers?: Readonly<Record<string, string>>;
  /** The node was removed from its cluster. Stored here because that log entry may have been compacted. */
  readonly removed?: boolean;
  /** The index at which this node's state diverged from the majority's. The node must not run on this data. */
  readonly outvoted?: number;
  /**
   * Set if the node has lost an earlier data directory, whose id its cluster still expects. The node may not vote until
   * it is added again.
   */
  readonly lost?: boolean;
  /** The node bootstrapped its cluster from a `--nodes` that lists only itself, without consulting any peer. */
  readonly soleFounder?: boolean;
  /** A peer from another cluster that also lists this node as a member. While set, this node must not serve. */
  readonly fencedBy?: NodeAddress;
  /** The founding members that were down when `init --force` created the cluster. */
  readonly absent?: readonly string[];
  /**
   * The cluster's feature level (see `command-levels.ts`). It is stored as `format`, so that any raftline version
   * without support for this level rejects the directory, even a version that predates feature levels.
   */
  readonly level?: number;
  /** Set while an operator holds the feature level with `hold-level`. */
  readonly hold?: LevelHold;
}

/** What a founding member records about the bootstrap of its cluster. */
export type Founding = Pick<DirectoryIdentity, 'peers' | 'absent' | 'soleFounder'>;

/** The subdirectory of a data directory in which a restore stages `node.json`. Removed when the restore completes. */
export const RESTORE_STAGING_DIR = 'restoring';

/**
 * The paths in a data directory, and the identity in its `node.json`.
 *
 *     node.json      the node and the cluster that the directory belongs to
 *     vote.ndjson    the current term and vote
 *     log/           the segments of the log
 *     snapshots/     the newest two snapshots
 *     lock           held while a node runs on the directory
 */
export class DataDirectory {
  readonly path: string;
  readonly node: string;
  readonly vote: string;
  readonly log: string;
  readonly snapshots: string;
  readonly #files: FileSystem;
  #identity: DirectoryIdentity | undefined;

  constructor(files: FileSystem, path: string) {
    this.#files = files;
    this.path = path;
    this.node = join(path, 'node.json');
    this.vote = join(path, 'vote.ndjson');
    this.log = join(path, 'log');
    this.snapshots = join(path, 'snapshots');
  }

  /** Reads `node.json`; undefined when there is none. Throws when it is corrupt or a later version wrote it. */
  readIdentity(): DirectoryIdentity | undefined {
    const parse = (fd: number) => this.#parseIdentity(new RecordReader(this.#files, fd, 0, 4_096));
    return ifExists(() => withFile(this.#files, this.node, 'r', parse));
  }

  /** A torn record in `node.json` is corruption, since the file is always replaced by an atomic rename. */
  #parseIdentity(reader: RecordReader): DirectoryIdentity {
    if (!reader.next() || !reader.isValid) throwCorruption(this.node, 0, 'it is not one valid record');
    const content = (parseJson(reader.json) ?? {}) as Record<string, unknown>;
    const end = reader.end;
    const { format, node, cluster, list, left, instance, peers, removed, outvoted, lost, hold } = content;
    if (typeof format === 'number' && format > MAX_FEATURE_LEVEL) {
      const message = `${this.node} has format ${format}, but this version reads format ${MAX_FEATURE_LEVEL}: use the version of raftline that wrote ${this.path}, or a later one. Nothing was changed.`;
      throw new DataDirectoryError('future', message, this.node, 0);
    }
    const hasFormatAndNode = isNonNegativeInteger(format) && format > 0 && typeof node === 'string';
    const isValidList = list === undefined || typeof list === 'string';
    if (!hasFormatAndNode || !isValidList || (cluster !== null && typeof cluster !== 'string')) {
      throwCorruption(this.node, 0, 'it does not name a format, a node and a cluster');
    }
    if (reader.next() || reader.trailingBytes.length > 0)
      throwCorruption(this.node, end, 'there is more than one record');
    const levelHold = parseLevelHold(hold);
    const { soleFounder, fencedBy, absent, recovering } = content;
    return {
      node,
      cluster,
      ...(list !== undefined && { list }),
      ...(typeof left === 'string' && { left }),
      ...(isStringRecord(recovering) && { recovering }),
      ...(typeof instance === 'string' && { instance }),
      ...(isStringRecord(peers) && { peers }),
      ...(removed === true && { removed }),
      ...(isNonNegativeInteger(outvoted) && { outvoted }),
      ...(lost === true && { lost }),
      ...(soleFounder === true && { soleFounder }),
      ...(isStringRecord(fencedBy) && {
        fencedBy: { id: String(fencedBy.id), address: String(fencedBy.address) },
      }),
      ...(Array.isArray(absent) && { absent: absent.map(String) }),
      ...(format > 1 && { level: format }),
      ...(levelHold && { hold: levelHold }),
    };
  }

  /** Throws when the directory belongs to another node, or to another cluster than `cluster`. */
  checkIdentity(stored: DirectoryIdentity, node: string, cluster: string | null): void {
    this.assertNotOutvoted(stored);
    if (stored.node !== node) {
      const message = `${this.path} belongs to node ${stored.node}, not to ${node}: give ${node} a directory of its own, or start it as ${stored.node}.`;
      throw new DataDirectoryError('foreign', message, this.node);
    }
    // After `recover`, the node may still be started with the flags of its old cluster.
    const isSameCluster = [stored.cluster, stored.list, stored.left].includes(cluster ?? undefined);
    if (cluster !== null && stored.cluster !== null && !isSameCluster) {
      // The operator may only have changed --nodes, so the hint must not suggest deleting the data.
      const hint = `start ${node} without --nodes, or with the same list as before; to add or move members, use add-learner`;
      const message = `${this.path} belongs to cluster ${stored.cluster}, which was not created with these nodes (they would be cluster ${cluster}): ${hint}. If ${node} should belong to another cluster, keep this directory and give it another one.`;
      throw new DataDirectoryError('foreign', message, this.node);
    }
  }

  assertNotOutvoted({ node, outvoted: index }: DirectoryIdentity): void {
    if (index === undefined) return;
    const message = `${this.path} cannot be used: ${node} ${outvotedMessage(index)}`;
    throw new DataDirectoryError('foreign', message, this.node);
  }

  /** Atomically replaces `node.json`. A directory without this file counts as new. */
  writeIdentity(identity: DirectoryIdentity): void {
    const { level: format = 1, ...fields } = identity;
    writeFileAtomically(this.#files, this.node, [`${encodeRecord({ format, ...fields })}\n`]);
    this.#identity = identity;
  }

  /** The durable content of `node.json`, which must exist. It is cached, so the caller must hold the lock. */
  get identity(): DirectoryIdentity {
    this.#identity ??= this.readIdentity();
    if (this.#identity === undefined) throw new Error(`${this.node} is missing`);
    return this.#identity;
  }

  updateIdentity(changes: Partial<DirectoryIdentity>): void {
    this.writeIdentity({ ...this.identity, ...changes });
  }

  /**
   * Records the cluster that the node has joined, and clears `lost`. Repeated calls merge in new `peers`, the
   * data-directory ids of the other nodes. For `list`, see `DirectoryIdentity`.
   */
  joinCluster(cluster: string, options: Founding & { readonly list?: string | undefined } = {}): void {
    const { peers = {}, list = cluster, absent = [], soleFounder } = options;
    const { lost, ...stored } = this.identity;
    this.checkIdentity(stored, stored.node, cluster);
    const isNew = Object.keys(peers).some(id => stored.peers?.[id] !== peers[id]) || absent.length > 0;
    if (stored.cluster === cluster && lost === undefined && !isNew) return;
    this.writeIdentity({
      ...stored,
      cluster,
      ...(list !== cluster && { list }),
      peers: { ...stored.peers, ...peers },
      ...(absent.length > 0 && { absent }),
      ...(soleFounder === true && { soleFounder }),
    });
  }

  /** Changes the owner of the node's files, but not of other files in the directory. */
  changeOwner(owner: Owner): void {
    for (const path of [this.node, this.vote, lockFile(this.path), this.log, this.snapshots])
      if (existsSync(path)) chownRecursive(owner, path);
  }

  /** Makes the names of the files in a directory durable. */
  syncDirectory(path: string): void {
    syncDirectory(this.#files, path);
  }

  /** Creates the files of a new node, except `node.json`. */
  create(firstSegment: string): void {
    this.#files.makeDirectory(this.log);
    this.#files.makeDirectory(this.snapshots);
    for (const path of [this.vote, firstSegment])
      withFile(this.#files, path, 'a', fd => this.#files.fsyncNow(fd));
    this.syncDirectory(this.log);
    // Sync these directory entries before writing `node.json`, whose presence implies that the other files exist.
    this.syncDirectory(this.path);
    this.syncDirectory(dirname(this.path));
  }
}

function isStringRecord(value: unknown): value is Readonly<Record<string, string>> {
  return isObject(value) && Object.values(value).every(id => typeof id === 'string');
}

/** Derives a cluster id from the founding nodes. Every node gets the same id, regardless of the list's order. */
export function deriveClusterId(nodes: readonly NodeAddress[]): string {
  const text = nodes
    .map(({ id, address }) => `${id}=${address}`)
    .sort()
    .join(',');
  return createHash('sha256').update(text).digest('hex').slice(0, 16);
}

/** A lock on a data directory, held until it is released or the process exits. */
export interface DirectoryLock {
  readonly release: () => void;
}

/**
 * The flags that make `open` lock the file, or fail if another process has locked it. Node has no constant for them:
 * `UV_FS_O_EXLOCK` from libuv on Windows, and `O_EXLOCK | O_NONBLOCK` on macOS and the BSDs.
 */
const EXCLUSIVE_LOCK_FLAGS = process.platform === 'win32' ? 0x10000000 : 0x20 | 0x4;
/** The error codes of `open` when another process holds the lock. */
const LOCK_CONFLICT_CODES = ['EBUSY', 'EAGAIN', 'EWOULDBLOCK'];

/** The exit status of the program `flock` when another process has the lock. */
const FLOCK_CONFLICT_STATUS = 1;

/**
 * Locks a directory, or throws when another process has locked it.
 *
 * Only a kernel lock is released even on `kill -9`. A PID file would outlive the process, and a PID means nothing in
 * another container. Node cannot call `flock`, but on Windows, macOS and the BSDs `open` can lock the file. On Linux
 * two locks are needed:
 *
 * - A socket in the abstract namespace, which has one owner and no file. It is named after the directory's device and
 *   inode, so symbolic links and bind mounts make no difference. Only processes of one network namespace see it.
 * - A `flock` on a file in the directory, which containers that share a volume see too.
 */
export async function lockDirectory(
  directory: string,
  warn: (message: string) => void,
): Promise<DirectoryLock> {
  if (process.platform !== 'linux') return lockWithOpenFlags(directory);
  const lockSocket = await lockWithAbstractSocket(directory);
  try {
    const fd = await lockWithFlock(directory, warn);
    return {
      release: () => {
        closeSync(fd);
        lockSocket.close();
      },
    };
  } catch (error) {
    lockSocket.close();
    throw error;
  }
}

function lockWithAbstractSocket(directory: string): Promise<Server> {
  const { dev, ino }: BigIntStats = statSync(directory, { bigint: true });
  return new Promise((resolve, reject) => {
    const server = createServer(socket => socket.destroy());
    server.once('error', error =>
      reject(errorCodeOf(error) === 'EADDRINUSE' ? inUseError(directory) : error),
    );
    server.listen({ path: `\0raftline/${dev}/${ino}` }, () => resolve(server.unref()));
  });
}

/**
 * Runs flock(1) on a descriptor of this process. The lock belongs to the shared open file description, so it outlives
 * the child, and is released when this process closes the file or exits.
 */
async function lockWithFlock(directory: string, warn: (message: string) => void): Promise<number> {
  const fd = openSync(lockFile(directory), 'a+', FILE_MODE);
  const failure = await flock(fd);
  if (failure === FLOCK_CONFLICT_STATUS) {
    closeSync(fd);
    throw inUseError(directory);
  }
  if (failure !== undefined) {
    const risk = 'a second node in another container could use it at the same time';
    warn(`${directory} is not locked for other containers: ${failure}; ${risk}`);
  }
  return fd;
}

/** Resolves with undefined once the file is locked, or with the reason why it could not be locked. */
async function flock(fd: number): Promise<string | typeof FLOCK_CONFLICT_STATUS | undefined> {
  try {
    const child = spawn('flock', ['-n', '3'], { stdio: ['ignore', 'ignore', 'ignore', fd] });
    const [status, signal] = (await once(child, 'exit')) as [number | null, string | null];
    if (status === 0) return undefined;
    return status === FLOCK_CONFLICT_STATUS ? status : `the program flock failed with ${status ?? signal}`;
  } catch (error) {
    if (errorCodeOf(error) === 'ENOENT') return 'this system lacks the program flock (install util-linux)';
    return (error as Error).message;
  }
}

function lockWithOpenFlags(directory: string): DirectoryLock {
  const flags = constants.O_RDWR | constants.O_CREAT | EXCLUSIVE_LOCK_FLAGS;
  try {
    // On Windows, a virus scanner may hold the file briefly, so retry. A persistent conflict means a running node.
    const fd = retryBlocking(() => openSync(lockFile(directory), flags, FILE_MODE), ['EBUSY'], 1_000);
    return { release: () => closeSync(fd) };
  } catch (error) {
    if (LOCK_CONFLICT_CODES.includes(errorCodeOf(error) ?? '')) throw inUseError(directory);
    throw error;
  }
}

function lockFile(directory: string): string {
  return join(directory, 'lock');
}

function inUseError(directory: string): DataDirectoryError {
  const hint = 'stop that process first, or give this node a directory of its own';
  return new DataDirectoryError('in use', `${directory} is in use by another process: ${hint}.`, directory);
}
