import type { DataDirectory, Founding } from '../disk/data-directory.ts';
import { diskFull, isNoSpace, isOutOfDescriptors } from '../disk/disk-errors.ts';
import type { OpenedJournal } from '../disk/journal-open.ts';
import type { LevelHold } from '../state/command-levels.ts';
import { type Failure, failure } from '../wire/errors.ts';

/** Maps a temporary lack of disk space or file descriptors to a failure; undefined for other errors. */
export function resourceShortageOf(error: unknown, id: string): Failure | undefined {
  if (isNoSpace(error)) return diskFull(`the disk of ${id}`);
  if (!isOutOfDescriptors(error)) return undefined;
  return failure('BUSY', `${id} has no file descriptor left; it continues when some are free`);
}

/**
 * The state that a member keeps in `node.json` rather than in the log, either because compaction could drop it or
 * because earlier versions would not understand such a log entry.
 */
export class NodeMetadata {
  readonly #id: string;
  readonly #directory: DataDirectory;
  readonly #directoryIds: Map<string, string>;
  #isRemoved: boolean;
  #isSoleFounder: boolean;
  #absent: readonly string[];
  #featureLevel: number;
  #hold: LevelHold | undefined;

  constructor(id: string, journal: OpenedJournal) {
    const { directory, peers, recovered, level, hold, isSoleFounder, absent } = journal;
    this.#id = id;
    this.#directory = directory;
    this.#directoryIds = new Map(Object.entries(peers));
    this.#isRemoved = recovered.wasMember === true;
    this.#isSoleFounder = isSoleFounder;
    this.#absent = absent;
    this.#featureLevel = level;
    this.#hold = hold;
  }

  /** The data-directory ids of other nodes, from their first handshakes. */
  get directoryIds(): ReadonlyMap<string, string> {
    return this.#directoryIds;
  }

  /** Whether this node bootstrapped its cluster from a `--nodes` that lists only itself. */
  get isSoleFounder(): boolean {
    return this.#isSoleFounder;
  }

  /** Whether a node is a founder that was unreachable during `init --force`, and has not connected since. */
  isAbsent(id: string): boolean {
    return this.#absent.includes(id) && !this.#directoryIds.has(id);
  }

  /** The cluster's feature level. */
  get level(): number {
    return this.#featureLevel;
  }

  /** The latest feature-level hold. */
  get hold(): LevelHold | undefined {
    return this.#hold;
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

  /** `nodeListId` is the id that a cluster bootstrapped from this node's `--nodes` would have. */
  joinCluster(cluster: string, nodeListId: string | undefined, founding: Founding = {}): void {
    const { peers = {}, absent = [], soleFounder = false } = founding;
    this.#directory.joinCluster(cluster, { ...founding, list: nodeListId });
    this.#isSoleFounder ||= soleFounder;
    if (absent.length > 0) this.#absent = absent;
    for (const [id, directoryId] of Object.entries(peers)) this.#directoryIds.set(id, directoryId);
  }

  /** Throws if the disk is full, since an id that is not durable must not be used. */
  saveDirectoryId(node: string, directoryId: string): void {
    this.#directory.savePeerInstance(node, directoryId);
    this.#directoryIds.set(node, directoryId);
  }

  /** Records that this node was removed, since the log may not retain that fact. */
  saveRemoval(): void {
    this.#isRemoved ||= this.tryWrite(() => this.#directory.setRemoved());
  }

  /**
   * Records a new feature level, so that earlier versions refuse to start on this directory. The write is synchronous,
   * and happens once per level. Every update replaces the whole file, so an asynchronous write could undo another
   * update, such as this node's removal.
   */
  saveFeatureLevel(level: number): void {
    if (level > this.#featureLevel && this.tryWrite(() => this.#directory.setLevel(level)))
      this.#featureLevel = level;
  }

  /** Throws if the disk is full. */
  saveHold(hold: LevelHold): void {
    if (hold.level <= (this.#hold?.level ?? 0)) return;
    this.#directory.setHold(hold);
    this.#hold = hold;
  }
}
