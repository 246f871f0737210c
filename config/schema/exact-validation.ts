/*
 * Validates writes to a document that has outlines. The type of a key then depends on other keys, so even single-key
 * rules are checked against the state after the write.
 */
import { TextIndex } from '../../src/collections/text-index.ts';
import { THRESHOLDS } from '../../src/tuning/thresholds.ts';
import type { WriteRequest } from '../../src/wire/ops.ts';
import type { Violation } from '../../src/wire/policy-ops.ts';
import {
  directoriesOf,
  directoryOutlinedBy,
  OUTLINE_NAME,
  type Outline,
  outlineKeyOf,
} from '../document/outline.ts';
import { addedViolations, isInDocument } from './document-validation.ts';
import type { KeyChange, KeyView } from './key-view.ts';
import type { SchemaPolicy } from './policy-schemas.ts';
import { outlinesOf } from './stored-outlines.ts';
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
export function* exactViolations(
  policy: SchemaPolicy,
  change: KeyChange,
  maxDocumentViolations?: number,
): Validation<Violation[]> {
  const { prefix } = policy;
  const violations = yield* withinBudget({ workLeft: MAX_WORK_PER_REQUEST }, keyViolations(policy, change));
  if (violations === undefined)
    return [{ key: prefix, prefix, rule: 'limit', reason: 'has too many changes to be validated' }];
  return violations.length > 0 ? violations : yield* addedViolations(policy, change, maxDocumentViolations);
}

function* keyViolations(policy: SchemaPolicy, change: KeyChange): Validation<Violation[]> {
  const outlines = outlinesOf(change.after);
  const violations: Violation[] = [];
  const checked = new TextIndex(THRESHOLDS.validationCacheCharacters);
  let visits = 0;
  for (const key of affectedKeys(policy, change)) {
    visits += 1;
    if (visits % THRESHOLDS.visitsPerStep === 0) yield 0;
    if (!isInDocument(policy, key)) continue;
    const entry = change.after.get(key);
    if (entry === undefined || !checked.add(key)) continue;
    violations.push(...(yield* checkValue(policy, key, entry.value, outlines)));
    if (violations.length >= MAX_VIOLATIONS) break;
  }
  return violations;
}

/** The changed keys, and those that a changed outline gives another type or name. A key may occur twice. */
function* affectedKeys({ prefix }: SchemaPolicy, { before, after, keys }: KeyChange): Generator<string> {
  yield* keys;
  const [oldOutlines, newOutlines] = [outlinesOf(before), outlinesOf(after)];
  for (const changedKey of keys) {
    const directory = directoryOutlinedBy(changedKey);
    if (directory === undefined) continue;
    // A write may change many documents, and only an outline in or above this one can describe its keys.
    if (!directory.startsWith(prefix) && !prefix.startsWith(directory)) continue;
    for (const path of changedPaths(oldOutlines(directory), newOutlines(directory))) {
      yield directory + path;
      for (const [key] of after.entriesWithPrefix(`${directory}${path}/`)) yield key;
    }
  }
}

function* changedPaths(before: Outline = new Map(), after: Outline = new Map()): Generator<string> {
  for (const [path, old] of before) {
    const next = after.get(path);
    if (old.type !== next?.type || old.name !== next.name) yield path;
  }
  for (const path of after.keys()) if (!before.has(path)) yield path;
}
