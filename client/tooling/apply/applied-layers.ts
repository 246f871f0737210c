/* Finds the layers that `apply` manages, among those whose records the user may read. */
import type { JsonParser } from '../../../config/document/tree.ts';
import type { Client } from '../../client.ts';
import { ignoreUnreadable } from '../../config/bases.ts';
import {
  afterChange,
  type LayerSource,
  readStack,
  Snapshot,
  type Writes,
} from '../../config/environments.ts';
import { prefixOfRecord, provenanceKeyOf, RECORD_PREFIX, recordKeyOf } from '../../config/layer-records.ts';
import { contextOfClient } from '../../config/target.ts';
import type { Entry } from '../../results.ts';
import { countOf, flatMembersOf, type LayerState } from './members.ts';
import { parseProvenance } from './provenance.ts';
import { driftOf, extraKeysOf } from './record.ts';
import { withoutRedundantDrift } from './redundant-overrides.ts';

/** A layer, with the manifest, file and commit that its record names. */
export interface AppliedLayer {
  readonly prefix: string;
  /** The name of the manifest. */
  readonly name: string | undefined;
  /** From the root of the file's own repository. */
  readonly file: string | undefined;
  /** The commit of the manifest's repository. */
  readonly commit: string | undefined;
  readonly hadUncommittedChanges: boolean;
  readonly record: Entry;
}

/** The layers that contain any of these keys. */
export async function findAppliedLayers(client: Client, keys: readonly string[]): Promise<AppliedLayer[]> {
  const recorded = await listRecordedPrefixes(client);
  const prefixes = recorded.filter(prefix => keys.some(key => key.startsWith(prefix)));
  return Promise.all(
    prefixes.map(async prefix => {
      const [record, provenance] = await client.getMany([recordKeyOf(prefix), provenanceKeyOf(prefix)]);
      const { name, commit, files } = parseProvenance(provenance, record.version);
      const hadUncommittedChanges = commit?.isDirty === true;
      return { prefix, name, file: files?.layer?.path, commit: commit?.id, hadUncommittedChanges, record };
    }),
  );
}

/**
 * Whether these writes would cause drift: a difference from the last applied state, at which the next `apply` stops.
 */
export async function causesDrift(
  client: Client,
  { prefix, record }: AppliedLayer,
  writes: Writes,
  parseJson: JsonParser,
): Promise<boolean> {
  const { read } = new Snapshot(contextOfClient(client));
  const next = afterChange(read, writes);
  const stateOf = async (source: LayerSource): Promise<LayerState> => ({
    members: flatMembersOf(prefix, await source(prefix), parseJson),
    settings: new Map(),
  });
  const drift = driftOf(record, await stateOf(next), await stateOf(read));
  // The file is not known, so assume that it still has every member of the record.
  const members = drift.members.map(change => ({ ...change, after: change.before }));
  const extraKeys = extraKeysOf(record, { ...drift, members });
  const stack = extraKeys.size === 0 ? undefined : await readStack(prefix, next).catch(ignoreUnreadable);
  return countOf(withoutRedundantDrift({ drift, extraKeys }, stack, parseJson).drift) > 0;
}

export async function listRecordedPrefixes(client: Client): Promise<string[]> {
  const directories = await readableRecordDirectories(client);
  const lists = await Promise.all(directories.map(directory => listKeys(client, directory)));
  return [...new Set(lists.flat().flatMap(key => prefixOfRecord(key) ?? []))];
}

async function listKeys(client: Client, prefix: string): Promise<string[]> {
  const keys: string[] = [];
  for await (const key of client.list(prefix)) keys.push(key);
  return keys;
}

/**
 * The record prefixes that the user may read. A node rejects a partly permitted list, and a role usually covers only
 * one team's records.
 */
async function readableRecordDirectories(client: Client): Promise<string[]> {
  const { access, all, read, write } = await contextOfClient(client).request('whoami', {});
  const readable = access && !all ? [...read, ...write] : [''];
  if (readable.some(prefix => RECORD_PREFIX.startsWith(prefix))) return [RECORD_PREFIX];
  return readable.filter(prefix => prefix.startsWith(RECORD_PREFIX));
}
