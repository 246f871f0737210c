/*
 * Checks the rules that involve several keys, such as `required` and `oneOf`. A write is rejected if it adds a
 * violation to the document of a prefix. Keys with a lease are left out of that document, because their expiry cannot
 * be rejected.
 *
 * A document can have a finding for each of its keys, so findings are streamed and never collected in full.
 */
import { TextIndex } from '../../src/collections/text-index.ts';
import { THRESHOLDS } from '../../src/tuning/thresholds.ts';
import type { Violation } from '../../src/wire/policy-ops.ts';
import { directoryOutlinedBy } from '../document/outline.ts';
import { rootKeyOf } from '../document/paths.ts';
import { trimName } from '../document/shape.ts';
import type { Finding, FindingList } from './evaluator.ts';
import { Extent, WORK_PER_KEY } from './extent.ts';
import type { KeyChange, KeyView, StoredValue } from './key-view.ts';
import { type SchemaPolicy, withSchema } from './policy-schemas.ts';
import { brokenRuleOf, StandardSchema } from './standard-schema.ts';
import { StoredDocument } from './stored-document.ts';
import { outlinesOf } from './stored-outlines.ts';
import type { ValueNode } from './value-node.ts';
import { CHARACTERS_PER_UNIT, MAX_WORK_PER_REQUEST, type Validation, withinBudget } from './work.ts';

/** What is needed to compare the documents before and after a change. */
interface Comparison {
  readonly change: KeyChange;
  readonly writtenKeys: TextIndex;
  readonly extent: Extent;
  readonly maxViolations: number;
}

export function isInDocument({ prefix }: SchemaPolicy, key: string): boolean {
  return key.startsWith(prefix) || key === rootKeyOf(prefix);
}

/** The first violations that a change adds to the document of a policy. */
export function* addedViolations(
  policy: SchemaPolicy,
  change: KeyChange,
  maxViolations = Number.POSITIVE_INFINITY,
): Validation<Violation[]> {
  const { before, after } = change;
  // The whole prefix can always be removed, however large it or its schema is.
  if (isEmpty(after, policy.prefix)) return [];
  return yield* validateDocument(policy, function* (schema) {
    const writtenKeys = new TextIndex(THRESHOLDS.validationCacheCharacters);
    const extent = new Extent(schema, change.keys);
    const outlines = outlinesOf(after, schema.meter);
    let [changesUnleasedKey, storesLeased] = [false, false];
    for (const [index, key] of change.keys.entries()) {
      if (isInDocument(policy, key) && writtenKeys.add(key)) {
        extent.addChangedKey(index, outlines);
        changesUnleasedKey ||= isUnleased(before.get(key)) || isUnleased(after.get(key));
        storesLeased ||= after.get(key)?.lease !== undefined;
        schema.meter.spend(WORK_PER_KEY);
      }
      schema.meter.charge(1);
      if (schema.meter.isDue) yield schema.meter.take();
    }
    const comparison = { change, writtenKeys, extent, maxViolations };
    const added = changesUnleasedKey ? yield* compare(schema, comparison, false) : [];
    // A key with a lease cannot satisfy a rule, but it can break one, such as `maxProperties`.
    return added.length === 0 && storesLeased ? yield* compare(schema, comparison, true) : added;
  });
}

/** The first violations that the document of a policy has, of those for which `isWanted` holds. */
export function* documentViolations(
  policy: SchemaPolicy,
  view: KeyView,
  isWanted: (key: string) => boolean,
  maxViolations: number,
): Validation<Violation[]> {
  const violations = yield* validateDocument(policy, function* (schema) {
    const root = yield* readDocument(schema, view, Extent.ofWholeDocument(schema), false);
    if (isAbsent(root)) return [];
    const select = () =>
      new Selection(policy.prefix, maxViolations, finding => isWanted(keyOf(policy.prefix, finding)));
    return (yield* schema.checkDocument(root, select)).findings.violations;
  });
  return violations.filter(({ key }) => isWanted(key));
}

function* validateDocument(
  policy: SchemaPolicy,
  find: (schema: StandardSchema) => Validation<Violation[]>,
): Validation<Violation[]> {
  const { prefix } = policy;
  const validation = withSchema(
    policy,
    function* (schema) {
      return schema instanceof StandardSchema && schema.spansKeys ? yield* find(schema) : [];
    },
    broken => [{ key: prefix, prefix, ...broken }],
  );
  const reason = 'has too many keys to be validated as one document';
  return (
    (yield* withinBudget({ workLeft: MAX_WORK_PER_REQUEST }, validation)) ?? [
      { key: prefix, prefix, rule: 'limit', reason },
    ]
  );
}

/** The violations that a change causes. One that existed before is tolerated, unless the change writes its key. */
function* compare(
  schema: StandardSchema,
  { change: { before, after }, writtenKeys, extent, maxViolations }: Comparison,
  includesLeased: boolean,
): Validation<Violation[]> {
  const { prefix } = schema;
  const root = yield* readDocument(schema, after, extent, includesLeased);
  if (isAbsent(root)) return [];
  const { findings, reading } = yield* schema.checkDocument(root, () => new FirstFindings());
  if (findings.length === 0) return [];
  const tolerated = yield* findingsBefore(schema, before, extent, includesLeased);
  const isWritten = ({ node }: Finding) => node.visibleText !== undefined && writtenKeys.has(node.key);
  const added = new Selection(prefix, maxViolations, finding => {
    const earlier = tolerated.memberCountOf(finding);
    return earlier === undefined || isWritten(finding) || (includesLeased && hasGrown(earlier, finding));
  });
  if (findings.kept.length === findings.length) for (const finding of findings.kept) added.push(finding);
  else yield* schema.repeatFindings(root, { findings: added, reading }, () => added.isFull);
  return added.violations;
}

function* findingsBefore(
  schema: StandardSchema,
  before: KeyView,
  extent: Extent,
  includesLeased: boolean,
): Validation<FindingSet> {
  const root = yield* readDocument(schema, before, extent, includesLeased);
  // For a leased key, an empty prefix counts as already lacking its required keys, so that a lock can be taken in it.
  if (isAbsent(root) && !includesLeased) return new FindingSet();
  return (yield* schema.checkDocument(root, () => new FindingSet())).findings;
}

/** Whether an object that was already over `maxProperties` has gained members. */
function hasGrown(earlierCount: number, finding: Finding): boolean {
  return excessiveCountOf(finding) > earlierCount;
}

/** The number of members of an object that has too many; 0 for any other finding. */
function excessiveCountOf({ rule, node }: Finding): number {
  return rule === 'maxProperties' ? (node.members?.size ?? 0) : 0;
}

/** Counts all findings, and keeps a few. Most documents have no more, and so need not be evaluated again. */
class FirstFindings implements FindingList {
  length = 0;
  readonly kept: Finding[] = [];

  push(finding: Finding): void {
    this.length += 1;
    if (this.length <= THRESHOLDS.keptFindings) this.kept.push(finding);
  }
}

/** Counts all findings, and keeps as violations the first ones that are wanted. */
class Selection implements FindingList {
  length = 0;
  readonly violations: Violation[] = [];
  readonly #prefix: string;
  readonly #maxViolations: number;
  readonly #isWanted: (finding: Finding) => boolean;

  constructor(prefix: string, maxViolations: number, isWanted: (finding: Finding) => boolean) {
    this.#prefix = prefix;
    this.#maxViolations = maxViolations;
    this.#isWanted = isWanted;
  }

  get isFull(): boolean {
    return this.violations.length >= this.#maxViolations;
  }

  push(finding: Finding): void {
    this.length += 1;
    if (this.isFull || !this.#isWanted(finding)) return;
    const prefix = this.#prefix;
    this.violations.push({ key: keyOf(prefix, finding), prefix, ...brokenRuleOf(finding) });
  }
}

/** Recognises the findings of one document in another. */
class FindingSet implements FindingList {
  length = 0;
  readonly #memberCounts = new TextIndex(THRESHOLDS.validationCacheCharacters);

  push(finding: Finding): void {
    this.length += 1;
    this.#memberCounts.set(idOf(finding), excessiveCountOf(finding));
  }

  /** The `excessiveCountOf` of the matching finding, or undefined if the set has none. */
  memberCountOf(finding: Finding): number | undefined {
    return this.#memberCounts.get(idOf(finding));
  }
}

function idOf({ node, missingName, reason }: Finding): string {
  return JSON.stringify([node.key, missingName, reason]);
}

function* readDocument(
  schema: StandardSchema,
  view: KeyView,
  extent: Extent,
  includesLeased: boolean,
): Validation<ValueNode> {
  const { meter } = schema;
  const document = new StoredDocument(schema, view);
  for (const [key, entry] of extent.entriesIn(view)) {
    const outlineChars = directoryOutlinedBy(key) === undefined ? 0 : (entry?.value.length ?? 0);
    meter.charge(WORK_PER_KEY + key.length / CHARACTERS_PER_UNIT + outlineChars);
    if (entry !== undefined && (includesLeased || entry.lease === undefined)) document.add(key, entry.value);
    if (meter.isDue) yield meter.take();
  }
  return document.root;
}

/** A prefix without keys has no document, and so no violations. */
function isAbsent({ text, members }: ValueNode): boolean {
  return text === undefined && members === undefined;
}

function isUnleased(entry: StoredValue | undefined): boolean {
  return entry !== undefined && entry.lease === undefined;
}

function isEmpty(view: KeyView, prefix: string): boolean {
  const [first] = view.entriesWithPrefix(prefix);
  return first === undefined && view.get(rootKeyOf(prefix)) === undefined;
}

/** The key to report for a finding. A finding about the whole document is reported at the prefix. */
function keyOf(prefix: string, { node, missingName }: Finding): string {
  if (missingName !== undefined) return `${node.key}/${trimName(missingName)}`;
  return node.key === rootKeyOf(prefix) && node.text === undefined ? prefix : node.key;
}
