/*
 * Checks the rules that involve several keys, such as `required` and `oneOf`. A write is rejected if it adds a
 * violation of them to the document of a prefix. Keys with a lease are left out of that document, since their expiry
 * cannot be rejected and so must not add a violation.
 */
import type { Document } from '../document/document.ts';
import { directoryOutlinedBy, type OutlineLookup, outlinesIn } from '../document/outline.ts';
import { pathOf, rootKeyOf, splitKey } from '../document/paths.ts';
import { trimName } from '../document/shape.ts';
import type { Violation } from '../wire/policy-ops.ts';
import type { Finding } from './evaluator.ts';
import { type SchemaPolicy, withSchema } from './policy-schemas.ts';
import type { SchemaShape } from './schema-shape.ts';
import { brokenRuleOf, StandardSchema } from './standard-schema.ts';
import { CHARACTERS_PER_UNIT, MAX_WORK_PER_REQUEST, type Validation, withinBudget } from './work.ts';

interface StoredValue {
  readonly value: string;
  readonly lease?: unknown;
}

/** The keys of a store at one revision. */
export interface KeyView {
  get(key: string): StoredValue | undefined;
  entriesWithPrefix(prefix: string): Iterable<readonly [key: string, StoredValue]>;
}

/** What a write does to the keys. */
export interface KeyChange {
  readonly before: KeyView;
  readonly after: KeyView;
  /** The keys that the write sets or removes. */
  readonly keys: readonly string[];
}

/** The part of a document that has to be read: some keys, and all keys with some prefixes. */
interface Extent {
  readonly keys: Set<string>;
  readonly prefixes: Set<string>;
}

const WORK_PER_KEY = 60;

export function isInDocument({ prefix }: SchemaPolicy, key: string): boolean {
  return key.startsWith(prefix) || key === rootKeyOf(prefix);
}

export function outlinesOf(view: Pick<KeyView, 'get'>): OutlineLookup {
  return outlinesIn(key => {
    const entry = view.get(key);
    return entry?.lease === undefined ? entry?.value : undefined;
  });
}

/** The violations that a change adds to the document of a policy. */
export function addedViolations(policy: SchemaPolicy, change: KeyChange): Validation<Violation[]> {
  return validateDocument(policy, function* (schema) {
    const { before, after } = change;
    // The whole prefix can always be removed, however large it is.
    if (isEmpty(after, policy.prefix)) return [];
    const keys = new Set<string>();
    for (const key of change.keys) {
      if (isInDocument(policy, key)) keys.add(key);
      schema.meter.charge(1);
      if (schema.meter.isDue) yield schema.meter.take();
    }
    const extent = yield* extentOf(schema, keys, outlinesOf(after));
    const isUnleased = (entry: StoredValue | undefined) => entry !== undefined && entry.lease === undefined;
    const changesUnleasedKey = [...keys].some(
      key => isUnleased(before.get(key)) || isUnleased(after.get(key)),
    );
    const storesLeased = [...keys].some(key => after.get(key)?.lease !== undefined);
    const added = changesUnleasedKey ? yield* addedFindings(schema, change, keys, extent, false) : [];
    // A key with a lease cannot satisfy a rule, but it can break one, such as `maxProperties`.
    if (added.length === 0 && storesLeased) return yield* addedFindings(schema, change, keys, extent, true);
    return added;
  });
}

/** The violations that the document of a policy has. */
export function documentViolations(policy: SchemaPolicy, view: KeyView): Validation<Violation[]> {
  return validateDocument(policy, function* (schema) {
    const extent = { keys: new Set([rootKeyOf(policy.prefix)]), prefixes: new Set([policy.prefix]) };
    return yield* findingsIn(schema, yield* readDocument(schema, view, extent, false));
  });
}

function* validateDocument(
  policy: SchemaPolicy,
  find: (schema: StandardSchema) => Validation<Finding[]>,
): Validation<Violation[]> {
  const { prefix } = policy;
  const validation = withSchema(
    policy,
    function* (schema) {
      if (!(schema instanceof StandardSchema && schema.spansKeys)) return [];
      return (yield* find(schema)).map(finding => ({
        key: keyOf(prefix, finding),
        prefix,
        ...brokenRuleOf(finding),
      }));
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

/** The findings after a change, without those that existed before it and concern no key that it writes. */
function* addedFindings(
  schema: StandardSchema,
  { before, after }: KeyChange,
  keys: ReadonlySet<string>,
  extent: Extent,
  includesLeased: boolean,
): Validation<Finding[]> {
  const findings = yield* findingsIn(schema, yield* readDocument(schema, after, extent, includesLeased));
  if (findings.length === 0) return [];
  const previous = yield* readDocument(schema, before, extent, includesLeased);
  // For a leased key, an empty prefix counts as already lacking its required keys, so that a lock can be taken in it.
  const tolerated = yield* includesLeased ? schema.checkDocument(previous) : findingsIn(schema, previous);
  const idOf = ({ node, missingName, reason }: Finding) => JSON.stringify([node.key, missingName, reason]);
  const toleratedById = new Map(tolerated.map(finding => [idOf(finding), finding]));
  const isWritten = ({ node }: Finding) => node.visibleText !== undefined && keys.has(node.key);
  return findings.filter(finding => {
    const earlier = toleratedById.get(idOf(finding));
    return earlier === undefined || isWritten(finding) || (includesLeased && hasGrown(earlier, finding));
  });
}

/** Whether an object that had too many members has even more. A key without a lease can overfill a registry. */
function hasGrown(before: Finding, after: Finding): boolean {
  const sizeOf = ({ node }: Finding) => node.members?.size ?? 0;
  return after.rule === 'maxProperties' && sizeOf(after) > sizeOf(before);
}

/** A prefix without keys has no document, and so no violations. */
function* findingsIn(schema: StandardSchema, document: Document): Validation<Finding[]> {
  const { text, members } = document.root;
  return text === undefined && members === undefined ? [] : yield* schema.checkDocument(document);
}

/**
 * The keys to read in order to validate a change. For each changed key, that is the outermost enclosing object with a
 * rule that spans keys, or else just the key and those below it.
 */
function* extentOf(
  schema: StandardSchema,
  changedKeys: Iterable<string>,
  outlines: OutlineLookup,
): Validation<Extent> {
  const { prefix, shape, meter } = schema;
  const extent = { keys: new Set([rootKeyOf(prefix)]), prefixes: new Set<string>() };
  for (const changedKey of changedKeys) {
    // An outline decides how all keys of its object are read.
    const outlined = directoryOutlinedBy(changedKey);
    const key = outlined === undefined ? changedKey : rootKeyOf(outlined);
    if (shape.spansKeys || key === rootKeyOf(prefix)) return { ...extent, prefixes: new Set([prefix]) };
    meter.charge(WORK_PER_KEY);
    const path = pathOf(prefix, key);
    for (const step of splitKey(prefix, key, shape, outlines)) {
      const parent = key.slice(0, key.length - path.length + step.end);
      // Read each parent key too, since a value there hides the keys below it.
      extent.keys.add(parent);
      if (parent !== key && !(step.shape as SchemaShape).spansKeys) continue;
      extent.prefixes.add(`${parent}/`);
      break;
    }
    if (meter.isDue) yield meter.take();
  }
  return extent;
}

function* readDocument(
  schema: StandardSchema,
  view: KeyView,
  extent: Extent,
  includesLeased: boolean,
): Validation<Document> {
  const { meter } = schema;
  const document = schema.newDocument(outlinesOf(view));
  for (const [key, entry] of entriesIn(view, extent)) {
    const outlineChars = directoryOutlinedBy(key) === undefined ? 0 : (entry?.value.length ?? 0);
    meter.charge(WORK_PER_KEY + key.length / CHARACTERS_PER_UNIT + outlineChars);
    if (entry !== undefined && (includesLeased || entry.lease === undefined)) document.add(key, entry.value);
    if (meter.isDue) yield meter.take();
  }
  return document;
}

function* entriesIn(
  view: KeyView,
  { keys, prefixes }: Extent,
): Generator<readonly [string, StoredValue | undefined]> {
  for (const key of keys) yield [key, view.get(key)];
  for (const prefix of prefixes) yield* view.entriesWithPrefix(prefix);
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
