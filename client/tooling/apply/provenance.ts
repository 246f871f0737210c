/*
 * The part of a layer's record that says where its files came from: the name of the manifest, and the git commit.
 *
 * It has a key of its own. raftline 0.9.0 rewrites a record whose text is not exactly what it would write, and would
 * drop the name even in a run that changes nothing.
 */
import type { Write } from '../../../src/config/plan.ts';
import { isObject, parseJson } from '../../../src/wire/json.ts';
import type { Entry } from '../../results.ts';

/** SHA-1 or SHA-256. The id comes from the store, and becomes an argument of git. */
const COMMIT_ID = /^[\da-f]{40,64}$/;

export interface Commit {
  readonly id: string;
  /** The committer date, in ISO 8601. */
  readonly time: string;
  /** The files had uncommitted changes, so their own commit is a later one. */
  readonly isDirty?: true;
}

export interface Provenance {
  readonly name?: string | undefined;
  readonly commit?: Commit | undefined;
}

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
  /** Whether the run takes over the layers of another name even if it does not change them. */
  readonly takesOver?: boolean;
}

export type ProvenanceConflict =
  | { readonly code: 'other-name'; readonly name: string }
  | { readonly code: 'missing-commit'; readonly commit: Commit };

/** Why a change from this source could undo the work of the run that was recorded. */
export function conflictOf({ name, commit }: Provenance, source: RunSource): ProvenanceConflict | undefined {
  if (name !== undefined && name !== source.name) return { code: 'other-name', name };
  const { checkout } = source;
  if (commit === undefined || checkout === undefined) return undefined;
  const relation = checkout.compareWith(commit);
  // A shallow clone lacks most of its history, so there only the time counts.
  const isMissing = checkout.isShallow ? relation === 'older' : relation !== 'contains';
  const lacksChanges = commit.isDirty && commit.id === checkout.head.id && !checkout.head.isDirty;
  return isMissing || lacksChanges ? { code: 'missing-commit', commit } : undefined;
}

/** Files outside git keep the recorded commit, which still stops the checkouts that are older. */
export function provenanceAfterChange(recorded: Provenance, { name, checkout }: RunSource): Provenance {
  const earlier = recorded.name === name ? recorded.commit : undefined;
  return { name, commit: checkout?.head ?? (earlier && { ...earlier, isDirty: true }) };
}

/**
 * For a layer that already equals its file. The commit never moves back. It moves forward if the history lacks it, as
 * after a squash merge, or if the layer has got its content since that commit (`isOutdated`).
 */
export function adoptedProvenance(
  { commit }: Provenance,
  { name, checkout }: RunSource,
  isOutdated: boolean,
): Provenance {
  if (commit === undefined || checkout === undefined) return { name, commit: commit ?? checkout?.head };
  const relation = checkout.compareWith(commit);
  const advances = relation === 'newer' || (relation === 'contains' && (isOutdated || commit.isDirty));
  return { name, commit: advances ? checkout.head : commit };
}

/** A provenance with neither a name nor a commit has no key. */
export function provenanceWritesOf(entry: Entry, provenance: Provenance): Write[] {
  const isEmpty = provenance.name === undefined && provenance.commit === undefined;
  if (isEmpty && entry.value === null) return [];
  const after = isEmpty ? undefined : { value: JSON.stringify(provenance) };
  return [{ key: entry.key, before: entry, after, guard: entry.mod }];
}

/** Leaves out what is malformed. */
export function parseProvenance({ value }: Entry): Provenance {
  const { name, commit } = fieldsOf(parseJson(value ?? ''));
  return { name: typeof name === 'string' ? name : undefined, commit: isCommit(commit) ? commit : undefined };
}

function isCommit(json: unknown): json is Commit {
  const { id, time } = fieldsOf(json);
  return typeof id === 'string' && COMMIT_ID.test(id) && typeof time === 'string';
}

function fieldsOf(json: unknown): Readonly<Record<string, unknown>> {
  return isObject(json) ? { ...json } : {};
}
