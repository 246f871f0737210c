/* Warnings for keys that lose a schema, masking or kept versions, because their policy changes or they are copied. */

import type { Client, Policy } from '../../client/client.ts';
import { withSharedMasks } from '../../client/tooling/read/environment.ts';
import { policiesNear } from '../../config/document/policy-index.ts';
import { isSensitive } from '../../config/document/sensitive.ts';
import { hasEncryptedPart } from '../../config/engine/secrets.ts';
import { isInDocument } from '../../config/schema/document-validation.ts';
import { formatCount, quoteIfNeeded } from '../program/output.ts';

/** A prefix, and the policies of its cluster. */
export interface Place {
  readonly prefix: string;
  readonly policies: readonly Policy[];
}

interface Copied {
  readonly key: string;
  readonly value?: string | null;
}

/** One row for each policy setting: the warning if a key loses it, and whether it applies to a key. */
const PROTECTIONS = new Map<
  string,
  (policies: readonly Policy[], key: string, value?: string | null) => boolean
>([
  ['no schema checks the values (--schema)', hasSchema],
  ['sensitive values are not masked (--sensitive)', isSensitive],
  [
    'new values are not encrypted (--encrypt)',
    (policies, key, value) => hasEncryptedPart(policies, key, value ?? ''),
  ],
  ['no versions are kept (--keep-versions)', (policies, key) => keptVersionsOf(policies, key) > 0],
]);

/** How many versions of a key are kept. */
function keptVersionsOf(policies: readonly Policy[], key: string): number {
  // Policies are listed in order, so the longest prefix comes last.
  const policy = policiesNear(policies, key).findLast(
    ({ prefix, keepVersions }) => keepVersions && key.startsWith(prefix),
  );
  return policy?.keepVersions ?? 0;
}

function hasSchema(policies: readonly Policy[], key: string): boolean {
  return policiesNear(policies, key).some(policy => policy.schema !== undefined && isInDocument(policy, key));
}

/** The warning that a policy change has discarded kept versions under a prefix; undefined if it has not. */
export function describeDiscarded(
  prefix: string,
  before: readonly Policy[],
  after: readonly Policy[],
): string | undefined {
  const [oldLimit, limit] = [keptVersionsOf(before, prefix), keptVersionsOf(after, prefix)];
  if (limit >= oldLimit) return undefined;
  const excess = limit === 0 ? `up to ${oldLimit}` : `all but the last ${formatCount(limit, 'version')}`;
  return `the versions that were kept under ${quoteIfNeeded(prefix)} are discarded (${excess} of each key); rollback can reach them only while the recent history has them`;
}

/**
 * The warning that copies in `target` are less protected than their originals; undefined if they are not. `entries` are
 * the keys to copy, and default to sample keys for the policies of `source`.
 */
export async function describeUnprotected(
  source: Place,
  target: Place,
  entries: AsyncIterable<Copied> | Iterable<Copied> = samplesOf(source),
): Promise<string | undefined> {
  if (source.policies.length === 0) return undefined;
  const lost = new Set<string>();
  for await (const { key, value } of entries) {
    const copy = target.prefix + key.slice(source.prefix.length);
    for (const [loss, has] of PROTECTIONS)
      if (has(source.policies, key, value) && !has(target.policies, copy, value)) lost.add(loss);
  }
  const losses = [...PROTECTIONS.keys()].filter(loss => lost.has(loss));
  if (losses.length === 0) return undefined;
  const [from, to] = [source, target].map(({ prefix }) => quoteIfNeeded(prefix));
  return `the policies of ${from} are not copied: under ${to}, ${losses.join(', ')}; add these with raftline policy set`;
}

/** Like `describeUnprotected`, for a move. It includes the masks that other layers of a chain provide. */
export async function describeUnprotectedMove(
  client: Client,
  all: readonly Policy[],
  { from, to }: { readonly from: string; readonly to: string },
  entries: AsyncIterable<Copied>,
): Promise<string | undefined> {
  const policies = await withSharedMasks(client, all, [from, to]);
  return describeUnprotected({ prefix: from, policies }, { prefix: to, policies }, entries);
}

/** Sample keys that the policies cover. A glob matches its own text, so each glob is used as a key. */
function samplesOf({ prefix: base, policies }: Place): Copied[] {
  return policies
    .flatMap(({ prefix, sensitive = [], encrypt = [] }) =>
      ['*', ...sensitive, ...encrypt].flatMap(pattern =>
        [prefix, base].map(start => start + pattern.replace(/^\//, '')),
      ),
    )
    .filter(key => key.startsWith(base))
    .map(key => ({ key }));
}

/** The warning about removed globs. `--sensitive` replaces the whole list, so a typo can unmask a secret. */
export function describeUnmasked(
  prefix: string,
  before: readonly Policy[],
  after: readonly Policy[],
): string | undefined {
  const patternsIn = (policies: readonly Policy[]) =>
    policies.find(policy => policy.prefix === prefix)?.sensitive ?? [];
  const removed = patternsIn(before).filter(pattern => !patternsIn(after).includes(pattern));
  if (removed.length === 0) return undefined;
  return `the policy no longer masks ${removed.map(pattern => JSON.stringify(pattern)).join(', ')}`;
}
