import {
  closeSync,
  constants,
  fstatSync,
  mkdirSync,
  openSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { basename, dirname, join, resolve } from 'node:path';
import { describeSystemError, isSystemError } from '../../src/files/system-errors.ts';
import { decodeTextFile } from '../../src/files/text-file.ts';
import type { Timer } from '../../src/ports/clock.ts';
import { escapeInvisible, excerpt } from '../../src/wire/text.ts';
import type { ClientContext } from '../context/context.ts';
import { localError } from '../errors.ts';
import type { Entry } from '../results.ts';
import { isUnleased } from './view-feed.ts';
import { idOfTarget, type WatchTarget } from './watch.ts';

const FORMAT = 'raftline cache 1';
/** Changed entries are written at most this often. */
const MIN_WRITE_INTERVAL_MS = 1_000;
/** Unchanged entries are written again after this long, to record that they were still current. */
const REFRESH_INTERVAL_MS = 60_000;
/** After each failed write, the pause before the next grows by `MIN_WRITE_INTERVAL_MS`, up to this. */
const MAX_RETRY_DELAY_MS = 5_000;
/** The maximum number of attempts to write the file if other processes write it too. */
const MAX_WRITE_ATTEMPTS = 5;
const TEMPORARY_SUFFIX = /^\.[0-9a-f]{16}\.tmp$/;

export interface SavedSection {
  readonly target: WatchTarget;
  readonly entries: readonly Entry[];
}

/** What the reader of a view saves with its entries. */
export interface ReaderNotes {
  /** The keys whose values it could not use. The entries are then saved only if the file has nothing better. */
  readonly invalidKeys?: readonly string[];
  /** The schemas that gave the values their types. They cannot be fetched during an outage either. */
  readonly schemas?: readonly { readonly prefix: string; readonly schema: string }[] | undefined;
  /** The patterns of the sensitive keys, which decide the mode of a new file and the type of a password. */
  readonly sensitive?:
    | readonly { readonly prefix: string; readonly sensitive: readonly string[] }[]
    | undefined;
  /** The last list of each service, for `render --keep-last`. */
  readonly services?: readonly { readonly name: string; readonly instances: readonly object[] }[];
}

/** The entries of a view, as `cluster` had them at `rev`. `confirmedAt` is in milliseconds since the epoch. */
export interface SavedView {
  readonly cluster: string;
  readonly rev: number;
  readonly confirmedAt: number;
  readonly sections: readonly SavedSection[];
  readonly notes?: ReaderNotes | undefined;
}

/** Identifies the client that wrote the file. Offline, it cannot know its cluster id, so addresses are compared. */
interface Owner {
  readonly addresses: readonly string[];
  readonly user: string;
  readonly namespace: string;
}

interface Content {
  readonly owner: Owner;
  readonly view: SavedView;
}

/** The state of the file. A `foreign` one is neither read nor replaced. `problem` follows its name in a warning. */
type FileState =
  | { readonly is: 'valid'; readonly content: Content }
  | { readonly is: 'missing' | 'invalid' | 'foreign'; readonly problem: string };

/**
 * The file from which a view starts during an outage: one JSON document with a checksum. Problems with it only cause
 * warnings. It is written synchronously, so that a process may exit as soon as its view is ready.
 */
export class CacheFile {
  /** Names the file in messages. */
  readonly name: string;
  readonly #context: ClientContext;
  readonly #path: string;
  readonly #owner: Owner;
  readonly #onWarning: (message: string) => void;
  readonly #invalidKeysIn: (view: SavedView) => readonly string[];
  /** The last warning, or all of them since writes have started to fail. */
  readonly #recentWarnings = new Set<string>();
  /** How many writes have failed in a row. */
  #failures = 0;
  #pending: SavedView | undefined;
  #lastWrite: { readonly at: number; readonly sections: SavedView['sections'] } | undefined;
  #timer: Timer | undefined;
  #isClosed = false;

  /** `invalidKeysIn` judges a file without that note, which 0.6.0 or another kind of reader has written. */
  constructor(
    context: ClientContext,
    path: string,
    onWarning: (message: string) => void,
    invalidKeysIn = (_view: SavedView): readonly string[] => [],
  ) {
    if (typeof path !== 'string' || path === '') {
      const message = 'the path of the cache file must be a string that is not empty';
      throw localError('BAD_REQUEST', message, { op: 'watch' }, { field: 'cacheFile' });
    }
    const { addresses, user } = context.identity;
    this.name = `the cache file ${escapeInvisible(path)}`;
    this.#context = context;
    this.#path = resolve(path);
    this.#owner = { addresses, user, namespace: context.absoluteKey('') };
    this.#onWarning = onWarning;
    this.#invalidKeysIn = invalidKeysIn;
  }

  /** Warns and returns undefined if the file cannot be used. */
  load(): SavedView | undefined {
    const state = this.#inspect();
    if (state.is === 'valid') return state.content.view;
    this.#warn(state.is === 'missing' ? 'does not exist yet' : `is ignored, because it ${state.problem}`);
    return undefined;
  }

  warnOfOtherTargets(): void {
    this.#warn('is ignored, because it was written for other keys or prefixes');
  }

  /** Writes the view now or a little later. Pass the same `sections` again if only `rev` and the time are new. */
  save(view: SavedView): void {
    const { clock } = this.#context;
    // This view may be refused, so it must not displace a better one that is still waiting.
    if (this.#pending !== undefined && findLoss(this.#pending, view, this.#invalidKeysIn) !== undefined) {
      if (this.#failures === 0) this.#flush();
      if (this.#pending !== undefined) return;
    }
    const elapsedMs = clock.now() - (this.#lastWrite?.at ?? Number.NEGATIVE_INFINITY);
    const isRefresh = view.sections === this.#lastWrite?.sections;
    this.#pending = view;
    if (this.#isClosed || elapsedMs >= (isRefresh ? REFRESH_INTERVAL_MS : MIN_WRITE_INTERVAL_MS))
      this.#flush();
    else if (!isRefresh) this.#timer ??= clock.after(MIN_WRITE_INTERVAL_MS - elapsedMs, () => this.#flush());
  }

  close(): void {
    this.#isClosed = true;
    this.#flush();
  }

  /** Writes what is pending. If that fails, it stays pending and is tried again, unless the file is closed. */
  #flush(): void {
    this.#timer?.stop();
    this.#timer = undefined;
    const view = this.#pending;
    if (view === undefined) return;
    const problem = this.#write(view);
    this.#lastWrite = { at: this.#context.clock.now(), sections: view.sections };
    if (problem === undefined || this.#isClosed) this.#pending = undefined;
    if (problem !== undefined) this.#retryLater(problem);
    else if (this.#failures > 0) {
      this.#failures = 0;
      this.#warn('can be updated again');
    }
  }

  #retryLater(problem: string): void {
    this.#failures += 1;
    this.#warn(problem);
    if (this.#isClosed) return;
    const delayMs = Math.min(MIN_WRITE_INTERVAL_MS * this.#failures, MAX_RETRY_DELAY_MS);
    this.#timer = this.#context.clock.after(delayMs, () => this.#flush());
    this.#timer.unref?.();
  }

  /** Returns the problem if the file cannot be replaced at present. */
  #write(view: SavedView): string | undefined {
    try {
      for (let attempt = 0; attempt < MAX_WRITE_ATTEMPTS; attempt += 1) {
        const state = this.#inspect();
        if (state.is === 'foreign') return `is ignored, because it ${state.problem}`;
        if (!this.#mayReplace(state, view) || this.#tryWrite({ owner: this.#owner, view })) break;
      }
      return undefined;
    } catch (error) {
      return `is not updated: ${describeError(error, this.#path)}`;
    }
  }

  #mayReplace(state: FileState, view: SavedView): boolean {
    if (state.is !== 'valid') {
      if (state.is !== 'missing') this.#warn(`is ignored, because it ${state.problem}`);
      return state.is !== 'foreign';
    }
    const saved = state.content.view;
    const targets = view.sections.map(({ target }) => target);
    const hasSameTargets = hasTargets(saved, targets);
    // Warn only before the first write: later, the file may just hold this view's earlier targets.
    if (!hasSameTargets && this.#lastWrite === undefined) this.warnOfOtherTargets();
    const isSameCluster = saved.cluster === view.cluster;
    if (isSameCluster && saved.rev > view.rev) return false;
    const loss = findLoss(saved, view, this.#invalidKeysIn);
    if (loss !== undefined) {
      this.#warn(`keeps revision ${saved.rev}, because ${loss}`);
      return false;
    }
    if (isSameCluster && saved.rev < view.rev) return true;
    const hasClockGoneBack = saved.confirmedAt > this.#context.clock.date();
    if (!hasSameTargets || hasClockGoneBack) return true;
    // The revisions of two clusters are unrelated, so the time decides. Processes that get the same revision at about
    // the same time need only one write.
    return view.confirmedAt - saved.confirmedAt > (isSameCluster ? MIN_WRITE_INTERVAL_MS : 0);
  }

  /**
   * Replaces the file without a lock, which a paused or killed process could keep. Returns false if another writer
   * interfered.
   *
   * A writer creates its temporary file, removes all others, reads the file again, and renames. Of two concurrent
   * writers, at least one finds the other's temporary file, unless that has been renamed. So either the other's rename
   * fails, or the second read sees its result, and the file never moves backwards.
   */
  #tryWrite(content: Content): boolean {
    const [directory, name] = [dirname(this.#path), basename(this.#path)];
    const temporary = `${name}.${process.getBuiltinModule('node:crypto').randomBytes(8).toString('hex')}.tmp`;
    const text = `${JSON.stringify({ format: FORMAT, sha256: checksumOf(content), content })}\n`;
    mkdirSync(directory, { recursive: true, mode: 0o700 });
    try {
      writeFileSync(join(directory, temporary), text, { flag: 'wx', mode: 0o600, flush: true });
      const names = readdirSync(directory);
      // Another writer has removed our temporary file. Give up, so that we do not remove theirs too.
      if (!names.includes(temporary)) return false;
      for (const other of names)
        if (other !== temporary && other.startsWith(name) && TEMPORARY_SUFFIX.test(other.slice(name.length)))
          removeIfPermitted(join(directory, other));
      if (!this.#mayReplace(this.#inspect(), content.view)) return true;
      renameSync(join(directory, temporary), this.#path);
      return true;
    } catch (error) {
      if (isSystemError(error) && error.code === 'ENOENT') return false;
      throw error;
    } finally {
      removeIfPermitted(join(directory, temporary));
    }
  }

  #inspect(): FileState {
    let fd: number | undefined;
    try {
      // Without O_NONBLOCK, opening a named pipe would wait for a writer.
      fd = openSync(this.#path, constants.O_RDONLY | constants.O_NOFOLLOW | constants.O_NONBLOCK);
      const stats = fstatSync(fd);
      if (!stats.isFile()) return { is: 'foreign', problem: 'is not a regular file' };
      // Windows has no user ids or modes.
      const uid = process.geteuid?.();
      if (uid !== undefined && stats.uid !== uid)
        return { is: 'foreign', problem: 'belongs to another user' };
      // The group may write it, since Kubernetes sets that permission on the files of a volume.
      if (uid !== undefined && (stats.mode & constants.S_IWOTH) !== 0)
        return { is: 'invalid', problem: 'can be written by any user' };
      return parseCacheFile(readFileSync(fd), this.#owner);
    } catch (error) {
      const code = isSystemError(error) ? error.code : undefined;
      if (code === 'ENOENT') return { is: 'missing', problem: 'does not exist' };
      if (code === 'ELOOP') return { is: 'foreign', problem: 'is a symbolic link; name the file itself' };
      return { is: 'foreign', problem: `cannot be read: ${describeError(error, this.#path)}` };
    } finally {
      if (fd !== undefined) closeSync(fd);
    }
  }

  /** Retries find the same problem again, so repetitions are suppressed. */
  #warn(text: string): void {
    if (!this.#recentWarnings.has(text)) this.#onWarning(`${this.name} ${text}`);
    if (this.#failures === 0) this.#recentWarnings.clear();
    this.#recentWarnings.add(text);
  }
}

/** Why a view must not replace the saved one, although it is newer; undefined if it may. */
function findLoss(
  saved: SavedView,
  view: SavedView,
  invalidKeysIn: (view: SavedView) => readonly string[],
): string | undefined {
  const invalidKeys = view.notes?.invalidKeys ?? [];
  const alreadyInvalid = new Set(
    invalidKeys.length === 0 ? [] : (saved.notes?.invalidKeys ?? invalidKeysIn(saved)),
  );
  const invalidKey = invalidKeys.find(key => !alreadyInvalid.has(key));
  // This is asked at each change, and reading the entries of a view copies them.
  if (saved.cluster === view.cluster && invalidKey === undefined) return undefined;
  const savedIds = new Set(saved.sections.map(({ target }) => idOfTarget(target)));
  // The saved view is of no use to a reader of other keys. But without any keys, a template reads fewer than usual.
  const targets = view.sections.map(({ target }) => target);
  const isSameReader = isEmpty(view)
    ? targets.some(target => savedIds.has(idOfTarget(target)))
    : hasTargets(saved, targets);
  if (!isSameReader) return undefined;
  // Within one cluster, someone has removed the keys, and an outage must not bring them back.
  if (saved.cluster !== view.cluster && isEmpty(view) && !isEmpty(saved))
    return 'the cluster has been replaced, and the new one has none of its keys; restore them, or delete the file';
  return invalidKey === undefined ? undefined : `${excerpt(invalidKey)} is invalid`;
}

/** As for a `ViewHold`, keys with a lease do not count. */
function isEmpty({ sections }: SavedView): boolean {
  return sections.every(({ entries }) => !entries.some(isUnleased));
}

/** Whether a saved view has exactly these keys and prefixes, in any order. */
export function hasTargets({ sections }: SavedView, targets: readonly WatchTarget[]): boolean {
  const savedIds = new Set(sections.map(({ target }) => idOfTarget(target)));
  return savedIds.size === targets.length && targets.every(target => savedIds.has(idOfTarget(target)));
}

/** The checksum covers the parsed content, so a file may be reformatted, but not edited. */
function parseCacheFile(bytes: Uint8Array, expected: Owner): FileState {
  const invalid = (problem: string): FileState => ({ is: 'invalid', problem });
  try {
    const { format, sha256, content } = JSON.parse(decodeTextFile(bytes, ''));
    if (format !== FORMAT) return invalid('is not a cache file of this version of raftline');
    if (sha256 !== checksumOf(content)) return invalid('is damaged, or has been edited');
    const { owner } = content as Content;
    // One common address is enough, since nodes are replaced one at a time.
    if (!owner.addresses.some(address => expected.addresses.includes(address)))
      return invalid(`was written for the cluster at ${owner.addresses.join(',')}`);
    if (owner.user !== expected.user) return invalid('was written for another login');
    if (owner.namespace !== expected.namespace) return invalid('was written for another namespace');
    return { is: 'valid', content };
  } catch {
    return invalid('is damaged');
  }
}

/** `node:crypto` is loaded lazily, to keep the start of the CLI fast. */
function checksumOf(content: unknown): string {
  const { createHash } = process.getBuiltinModule('node:crypto');
  return createHash('sha256').update(JSON.stringify(content)).digest('hex');
}

/** Ignores errors: in a shared directory, the temporary file may be another user's, who cannot replace our file. */
function removeIfPermitted(path: string): void {
  try {
    rmSync(path, { force: true });
  } catch {}
}

/** Names the cache file, not the temporary file, whose name differs each time. */
function describeError(error: unknown, path: string): string {
  return isSystemError(error) ? describeSystemError(Object.assign(error, { path }), path) : String(error);
}
