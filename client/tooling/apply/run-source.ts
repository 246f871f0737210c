/* What `apply` needs to know about the files of a run and their repositories. The CLI gets it from git. */

/**
 * The files that define a layer. The layer's own file has its members, and the manifest and the schema make up its
 * policy.
 */
export const FILE_ROLES = ['layer', 'manifest', 'schema'] as const;
export type FileRole = (typeof FILE_ROLES)[number];
export type ByRole<Value> = { readonly [Role in FileRole]?: Value | undefined };

export interface Commit {
  readonly id: string;
  /** The committer date, in ISO 8601. */
  readonly time: string;
  /** The applied files had uncommitted changes on top of this commit. */
  readonly isDirty?: true;
  /** Files outside git have taken the layer over since this commit. With `isDirty`, they have also changed it. */
  readonly isOutside?: true;
}

/** Where the files of this run come from. */
export interface RunSource {
  readonly name?: string | undefined;
  /** Undefined outside git, and after a `failure`. */
  readonly checkout?: Checkout | undefined;
  /** Set if git failed to say whether it tracks the manifest. */
  readonly failure?: HistoryGap | undefined;
  /** By the prefix of their layer. */
  readonly files?: ReadonlyMap<string, ByRole<RunFile> | undefined>;
  /** Whether the run may replace what it has not seen. */
  readonly ignoresHistory?: boolean;
  /** Whether the run takes over the layers of another name even if it does not change them. */
  readonly takesOver?: boolean;
}

/** The repository of the manifest. */
export interface Checkout {
  readonly head: Commit;
  compareWith(commit: Commit): CommitRelation;
}

export interface CommitRelation {
  /** Whether the history of `HEAD` contains the commit, and otherwise whether `HEAD` is older or newer. */
  readonly is: 'contains' | 'older' | 'newer';
  /** Whether the checkout has seen what was applied from that commit. */
  readonly knowledge: HistoryAnswer;
}

export type RunFile = TrackedFile | UntrackedFile;

export interface TrackedFile {
  /** From the root of the file's own repository. */
  readonly path: string;
  readonly blob: string;
  /** The blob in `HEAD`. */
  readonly committedBlob: string;
  /** Set if the file differs from `HEAD`. Further edits in the same working tree have the same id. */
  readonly editId: string | undefined;
  readonly history: GitHistory;
}

export interface UntrackedFile {
  readonly blob: string;
  /** Set if its repository does not commit the file. A file outside git is usually a copy from some commit instead. */
  readonly isGenerated?: true;
  /** From the root of its repository. Set if git has failed, for this file or for the whole run. */
  readonly path?: string;
  /** Set if git failed to say whether it tracks the file. */
  readonly failure?: HistoryGap;
}

export function isTracked(file: RunFile | undefined): file is TrackedFile {
  return file !== undefined && 'history' in file;
}

/** The history of `HEAD` in one repository. */
export interface GitHistory {
  readonly head: { readonly id: string };
  lookUp(commit: string): HistoryAnswer;
  /** Identifies the newest entry in the reflog of this working tree. Undefined if there is none, or git fails. */
  reflogId(): string | undefined;
  /** Whether this working tree once had that version of the file, and its present version builds on it. */
  lookUpOwn(file: TrackedFile, version: OwnVersion): HistoryAnswer;
  /** Oldest first. With a `gap`, some or all of the changes are missing. */
  logOf(path: string): { readonly changes: readonly FileChange[]; readonly gap: HistoryGap | undefined };
}

/** What shows that a version of a file has been in a working tree. */
export interface OwnVersion {
  readonly blob: string;
  /** A commit of the file's own repository that has this version. */
  readonly commit?: string | undefined;
  /** Set in place of `commit` for an uncommitted edit. See `TrackedFile`. */
  readonly editId?: string | undefined;
  /** For an uncommitted edit, the `reflogId` of its working tree when it was applied. */
  readonly reflogId?: string | undefined;
}

/** `unseen` needs a complete history. An incomplete history gives a `HistoryGap` instead. */
export type HistoryAnswer = { readonly is: 'seen' | 'unseen' } | HistoryGap;

/** Why the history of a repository is incomplete. */
export interface HistoryGap {
  readonly is: 'unknown';
  readonly cause: 'shallow' | 'partial' | 'unreadable';
  readonly root: string;
  /** What git said when it failed. */
  readonly error?: string;
}

/** A commit in which a file differs from all its parents. */
export interface FileChange {
  readonly blob: string;
  readonly parentBlobs: readonly string[];
  /** The committer date, in Unix milliseconds. */
  readonly date: number;
}
