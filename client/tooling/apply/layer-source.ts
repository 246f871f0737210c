/*
 * Compares the source of a run with the provenance of a layer. A run may replace only what its checkout has seen.
 *
 * Each file is classified once, as seen, unseen or unknown. The conflict and the next provenance both follow from that.
 */
import {
  type ClassifiedFile,
  classify,
  type FileVersion,
  hasNewRevert,
  versionAfterRollback,
  versionOf,
  wasCommittedSince,
} from './file-versions.ts';
import { mapRoles, type Provenance } from './provenance.ts';
import {
  type Commit,
  type CommitRelation,
  FILE_ROLES,
  type FileRole,
  isTracked,
  type RunSource,
} from './run-source.ts';

export type ProvenanceConflict =
  | { readonly code: 'other-name'; readonly name: string }
  | (ClassifiedFile & { readonly code: 'not-seen'; readonly commit: Commit; readonly lacksCommit: boolean });

export class LayerSource {
  /** Whether the layer belongs to a manifest with another name. */
  readonly isForeign: boolean;
  readonly #run: RunSource;
  readonly #recorded: Provenance;
  /** Undefined outside git, or if no commit is recorded. */
  readonly #relation: CommitRelation | undefined;
  readonly #files: Readonly<Record<FileRole, ClassifiedFile>>;

  constructor(run: RunSource, prefix: string, recorded: Provenance) {
    const { name, commit, files } = recorded;
    this.isForeign = name !== undefined && name !== run.name;
    this.#run = run;
    this.#recorded = recorded;
    this.#relation = commit && run.checkout?.compareWith(commit);
    const [layer, manifest, schema] = FILE_ROLES.map(role =>
      classify(run.files?.get(prefix)?.[role], files?.[role], commit, this.#relation?.failure),
    );
    this.#files = { layer, manifest, schema } as Record<FileRole, ClassifiedFile>;
  }

  /** Why a change from the files with these roles could undo the work of the run that was recorded. */
  conflictOf(changed: readonly FileRole[]): ProvenanceConflict | undefined {
    const { name = '', commit } = this.#recorded;
    if (this.isForeign) return { code: 'other-name', name };
    if (commit === undefined || this.#relation === undefined) return undefined;
    const { lacksCommit } = this.#relation;
    const files = this.#withManifestIfMoved(changed).map(role => this.#files[role]);
    const risky = files.find(file => mayUndoApplied(file, lacksCommit));
    return risky && { code: 'not-seen', commit, lacksCommit, ...risky };
  }

  /** Whether the checkout is older than the one that was applied, and has not seen one of these files. */
  isBehindIn(roles: readonly FileRole[]): boolean {
    return this.#relation?.is === 'older' && roles.some(role => this.#files[role].knowledge.is !== 'seen');
  }

  /** Whether one of the files was changed and reverted after the recorded run. */
  hasNewRevert(): boolean {
    return this.#relation?.is !== 'older' && Object.values(this.#files).some(hasNewRevert);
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
        replaced.includes(role) ? versionOf(this.#files[role]) : this.#adoptedVersion(role, drifted),
      ),
    };
  }

  /**
   * For a layer that already equals its files. The commit never moves back. It moves forward if the history lacks it, as
   * after a squash merge, or if the layer has got its content since that commit (`isOutdated`).
   */
  provenanceAfterMatch(drifted: readonly FileRole[], isOutdated: boolean): Provenance {
    const { commit } = this.#recorded;
    const relation = this.#relation?.is;
    const advances = relation === 'newer' || (relation === 'contains' && (isOutdated || commit?.isDirty));
    return {
      name: this.#run.name,
      commit: commit === undefined || advances ? this.#run.checkout?.head : commit,
      files: mapRoles(role => this.#adoptedVersion(role, drifted)),
    };
  }

  /** For a file that equals the store. An old file must not be recorded as if it were new: everybody has seen it. */
  #adoptedVersion(role: FileRole, drifted: readonly FileRole[]): FileVersion | undefined {
    const file = this.#files[role];
    const { applied, knowledge } = file;
    if (drifted.includes(role)) return knowledge.is === 'seen' ? versionOf(file) : versionAfterRollback(file);
    if (!isTracked(file.current) || this.#relation?.is === 'older') return applied;
    // An edit that is not seen, but has the same effect, was committed with other comments or formatting.
    const isNewer =
      knowledge.is === 'seen' ? hasNewRevert(file) : wasCommittedSince(file.current, this.#recorded.commit);
    return applied === undefined || isNewer ? versionOf(file) : applied;
  }

  /** If a layer has another file than before, the change also comes from the manifest, which names that file. */
  #withManifestIfMoved(changed: readonly FileRole[]): readonly FileRole[] {
    const hasMoved = ({ current, applied }: ClassifiedFile): boolean =>
      (isTracked(current) ? current.path : undefined) !== applied?.path;
    return changed.some(role => hasMoved(this.#files[role])) ? [...changed, 'manifest'] : changed;
  }
}

/** Routine runs lack a version or a deep history. There the commits decide, or those runs would always warn. */
function mayUndoApplied({ current, applied, knowledge }: ClassifiedFile, lacksCommit: boolean): boolean {
  if (knowledge.is !== 'unknown') return knowledge.is === 'unseen';
  if (knowledge.cause === 'no-version') return lacksCommit;
  if (knowledge.cause === 'shallow') return lacksCommit || current?.blob === applied?.before;
  return true;
}
