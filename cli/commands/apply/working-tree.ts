/*
 * Decides whether an applied version of a file came from this working tree, although no commit in its history has that
 * version. It did if the reflog shows only commits since then, as after a further edit or `commit --amend`.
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

  /** A hash of a text that is unique to this working tree. The inode distinguishes equal paths on two machines. */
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
    // The file is back at the version from before the applied edit, so that edit was stashed or discarded.
    if (editId === this.localIdOf(file.blob)) return UNSEEN;
    // Without a reflog, an applied edit can be recognised only while it is still uncommitted.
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

  /**
   * The reflog of `HEAD`, which belongs to the working tree, newest first. Empty if git does not keep it up to date.
   */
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
   * A stash of single files leaves no entry in the reflog of `HEAD`. So the edit counts as unseen if a stash contains
   * its blob, or if a stash after `sinceSeconds` changed the file.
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

/**
 * Whether every entry after the oldest is a commit. A checkout of the same commit only switches branches, and passes.
 */
function hasOnlyCommits(entries: readonly ReflogEntry[]): boolean {
  return entries
    .slice(0, -1)
    .every(
      ({ action, commit }, index) =>
        COMMIT_ACTIONS.includes(action) || (action === 'checkout' && commit === entries[index + 1]?.commit),
    );
}
