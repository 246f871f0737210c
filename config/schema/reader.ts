/* Turns a JSON Schema of any draft into a graph of subschemas, and finds everything that is wrong with it. */

import { isObject } from '../../src/wire/json.ts';
import { MAX_NAME_SEGMENTS, MAX_PATTERN_LENGTH } from '../../src/wire/limits.ts';
import { excerpt } from '../../src/wire/text.ts';
import { type JsonType, jsonTypeOf, trimName } from '../document/shape.ts';
import { ASSERTION_KEYWORDS, constantsOf, isKnownFormat } from './assertions.ts';
import { DESCRIPTIVE_KEYWORDS, intendedKeyword, KEYWORDS, type SchemaObject } from './keywords.ts';
import { LoadGuard } from './load-guard.ts';
import { Pattern } from './pattern.ts';
import { childOf, type Located, type Location, References } from './references.ts';
import {
  inPlaceSubschemasOf,
  intersectionOf,
  newSubschema,
  type Subschema,
  type Types,
  typesNamed,
  unionOf,
} from './subschema.ts';
import type { Validation } from './work.ts';

/** A problem or a warning, with its location in the schema. */
export interface Remark {
  readonly location: Location | undefined;
  readonly text: string;
}

export interface ReadSchema {
  readonly root: Subschema;
  /** The objects that a validation can reach. */
  readonly sources: ReadonlySet<unknown>;
  /** Why the schema must be refused. The invalid rules are left out of the graph. */
  readonly problems: readonly Remark[];
  /** The keywords that have no effect. */
  readonly ignored: readonly Remark[];
}

const WORK_PER_KEYWORD = 200;
const MAX_IN_PLACE_DEPTH = 100;

/** Throws a `NoRoomError`. */
export function readSchema(schema: unknown): Validation<ReadSchema> {
  return new SchemaReader(schema).read();
}

class SchemaReader {
  readonly #root: unknown;
  readonly #guard = new LoadGuard();
  readonly #references: References;
  /** The number of the declared draft, if it is older than 2019-09. */
  readonly #oldDraft: string | undefined;
  /** The subschema for each source object. `read` iterates over it while it grows, so it is also the work queue. */
  readonly #bySource = new Map<unknown, readonly [Subschema, Located]>();
  /** Subschemas often repeat a pattern, whose program is large. */
  readonly #patterns = new Map<string, Pattern>();
  readonly #typeInference = new Map<Subschema, 'pending' | 'done'>();
  readonly #problems: Remark[] = [];
  readonly #ignored: Remark[] = [];

  constructor(root: unknown) {
    this.#root = root;
    this.#references = new References(root, this.#guard);
    const { $schema } = root as SchemaObject;
    this.#oldDraft = typeof $schema === 'string' ? /\/draft-0(\d)\//.exec($schema)?.[1] : undefined;
  }

  *read(): Validation<ReadSchema> {
    if (isObject(this.#root)) yield* this.#references.index(this.#oldDraft === '4' ? 'id' : '$id');
    const root = this.#subschemaAt({ value: this.#root, location: undefined });
    for (const [schema, located] of this.#bySource.values()) {
      const rules = new Map<string, Located>();
      for (const name of Object.keys(schema.source)) {
        this.#guard.addEntry();
        const argument = childOf(located, name);
        if (this.#isRule(name, argument, schema.source)) rules.set(name, argument);
        yield WORK_PER_KEYWORD;
      }
      this.#readAssertions(schema, rules);
      this.#readInPlace(schema, rules);
      this.#readItems(schema, rules);
      yield* this.#readProperties(schema, rules);
    }
    for (const [schema] of this.#bySource.values()) {
      this.#inferTypes(schema, 0);
      yield WORK_PER_KEYWORD;
    }
    return {
      root,
      sources: new Set(this.#bySource.keys()),
      problems: this.#problems,
      ignored: this.#ignored,
    };
  }

  /** The subschema is filled in later, so that references can form cycles. */
  #subschemaAt(located: Located): Subschema {
    const { value } = located;
    const [known] = this.#bySource.get(value) ?? [];
    if (known !== undefined) return known;
    this.#guard.addPart();
    if (!isObject(value) && typeof value !== 'boolean') {
      this.#refuse(located, 'expected a schema: an object, true or false');
      return newSubschema();
    }
    const schema = newSubschema(isObject(value) ? (value as SchemaObject) : {});
    if (value === false) Object.assign(schema, { isFalse: true, types: new Set() });
    this.#bySource.set(value, [schema, located]);
    return schema;
  }

  #optional(located: Located | undefined): Subschema | undefined {
    return located && this.#subschemaAt(located);
  }

  #list(located: Located): Subschema[] {
    return Array.from(childrenOf(located), ([, child]) => this.#subschemaAt(child));
  }

  #refuse({ location }: Located, text: string): void {
    this.#problems.push({ location, text });
  }

  /** Whether a keyword constrains values. Records a problem if it is invalid, and a warning if it has no effect. */
  #isRule(name: string, argument: Located, source: SchemaObject): boolean {
    const { value, location } = argument;
    const keyword = KEYWORDS.get(name);
    if (DESCRIPTIVE_KEYWORDS.has(name)) return false;
    if (keyword === undefined) {
      const intended = intendedKeyword(name, value);
      if (intended === undefined) this.#ignored.push({ location, text: excerpt(name) });
      else this.#refuse(argument, `${excerpt(name)} is not a keyword; use "${intended}", or remove it`);
      return false;
    }
    if (!keyword.accepts(value)) {
      this.#refuse(argument, `"${name}" must be ${keyword.expected}`);
      return false;
    }
    const remark = this.#whyIneffective(name, source);
    if (remark !== undefined) this.#ignored.push({ location, text: `"${name}" ${remark}` });
    return remark === undefined;
  }

  #whyIneffective(name: string, source: SchemaObject): string | undefined {
    const { isSince2019, appliesTo } = KEYWORDS.get(name) ?? {};
    const types = [source.type ?? appliesTo].flat().map(type => (type === 'integer' ? 'number' : type));
    if (isSince2019 && this.#oldDraft !== undefined) return `in draft ${this.#oldDraft}`;
    if (appliesTo !== undefined && !types.includes(appliesTo)) return `without the type ${appliesTo}`;
    if (name === 'format' && !isKnownFormat(String(source.format))) return excerpt(String(source.format));
    if ((name === 'then' || name === 'else') && source.if === undefined) return 'without "if"';
    if (name === 'additionalItems' && !Array.isArray(source.items)) return 'without a list in "items"';
    return undefined;
  }

  #readAssertions(schema: Subschema, rules: ReadonlyMap<string, Located>): void {
    const assertions: Record<string, unknown> = {};
    for (const [name, { value }] of rules) if (ASSERTION_KEYWORDS.has(name)) assertions[name] = value;
    for (const [exclusive, inclusive] of [
      ['exclusiveMinimum', 'minimum'],
      ['exclusiveMaximum', 'maximum'],
    ] as const) {
      if (assertions[exclusive] === true && inclusive in assertions)
        assertions[exclusive] = assertions[inclusive];
      else if (typeof assertions[exclusive] === 'boolean') delete assertions[exclusive];
    }
    // OpenAPI's way to allow null, which Ajv supports.
    if (rules.get('nullable')?.value === true && 'type' in assertions)
      assertions.type = [...new Set([assertions.type, 'null'].flat())];
    if (Object.keys(assertions).length > 0) schema.assertions = assertions;
    const pattern = rules.get('pattern');
    schema.pattern = pattern && this.#patternOf(String(pattern.value), pattern);
  }

  #readInPlace(schema: Subschema, rules: ReadonlyMap<string, Located>): void {
    for (const [name, argument] of rules) {
      if (name === 'allOf') schema.allOf = schema.allOf.concat(this.#list(argument));
      else if (name === 'anyOf' || name === 'oneOf') schema[name] = this.#list(argument);
      else if (name.startsWith('$')) this.#readReference(schema, name, argument);
    }
    schema.not = this.#optional(rules.get('not'));
    const [test, ifTrue, ifFalse] = ['if', 'then', 'else'].map(name => this.#optional(rules.get(name)));
    schema.condition = test && { test, ifTrue, ifFalse };
    const dependents = ['dependencies', 'dependentRequired', 'dependentSchemas'].flatMap(rule =>
      Array.from(childrenOf(rules.get(rule)), ([name, child]) => {
        const isList = rule !== 'dependentSchemas' && Array.isArray(child.value);
        if (!isList) return [name, this.#subschemaAt(child)] as const;
        this.#guard.addPart();
        // Ajv would generate code for each name of a list in `dependencies`, but loops over one in `required`.
        return [
          name,
          { ...newSubschema(), assertions: { required: child.value }, requiredBy: { rule, name } },
        ] as const;
      }),
    );
    if (dependents.length > 0) schema.dependentSchemas = dependents;
  }

  #readReference(schema: Subschema, keyword: string, argument: Located): void {
    const target = this.#references.resolve(schema.source, keyword);
    const reference = `the reference ${excerpt(String(argument.value), 200)}`;
    if (target === undefined) this.#refuse(argument, `${reference} points to nothing`);
    else if (target === 'remote')
      this.#refuse(
        argument,
        `${reference} is to another file, and nothing is fetched; copy that schema into "$defs"`,
      );
    else schema.allOf.push(this.#subschemaAt(target));
  }

  #readItems(schema: Subschema, rules: ReadonlyMap<string, Located>): void {
    const isTuple = Array.isArray(rules.get('items')?.value);
    const prefixItems = rules.get(isTuple ? 'items' : 'prefixItems');
    schema.prefixItems = prefixItems && this.#list(prefixItems);
    schema.items = this.#optional(rules.get(isTuple ? 'additionalItems' : 'items'));
    schema.unevaluatedItems = this.#optional(rules.get('unevaluatedItems'));
    const contains = this.#optional(rules.get('contains'));
    const min = Number(rules.get('minContains')?.value ?? 1);
    const max = Number(rules.get('maxContains')?.value ?? Number.POSITIVE_INFINITY);
    schema.contains = contains && { schema: contains, min, max };
  }

  *#readProperties(schema: Subschema, rules: ReadonlyMap<string, Located>): Validation<void> {
    for (const [name, child] of childrenOf(rules.get('properties'))) {
      const property = this.#subschemaAt(child);
      schema.properties ??= new Map();
      schema.properties.set(name, property);
      if (name.includes('/')) this.#addNestedProperty(schema, trimName(name).split('/'), property);
      yield WORK_PER_KEYWORD;
    }
    for (const [source, child] of childrenOf(rules.get('patternProperties'))) {
      const pattern = this.#patternOf(source, child);
      schema.patternProperties ??= [];
      if (pattern !== undefined) schema.patternProperties.push([pattern, this.#subschemaAt(child)]);
      yield WORK_PER_KEYWORD;
    }
    for (const name of ['additionalProperties', 'unevaluatedProperties', 'propertyNames'] as const)
      schema[name] = this.#optional(rules.get(name));
  }

  #addNestedProperty(schema: Subschema, names: readonly string[], property: Subschema): void {
    if (names.length > MAX_NAME_SEGMENTS) return;
    schema.nestedProperties ??= newSubschema();
    let parent = schema.nestedProperties;
    for (const name of names) {
      this.#guard.addPart();
      parent.properties ??= new Map();
      const child = parent.properties.get(name) ?? newSubschema();
      parent.properties.set(name, child);
      parent = child;
    }
    parent.allOf.push(property);
  }

  #patternOf(source: string, located: Located): Pattern | undefined {
    try {
      if (source.length <= MAX_PATTERN_LENGTH) {
        if (!this.#patterns.has(source)) this.#patterns.set(source, new Pattern(source));
        return this.#patterns.get(source);
      }
      this.#refuse(located, `a pattern can have at most ${MAX_PATTERN_LENGTH} characters`);
    } catch {
      this.#refuse(located, `the pattern ${excerpt(source)} is invalid in JavaScript`);
    }
    return undefined;
  }

  #inferTypes(schema: Subschema, depth: number): void {
    const state = this.#typeInference.get(schema);
    if (state === 'done' || schema.isFalse) return;
    if (state === 'pending' || depth > MAX_IN_PLACE_DEPTH) {
      const location = this.#bySource.get(schema.source)?.[1].location;
      const problem = state === 'pending' ? 'leads back to itself' : 'is at the end of too many references';
      this.#problems.push({
        location,
        text: `this schema ${problem}, without a property or an item in between`,
      });
      this.#typeInference.set(schema, 'done');
      return;
    }
    this.#guard.addEntry();
    this.#typeInference.set(schema, 'pending');
    for (const child of inPlaceSubschemasOf(schema)) this.#inferTypes(child, depth + 1);
    this.#typeInference.set(schema, 'done');
    schema.types = typesOf(schema);
  }
}

/** One at a time: a list of them all could fill the heap before the `LoadGuard` has counted the first. */
function* childrenOf(located: Located | undefined): Iterable<[name: string, child: Located]> {
  if (located === undefined) return;
  for (const name of Object.keys(located.value as object)) yield [name, childOf(located, name)];
}

/** The types that a subschema allows. The types of its `inPlaceSubschemasOf` must already be inferred. */
function typesOf({ assertions = {}, allOf, anyOf, oneOf, condition }: Subschema): Types {
  const constants = constantsOf(assertions).map(value =>
    typeof value === 'number' ? 'number' : jsonTypeOf(value),
  );
  const alternatives = [anyOf, oneOf, condition && [condition.ifTrue, condition.ifFalse]];
  return intersectionOf([
    'type' in assertions ? typesNamed([assertions.type].flat() as JsonType[]) : undefined,
    constants.length > 0 ? typesNamed(constants) : undefined,
    ...allOf.map(({ types }) => types),
    ...alternatives.map(branches => branches && unionOf(branches.map(branch => branch?.types))),
  ]);
}
