/*
 * A JSON Schema for the keys below a prefix. It describes the document that the keys would form as nested objects, but
 * each key is validated on its own. So the schema is split into directories, which only lead to their children, and the
 * rules for single values, which the validator compiles.
 */
import { isObject, parseJson } from '../wire/json.ts';
import { LIMITS } from '../wire/limits.ts';
import { excerpt } from '../wire/text.ts';
import { Compiler } from './compiler.ts';
import { KEYWORDS_BY_TYPE, normalise, type Schema, SchemaError, type SchemaObject } from './dialect.ts';
import { Pattern } from './pattern.ts';
import { type BrokenRule, typesOf, ValueRule } from './value-rule.ts';

interface Directory {
  /** A name may have several segments, as in `db/port`. */
  readonly properties: ReadonlyMap<string, SchemaNode>;
  readonly patterns: readonly (readonly [Pattern, SchemaNode])[];
  readonly additional: SchemaNode;
  /** The directories that such names imply, by their first segment: `db/port` also applies to a JSON object at `db`. */
  readonly implied: ReadonlyMap<string, Directory>;
  /** The schema says nothing about the path of an implied directory itself, so it may hold any other value. */
  readonly isImplied?: true;
}

/** `true` allows anything at and below a path, and `false` nothing. */
type SchemaNode = Directory | ValueRule | boolean;

/** A computation that yields after each step, with the estimated work of that step (see `ValueRule.workFor`). */
export type Validation<Result> = Generator<number, Result, void>;

const DIRECTORY_KEYWORDS = ['properties', 'patternProperties', 'additionalProperties'];
/** One step cannot be interrupted. This much work takes up to 100 ms. */
const MAX_WORK_PER_STEP = 1_000_000;
const WORK_PER_NAME_CHARACTER = 4;
/** The patterns of a directory are matched with a key in one step. */
const MAX_DIRECTORY_PATTERN_SIZE = 1_000;
const MAX_NAME_SEGMENTS = 32;

const TOO_EXPENSIVE: BrokenRule = {
  rule: 'limit',
  reason: 'is too large to be validated against its schema',
};
const NOT_DECLARED: BrokenRule = {
  rule: 'additionalProperties',
  reason: 'is not a key that the schema allows',
};
const BELOW_A_VALUE: BrokenRule = { rule: 'type', reason: 'is below a key that must be a single value' };
const NOT_AN_OBJECT: BrokenRule = {
  rule: 'type',
  reason: 'must be a JSON object; or write the keys below it',
};

export class KeySchema {
  readonly #compiler = new Compiler();
  readonly #rules: ValueRule[] = [];
  readonly #root: SchemaNode;
  #patternSize = 0;

  /** Throws a `SchemaError`. Errors in the rules for single values are found only by `compileAll`. */
  constructor(text: string) {
    const parsed = parseJson(text);
    if (!isObject(parsed)) throw new SchemaError('', 'it is not a JSON object');
    this.#root = this.#nodeOf(normalise(parsed), '');
  }

  *compileAll(): Validation<void> {
    for (const rule of this.#rules) {
      rule.compile();
      yield 0;
    }
  }

  /** Checks the value of the key at a path, such as `db/port`. */
  *check(path: string, text: string): Validation<BrokenRule | undefined> {
    for (const node of yield* this.#nodesAt(path)) {
      if ('rule' in node) return node;
      const broken = yield* checkValue(
        node,
        text.length,
        node instanceof ValueRule ? node.interpret(text) : parseJson(text),
        this.#patternSize,
      );
      if (broken !== undefined) return broken;
    }
    return undefined;
  }

  /** The rules for single values that apply at a path. */
  *rulesAt(path: string): Validation<ValueRule[]> {
    return (yield* this.#nodesAt(path)).filter(node => node instanceof ValueRule);
  }

  *#nodesAt(path: string): Validation<Target[]> {
    const work = this.#patternSize * path.length;
    if (work > MAX_WORK_PER_STEP) return [TOO_EXPENSIVE];
    yield work;
    return targetsAt(this.#root, path);
  }

  #nodeOf(schema: Schema, location: string): SchemaNode {
    if (typeof schema === 'boolean') return schema;
    const keywords = Object.keys(schema);
    if (keywords.length === 0) return true;
    const isDirectory =
      location === '' ||
      schema.type === 'object' ||
      keywords.some(keyword => DIRECTORY_KEYWORDS.includes(keyword));
    if (isDirectory) return this.#directoryOf(schema, location);
    const rule = new ValueRule(schema, location, this.#compiler);
    checkKeywordsApply(schema, rule.types, location);
    this.#rules.push(rule);
    return rule;
  }

  #directoryOf(schema: SchemaObject, location: string): Directory {
    const {
      type = 'object',
      properties = {},
      patternProperties = {},
      additionalProperties = true,
      ...others
    } = schema;
    if (type !== 'object')
      throw new SchemaError(location, 'a schema for the keys below a path must have the type "object"');
    const [other] = Object.keys(others);
    if (other !== undefined) {
      const hint =
        location === '' ? '' : ', or wrap this schema in "allOf" to store the object as one JSON value';
      throw new SchemaError(
        location,
        `"${other}" cannot be enforced, because each key is validated on its own; remove it${hint}`,
      );
    }
    const childrenOf = (keyword: string, children: unknown) =>
      Object.entries(children as Record<string, Schema>).map(
        ([name, child]) => [name, this.#nodeOf(child, `${location}/${keyword}/${name}`)] as const,
      );
    const named = new Map(
      childrenOf('properties', properties).map(([name, node]) => [name.replace(/^\//, ''), node]),
    );
    if ([...named.keys()].some(name => name.split('/').length > MAX_NAME_SEGMENTS))
      throw new SchemaError(location, `a name in "properties" has more than ${MAX_NAME_SEGMENTS} segments`);
    return {
      properties: named,
      implied: impliedDirectories(named),
      patterns: childrenOf('patternProperties', patternProperties).map(([source, node]) => [
        this.#patternOf(source, location),
        node,
      ]),
      additional: this.#nodeOf(additionalProperties as Schema, `${location}/additionalProperties`),
    };
  }

  #patternOf(source: string, location: string): Pattern {
    const pattern = new Pattern(source, location);
    this.#patternSize += pattern.size;
    if (this.#patternSize <= MAX_DIRECTORY_PATTERN_SIZE) return pattern;
    throw new SchemaError(location, 'the patterns in "patternProperties" are too many or too large');
  }
}

function impliedDirectories(named: Directory['properties']): Directory['implied'] {
  const groups = new Map<string, Map<string, SchemaNode>>();
  for (const [name, node] of named) {
    const slash = name.indexOf('/');
    if (slash === -1) continue;
    const first = name.slice(0, slash);
    groups.set(first, (groups.get(first) ?? new Map()).set(name.slice(slash + 1), node));
  }
  return new Map(
    [...groups].map(([first, properties]) => [
      first,
      {
        properties,
        patterns: [],
        additional: true,
        implied: impliedDirectories(properties),
        isImplied: true,
      },
    ]),
  );
}

/** What a path leads to: something that constrains its value, or the reason why it must not exist. */
type Target = Directory | ValueRule | BrokenRule;

/** `path` is undefined at the node itself. */
function targetsAt(node: SchemaNode, path: string | undefined): Target[] {
  if (typeof node === 'boolean') return node ? [] : [NOT_DECLARED];
  if (path === undefined) return [node];
  if (node instanceof ValueRule) return [BELOW_A_VALUE];
  const segments = path.split('/');
  const restAfter = (count: number) =>
    count === segments.length ? undefined : segments.slice(count).join('/');
  const children: [SchemaNode, string | undefined][] = [];
  let name: string | undefined;
  for (const [index, segment] of segments.entries()) {
    name = name === undefined ? segment : `${name}/${segment}`;
    const child = node.properties.get(name);
    if (child !== undefined) children.push([child, restAfter(index + 1)]);
  }
  for (const [pattern, child] of node.patterns)
    if (pattern.test(segments[0] ?? '')) children.push([child, restAfter(1)]);
  if (children.length === 0) children.push([node.additional, restAfter(1)]);
  const implied = segments.reduce<Directory | undefined>((parent, name) => parent?.implied.get(name), node);
  if (implied !== undefined) children.push([implied, undefined]);
  return children.flatMap(([child, rest]) => targetsAt(child, rest));
}

/** `length` is that of the value as text. */
function* checkValue(
  target: Target,
  length: number,
  value: unknown,
  patternSize: number,
): Validation<BrokenRule | undefined> {
  if ('rule' in target) return target;
  try {
    if (!(target instanceof ValueRule)) return yield* checkMembers(target, value, patternSize);
    const work = target.workFor(length);
    if (work > MAX_WORK_PER_STEP) return TOO_EXPENSIVE;
    const broken = target.check(value);
    yield work;
    return broken;
  } catch (error) {
    // A deeply nested value overflows the stack.
    if (error instanceof RangeError) return TOO_EXPENSIVE;
    throw error;
  }
}

/** A directory can also be stored as one JSON object, which is how `settings` reads it. */
function* checkMembers(
  directory: Directory,
  value: unknown,
  patternSize: number,
): Validation<BrokenRule | undefined> {
  if (!isObject(value)) return directory.isImplied ? undefined : NOT_AN_OBJECT;
  for (const [name, member] of Object.entries(value)) {
    const work = (WORK_PER_NAME_CHARACTER + patternSize) * (name.length + 1);
    if (work > MAX_WORK_PER_STEP || name.length > LIMITS.key) return TOO_EXPENSIVE;
    yield work;
    for (const target of targetsAt(directory, name)) {
      const broken = yield* checkValue(target, JSON.stringify(member).length, member, patternSize);
      if (broken !== undefined) return { ...broken, reason: `at ${excerpt(name)} ${broken.reason}` };
    }
  }
  return undefined;
}

/**
 * In JSON Schema, `{"maximum":5}` accepts any string. Every value here is a string, so the rule would have no effect.
 * Likewise, `required` without a type would accept an object with a syntax error.
 */
function checkKeywordsApply(
  schema: SchemaObject,
  types: ReadonlySet<string> | undefined,
  location: string,
): void {
  for (const [type, keywords] of Object.entries(KEYWORDS_BY_TYPE)) {
    const keyword = keywords.find(name => Object.hasOwn(schema, name));
    if (keyword === undefined || types?.has(type)) continue;
    const name = type === 'number' ? '"number" or "integer"' : `"${type}"`;
    throw new SchemaError(location, `"${keyword}" has no effect unless "type" is ${name}`);
  }
  for (const keyword of ['allOf', 'anyOf', 'oneOf'])
    for (const [index, branch] of ((schema[keyword] ?? []) as Schema[]).entries())
      if (typeof branch !== 'boolean')
        checkKeywordsApply(branch, typesOf(branch) ?? types, `${location}/${keyword}/${index}`);
}
