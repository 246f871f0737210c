/* What keys lose when their policy changes, or when they are copied to where it does not apply. */
import type { Policy } from '../../client/client.ts';
import { isSensitive } from '../../src/document/sensitive.ts';
import { isInDocument } from '../../src/schema/document-validation.ts';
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

/** For each setting of a policy, what its loss means, and whether it applies to a key. */
const PROTECTIONS = new Map<
  string,
  (policies: readonly Policy[], key: string, value?: string | null) => boolean
>([
  ['no schema checks the values (--schema)', hasSchema],
  ['sensitive values are not masked (--sensitive)', isSensitive],
  ['no versions are kept (--keep-versions)', (policies, key) => keptVersionsOf(policies, key) > 0],
]);

/** How many versions of a key are kept. */
function keptVersionsOf(policies: readonly Policy[], key: string): number {
  // Policies are listed in order, so the longest prefix comes last.
  const policy = policies.findLast(({ prefix, keepVersions }) => keepVersions && key.startsWith(prefix));
  return policy?.keepVersions ?? 0;
}

function hasSchema(policies: readonly Policy[], key: string): boolean {
  return policies.some(policy => policy.schema !== undefined && isInDocument(policy, key));
}

/** Undefined unless a change of policies has discarded versions under a prefix. */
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
 * Undefined if copies in `target` are as protected as their originals. `entries` are the keys to copy with their values;
 * by default, keys that stand for everything that the policies of `source` cover.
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

/** A pattern matches its own text, so it serves as a key that it covers. */
function samplesOf({ prefix: base, policies }: Place): Copied[] {
  return policies
    .flatMap(({ prefix, sensitive = [] }) =>
      ['*', ...sensitive].flatMap(pattern => [prefix, base].map(start => start + pattern.replace(/^\//, ''))),
    )
    .filter(key => key.startsWith(base))
    .map(key => ({ key }));
}

/** `--sensitive` replaces the whole list, so a typo in it uncovers a secret. */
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
