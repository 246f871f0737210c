/*
 * The part of a layer's record that says where it came from: the name of the manifest, the git commit, and the version
 * of each file.
 *
 * It has a key of its own. The files are stored inside the commit, or on their own if git has never told one. Earlier
 * releases wrote the record without the one or the other, so the files count only while they name the record's version.
 */
import type { Write } from '../../../config/engine/plan.ts';
import { isObject, parseJson } from '../../../src/wire/json.ts';
import { patternsIn } from '../../config/layer-records.ts';
import type { Entry } from '../../results.ts';
import { type FileVersion, isFileVersion, isObjectId } from './file-versions.ts';
import { type ByRole, type Commit, FILE_ROLES, type FileRole } from './run-source.ts';

export interface Provenance {
  readonly name?: string | undefined;
  readonly commit?: Commit | undefined;
  readonly files?: ByRole<FileVersion> | undefined;
  /** The patterns of a layer without recipients. Its policy cannot have them, so other writers look for them here. */
  readonly encrypt?: readonly string[] | undefined;
}

/** Undefined if no role has a value. */
export function mapRoles<Value>(valueFor: (role: FileRole) => Value | undefined): ByRole<Value> | undefined {
  const pairs = FILE_ROLES.map(role => [role, valueFor(role)]).filter(([, value]) => value !== undefined);
  return pairs.length === 0 ? undefined : Object.fromEntries(pairs);
}

/** `recordVersion` is the version of the record's key after this run. An empty provenance has no key. */
export function provenanceWritesOf(
  entry: Entry,
  { name, commit, files, encrypt }: Provenance,
  recordVersion: number,
): Write[] {
  const isEmpty = (name ?? commit ?? files ?? encrypt) === undefined;
  if (isEmpty && entry.value === null) return [];
  const versions = { files: files && { recordVersion, ...files } };
  const json = {
    name,
    ...(commit === undefined ? versions : { commit: { ...commit, ...versions } }),
    encrypt,
  };
  const after = isEmpty ? undefined : { value: JSON.stringify(json) };
  return [{ key: entry.key, before: entry, after, guard: entry.mod }];
}

/** The same write without the versions of the files. */
export function withoutFiles(write: Write): Write {
  if (write.after === undefined) return write;
  const { name, commit, encrypt } = parseProvenance(write.after);
  return { ...write, after: { value: JSON.stringify({ name, commit, encrypt }) } };
}

/** Leaves out what is malformed, and the files if an earlier release has written the record since. */
export function parseProvenance({ value }: Pick<Entry, 'value'>, recordVersion?: number): Provenance {
  const json = fieldsOf(parseJson(value ?? ''));
  const name = typeof json.name === 'string' ? json.name : undefined;
  const encrypt = patternsIn(value);
  const commit = parseCommit(json.commit);
  const versions = fieldsOf((commit === undefined ? json : fieldsOf(json.commit)).files);
  if (versions.recordVersion !== recordVersion) return { name, commit, encrypt };
  return {
    name,
    commit,
    encrypt,
    files: mapRoles(role => (isFileVersion(versions[role]) ? versions[role] : undefined)),
  };
}

function parseCommit(json: unknown): Commit | undefined {
  const { id, time, isDirty, isOutside } = fieldsOf(json);
  // The id becomes an argument of git.
  if (!isObjectId(id) || typeof time !== 'string') return undefined;
  return { id, time, ...(isDirty === true && { isDirty }), ...(isOutside === true && { isOutside }) };
}

function fieldsOf(json: unknown): Readonly<Record<string, unknown>> {
  return isObject(json) ? { ...json } : {};
}
