/* Asks git which commit a manifest comes from. */
import { type SpawnSyncReturns, spawnSync } from 'node:child_process';
import { existsSync, realpathSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import type { Checkout, Commit } from '../../../client/tooling/apply/provenance.ts';

/** Undefined unless git tracks the manifest in a repository with a commit. `onFailure` gets the reason if git cannot tell. */
export function readCheckout(
  manifestPath: string,
  onFailure: (reason: string) => void,
): Checkout | undefined {
  const directory = realpathSync(dirname(manifestPath));
  if (!isInRepository(directory)) return undefined;
  const tracked = runGit(directory, 'ls-files', '--', basename(manifestPath));
  if (tracked.status !== 0) onFailure(tracked.error?.message ?? tracked.stderr.split('\n')[0] ?? '');
  if (!tracked.stdout) return undefined;
  const head = readHead(directory);
  return head && new GitCheckout(directory, head);
}

function isInRepository(directory: string): boolean {
  const parent = dirname(directory);
  return existsSync(join(directory, '.git')) || (parent !== directory && isInRepository(parent));
}

function readHead(directory: string): Commit | undefined {
  const { stdout } = runGit(directory, 'rev-list', '--max-count=1', '--timestamp', 'HEAD', '--');
  const [seconds, id] = stdout.trim().split(' ');
  if (id === undefined) return undefined;
  const isDirty = runGit(directory, 'status', '--porcelain', '--untracked-files=no').stdout !== '';
  return { id, time: new Date(Number(seconds) * 1000).toISOString(), ...(isDirty && { isDirty }) };
}

class GitCheckout implements Checkout {
  readonly head: Commit;
  readonly isShallow: boolean;
  readonly #directory: string;
  /** By commit, since most layers share theirs with others. */
  readonly #mergeBases = new Map<string, string>();

  constructor(directory: string, head: Commit) {
    this.#directory = directory;
    this.head = head;
    this.isShallow = runGit(directory, 'rev-parse', '--is-shallow-repository').stdout.trim() === 'true';
  }

  compareWith({ id, time }: Commit): ReturnType<Checkout['compareWith']> {
    // It is empty if the repository lacks the commit.
    const mergeBase =
      this.#mergeBases.get(id) ?? runGit(this.#directory, 'merge-base', this.head.id, id).stdout.trim();
    this.#mergeBases.set(id, mergeBase);
    if (mergeBase === id) return 'contains';
    return mergeBase === this.head.id || Date.parse(this.head.time) < Date.parse(time) ? 'older' : 'newer';
  }
}

function runGit(directory: string, ...args: string[]): SpawnSyncReturns<string> {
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
  return spawnSync('git', ['-C', directory, ...args], { env, encoding: 'utf8', windowsHide: true });
}
