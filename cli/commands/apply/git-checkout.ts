/* Asks git about the working tree and the history of one repository. */
import { type SpawnSyncReturns, spawnSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { statSync } from 'node:fs';
import { relative, sep } from 'node:path';
import type { FileChange, GitHistory, TrackedFile } from '../../../client/tooling/apply/file-versions.ts';
import type { Checkout } from '../../../client/tooling/apply/layer-source.ts';
import type { Commit } from '../../../client/tooling/apply/provenance.ts';

const SHA1_CHARS = 40;
const EDIT_ID_CHARS = 12;
/** Prints the date and the blobs of each commit that changes a file, on all merged branches, oldest first. */
const LOG_FLAGS = [
  '--format=%ct',
  '--raw',
  '-c',
  '--no-abbrev',
  '--full-history',
  '--date-order',
  '--reverse',
];
/** Overrides the user's settings that would change that output. */
const PLAIN_LOG_FLAGS = ['--root', '--no-follow', '--no-renames', '--no-color', '--no-show-signature'];
/** A date, and then a line such as `:100644 100644 PARENT_BLOB BLOB M`. A merge has these fields for each parent. */
const LOGGED_CHANGE = /^(\d+)\n+:+(?:\d{6} )+((?:[\da-f]{40,} )+)/gm;

export class GitCheckout implements Checkout, GitHistory {
  readonly head: Commit;
  readonly isShallow: boolean;
  readonly #root: string;
  /** By arguments, since layers share their commits, their manifest and their schema. */
  readonly #outputs = new Map<string, string>();

  /** Undefined if the repository has no commit. */
  static open(root: string): GitCheckout | undefined {
    const { stdout } = runGit(root, 'rev-list', '--max-count=1', '--timestamp', 'HEAD', '--');
    const [seconds, id] = stdout.trim().split(' ');
    return id === undefined ? undefined : new GitCheckout(root, id, new Date(Number(seconds) * 1000));
  }

  private constructor(root: string, id: string, date: Date) {
    this.#root = root;
    const isDirty = this.#query('status', '--porcelain', '--untracked-files=no') !== '';
    this.head = { id, time: date.toISOString(), ...(isDirty && { isDirty }) };
    this.isShallow = this.#query('rev-parse', '--is-shallow-repository') === 'true';
  }

  contains(id: string): boolean {
    return this.#mergeBaseWith(id) === id;
  }

  compareWith({ id, time }: Commit): ReturnType<Checkout['compareWith']> {
    if (this.contains(id)) return 'contains';
    const isAncestor = this.#mergeBaseWith(id) === this.head.id;
    return isAncestor || Date.parse(this.head.time) < Date.parse(time) ? 'older' : 'newer';
  }

  changesOf(path: string): FileChange[] {
    const log = this.#query('log', ...LOG_FLAGS, ...PLAIN_LOG_FLAGS, this.head.id, '--', path);
    return [...log.matchAll(LOGGED_CHANGE)].map(([, seconds, ids = '']) => {
      const blobs = ids.trim().split(' ');
      return { blob: blobs.at(-1) as string, parentBlobs: blobs.slice(0, -1), date: Number(seconds) * 1000 };
    });
  }

  /** Undefined if `HEAD` lacks the file. */
  findFile(realPath: string, bytes: Buffer): TrackedFile | undefined {
    const path = relative(this.#root, realPath).replaceAll(sep, '/');
    const committedBlob = this.#query('rev-parse', '--verify', '--quiet', `${this.head.id}:${path}`);
    if (committedBlob === '') return undefined;
    const rawBlob = blobIdOf(bytes, committedBlob.length === SHA1_CHARS ? 'sha1' : 'sha256');
    // When git stores a file, it may convert its line endings or run a filter.
    const blob = rawBlob === committedBlob ? rawBlob : this.#query('hash-object', '--', path) || rawBlob;
    const editId = blob === committedBlob ? undefined : this.#editIdOf(committedBlob);
    return { path, blob, committedBlob, editId, history: this };
  }

  /** The inode tells apart the working trees that have the same path on two machines. */
  #editIdOf(committedBlob: string): string {
    const identity = JSON.stringify([this.#root, statSync(this.#root).ino, committedBlob]);
    return createHash('sha256').update(identity).digest('hex').slice(0, EDIT_ID_CHARS);
  }

  /** Empty if the repository lacks the commit. */
  #mergeBaseWith(id: string): string {
    return id === this.head.id ? id : this.#query('merge-base', this.head.id, id);
  }

  #query(...args: string[]): string {
    const key = args.join('\0');
    const output = this.#outputs.get(key) ?? runGit(this.#root, ...args).stdout?.trim() ?? '';
    this.#outputs.set(key, output);
    return output;
  }
}

/** The id that git gives to a file with these bytes. */
export function blobIdOf(bytes: Buffer, algorithm: 'sha1' | 'sha256'): string {
  return createHash(algorithm).update(`blob ${bytes.length}\0`).update(bytes).digest('hex');
}

export function runGit(directory: string, ...args: string[]): SpawnSyncReturns<string> {
  const env = {
    ...process.env,
    // A hook inherits these, and they may name another repository or be relative to another directory.
    GIT_DIR: undefined,
    GIT_WORK_TREE: undefined,
    GIT_INDEX_FILE: undefined,
    GIT_LITERAL_PATHSPECS: '1',
    GIT_NO_LAZY_FETCH: '1',
    GIT_OPTIONAL_LOCKS: '0',
  };
  return spawnSync('git', ['-C', directory, ...args], {
    env,
    encoding: 'utf8',
    windowsHide: true,
    maxBuffer: Number.POSITIVE_INFINITY,
  });
}
