/*
 * Stops an outdated checkout from undoing a newer `apply`. A layer's provenance records the manifest name, commit and
 * files that were last applied. A run may replace them only if it has seen them, which means that its git history has
 * them.
 *
 * Each file is classified once, as seen, unseen or unknown. The conflicts and the next provenance both follow from
 * that.
 */
import { isDeepStrictEqual } from 'node:util';
import {
  type ClassifiedFile,
  classify,
  type FileVersion,
  hasNewRevert,
  hasSeenVersion,
  type Knowledge,
  OUTSIDE_GIT,
  SEEN,
  UNSEEN,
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

export type ProvenanceConflict = { readonly code: 'other-name'; readonly name: string } | NotSeen;

export interface NotSeen extends ClassifiedFile {
  readonly code: 'not-seen';
  readonly commit: Commit | undefined;
  readonly hasSeenCommit: boolean;
}

export class LayerSource {
  /** Whether the layer belongs to a manifest with another name. */
  readonly isForeign: boolean;
  readonly #run: RunSource;
  readonly #recorded: Provenance;
  readonly #encrypt: Provenance['encrypt'];
  /** Undefined without a checkout, or if no commit is recorded. */
  readonly #relation: CommitRelation['is'] | undefined;
  readonly #hasSeenCommit: boolean;
  readonly #files: Readonly<Record<FileRole, ClassifiedFile>>;

  /** `encrypt` has the patterns that the next provenance should note. */
  constructor(run: RunSource, prefix: string, recorded: Provenance, encrypt?: Provenance['encrypt']) {
    const { name, commit, files } = recorded;
    this.isForeign = name !== undefined && name !== run.name;
    this.#run = run;
    this.#recorded = recorded;
    this.#encrypt = encrypt;
    const relation = commit && run.checkout?.compareWith(commit);
    const ofCommit = run.failure ?? knowledgeOf(commit, relation);
    this.#relation = relation?.is;
    this.#hasSeenCommit = ofCommit.is === 'seen';
    const [layer, manifest, schema] = FILE_ROLES.map(role =>
      classify(run.files?.get(prefix)?.[role], files?.[role], commit, ofCommit),
    );
    this.#files = { layer, manifest, schema } as Record<FileRole, ClassifiedFile>;
  }

  /** Why a change from the files with these roles could undo the work of the run that was recorded. */
  conflictsOf(changed: readonly FileRole[]): ProvenanceConflict[] {
    const { name = '', commit } = this.#recorded;
    const conflicts: ProvenanceConflict[] = this.isForeign ? [{ code: 'other-name', name }] : [];
    // A later commit may have renamed this manifest, so check the history even for a foreign layer.
    const file = this.#findNotSeen(this.#withManifestIfMoved(changed));
    if (file !== undefined)
      conflicts.push({ code: 'not-seen', commit, hasSeenCommit: this.#hasSeenCommit, ...file });
    return conflicts;
  }

  /** Whether the run may be older than the recorded one, and has not seen one of these files. */
  isBehindIn(roles: readonly FileRole[]): boolean {
    return this.#mayBeOlder() && this.#findNotSeen(roles) !== undefined;
  }

  /**
   * The provenance after a run that changes the layer. `drifted` has the files whose content was changed directly in
   * the store.
   */
  provenanceAfterChange(changed: readonly FileRole[], drifted: readonly FileRole[]): Provenance {
    const { name, checkout } = this.#run;
    const earlier = this.#keptCommit();
    const replaced = this.isForeign ? FILE_ROLES : this.#withManifestIfMoved(changed);
    return {
      name,
      commit: checkout?.head ?? (earlier && { ...earlier, isDirty: true }),
      files: mapRoles(role =>
        replaced.includes(role) ? versionOf(this.#files[role]) : this.#adoptedVersion(role, drifted),
      ),
      encrypt: this.#encrypt,
    };
  }

  /**
   * The provenance for a layer that already equals its files. `isOutdated` means that the layer has changed since the
   * recorded commit.
   */
  provenanceAfterMatch(drifted: readonly FileRole[], isOutdated: boolean): Provenance {
    const { name, checkout } = this.#run;
    return {
      name,
      commit: checkout && this.#advances(isOutdated) ? checkout.head : this.#keptCommit(),
      files: mapRoles(role => this.#adoptedVersion(role, drifted)),
      encrypt: this.#mayBeOlder() ? this.#recorded.encrypt : this.#encrypt,
    };
  }

  /**
   * Whether to record HEAD in place of the recorded commit. An older HEAD is never recorded. A newer HEAD is, if its
   * history lacks the commit, as after a squash merge, or if the commit no longer describes the layer.
   */
  #advances(isOutdated: boolean): boolean {
    if (this.#relation !== 'contains') return this.#relation !== 'older';
    const { commit, encrypt } = this.#recorded;
    return (
      Boolean(isOutdated || commit?.isDirty || commit?.isOutside) ||
      !isDeepStrictEqual(encrypt, this.#encrypt) ||
      Object.values(this.#files).some(hasNewRevert)
    );
  }

  #findNotSeen(roles: readonly FileRole[]): ClassifiedFile | undefined {
    return roles.map(role => this.#files[role]).find(({ knowledge }) => knowledge.is !== 'seen');
  }

  /**
   * Files outside git have no date. They may be older than a recorded commit that they have not seen, unless the user
   * overrides that.
   */
  #mayBeOlder(): boolean {
    const { checkout, ignoresHistory } = this.#run;
    if (checkout !== undefined) return this.#relation === 'older';
    return this.#recorded.commit !== undefined && !this.#hasSeenCommit && !ignoresHistory;
  }

  /** A run without a checkout keeps the recorded commit, which still protects the generated files. */
  #keptCommit(): Commit | undefined {
    const { commit } = this.#recorded;
    const { checkout, failure, ignoresHistory } = this.#run;
    const isOutside = checkout === undefined && failure === undefined;
    return commit && isOutside && ignoresHistory ? { ...commit, isOutside } : commit;
  }

  /**
   * The version to record for a file that equals the store. Recording an old version would let every outdated checkout
   * pass, since all have seen it.
   */
  #adoptedVersion(role: FileRole, drifted: readonly FileRole[]): FileVersion | undefined {
    const file = this.#files[role];
    const { current, applied } = file;
    if (drifted.includes(role)) return hasSeenVersion(file) ? versionOf(file) : versionAfterRollback(file);
    if (!isTracked(current)) return applied ?? (this.#mayBeOlder() ? undefined : versionOf(file));
    if (this.#relation === 'older') return applied;
    // If the applied edit is unseen but has the same effect, it was committed with other comments or formatting.
    const isNewer = hasSeenVersion(file)
      ? hasNewRevert(file)
      : wasCommittedSince(current, this.#recorded.commit);
    return applied === undefined || isNewer ? versionOf(file) : applied;
  }

  /** If a layer has another file than before, the change also comes from the manifest, which names that file. */
  #withManifestIfMoved(changed: readonly FileRole[]): readonly FileRole[] {
    const hasMoved = ({ current, applied }: ClassifiedFile): boolean =>
      (isTracked(current) ? current.path : undefined) !== applied?.path;
    return changed.some(role => hasMoved(this.#files[role])) ? [...changed, 'manifest'] : changed;
  }
}

/** Whether a run has seen the recorded commit. Outside git, there is no `relation`. */
function knowledgeOf(commit: Commit | undefined, relation: CommitRelation | undefined): Knowledge {
  // The files were never in git.
  if (commit === undefined) return SEEN;
  if (relation === undefined) return commit.isOutside ? SEEN : OUTSIDE_GIT;
  // Files from outside git have changed the layer, and no checkout can have seen that change.
  return commit.isOutside && commit.isDirty ? UNSEEN : relation.knowledge;
}
