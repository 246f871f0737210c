/* Rules that catch a mistyped pattern in an exclusion, a pin or a list of a policy. */

import { expandValue } from '../../document/document.ts';
import { isPinned } from '../../document/encrypted.ts';
import { missesNarrowly } from '../../document/key-pattern.ts';
import { isOutline } from '../../document/outline.ts';
import { PathPatterns } from '../../document/path-patterns.ts';
import { leavesOf, looksSecret, nearMissesOf, unprotectedSecrets } from '../secrets.ts';
import type { Change } from './change.ts';
import type { PlanPolicy } from './goals.ts';
import type { PlanFinding } from './warnings.ts';

export const PATTERN_SETTINGS = ['sensitive', 'encrypt', 'pinned'] as const;

/**
 * An exclusion or a pin matches no key, but misses one narrowly. For a stored pin, only a change of that key counts.
 */
export function* missedKeys({ goal, policies, stored, writes, base, keyOf }: Change): Iterable<PlanFinding> {
  if (!('exclusion' in goal)) return;
  const pinning = goal.kind === 'promote' ? policies.filter(({ pinned }) => pinned !== undefined) : [];
  if (goal.exclusion.patterns.length + pinning.length === 0) return;
  const known = [...stored, ...goal.values].flatMap(([key, { value }]) => [
    ...membersOf(keyOf(key), value).keys(),
  ]);
  const changed = writes.flatMap(({ key, before, after }) => {
    const [old, next] = [membersOf(key, before?.value), membersOf(key, after?.value)];
    return [...old.keys(), ...next.keys()].filter(member => old.get(member) !== next.get(member));
  });
  yield* missesOf({ prefix: keyOf(base), pinned: goal.exclusion.patterns }, known, known);
  for (const policy of pinning)
    for (const miss of missesOf(policy, known, changed)) yield { ...miss, pinnedIn: policy.prefix };
}

function* missesOf(
  policy: PlanPolicy,
  known: string[],
  candidates: string[],
): Iterable<PlanFinding & { readonly code: 'pattern-misses' }> {
  const { prefix, base = '', pinned = [] } = policy;
  // A key that another pattern of the list covers is no miss.
  const uncovered = candidates.filter(key => key.startsWith(prefix) && !isPinned([policy], key));
  for (const pattern of pinned) {
    const keys = uncovered.filter(key => missesNarrowly(pattern, base + key.slice(prefix.length)));
    const own = [{ ...policy, pinned: [pattern] }];
    if (keys.length > 0 && !known.some(key => isPinned(own, key)))
      yield { code: 'pattern-misses', keys, pattern };
  }
}

/** Compares the new lists of a policy with the stored keys, which may not fit in memory. */
export async function findPatternProblems(
  others: readonly PlanPolicy[],
  [old, next]: readonly [PlanPolicy, PlanPolicy],
  entries: AsyncIterable<{ readonly key: string; readonly value: string | null }>,
): Promise<PlanFinding[]> {
  const { prefix } = next;
  const before = [...others, old];
  const after = [...others, next];
  const addedTo = (setting: (typeof PATTERN_SETTINGS)[number]) =>
    next[setting]?.filter(pattern => !old[setting]?.includes(pattern)) ?? [];
  const [secretPatterns, pins] = [[...addedTo('sensitive'), ...addedTo('encrypt')], addedTo('pinned')];
  let unmatched = [...secretPatterns, ...pins];
  const findings: PlanFinding[] = [];
  const missedPins: (PlanFinding & { readonly pattern: string })[] = [];
  for await (const { key, value } of entries) {
    const secrets = unprotectedSecrets(value, { key, policies: before }, { key, policies: after });
    if (secrets.length > 0) findings.push({ code: 'pattern-dropped', keys: secrets });
    const leaves = leavesOf(key, value, leaf => leaf.key.startsWith(prefix));
    for (const leaf of leaves.filter(looksSecret))
      for (const pattern of nearMissesOf(after, leaf.key).filter(missed => secretPatterns.includes(missed)))
        findings.push({ code: 'new-pattern-misses', keys: [leaf.key], pattern });
    const members = [...membersOf(key, value).keys()].filter(member => member.startsWith(prefix));
    const unpinned = members.filter(member => !isPinned(after, member));
    const lost = unpinned.filter(member => isPinned(before, member));
    if (lost.length > 0) findings.push({ code: 'pin-lost', keys: lost });
    const paths = [...members, ...leaves.map(leaf => leaf.key)].map(name => name.slice(prefix.length));
    unmatched = new PathPatterns(unmatched).unmatchedIn(paths.map(path => [path, null]));
    for (const pattern of pins.filter(pin => unmatched.includes(pin)))
      for (const member of unpinned.filter(name => missesNarrowly(pattern, name.slice(prefix.length))))
        missedPins.push({ code: 'new-pattern-misses', keys: [member], pattern });
  }
  return [
    ...findings,
    ...missedPins.filter(({ pattern }) => unmatched.includes(pattern)),
    { code: 'pattern-unmatched', keys: unmatched },
  ];
}

/** What a pin or an exclusion can match in a key. */
function membersOf(key: string, value: string | null | undefined): ReadonlyMap<string, string> {
  return typeof value !== 'string' || isOutline(key, value) ? new Map() : expandValue(key, value);
}
