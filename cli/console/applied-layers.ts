/* Tells the user of the console that a key comes from a file, which `raftline apply` deploys. */
import type { Client } from '../../client/client.ts';
import { ignoring } from '../../client/errors.ts';
import {
  type AppliedLayer,
  causesDrift,
  findAppliedLayers,
} from '../../client/tooling/apply/applied-layers.ts';
import { escapeInvisible } from '../../src/wire/text.ts';
import { loadJsonParser } from '../formats/settings.ts';
import type { Writes } from './prefix-texts.ts';

const SHORT_COMMIT_CHARS = 7;
const ADVICE = 'Make this change in the file too, or the next deployment will stop at it.';

/** Names the layer of a key. Do not ask for a key with a lease, which `apply` ignores. */
export async function applySourceOf(client: Client, key: string): Promise<string | undefined> {
  const [layer] = await findAppliedLayers(client, [key]);
  return layer && describeSource(layer);
}

/** One warning for each layer whose next run would stop at these writes. Leave out keys with a lease. */
export async function applyWarningsOf(client: Client, writes: Writes): Promise<string[]> {
  const warnings: string[] = [];
  for (const layer of await findAppliedLayers(client, [...writes.keys()])) {
    // A user who may read only a part of the layer is always warned.
    const drifts = await causesDrift(client, layer, writes, await loadJsonParser()).catch(ignoring('DENIED'));
    if (drifts ?? true) warnings.push(`${describeSource(layer)} ${ADVICE}`);
  }
  return warnings;
}

function describeSource({ prefix, name, file, commit, hadUncommittedChanges }: AppliedLayer): string {
  const edits = hadUncommittedChanges ? ' with uncommitted changes' : '';
  const facts = [
    name && `manifest ${name}`,
    file && `file ${file}`,
    commit && `commit ${commit.slice(0, SHORT_COMMIT_CHARS)}${edits}`,
  ].filter(Boolean);
  const details = facts.length > 0 ? `: ${facts.join(', ')}` : '';
  return escapeInvisible(`${prefix} is managed by raftline apply${details}.`);
}
