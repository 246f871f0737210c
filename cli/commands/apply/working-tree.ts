/*
 * Decides whether a version of a file is a working tree's own, although its history lacks it: the version was there, and
 * the reflog shows only commits since. That covers a further edit, and `commit --amend`.
 */
import { hash } from 'node:crypto';
import { statSync } from 'node:fs';
import { SEEN, UNSEEN } from '../../../client/tooling/apply/file-versions.ts';
import type {
  HistoryAnswer,
  HistoryGap,
  OwnVersion,
  TrackedFile,
} from '../../../client/tooling/apply/run-source.ts';

const LOCAL_ID_CHARS = 12;
/** Prints the newest entries of a reflog, as `REFLOG_ENTRY` reads them. */
const REFLOG_FLAGS = ['--walk-reflogs', '--max-count=100', '--format=%H %gd %gs', '--date=raw'];
/** `COMMIT HEAD@{SECONDS ZONE} ACTION: DETAILS` */
const REFLOG_ENTRY = /^(\w+) [^{\n]*\{(\d+)[^}\n]*\} ([^:\n]*).*/gm;
const COMMIT_ACTIONS = ['commit', 'commit (amend)'];

interface ReflogEntry {
  /** Equal entries within a second have the same id. */
  readonly id: string;
  readonly commit: string;
  readonly seconds: number;
  readonly action: string;
}

interface Repository {
  readonly root: string;
  readonly headId: string;
  query(args: readonly string[]): string | HistoryGap;
  /** Undefined if the commit lacks the file. */
  blobAt(commit: string, path: string): string | HistoryGap | undefined;
}

export class WorkingTree {
  readonly #repository: Repository;
  #reflog: ReflogEntry[] | HistoryGap | undefined;

  constructor(repository: Repository) {
    this.#repository = repository;
  }

  /** An id that only this working tree gives to a text. The inode tells apart those with one path on two machines. */
  localIdOf(text: string): string {
    const { root } = this.#repository;
    const identity = JSON.stringify([root, statSync(root).ino, text]);
    return hash('sha256', identity).slice(0, LOCAL_ID_CHARS);
  }

  reflogId(): string | undefined {
    const reflog = this.#readReflog();
    return Array.isArray(reflog) ? reflog[0]?.id : undefined;
  }

  lookUp(file: TrackedFile, version: OwnVersion): HistoryAnswer {
    const { commit, editId, reflogId } = version;
    // The file is back at the base of the edit, so the edit was put aside.
    if (editId === this.localIdOf(file.blob)) return UNSEEN;
    // Without a reflog, only an edit that is still uncommitted can be told.
    if (editId !== undefined && reflogId === undefined)
      return editId === file.editId ? this.#unlessStashed(file.path, version.blob, Infinity) : UNSEEN;
    const reflog = this.#readReflog();
    if (!Array.isArray(reflog)) return reflog;
    const index =
      editId === undefined
        ? reflog.findIndex(entry => entry.commit === commit)
        : reflog.findLastIndex(entry => entry.id === reflogId);
    const start = reflog[index];
    if (start === undefined || !hasOnlyCommits(reflog.slice(0, index + 1))) return UNSEEN;
    return editId === undefined ? SEEN : this.#unlessStashed(file.path, version.blob, start.seconds);
  }

  /** The reflog of `HEAD`, which belongs to the working tree, newest first. Empty if git does not keep it up to date. */
  #readReflog(): ReflogEntry[] | HistoryGap {
    this.#reflog ??= this.#parseReflog(
      this.#repository.query(['log', ...REFLOG_FLAGS, '--no-show-signature', 'HEAD', '--']),
    );
    return this.#reflog;
  }

  #parseReflog(log: string | HistoryGap): ReflogEntry[] | HistoryGap {
    if (typeof log !== 'string') return log;
    if (!log.startsWith(this.#repository.headId)) return [];
    return [...log.matchAll(REFLOG_ENTRY)].map(([line, commit = '', seconds, action = '']) => ({
      id: this.localIdOf(line),
      commit,
      seconds: Number(seconds),
      action,
    }));
  }

  /**
   * A stash of single files leaves no entry in the reflog of `HEAD`. So look for one that has the blob, or has taken
   * any edit of the file after `sinceSeconds`.
   */
  #unlessStashed(path: string, blob: string, sinceSeconds: number): HistoryAnswer {
    const { query, blobAt } = this.#repository;
    const stashes = query(['stash', 'list', '--format=%H %ct', '--no-show-signature']);
    if (typeof stashes !== 'string') return stashes;
    for (const [, id = '', seconds] of stashes.matchAll(/^(\w+) (\d+)$/gm)) {
      const stashed = blobAt(id, path);
      const base = Number(seconds) > sinceSeconds ? blobAt(`${id}^`, path) : stashed;
      for (const result of [stashed, base]) if (typeof result === 'object') return result;
      if (stashed === blob || stashed !== base) return UNSEEN;
    }
    return SEEN;
  }
}

/** Whether only commits follow the last of these entries. A checkout that stays at its commit only names a branch. */
function hasOnlyCommits(entries: readonly ReflogEntry[]): boolean {
  return entries
    .slice(0, -1)
    .every(
      ({ action, commit }, index) =>
        COMMIT_ACTIONS.includes(action) || (action === 'checkout' && commit === entries[index + 1]?.commit),
    );
}
