/*
 * Validates writes to a document that has outlines. What a key means there depends on other keys, so even the rules for
 * single keys are checked on the state after the write, as the rules that span keys are.
 */
import {
  directoriesOf,
  directoryOutlinedBy,
  OUTLINE_NAME,
  type Outline,
  outlineKeyOf,
} from '../document/outline.ts';
import type { WriteRequest } from '../wire/ops.ts';
import type { Violation } from '../wire/policy-ops.ts';
import {
  addedViolations,
  isInDocument,
  type KeyChange,
  type KeyView,
  outlinesOf,
} from './document-validation.ts';
import type { SchemaPolicy } from './policy-schemas.ts';
import { MAX_WORK_PER_REQUEST, type Validation, withinBudget } from './work.ts';
import { checkValue, valueWritesOf } from './write-validation.ts';

/** Enough to fix a file in few attempts. The leader needs only the first. */
const MAX_VIOLATIONS = 100;

export function writesOutline(write: WriteRequest): boolean {
  // The leader asks this of every write, and most are a `set`.
  if (write.op === 'set') return write.key.endsWith(OUTLINE_NAME);
  return valueWritesOf(write).some(({ key }) => key.endsWith(OUTLINE_NAME));
}

/** Whether a write stores an outline, or a value that one of `view` may describe. */
export function involvesOutline(
  write: WriteRequest,
  policies: readonly SchemaPolicy[],
  view: Pick<KeyView, 'get'>,
): boolean {
  const hasOutline = (directory: string) => view.get(outlineKeyOf(directory)) !== undefined;
  return (
    writesOutline(write) ||
    policies.some(({ prefix }) => hasOutline(prefix)) ||
    valueWritesOf(write).some(({ key }) => directoriesOf(key).some(hasOutline))
  );
}

/** The violations that a change adds, both of the rules for single keys and of those that span keys. */
export function* exactViolations(policy: SchemaPolicy, change: KeyChange): Validation<Violation[]> {
  const { prefix } = policy;
  const violations = yield* withinBudget({ workLeft: MAX_WORK_PER_REQUEST }, keyViolations(policy, change));
  if (violations === undefined)
    return [{ key: prefix, prefix, rule: 'limit', reason: 'has too many changes to be validated' }];
  return violations.length > 0 ? violations : yield* addedViolations(policy, change);
}

function* keyViolations(policy: SchemaPolicy, change: KeyChange): Validation<Violation[]> {
  const outlines = outlinesOf(change.after);
  const violations: Violation[] = [];
  for (const key of affectedKeys(change)) {
    const entry = change.after.get(key);
    if (entry === undefined || !isInDocument(policy, key)) continue;
    violations.push(...(yield* checkValue(policy, key, entry.value, outlines)));
    if (violations.length >= MAX_VIOLATIONS) break;
  }
  return violations;
}

/** The changed keys, and those that a changed outline gives another type or name. Each is yielded once. */
function* affectedKeys({ before, after, keys }: KeyChange): Generator<string> {
  const seen = new Set(keys);
  yield* seen;
  const [oldOutlines, newOutlines] = [outlinesOf(before), outlinesOf(after)];
  for (const directory of keys.flatMap(key => directoryOutlinedBy(key) ?? [])) {
    for (const path of changedPaths(oldOutlines(directory), newOutlines(directory))) {
      const below = [...after.entriesWithPrefix(`${directory}${path}/`)].map(([key]) => key);
      for (const key of [directory + path, ...below]) {
        if (!seen.has(key)) yield key;
        seen.add(key);
      }
    }
  }
}

function changedPaths(before: Outline = new Map(), after: Outline = new Map()): string[] {
  return [...new Set([...before.keys(), ...after.keys()])].filter(path => {
    const [old, next] = [before.get(path), after.get(path)];
    return old?.type !== next?.type || old?.name !== next?.name;
  });
}
