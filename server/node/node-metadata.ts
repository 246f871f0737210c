import { isOutOfDescriptors } from '../../src/files/system-errors.ts';
import { type Failure, failure } from '../../src/wire/errors.ts';
import type { DataDirectory, DirectoryIdentity } from '../disk/data-directory.ts';
import { diskFull, isNoSpace } from '../disk/disk-errors.ts';
import type { LevelHold } from '../state/command-levels.ts';

/** Maps a temporary lack of disk space or file descriptors to a failure; undefined for other errors. */
export function resourceShortageOf(error: unknown, id: string): Failure | undefined {
  if (isNoSpace(error)) return diskFull(`the disk of ${id}`);
  if (!isOutOfDescriptors(error)) return undefined;
  return failure('BUSY', `${id} has run out of file descriptors; it continues when some are released`);
}

/**
 * The state that a member keeps in `node.json` rather than in the log, either because compaction could drop it or
 * because earlier versions would not understand such a log entry.
 */
export class NodeMetadata {
  readonly #id: string;
  readonly #directory: DataDirectory;

  constructor(id: string, directory: DataDirectory) {
    this.#id = id;
    this.#directory = directory;
  }

  /** The data-directory ids of other nodes, from their first handshakes. */
  get directoryIds(): ReadonlyMap<string, string> {
    return new Map(Object.entries(this.#directory.identity.peers ?? {}));
  }

  /** Whether a node is a founder that was unreachable during `init --force`, and has not connected since. */
  isAbsent(id: string): boolean {
    return this.#directory.identity.absent?.includes(id) === true && !this.directoryIds.has(id);
  }

  /** Calls `write`. Returns false if disk space or file descriptors ran out, in which case the caller must retry. */
  tryWrite(write: () => void): boolean {
    try {
      write();
      return true;
    } catch (error) {
      if (resourceShortageOf(error, this.#id) === undefined) throw error;
      return false;
    }
  }

  /** Like `tryWrite`, for a change of some fields. */
  tryUpdate(changes: Partial<DirectoryIdentity>): boolean {
    return this.tryWrite(() => this.#directory.updateIdentity(changes));
  }

  /** Throws if the disk is full, since an id that is not durable must not be used. */
  saveDirectoryId(node: string, directoryId: string): void {
    this.#directory.updateIdentity({ peers: { ...this.#directory.identity.peers, [node]: directoryId } });
  }

  /** Records that this node was removed, since the log may not retain that fact. */
  saveRemoval(): void {
    if (this.#directory.identity.removed !== true) this.tryUpdate({ removed: true });
  }

  /**
   * Records a new feature level, so that earlier versions refuse to start on this directory, and releases any hold at an
   * earlier level. The write is synchronous, and happens once per level. Every update replaces the whole file, so an
   * asynchronous write could undo another update, such as this node's removal.
   */
  saveFeatureLevel(level: number): void {
    if (level <= (this.#directory.identity.level ?? 1)) return;
    const { hold, ...stored } = this.#directory.identity;
    this.tryWrite(() =>
      this.#directory.writeIdentity({ ...stored, level, ...(hold && hold.level >= level && { hold }) }),
    );
  }

  /** Throws if the disk is full. */
  saveHold(hold: LevelHold): void {
    if (hold.level > (this.#directory.identity.hold?.level ?? 0)) this.#directory.updateIdentity({ hold });
  }
}
