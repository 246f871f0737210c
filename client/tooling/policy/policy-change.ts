/* Reviews the new lists of patterns of a policy against the stored keys. */

import type { Finding } from '../../../config/engine/findings.ts';
import { findPatternProblems, PATTERN_SETTINGS } from '../../../config/engine/plan.ts';
import type { Client } from '../../client.ts';
import type { Policy, PolicyChange } from '../../config/policies.ts';
import { type Confirmation, judge } from '../../config/review.ts';
import { contextOfClient, loadPolicies } from '../../config/target.ts';
import { hasCode } from '../../errors.ts';
import { readSurroundings } from '../../keys/surroundings.ts';
import type { Entry } from '../../results.ts';

/**
 * Rejects if a rule forbids the change. Null removes a list on purpose, and is not reviewed. An empty list may be an
 * accident.
 */
export async function reviewPatterns(
  client: Client,
  prefix: string,
  change: PolicyChange,
  confirmation: Confirmation,
): Promise<Finding[]> {
  if (!PATTERN_SETTINGS.some(setting => change[setting])) return [];
  const policies = await loadPolicies(contextOfClient(client));
  const stored = policies.find(policy => policy.prefix === prefix);
  let old: Policy = { ...stored, prefix };
  for (const setting of PATTERN_SETTINGS)
    if (change[setting] === null) old = { ...old, [setting]: undefined };
  let next = old;
  for (const setting of PATTERN_SETTINGS) next = { ...next, [setting]: change[setting] ?? old[setting] };
  if (PATTERN_SETTINGS.every(setting => String(old[setting] ?? '') === String(next[setting] ?? '')))
    return [];
  const others = policies.filter(policy => policy !== stored);
  return judge(await findPatternProblems(others, [old, next], entriesOf(client, prefix)), confirmation);
}

/** A JSON object in `/app`, or further up, can have members under `/app/`. */
async function* entriesOf(client: Client, prefix: string): AsyncGenerator<Entry> {
  yield* await readSurroundings(contextOfClient(client), prefix, {});
  try {
    yield* client.list(prefix, { values: true });
  } catch (error) {
    // A denial is left to the policy change itself, whose error names the missing permission.
    if (!hasCode(error, 'DENIED')) throw error;
  }
}
