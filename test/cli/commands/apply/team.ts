/* A team that edits one file with real git. It knows who has seen which edit from its own actions, and never asks git. */
import { mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { Git } from './git.ts';

/** An edit has a new size. A revert is an edit too, and has an earlier size. */
export interface Edit {
  readonly size: number;
  readonly replaces: Edit | undefined;
}

/** What a checkout has at one moment. */
export interface Knowledge {
  readonly file: Edit;
  /** The edits that have reached it, in order. */
  readonly seen: readonly Edit[];
  /** The working tree in which `file` is not yet committed. */
  readonly editedIn?: string | undefined;
  /** It stays the same for one working tree until that checks out another history of the file. */
  readonly stretch?: object;
  readonly checkouts?: number;
}

export type Job = readonly [commit: string, head: Knowledge];

export class Clone {
  readonly directory: string;
  head: Knowledge;
  uncommitted: Edit[] = [];
  #stretch = {};
  #checkouts = 0;
  readonly #git: Git;

  constructor(git: Git, directory: string, head: Knowledge) {
    this.#git = git;
    this.directory = directory;
    this.head = head;
  }

  get knowledge(): Knowledge {
    return {
      file: this.uncommitted.at(-1) ?? this.head.file,
      seen: [...this.head.seen, ...this.uncommitted],
      editedIn: this.uncommitted.length > 0 ? this.directory : undefined,
      stretch: this.#stretch,
      checkouts: this.#checkouts,
    };
  }

  git(...args: string[]): string {
    return this.#git.run(this.directory, ...args);
  }

  edit(size: number): void {
    writeFileSync(join(this.directory, 'app.yaml'), `size: ${size}\n`);
    this.uncommitted.push({ size, replaces: this.head.file });
  }

  /** Only the last edit is committed. Without one, this stands for a commit to the README. */
  commit(): void {
    this.git('commit', '--all', '--allow-empty', '-m', 'change');
    const file = this.uncommitted.splice(0).at(-1);
    if (file !== undefined) this.head = { file, seen: [...this.head.seen, file] };
  }

  /** Abandons its own work. */
  checkOut(commit: string, head: Knowledge): void {
    this.git('fetch', 'origin');
    this.git('checkout', '--force', '-B', 'work', commit);
    if (head !== this.head) this.#stretch = {};
    this.#checkouts += 1;
    this.head = head;
    this.uncommitted = [];
  }

  /** A squash brings only the last edit of a branch, and only if that changes the file. */
  merge(other: Clone, mode: '--squash' | '--no-ff'): void {
    this.git('fetch', other.directory, 'HEAD');
    this.git('merge', mode, '--no-commit', '--strategy-option=theirs', 'FETCH_HEAD');
    this.commit();
    const isChanged =
      readFileSync(join(this.directory, 'app.yaml'), 'utf8') !== `size: ${this.head.file.size}\n`;
    const { file } = isChanged ? other.head : this.head;
    const merged = mode === '--squash' ? [] : other.head.seen.filter(edit => !this.head.seen.includes(edit));
    this.head = { file, seen: [...this.head.seen, ...merged, file] };
  }
}

/** A new clone of one commit, as a CI job makes it. `filter` makes it a partial clone. */
export function cloneForJob(main: Clone, [commit, head]: Job, filter: string | undefined): Clone {
  const directory = join(main.directory, '..', `job-${filter?.replace(':', '-') ?? 'full'}`);
  rmSync(directory, { recursive: true, force: true });
  const flags = filter === undefined ? [] : [`--filter=${filter}`];
  main.git('clone', '--no-checkout', ...flags, pathToFileURL(main.directory).href, directory);
  const job = new Clone(new Git(), directory, head);
  job.git('checkout', commit);
  return job;
}

/** The main branch and two laptops. */
export function createTeam(directory: string): Record<'main' | 'ann' | 'bob', Clone> {
  const git = new Git();
  const main = new Clone(git, join(directory, 'main'), { file: { size: 0, replaces: undefined }, seen: [] });
  mkdirSync(main.directory);
  writeFileSync(join(main.directory, 'raftline.yaml'), 'name: shop\nlayers:\n  /app/: { file: app.yaml }\n');
  main.edit(1);
  main.git('init', '--initial-branch=main');
  main.git('config', 'uploadpack.allowFilter', 'true');
  main.git('add', '.');
  main.commit();
  const clone = (name: string) => {
    git.run(directory, 'clone', 'main', name);
    return new Clone(git, join(directory, name), main.head);
  };
  return { main, ann: clone('ann'), bob: clone('bob') };
}
