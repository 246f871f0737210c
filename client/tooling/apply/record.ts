/*
 * The record of what `apply` last wrote to a layer. Where the store and the file differ, it shows which of them has
 * changed.
 *
 * The record is a key outside the layer. Inside the layer, readers would see it, and a `rollback`, `promote` or
 * `remove` would change it together with the data. It holds only digests, and the digest of a secret is that of its
 * ciphertext.
 */

import { isDeepStrictEqual } from 'node:util';
import {
  type FlatMember,
  type FlatMembers,
  type MemberChange,
  typedTextOf,
} from '../../../config/engine/environment.ts';
import type { Write } from '../../../config/engine/plan.ts';
import { isObject, parseJson } from '../../../src/wire/json.ts';
import { digestOf } from '../../config/layer-records.ts';
import type { Entry } from '../../results.ts';
import { BASE_PATH, changesBetween, differInOrder, type LayerChanges, type LayerState } from './members.ts';
import { type ByRole, FILE_ROLES, type FileRole } from './run-source.ts';

/** The digests of each path and its value, in the order of the document. */
type Digests = readonly (readonly [path: string, value: string])[];

interface LayerRecord {
  /**
   * The version that the record's key had when `apply` wrote it. A mismatch shows that another command, such as
   * `rollback /`, has written the key.
   */
  readonly version: number;
  readonly members: Digests;
  readonly settings: Digests;
}

export function isRecorded(entry: Entry, state: LayerState): boolean {
  return entry.value === formatRecord(state, entry.version);
}

/** The roles of the files whose part of `state` differs from the record. */
export function unrecordedRolesOf(entry: Entry, state: LayerState): FileRole[] {
  const record = parseRecord(entry);
  if (record === undefined) return [...FILE_ROLES];
  const [base, schema] = [digestOf(BASE_PATH), digestOf('schema')];
  const partsOf = ({ members, settings }: Omit<LayerRecord, 'version'>): ByRole<Digests> => ({
    layer: members.filter(([path]) => path !== base),
    manifest: [...members.filter(([path]) => path === base), ...settings.filter(([name]) => name !== schema)],
    schema: settings.filter(([name]) => name === schema),
  });
  const recorded = partsOf(record);
  const actual = partsOf({ members: digestsOf(state.members), settings: digestsOf(state.settings) });
  return FILE_ROLES.filter(role => !isDeepStrictEqual(recorded[role], actual[role]));
}

export function recordWriteOf(entry: Entry, state: LayerState): Write {
  return {
    key: entry.key,
    before: entry,
    after: { value: formatRecord(state, entry.version + 1) },
    guard: entry.mod,
  };
}

/** The changes from `stored` to `wanted` that would undo something that `apply` has not written. */
export function driftOf(entry: Entry, stored: LayerState, wanted: LayerState): LayerChanges {
  const changes = changesBetween(stored, wanted);
  const record = entry.value === null ? { members: [], settings: [] } : parseRecord(entry);
  if (record === undefined) return changes;
  const recordedOrder = record.members.map(([path]) => path);
  return {
    members: unrecorded(changes.members, record.members),
    settings: unrecorded(changes.settings, record.settings),
    isReordered:
      changes.isReordered && differInOrder(recordedOrder, [...stored.members.keys()].map(digestOf)),
  };
}

/** The drifted keys that the last run did not write, or that this run removes. They may be redundant overrides. */
export function extraKeysOf(entry: Entry, drift: LayerChanges): Set<string> {
  const record = drift.members.length === 0 ? undefined : parseRecord(entry);
  if (record === undefined) return new Set();
  const recorded = new Map(record.members);
  const extras = drift.members.filter(
    ({ path, after }) => after === undefined || !recorded.has(digestOf(path)),
  );
  return new Set(extras.flatMap(({ before }) => before?.key ?? []));
}

function unrecorded(changes: readonly MemberChange[], digests: Digests): MemberChange[] {
  const recorded = new Map(digests);
  return changes.filter(({ path, before, after }) => {
    const digest = recorded.get(digestOf(path));
    if (digest !== undefined) return before === undefined || digestOfValue(before) !== digest;
    // The type of a key from `set` or `import` is only a guess, so a file with the same text undoes nothing.
    return before !== undefined && before.text !== after?.text;
  });
}

function formatRecord({ members, settings }: LayerState, version: number): string {
  return JSON.stringify({
    version,
    members: digestsOf(members),
    settings: digestsOf(settings),
  } satisfies LayerRecord);
}

/** Undefined unless `apply` has written this entry. */
function parseRecord({ value, version }: Entry): LayerRecord | undefined {
  const json = parseJson(value ?? '');
  const record = (isObject(json) ? json : {}) as Partial<LayerRecord>;
  const hasDigests = [record.members, record.settings].every(
    list => Array.isArray(list) && list.every(Array.isArray),
  );
  return hasDigests && record.version === version ? (record as LayerRecord) : undefined;
}

function digestsOf(members: FlatMembers): Digests {
  return [...members].map(([path, member]) => [digestOf(path), digestOfValue(member)]);
}

function digestOfValue(member: FlatMember): string {
  return digestOf(typedTextOf(member) ?? '');
}
