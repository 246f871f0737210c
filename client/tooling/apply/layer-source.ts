/*
 * Compares the source of a run with the provenance of a layer. A run may replace only what its checkout has seen.
 *
 * Each file is classified once, as seen, unseen or unknown. The conflict and the next provenance both follow from that.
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
    // The other name may be that of this manifest in a later commit, so the history counts too.
    const file = this.#findNotSeen(this.#withManifestIfMoved(changed));
    if (file !== undefined)
      conflicts.push({ code: 'not-seen', commit, hasSeenCommit: this.#hasSeenCommit, ...file });
    return conflicts;
  }

  /** Whether the run may be older than the recorded one, and has not seen one of these files. */
  isBehindIn(roles: readonly FileRole[]): boolean {
    return this.#mayBeOlder() && this.#findNotSeen(roles) !== undefined;
  }

  /** `drifted` has the roles whose part of the layer was changed in the store. */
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

  /** For a layer that already equals its files. It `isOutdated` if it has got that content since the recorded commit. */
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
   * The commit never moves back. It moves forward if the history lacks it, as after a squash merge, or if it does not
   * stand for the layer as it is.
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

  /** Files without a history have no date, so only `ignoresHistory` says that they are the newer ones. */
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

  /** For a file that equals the store. An old file must not be recorded as if it were new: everybody has seen it. */
  #adoptedVersion(role: FileRole, drifted: readonly FileRole[]): FileVersion | undefined {
    const file = this.#files[role];
    const { current, applied } = file;
    if (drifted.includes(role)) return hasSeenVersion(file) ? versionOf(file) : versionAfterRollback(file);
    if (!isTracked(current)) return applied ?? (this.#mayBeOlder() ? undefined : versionOf(file));
    if (this.#relation === 'older') return applied;
    // An edit that is not seen, but has the same effect, was committed with other comments or formatting.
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
  // No commit stands for a change from outside git.
  return commit.isOutside && commit.isDirty ? UNSEEN : relation.knowledge;
}
