/* Tells the user of the console that a key comes from a file, which `raftline apply` deploys. */
import type { Client } from '../../client/client.ts';
import { type AppliedLayer, findAppliedLayers } from '../../client/tooling/apply/applied-layers.ts';
import { escapeInvisible } from '../../src/wire/text.ts';
import type { ApplyNotice } from './api.ts';

const SHORT_COMMIT_CHARS = 7;

/** One notice for each layer that has one of these keys. Leave out keys with a lease, which `apply` ignores. */
export async function applyNoticesOf(client: Client, keys: readonly string[]): Promise<ApplyNotice[]> {
  return (await findAppliedLayers(client, keys)).map(layer => {
    const source = escapeInvisible(describeSource(layer));
    const warning = `${source} Make this change in the file too, or the next deployment will stop at it.`;
    return { source, warning };
  });
}

export async function applyWarningsOf(client: Client, keys: readonly string[]): Promise<string[]> {
  return (await applyNoticesOf(client, keys)).map(({ warning }) => warning);
}

function describeSource({ prefix, name, file, commit, hadUncommittedChanges }: AppliedLayer): string {
  const edits = hadUncommittedChanges ? ' with uncommitted changes' : '';
  const facts = [
    name && `manifest ${name}`,
    file && `file ${file}`,
    commit && `commit ${commit.slice(0, SHORT_COMMIT_CHARS)}${edits}`,
  ].filter(Boolean);
  return `${prefix} is managed by raftline apply${facts.length > 0 ? `: ${facts.join(', ')}` : ''}.`;
}
