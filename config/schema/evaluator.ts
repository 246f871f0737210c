/*
 * Applies a schema to a document. Ajv can be interrupted neither while it compiles a schema nor while it validates, and
 * knows nothing of keys. So this file follows the keywords that lead to subschemas, in steps, and leaves the assertions
 * about each value to Ajv.
 */

import type { ErrorObject } from 'ajv/dist/2020.js';
import { BitSet } from '../../src/collections/bit-set.ts';
import { isObject } from '../../src/wire/json.ts';
import { excerpt } from '../../src/wire/text.ts';
import { DocumentNode } from '../document/document.ts';
import { ANY_SHAPE, allowsType, jsonTypeOf, readValue, trimName } from '../document/shape.ts';
import { type Assertions, constantsOf, objectConstantsOf } from './assertions.ts';
import { ensureRoomToParse } from './load-guard.ts';
import { NodeValues } from './node-values.ts';
import type { SchemaShape } from './schema-shape.ts';
import { chargeWholeValue, standInFor } from './stand-in.ts';
import {
  closureOf,
  inPlaceSubschemasOf,
  onlyBranchForObjects,
  propertySchemasOf,
  type Subschema,
  type Types,
} from './subschema.ts';
import { type Members, NO_MEMBERS, namesOf, type ValueNode } from './value-node.ts';
import { CHARACTERS_PER_UNIT, type Meter, TooExpensiveError, type Validation } from './work.ts';

/** A rule that a value breaks. It never contains the value, which may be a secret. */
export interface BrokenRule {
  /** A keyword of JSON Schema such as `maximum`, or `limit` if the value cannot be validated. */
  readonly rule: string;
  /** Such as `must be <= 500`. */
  readonly reason: string;
}

export interface Finding extends BrokenRule {
  /** The key that holds the value, or the parent of the keys that form it. */
  readonly node: ValueNode;
  /** For a `required` rule: the name of the missing member of `node`. */
  readonly missingName?: string | undefined;
}

/** Receives the findings of an evaluation. An array will do, unless the document can be large. */
export interface FindingList {
  /** How many findings it has received. */
  readonly length: number;
  push(finding: Finding): unknown;
}

/** Whether a text is the ciphertext of an encrypted key. The key is computed only for a text that has that form. */
export type CiphertextTest = (key: () => string, text: string) => boolean;

export interface EvaluationOptions {
  /**
   * `key`: the first rule that a document of one key breaks, leaving out those that span keys.
   * `document`: all broken rules that span keys, or that apply only because of one that does.
   */
  readonly subject: 'key' | 'document';
  /**
   * How to type a stored text such as `50`, which may be a string or a number. `shape`: the same way for all
   * subschemas, as the document's `Shape` expects. `rule`: as each subschema expects.
   */
  readonly reading: 'shape' | 'rule';
  /**
   * Set for a layer. Other layers may add members to an object that is stored as keys, so only violations that further
   * members could not repair are reported. A stored value is complete, since it replaces that of lower layers.
   */
  readonly isPartial?: boolean;
  /** A ciphertext may stand for any value, so it meets every subschema but `false`, and decides no condition. */
  readonly isEncrypted?: CiphertextTest | undefined;
}

/** A value in the document, and its location. */
interface Place {
  readonly node: ValueNode;
  /** If `isStoredAsKeys`, these are the `Members` of the node. */
  readonly value: unknown;
  readonly isStoredAsKeys: boolean;
  /** For a value nested in a stored JSON text: the object or list that contains it. */
  readonly parent?: Place;
  readonly name?: string | number;
}

/** Collects the findings of an evaluation. */
interface Sink {
  readonly findings: FindingList;
  readonly stopsAtFirst: boolean;
  /** Whether findings are recorded. In a `document` evaluation it is false until a rule that spans keys is reached. */
  readonly isActive: boolean;
}

/**
 * The positions of the members that subschemas have evaluated. Tracked only for `unevaluatedProperties` and
 * `unevaluatedItems`.
 */
type Evaluated = BitSet | undefined;

const WORK_PER_SUBSCHEMA = 15;
const WORK_PER_MEMBER = 5;
/** Also bounds the number of findings. */
const WORK_PER_FINDING = 200;
/** Limits the recursion through subschemas, so that the stack cannot overflow. */
const MAX_DEPTH = 400;

export class Evaluation {
  /** Whether another `reading` could give other findings. */
  hasAmbiguousText = false;
  readonly #assertions: Assertions;
  readonly #meter: Meter;
  readonly #options: EvaluationOptions;
  readonly #values: NodeValues;
  #depth = 0;
  /** Counts the ciphertexts that were assumed valid. If it rises during a subschema, a positive result is uncertain. */
  #assumptions = 0;

  constructor(assertions: Assertions, meter: Meter, options: EvaluationOptions) {
    this.#assertions = assertions;
    this.#meter = meter;
    this.#options = options;
    this.#values = new NodeValues(meter);
  }

  /** The first rule that a plain JSON value breaks, regardless of keys. Throws a `TooExpensiveError`. */
  static *checkValue(
    assertions: Assertions,
    meter: Meter,
    schema: Subschema,
    value: unknown,
  ): Validation<BrokenRule | undefined> {
    const findings: Finding[] = [];
    const sink = { findings, stopsAtFirst: true, isActive: true };
    const evaluation = new Evaluation(assertions, meter, { subject: 'key', reading: 'shape' });
    yield* evaluation.#apply(schema, { node: NO_KEY, value, isStoredAsKeys: false }, sink, undefined);
    return findings[0];
  }

  /** Throws a `TooExpensiveError`. */
  *run(schema: Subschema, root: ValueNode, findings: FindingList): Validation<void> {
    const isKey = this.#options.subject === 'key';
    const sink = { findings, stopsAtFirst: isKey, isActive: isKey };
    if (root.indexMembers !== undefined) yield* root.indexMembers();
    yield* this.#apply(schema, this.#placeOf(root, schema), sink, undefined);
  }

  *#apply(schema: Subschema, place: Place, sink: Sink, outer: Evaluated): Validation<void> {
    if (hasStopped(sink) || !(sink.isActive || place.isStoredAsKeys)) return;
    this.#meter.charge(WORK_PER_SUBSCHEMA);
    if (this.#meter.isDue) yield this.#meter.take();
    if (schema.isFalse) return this.#report(sink, place, notAllowed(place));
    if (this.#isCiphertext(place)) {
      this.#assumptions += 1;
      return;
    }
    if (place.isStoredAsKeys && !allowsType(schema.types, 'object'))
      return this.#report(sink, place, this.#options.subject === 'key' ? BELOW_A_VALUE : HAS_KEYS_BELOW);
    this.#depth += 1;
    if (this.#depth > MAX_DEPTH) throw new TooExpensiveError();
    const { value } = place;
    const evaluated = (schema.unevaluatedProperties ?? schema.unevaluatedItems) ? new BitSet() : outer;
    // If an object is stored as separate keys, every assertion and condition on it involves several keys. The check of
    // a single key skips those rules (no sink), and the check of a document records their findings.
    const crossKeySink = !place.isStoredAsKeys
      ? sink
      : this.#options.subject === 'key'
        ? undefined
        : { ...sink, isActive: true };

    if (crossKeySink !== undefined) {
      if (place.isStoredAsKeys && objectConstantsOf(schema.assertions ?? {}).length > 0)
        yield* chargeWholeValue(place.node, this.#meter);
      this.#assert(schema, place, crossKeySink);
    }
    for (const child of schema.allOf) yield* this.#apply(child, place, sink, evaluated);
    for (const keyword of UNIONS) {
      if (schema[keyword] === undefined) continue;
      const only = place.isStoredAsKeys ? onlyBranchForObjects(schema[keyword]) : undefined;
      if (only !== undefined) yield* this.#apply(only, place, sink, evaluated);
      else if (crossKeySink !== undefined)
        yield* this.#applyUnion(schema, keyword, place, crossKeySink, evaluated);
    }
    if (
      crossKeySink !== undefined &&
      (schema.not ?? schema.condition ?? schema.dependentSchemas) !== undefined
    )
      yield* this.#applyConditions(schema, place, crossKeySink, evaluated);
    if (Array.isArray(value)) yield* this.#applyToItems(schema, place, sink, evaluated);
    else if (isObject(value)) yield* this.#applyToMembers(schema, place, sink, crossKeySink, evaluated);

    if (evaluated !== undefined && evaluated !== outer) outer?.addAll(evaluated);
    this.#depth -= 1;
  }

  #isCiphertext(place: Place): boolean {
    const { value } = place;
    const { isEncrypted } = this.#options;
    if (isEncrypted === undefined || typeof value !== 'string') return false;
    this.#meter.charge(value.length / CHARACTERS_PER_UNIT);
    return isEncrypted(() => keyOf(place), value);
  }

  /** Like `#holds`, but undefined if the answer depends on what a ciphertext contains. */
  *#decide(schema: Subschema, place: Place, outer?: Evaluated): Validation<boolean | undefined> {
    const assumptions = this.#assumptions;
    if (!(yield* this.#holds(schema, place, outer))) return false;
    return assumptions === this.#assumptions ? true : undefined;
  }

  /** Whether a value meets a subschema. If so, the members that it evaluated are added to `outer`. */
  *#holds(schema: Subschema, place: Place, outer?: Evaluated): Validation<boolean> {
    const sink = { findings: [], stopsAtFirst: true, isActive: true };
    const evaluated = outer && new BitSet();
    yield* this.#apply(schema, place, sink, evaluated);
    if (sink.findings.length > 0) return false;
    if (evaluated !== undefined) outer?.addAll(evaluated);
    return true;
  }

  #assert(schema: Subschema, place: Place, sink: Sink): void {
    const { assertions, pattern } = schema;
    const { value, node, isStoredAsKeys } = place;
    if (assertions !== undefined) {
      const subject = isStoredAsKeys ? standInFor(node, assertions, this.#meter) : value;
      for (const error of this.#assertions.check(assertions, subject))
        if (!(this.#isIncomplete(place) && REPAIRABLE_ASSERTIONS.has(error.keyword)))
          this.#report(sink, place, describeError(error, schema, place));
    }
    if (
      pattern !== undefined &&
      typeof value === 'string' &&
      !hasStopped(sink) &&
      !pattern.test(value, this.#meter)
    )
      this.#report(sink, place, { rule: 'pattern', reason: `must match pattern "${pattern.source}"` });
  }

  *#applyUnion(
    schema: Subschema,
    rule: Union,
    place: Place,
    sink: Sink,
    evaluated: Evaluated,
  ): Validation<void> {
    if (hasStopped(sink)) return;
    // The members that an incomplete object lacks may yet rule out all branches but one.
    const isExclusive = rule === 'oneOf' && !this.#isIncomplete(place);
    let matches = 0;
    let mayMatch = false;
    for (const branch of schema[rule] ?? []) {
      const holds = yield* this.#decide(branch, place, evaluated);
      if (holds) matches += 1;
      mayMatch ||= holds !== false;
      if (isExclusive ? matches > 1 : matches > 0 && evaluated === undefined) break;
    }
    if (mayMatch && !(isExclusive && matches > 1)) return;
    const reason = `must match ${rule === 'oneOf' ? 'exactly one' : 'a'} schema in ${rule}`;
    this.#report(sink, place, { rule, reason });
  }

  *#applyConditions(schema: Subschema, place: Place, sink: Sink, evaluated: Evaluated): Validation<void> {
    if (this.#isIncomplete(place)) return yield* this.#applyOpenConditions(schema, place, sink, evaluated);
    const { not, condition, dependentSchemas = [] } = schema;
    if (not !== undefined && !hasStopped(sink) && (yield* this.#decide(not, place)))
      this.#report(sink, place, { rule: 'not', reason: 'must NOT be valid' });
    if (condition !== undefined && !hasStopped(sink)) {
      const { test, ifTrue, ifFalse } = condition;
      const holds = yield* this.#decide(test, place, evaluated);
      const branch = holds ? ifTrue : ifFalse;
      if (holds === undefined) {
        // `unevaluatedProperties` must allow the members that either branch declares.
        for (const either of [ifTrue, ifFalse])
          if (either && evaluated) yield* this.#holds(either, place, evaluated);
      } else if (branch !== undefined) yield* this.#apply(branch, place, sink, evaluated);
    }
    if (!isObject(place.value)) return;
    this.#meter.charge(dependentSchemas.length);
    for (const [name, dependent] of dependentSchemas)
      if (hasMember(place, name)) yield* this.#apply(dependent, place, sink, evaluated);
  }

  /** On an incomplete object, a subschema that holds may still fail later. So `not` and `then` cannot be decided. */
  *#applyOpenConditions(schema: Subschema, place: Place, sink: Sink, evaluated: Evaluated): Validation<void> {
    const { condition, dependentSchemas = [] } = schema;
    const undecided: (Subschema | undefined)[] = [];
    if (condition !== undefined) {
      const { test, ifTrue, ifFalse } = condition;
      if (yield* this.#holds(test, place, evaluated)) undecided.push(ifTrue, ifFalse);
      else if (ifFalse !== undefined) yield* this.#apply(ifFalse, place, sink, evaluated);
    }
    this.#meter.charge(dependentSchemas.length);
    for (const [name, dependent] of dependentSchemas)
      if (hasMember(place, name)) yield* this.#apply(dependent, place, sink, evaluated);
      else undecided.push(dependent);
    // `unevaluatedProperties` must allow the members that these declare.
    for (const branch of undecided) if (branch && evaluated) yield* this.#holds(branch, place, evaluated);
  }

  #isIncomplete({ isStoredAsKeys }: Place): boolean {
    return isStoredAsKeys && this.#options.isPartial === true;
  }

  *#applyToMembers(
    schema: Subschema,
    place: Place,
    sink: Sink,
    crossKeySink: Sink | undefined,
    evaluated: Evaluated,
  ): Validation<void> {
    const { properties, patternProperties, additionalProperties, propertyNames, nestedProperties } = schema;
    const unevaluated = crossKeySink && schema.unevaluatedProperties;
    if (
      (properties ?? patternProperties ?? additionalProperties ?? propertyNames ?? unevaluated) === undefined
    )
      return;
    const members = place.isStoredAsKeys ? (place.value as Members) : undefined;
    const names = members === undefined ? Object.keys(place.value as object) : namesOf(members);
    this.#meter.charge(members?.size ?? (names as string[]).length);
    let position = 0;
    for (const name of names) {
      if (hasStopped(sink)) return;
      this.#meter.charge(WORK_PER_MEMBER);
      if (this.#meter.isDue) yield this.#meter.take();
      let node: ValueNode | undefined;
      if (propertyNames !== undefined && sink.isActive) {
        node = members && (yield* visit(members, name));
        const member = this.#memberOf(place, name, node, propertyNames);
        if (!(yield* this.#holds(propertyNames, { ...member, value: name, isStoredAsKeys: false })))
          this.#report(sink, member, INVALID_NAME);
      }
      const children = propertySchemasOf(schema, name, this.#meter);
      const isUnevaluated = children.length === 0 && unevaluated && !evaluated?.has(position);
      // Avoid reading or parsing a value to which no rule will apply.
      const mayHaveRules = children.length > 0 && (sink.isActive || !members?.hasLeaf?.(name));
      if (mayHaveRules || isUnevaluated) node ??= members && (yield* visit(members, name));
      if (mayHaveRules && (sink.isActive || node?.visibleText === undefined))
        for (const child of children)
          yield* this.#apply(child, this.#memberOf(place, name, node, child), sink, undefined);
      if (isUnevaluated)
        yield* this.#apply(
          unevaluated,
          this.#memberOf(place, name, node, unevaluated),
          crossKeySink,
          undefined,
        );
      if (children.length > 0 || unevaluated) evaluated?.add(position);
      position += 1;
    }
    if (nestedProperties !== undefined && couldBeKeys(place) && !this.#listsNameWithSlash(place))
      yield* this.#apply(nestedProperties, place, sink, undefined);
  }

  /** If the outline lists a name with a slash, `db/port` in the schema is a literal name and not a nested path. */
  #listsNameWithSlash({ node: { outline }, isStoredAsKeys }: Place): boolean {
    if (outline === undefined || !isStoredAsKeys) return false;
    this.#meter.charge(outline.size);
    for (const { name } of outline.values()) if (name.includes('/')) return true;
    return false;
  }

  *#applyToItems(schema: Subschema, place: Place, sink: Sink, evaluated: Evaluated): Validation<void> {
    const { prefixItems, items, contains, unevaluatedItems } = schema;
    if ((prefixItems ?? items ?? contains ?? unevaluatedItems) === undefined) return;
    let matches = 0;
    for (const [index, value] of (place.value as unknown[]).entries()) {
      if (hasStopped(sink)) return;
      this.#meter.charge(WORK_PER_MEMBER);
      if (this.#meter.isDue) yield this.#meter.take();
      const item = { node: place.node, value, isStoredAsKeys: false, parent: place, name: index };
      const isMatch = contains !== undefined && (yield* this.#holds(contains.schema, item));
      if (isMatch) matches += 1;
      const child =
        prefixItems?.[index] ?? items ?? (isMatch || evaluated?.has(index) ? undefined : unevaluatedItems);
      if (child !== undefined) yield* this.#apply(child, item, sink, undefined);
      if (child !== undefined || isMatch) evaluated?.add(index);
    }
    if (contains === undefined || (contains.min <= matches && matches <= contains.max)) return;
    const bound = matches < contains.min ? `at least ${contains.min}` : `at most ${contains.max}`;
    this.#report(sink, place, { rule: 'contains', reason: `must contain ${bound} valid item(s)` });
  }

  /** `node` is the member, if the object is stored as keys. */
  #memberOf(object: Place, name: string, node: ValueNode | undefined, schema: Subschema): Place {
    if (node !== undefined) return this.#placeOf(node, schema);
    const value = (object.value as Readonly<Record<string, unknown>>)[name];
    return { node: object.node, value, isStoredAsKeys: false, parent: object, name };
  }

  /** The value of a node, with an ambiguous text typed for `schema` (see `EvaluationOptions.reading`). */
  #placeOf(node: ValueNode, schema: Subschema): Place {
    const text = node.visibleText;
    if (text !== undefined) return { node, value: this.#read(node, text, schema), isStoredAsKeys: false };
    const members = node.members ?? NO_MEMBERS;
    if (this.#values.markUsed(node)) this.#meter.charge(WORK_PER_MEMBER * members.size);
    return { node, value: members, isStoredAsKeys: true };
  }

  #read(node: ValueNode, text: string, schema: Subschema): unknown {
    const { reading } = this.#options;
    if (node.isTyped) return this.#parse(node, text, () => node.toJSON());
    const { types, certainTypes } = node.shape as SchemaShape;
    if (certainTypes?.size === 1 && certainTypes.has('string')) return text;
    const value = this.#parse(node, text, () => readValue(text, undefined));
    const valueIf = (expected: Types) => (allowsType(expected, jsonTypeOf(value)) ? value : text);
    if (valueIf(certainTypes) === text || !allowsType(certainTypes, 'string')) return valueIf(certainTypes);
    this.hasAmbiguousText = true;
    if (reading === 'shape') return valueIf(types);
    return this.#hasStringConstant(schema, text) ? text : valueIf(schema.types ?? types);
  }

  /** Parsing is charged once for each node, however often the cache has dropped its value. */
  #parse(node: ValueNode, text: string, parse: () => unknown): unknown {
    if (this.#values.markUsed(node)) this.#meter.charge(text.length / CHARACTERS_PER_UNIT);
    return this.#values.valueOf(node, () => {
      ensureRoomToParse(text);
      return parse();
    });
  }

  /** Whether a text is one of the constants of a subschema, as `"1"` is in `{"enum":["1",2]}`. */
  #hasStringConstant(schema: Subschema, text: string): boolean {
    const constants = closureOf([schema], inPlaceSubschemasOf).map(({ assertions }) =>
      constantsOf(assertions),
    );
    this.#meter.charge(constants.reduce((sum, { length }) => sum + WORK_PER_SUBSCHEMA + length, 0));
    return constants.some(values => values.includes(text));
  }

  #report(sink: Sink, place: Place, broken: Omit<Finding, 'node'>): void {
    if (!sink.isActive || hasStopped(sink)) return;
    this.#meter.charge(sink.stopsAtFirst ? WORK_PER_SUBSCHEMA : WORK_PER_FINDING);
    const reason = place.parent === undefined ? broken.reason : `at ${pointerOf(place)} ${broken.reason}`;
    sink.findings.push({ rule: broken.rule, reason, missingName: broken.missingName, node: place.node });
  }
}

/** The assertions that an object may come to meet by gaining members. */
const REPAIRABLE_ASSERTIONS: ReadonlySet<string> = new Set(['required', 'minProperties', 'enum', 'const']);

const UNIONS = ['anyOf', 'oneOf'] as const;
type Union = (typeof UNIONS)[number];

const NO_KEY: ValueNode = new DocumentNode('', ANY_SHAPE);

export const NOT_DECLARED: BrokenRule = {
  rule: 'additionalProperties',
  reason: 'is not a key that the schema allows',
};
export const BELOW_A_VALUE: BrokenRule = {
  rule: 'type',
  reason: 'is below a key that must be a single value',
};
const HAS_KEYS_BELOW: BrokenRule = { rule: 'type', reason: 'must be a single value, without keys below it' };
export const NOT_AN_OBJECT: BrokenRule = {
  rule: 'type',
  reason: 'must be a JSON object; or write the keys below it',
};
const INVALID_NAME: BrokenRule = {
  rule: 'propertyNames',
  reason: 'has a name that the schema does not allow',
};

function describeError(
  error: ErrorObject,
  { assertions, requiredBy }: Subschema,
  place: Place,
): Omit<Finding, 'node'> {
  const { keyword, message = 'is invalid', params } = error;
  if (keyword === 'required') {
    const rule = requiredBy?.rule ?? keyword;
    const cause = requiredBy === undefined ? '' : ` when ${excerpt(requiredBy.name)} is present`;
    if (place.isStoredAsKeys)
      return { rule, reason: `is required${cause}`, missingName: params.missingProperty };
    return { rule, reason: message + cause };
  }
  if (params.type === 'object' && place.parent === undefined) return NOT_AN_OBJECT;
  const allowed =
    keyword === 'const' || keyword === 'enum' ? `: ${JSON.stringify(assertions?.[keyword])}` : '';
  return { rule: keyword, reason: message + allowed };
}

function notAllowed({ name }: Place): BrokenRule {
  return typeof name === 'number' ? { rule: 'false', reason: 'is not allowed' } : NOT_DECLARED;
}

/** A member of an object that is stored as keys. If it is such an object too, its own members are found in steps. */
function* visit(members: Members, name: string): Validation<ValueNode> {
  const node = members.get(name) as ValueNode;
  if (node.indexMembers !== undefined && node.visibleText === undefined) yield* node.indexMembers();
  return node;
}

function hasMember({ value, isStoredAsKeys }: Place, name: string): boolean {
  return isStoredAsKeys ? (value as Members).has(name) : Object.hasOwn(value as object, name);
}

function hasStopped({ findings, stopsAtFirst }: Sink): boolean {
  return stopsAtFirst && findings.length > 0;
}

/** Whether an object in a JSON value could also be stored as separate keys. An object inside a list cannot. */
function couldBeKeys({ node, parent, name }: Place): boolean {
  return parent === undefined ? node !== NO_KEY : typeof name === 'string' && couldBeKeys(parent);
}

/** The key of a value, or the one that it would have if the JSON object around it were stored as keys. */
function keyOf({ node, parent, name }: Place): string {
  return parent === undefined ? node.key : `${keyOf(parent)}/${trimName(String(name))}`;
}

function pointerOf({ parent, name }: Place): string {
  return parent === undefined ? '' : `${pointerOf(parent)}/${name}`;
}
