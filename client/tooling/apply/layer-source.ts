/* Compares the source of a run with the provenance of a layer. A run may replace only what its checkout has seen. */
import {
  type FileVersion,
  hasSeen,
  type TrackedFile,
  type UntrackedFile,
  versionAfterRollback,
  versionOf,
  wasCommittedSince,
} from './file-versions.ts';
import {
  type ByRole,
  type Commit,
  FILE_ROLES,
  type FileRole,
  mapRoles,
  type Provenance,
} from './provenance.ts';

/** The repository of the manifest. */
export interface Checkout {
  readonly head: Commit;
  readonly isShallow: boolean;
  /** Whether the history of `head` contains a commit, and otherwise whether `head` is older or newer. */
  compareWith(commit: Commit): 'contains' | 'older' | 'newer';
}

/** Where the files of this run come from. */
export interface RunSource {
  readonly name?: string | undefined;
  /** Undefined outside git. */
  readonly checkout?: Checkout | undefined;
  /** By the prefix of their layer. */
  readonly files?: ReadonlyMap<string, ByRole<TrackedFile | UntrackedFile> | undefined>;
  /** Whether the run takes over the layers of another name even if it does not change them. */
  readonly takesOver?: boolean;
  /** Whether the run writes a provenance only to update its files. A run that is up to date then needs write permission. */
  readonly refreshesFiles?: boolean;
}

export type ProvenanceConflict =
  | { readonly code: 'other-name'; readonly name: string }
  | {
      readonly code: 'unseen';
      readonly commit: Commit;
      readonly lacksCommit: boolean;
      /** Undefined if only the commits could be compared. */
      readonly file: FileVersion | undefined;
    };

export class LayerSource {
  readonly #run: RunSource;
  readonly #files: ByRole<TrackedFile | UntrackedFile>;
  readonly #recorded: Provenance;

  constructor(run: RunSource, prefix: string, recorded: Provenance) {
    this.#run = run;
    this.#files = run.files?.get(prefix) ?? {};
    this.#recorded = recorded;
  }

  /** Whether the layer belongs to a manifest with another name. */
  get isForeign(): boolean {
    return this.#recorded.name !== undefined && this.#recorded.name !== this.#run.name;
  }

  /** Why a change from the files with these roles could undo the work of the run that was recorded. */
  conflictOf(changed: readonly FileRole[]): ProvenanceConflict | undefined {
    const { name = '', commit, files } = this.#recorded;
    if (this.isForeign) return { code: 'other-name', name };
    if (commit === undefined || this.#run.checkout === undefined) return undefined;
    const unseen = this.#withManifestIfMoved(changed).find(role => this.#lacksVersion(role));
    if (unseen === undefined) return undefined;
    return { code: 'unseen', commit, lacksCommit: this.#lacksCommit, file: files?.[unseen] };
  }

  /** Whether the checkout is older than the one that was applied, and has not seen one of these files. */
  isBehindIn(roles: readonly FileRole[]): boolean {
    return this.#relation === 'older' && !roles.every(role => this.#hasSeen(role));
  }

  /** `drifted` has the roles whose part of the layer was changed in the store. */
  provenanceAfterChange(changed: readonly FileRole[], drifted: readonly FileRole[]): Provenance {
    const { name, checkout } = this.#run;
    // Files outside git keep the recorded commit, which still stops the checkouts that are older.
    const earlier = this.#recorded.name === name ? this.#recorded.commit : undefined;
    const replaced = this.isForeign ? FILE_ROLES : this.#withManifestIfMoved(changed);
    return {
      name,
      commit: checkout?.head ?? (earlier && { ...earlier, isDirty: true }),
      files: mapRoles(role =>
        replaced.includes(role) ? this.#ownVersion(role) : this.#adoptedVersion(role, drifted),
      ),
    };
  }

  /**
   * For a layer that already equals its files. The commit never moves back. It moves forward if the history lacks it, as
   * after a squash merge, or if the layer has got its content since that commit (`isOutdated`).
   */
  adoptedCommit(isOutdated: boolean): Commit | undefined {
    const { commit } = this.#recorded;
    const relation = this.#relation;
    const advances = relation === 'newer' || (relation === 'contains' && (isOutdated || commit?.isDirty));
    return commit === undefined || advances ? this.#run.checkout?.head : commit;
  }

  /** For a layer that already equals its files. */
  adoptedFiles(drifted: readonly FileRole[]): Provenance['files'] {
    return mapRoles(role => this.#adoptedVersion(role, drifted));
  }

  /** For a file that equals the store. An old file must not be recorded as if it were new: everybody has seen it. */
  #adoptedVersion(role: FileRole, drifted: readonly FileRole[]): FileVersion | undefined {
    const [file, applied] = [this.#tracked(role), this.#recorded.files?.[role]];
    if (file === undefined) return drifted.includes(role) ? this.#ownVersion(role) : applied;
    if (applied === undefined) return this.#relation === 'older' ? undefined : versionOf(file, applied);
    if (drifted.includes(role))
      return this.#hasSeen(role) ? versionOf(file, applied) : versionAfterRollback(file, applied);
    if (this.#relation === 'older') return applied;
    if (this.#hasSeen(role)) return applied;
    // The applied edit was committed with other comments or formatting.
    return wasCommittedSince(file, this.#appliedDate) ? versionOf(file, applied) : applied;
  }

  #ownVersion(role: FileRole): FileVersion | undefined {
    const [file, applied] = [this.#files[role], this.#recorded.files?.[role]];
    if (file === undefined) return undefined;
    if ('history' in file) return versionOf(file, applied);
    // A checkout may generate a file that no history will ever have. Outside git, a file is usually a copy from a commit.
    if (this.#run.checkout !== undefined || applied === undefined) return undefined;
    return file.blob === applied.blob
      ? applied
      : { path: applied.path, blob: file.blob, before: applied.blob };
  }

  /** If a layer has another file than before, the change also comes from the manifest, which names that file. */
  #withManifestIfMoved(changed: readonly FileRole[]): readonly FileRole[] {
    const hasMoved = changed.some(role => this.#tracked(role)?.path !== this.#recorded.files?.[role]?.path);
    return hasMoved ? [...changed, 'manifest'] : changed;
  }

  /** Where there are no two versions of one file to compare, the commits decide. */
  #lacksVersion(role: FileRole): boolean {
    const [file, applied] = [this.#tracked(role), this.#recorded.files?.[role]];
    if (file === undefined || applied === undefined) return this.#lacksCommit;
    // The old path may be in another repository. Its commit is no proof of an edit that was never committed.
    if (file.path !== applied.path)
      return this.#lacksCommit || (applied.editId !== undefined && !this.#hasSeen(role));
    if (this.#hasSeen(role)) return false;
    return !file.history.isShallow || file.blob === applied.before || this.#lacksCommit;
  }

  #hasSeen(role: FileRole): boolean {
    const [file, applied] = [this.#tracked(role), this.#recorded.files?.[role]];
    return file !== undefined && applied !== undefined && hasSeen(file, applied, this.#appliedDate);
  }

  #tracked(role: FileRole): TrackedFile | undefined {
    const file = this.#files[role];
    return file !== undefined && 'history' in file ? file : undefined;
  }

  get #lacksCommit(): boolean {
    const [{ commit }, { checkout }] = [this.#recorded, this.#run];
    if (commit === undefined || checkout === undefined) return false;
    if (commit.isDirty && commit.id === checkout.head.id) return !checkout.head.isDirty;
    // A shallow clone lacks most of its history, so there only the time counts.
    return checkout.isShallow ? this.#relation === 'older' : this.#relation !== 'contains';
  }

  get #relation(): ReturnType<Checkout['compareWith']> | undefined {
    return this.#recorded.commit && this.#run.checkout?.compareWith(this.#recorded.commit);
  }

  get #appliedDate(): number {
    return Date.parse(this.#recorded.commit?.time ?? '');
  }
}
