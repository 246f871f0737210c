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
import {
  type Commit,
  type FileChange,
  type HistoryAnswer,
  isTracked,
  type OwnVersion,
  type RunFile,
  type TrackedFile,
} from './run-source.ts';

/** SHA-1 or SHA-256. */
const OBJECT_ID = /^[\da-f]{40,64}$/;
/** A file that is switched back and forth gains a reverted blob each time, so these ids are abbreviated. */
const REVERTED_ID_CHARS = 8;

/** A file as it was applied. */
export interface FileVersion extends OwnVersion {
  /** From the root of the file's own repository. */
  readonly path: string;
  /** The blob that was applied before this one. */
  readonly before?: string | undefined;
  /** Each blob that had replaced `blob` earlier in the history. Undefined if the run lacked that history. */
  readonly reverted?: readonly string[] | undefined;
}

export type Knowledge = HistoryAnswer | typeof OUTSIDE_GIT;

export const SEEN = { is: 'seen' } as const;
export const UNSEEN = { is: 'unseen' } as const;
/** The files have left git, so they have no history to search. */
export const OUTSIDE_GIT = { is: 'unknown', cause: 'outside-git' } as const;

export interface ClassifiedFile {
  readonly current: RunFile | undefined;
  readonly applied: FileVersion | undefined;
  readonly knowledge: Knowledge;
  /** There are no two versions to compare: the file is generated, renamed or removed, or the record has no blob. */
  readonly isJudgedByCommit: boolean;
}

/** `commit` is the recorded one, and `ofCommit` says whether the run has seen that. */
export function classify(
  current: RunFile | undefined,
  applied: FileVersion | undefined,
  commit: Commit | undefined,
  ofCommit: Knowledge,
): ClassifiedFile {
  const ofFile = compareVersions(current, applied, Date.parse(commit?.time ?? ''));
  return { current, applied, knowledge: ofFile ?? ofCommit, isJudgedByCommit: ofFile === undefined };
}

/** Whether the history has the applied version itself, and not only its commit. */
export function hasSeenVersion({ knowledge, isJudgedByCommit }: ClassifiedFile): boolean {
  return knowledge.is === 'seen' && !isJudgedByCommit;
}

/** Undefined if there are no two versions to compare. */
function compareVersions(
  file: RunFile | undefined,
  applied: FileVersion | undefined,
  appliedDate: number,
): Knowledge | undefined {
  if (!isTracked(file)) return file?.failure && (file.blob === applied?.blob ? SEEN : file.failure);
  if (applied === undefined) return undefined;
  const knowledge = searchHistory(file, applied, appliedDate);
  // The old path may be in another repository. But no repository has an edit that was never committed.
  const mayBeElsewhere = file.path !== applied.path && applied.editId === undefined;
  return knowledge.is === 'unseen' && mayBeElsewhere ? undefined : knowledge;
}

function searchHistory(file: TrackedFile, applied: FileVersion, appliedDate: number): Knowledge {
  if (file.blob === applied.blob || file.committedBlob === applied.blob) return SEEN;
  let knowledge = applied.commit === undefined ? UNSEEN : file.history.lookUp(applied.commit);
  if (knowledge.is === 'seen') return SEEN;
  for (const path of [file.path, applied.path]) {
    const { changes, gap } = file.history.logOf(path);
    if (reaches(changes, applied.blob, applied.reverted ?? guessReverted(changes, applied, appliedDate)))
      return SEEN;
    knowledge = gap ?? knowledge;
  }
  const own = file.history.lookUpOwn(file, applied);
  return own.is === 'seen' || knowledge.is === 'unseen' ? own : knowledge;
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
export function versionOf({ current, applied }: ClassifiedFile): FileVersion | undefined {
  if (current === undefined) return undefined;
  const { blob } = current;
  if (!isTracked(current)) {
    // No history will ever have the blob of a generated file.
    const path = current.path ?? applied?.path;
    if (current.isGenerated || path === undefined) return undefined;
    return blob === applied?.blob ? applied : { path, blob, before: applied?.blob };
  }
  const { path, editId, history } = current;
  return {
    path,
    blob,
    before: applied?.blob === blob ? applied.before : applied?.blob,
    reverted: revertedBy(current),
    ...(editId === undefined ? { commit: history.head.id } : { editId, reflogId: history.reflogId() }),
  };
}

/** Undefined without the whole history. */
function revertedBy({ path, blob, history }: TrackedFile): string[] | undefined {
  const { changes, gap } = history.logOf(path);
  if (gap !== undefined) return undefined;
  return changes
    .filter(({ parentBlobs }) => parentBlobs.includes(blob))
    .map(change => abbreviate(change.blob));
}

/** For a file that has not seen `applied`, but equals the store: `applied` was reverted there, and in no commit. */
export function versionAfterRollback(file: ClassifiedFile): FileVersion | undefined {
  const version = versionOf(file);
  if (version === undefined || file.applied === undefined) return version;
  const reverted = version.reverted && [...version.reverted, abbreviate(file.applied.blob)];
  return { ...version, reverted, commit: undefined };
}

/** Whether the file was changed and reverted since `applied`. The job of the reverted commit may still be to come. */
export function hasNewRevert(file: ClassifiedFile): boolean {
  const { current, applied } = file;
  if (!isTracked(current) || applied === undefined || !hasSeenVersion(file)) return false;
  const { blob, editId, history } = current;
  if (editId !== undefined || applied.commit === history.head.id) return false;
  const reverted = revertedBy(current) ?? [];
  const known = blob === applied.blob ? applied.reverted : [];
  if (known !== undefined) return reverted.length > known.length && known.every(id => reverted.includes(id));
  // The recorded run lacked its history. Only a descendant of its commit is sure to have all its reverts.
  return reverted.length > 0 && applied.commit !== undefined && history.lookUp(applied.commit).is === 'seen';
}

export function wasCommittedSince(
  { path, editId, history }: TrackedFile,
  commit: Commit | undefined,
): boolean {
  const date = Date.parse(commit?.time ?? '');
  return editId === undefined && history.logOf(path).changes.some(change => change.date >= date);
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
