/*
 * Decides whether a checkout has seen the version of a file that was applied.
 *
 * A commit does not say what was applied: the tree may be dirty, a submodule old, or the branch squashed. So a version
 * is the git blob of the file, and a checkout has seen it if its history has that blob.
 *
 * A revert needs more, since it returns to a blob that old checkouts have too. If `good, bad, good` was applied, the
 * history `good, bad` has not seen it. So a version also lists the blobs that it has reverted.
 */
import { isObject } from '../../../src/wire/json.ts';

/** SHA-1 or SHA-256. */
const OBJECT_ID = /^[\da-f]{40,64}$/;
/** A file that is switched back and forth gains a reverted blob each time, so these ids are abbreviated. */
const REVERTED_ID_CHARS = 8;

/** A file as it was applied. */
export interface FileVersion {
  /** From the root of the file's own repository. */
  readonly path: string;
  readonly blob: string;
  /** The blob that was applied before this one. */
  readonly before?: string | undefined;
  /** Each blob that had replaced `blob` earlier in the history. Undefined if the run lacked that history. */
  readonly reverted?: readonly string[] | undefined;
  /** A commit of the file's own repository that has this version. */
  readonly commit?: string | undefined;
  /** Set in place of `commit` for an uncommitted edit. See `TrackedFile`. */
  readonly editId?: string | undefined;
}

/** A file of this run that git does not know. */
export interface UntrackedFile {
  readonly blob: string;
}

export interface TrackedFile extends UntrackedFile {
  readonly path: string;
  /** The blob in `HEAD`. */
  readonly committedBlob: string;
  /** Set if the file differs from `HEAD`. Further edits in the same working tree have the same id. */
  readonly editId: string | undefined;
  readonly history: GitHistory;
}

/** The history of `HEAD` in one repository. */
export interface GitHistory {
  readonly head: { readonly id: string };
  readonly isShallow: boolean;
  contains(commit: string): boolean;
  /** Oldest first. */
  changesOf(path: string): readonly FileChange[];
}

/** A commit in which a file differs from all its parents. */
export interface FileChange {
  readonly blob: string;
  readonly parentBlobs: readonly string[];
  /** The committer date, in Unix milliseconds. */
  readonly date: number;
}

/** `appliedDate` is the date of the recorded commit. In a shallow clone, false may also mean that it cannot tell. */
export function hasSeen(file: TrackedFile, applied: FileVersion, appliedDate: number): boolean {
  if (file.blob === applied.blob || file.committedBlob === applied.blob) return true;
  if (applied.editId !== undefined && applied.editId === file.editId) return true;
  if (applied.commit !== undefined && file.history.contains(applied.commit)) return true;
  return [file.path, applied.path].some(path => {
    const changes = file.history.changesOf(path);
    return reaches(changes, applied.blob, applied.reverted ?? guessReverted(changes, applied, appliedDate));
  });
}

/** Whether the changes lead to `blob`, and return to it after each reverted change that is among them. */
function reaches(changes: readonly FileChange[], blob: string, reverted: readonly string[]): boolean {
  const remaining = [...reverted];
  let hasReached = false;
  for (const change of changes) {
    const index = remaining.indexOf(abbreviate(change.blob));
    if (change.blob === blob) hasReached = true;
    else if (hasReached && index >= 0) {
      // If the same change is made again after its revert, it is a new one.
      remaining.splice(index, 1);
      hasReached = false;
    }
  }
  return hasReached;
}

/** A run without a history is taken to have reverted what it replaced in the store, and what is older than its commit. */
function guessReverted(changes: readonly FileChange[], applied: FileVersion, appliedDate: number): string[] {
  return changes
    .filter(({ blob, date }) => blob === applied.before || date < appliedDate)
    .map(({ blob }) => abbreviate(blob));
}

/** The version to record for a file that takes the place of `applied`. */
export function versionOf(file: TrackedFile, applied: FileVersion | undefined): FileVersion {
  const { path, blob, editId, history } = file;
  return {
    path,
    blob,
    before: applied?.blob === blob ? applied.before : applied?.blob,
    reverted: history.isShallow ? undefined : revertedBy(file),
    ...(editId === undefined ? { commit: history.head.id } : { editId }),
  };
}

function revertedBy({ path, blob, history }: TrackedFile): string[] {
  const replacements = history.changesOf(path).filter(({ parentBlobs }) => parentBlobs.includes(blob));
  return replacements.map(change => abbreviate(change.blob));
}

/** For a file that has not seen `applied`, but equals the store: `applied` was reverted there, and in no commit. */
export function versionAfterRollback(file: TrackedFile, applied: FileVersion): FileVersion {
  const version = versionOf(file, applied);
  const reverted = version.reverted && [...version.reverted, abbreviate(applied.blob)];
  return { ...version, reverted, commit: undefined };
}

export function wasCommittedSince({ path, editId, history }: TrackedFile, date: number): boolean {
  return editId === undefined && history.changesOf(path).some(change => change.date >= date);
}

function abbreviate(blob: string): string {
  return blob.slice(0, REVERTED_ID_CHARS);
}

/** A version comes from the store, and its path and commit become arguments of git. */
export function isFileVersion(json: unknown): json is FileVersion {
  const { path, blob, commit, reverted = [] } = (isObject(json) ? json : {}) as Record<string, unknown>;
  const isPath = typeof path === 'string' && /^[^\0]+$/.test(path);
  return (
    isPath && isObjectId(blob) && (commit === undefined || isObjectId(commit)) && Array.isArray(reverted)
  );
}

export function isObjectId(json: unknown): json is string {
  return typeof json === 'string' && OBJECT_ID.test(json);
}
