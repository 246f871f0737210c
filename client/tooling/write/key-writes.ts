/* Loads the target of a `set` or a `txn`, and reviews it. What the user may not read is not checked. */

import type { Finding } from '../../../config/engine/findings.ts';
import { type KeysGoal, keysAround, keysInBases, plan, type Version } from '../../../config/engine/plan.ts';
import { leavesOf, looksSecret } from '../../../config/engine/secrets.ts';
import { isInRange } from '../../../src/wire/key-ranges.ts';
import type { ListedPolicy } from '../../../src/wire/policy-ops.ts';
import type { Client } from '../../client.ts';
import { withForbiddenSecrets } from '../../config/layer-records.ts';
import { review } from '../../config/review.ts';
import { contextOfClient } from '../../config/target.ts';
import { type Fields, objectsIn } from '../../connection/call.ts';
import { distinctPolicies } from '../../encryption/policy-loader.ts';
import { type ValueField, valueFieldsOf } from '../../encryption/value-fields.ts';
import { ignoring } from '../../errors.ts';
import { readScattered } from '../read/stored-members.ts';
import { policiesAround } from '../secrets/secret-keys.ts';

export interface KeyReview {
  readonly kind: KeysGoal['kind'];
  readonly isConfirmed?: boolean | undefined;
  /** The stored value of the one written key, as an editor has shown it. */
  readonly plain?: string;
}

/** By the result of the conditions of a `txn`. A `set` has only the first. */
export interface BranchFindings {
  readonly succeeded: readonly Finding[];
  readonly failed: readonly Finding[];
}

/**
 * Rejects if a rule forbids either branch. The request may be malformed, which the node will report. Loading a schema is
 * slow, so `findTyped` is asked only before a refusal which of some keys get their type from one.
 */
export async function reviewRequest(
  client: Client,
  request: Fields,
  { kind, isConfirmed, plain }: KeyReview,
  findTyped: (keys: readonly string[]) => Promise<string[]>,
): Promise<BranchFindings> {
  const written = valueFieldsOf(request.op, request).filter(({ isCondition }) => !isCondition);
  if (written.length === 0) return { succeeded: [], failed: [] };
  const [ownPolicies, { entries, basePolicies }] = await Promise.all([
    loadPolicies(client, written),
    loadEntries(client, written),
  ]);
  const policies = distinctPolicies([...basePolicies, ...ownPolicies]);
  const edited = entries.get(request.key as string);
  if (edited !== undefined && plain !== undefined) entries.set(request.key as string, { ...edited, plain });
  const target = { base: '', entries, policies, baseEntries: entries };
  // `set KEY ""` is a way to delete a secret. An emptied editor, or an unset variable in a txn, may be an accident.
  const namedRemovals = new Set(kind === 'set' && request.value === '' ? [request.key as string] : []);

  async function reviewBranch(steps: unknown): Promise<Finding[]> {
    const findings: Finding[][] = [];
    for (const outcome of outcomesOf(steps)) {
      const goal = { ...goalOf(kind, outcome), namedRemovals };
      const doubts = policies.some(({ hasSchema, schema }) => hasSchema ?? schema)
        ? plan(target, goal).findings
        : [];
      const retyped = doubts.flatMap(({ code, keys }) => (code === 'retyped' ? keys : []));
      const typedBySchema = new Set(retyped.length === 0 ? [] : await findTyped(retyped));
      findings.push([...review(target, { ...goal, typedBySchema }, isConfirmed).findings]);
    }
    return findings.flat();
  }
  return {
    succeeded: await reviewBranch(request.op === 'txn' ? request.then : request),
    failed: await reviewBranch(request.else),
  };
}

async function loadPolicies(client: Client, written: readonly ValueField[]) {
  const keys = written.map(({ key }) => key);
  const own = (await policiesAround(client, keys).catch(ignoring('DENIED'))) ?? [];
  // A partial layer is compared with the prefixes that it may override.
  const needsAll =
    own.some(({ partial }) => partial) &&
    written.some(({ key, value }) => leavesOf(key, value, looksSecret).length > 0);
  const [all, layers] = await Promise.all([
    needsAll ? policiesAround(client, ['']) : [],
    withForbiddenSecrets(contextOfClient(client), own, keys),
  ]);
  return distinctPolicies([...all, ...layers]);
}

/**
 * Takes one round of reads for the layer, and one for each base. It takes another if an outline lists a second spelling of
 * a new key, or a section in its place.
 */
async function loadEntries(
  client: Client,
  written: readonly ValueField[],
): Promise<{ readonly entries: Map<string, Version>; readonly basePolicies: ListedPolicy[] }> {
  const keys = written.map(({ key }) => key);
  const entries = new Map<string, Version>();
  const basePolicies: ListedPolicy[] = [];
  for (const asked = new Set<string>(); ;) {
    const overridden = keysInBases(keys, entries);
    const unread = [...keysAround([...keys, ...overridden], entries)].filter(key => !asked.has(key));
    if (unread.length === 0) return { entries, basePolicies };
    const [found, policies = []] = await Promise.all([
      readScattered(contextOfClient(client), unread),
      policiesAround(
        client,
        overridden.filter(key => !asked.has(key)),
      ).catch(ignoring('DENIED')),
    ]);
    for (const key of unread) asked.add(key);
    for (const { key, value } of found) entries.set(key, { value });
    basePolicies.push(...policies);
  }
}

/** The operations that may take effect together. Each branch of a nested `txn` goes with all that is certain around it. */
function outcomesOf(steps: unknown): Fields[][] {
  const choices = objectsIn(steps).map(step =>
    step.op !== 'txn' ? [[step]] : [...outcomesOf(step.then), ...(step.if ? outcomesOf(step.else) : [])],
  );
  const certain = choices.map(outcomes => (outcomes.length === 1 ? outcomes.flat() : []));
  const open = choices.flatMap((outcomes, index) =>
    outcomes.length === 1 ? [] : outcomes.map(outcome => certain.with(index, outcome).flat()),
  );
  return open.length > 0 ? open : [certain.flat()];
}

function goalOf(kind: KeysGoal['kind'], steps: readonly Fields[]): KeysGoal {
  const values = new Map<string, Version>();
  const removals: ((key: string) => boolean)[] = [];
  for (const step of steps) {
    for (const { key, value, isCondition } of valueFieldsOf(step.op, step))
      if (!isCondition) values.set(key, { value });
    if (step.op !== 'remove') continue;
    const removes = removalOf(step);
    removals.push(removes);
    for (const key of values.keys()) if (removes(key)) values.delete(key);
  }
  return { kind, values, removes: key => removals.some(removes => removes(key)) };
}

function removalOf({ key: start, to, prefix }: Fields): (key: string) => boolean {
  if (typeof prefix === 'string') return key => key.startsWith(prefix);
  if (typeof start === 'string' && typeof to === 'string') return key => isInRange(key, { key: start, to });
  return key => key === start;
}
