/*
 * A schema that was set below `FEATURE_LEVEL.standardSchemas` accepts and rejects the same values as in 0.5.0. Version
 * 0.5.0 looked for the rules of each key on its own, in directories that must be objects, and allowed no key below a
 * single value. This file finds the rules that way, and the evaluator applies them.
 */

import { isObject } from '../../src/wire/json.ts';
import { LIMITS } from '../../src/wire/limits.ts';
import { excerpt } from '../../src/wire/text.ts';
import { pathOf, rootKeyOf } from '../document/paths.ts';
import { readValue } from '../document/shape.ts';
import { Assertions } from './assertions.ts';
import { BELOW_A_VALUE, type BrokenRule, Evaluation, NOT_AN_OBJECT, NOT_DECLARED } from './evaluator.ts';
import type { SchemaObject } from './keywords.ts';
import { expand, isDirectory, type Schema, typesOf } from './legacy-subset.ts';
import { ensureRoomToParse } from './load-guard.ts';
import { Pattern } from './pattern.ts';
import { readSchema } from './reader.ts';
import { brokenRuleOf, type KeyRules, type SchemaOptions } from './standard-schema.ts';
import type { Subschema, Types } from './subschema.ts';
import { CHARACTERS_PER_UNIT, Meter, TooExpensiveError, type Validation } from './work.ts';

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

interface SingleValue {
  readonly source: SchemaObject;
  readonly types: Types;
  /** Parsed from `source` when it is first needed. */
  subschema?: Subschema;
}

/** `true` allows anything at and below a path, and `false` nothing. */
type SchemaNode = Directory | SingleValue | boolean;
/** What a path leads to: something that constrains its value, or the reason why it must not exist. */
type Target = Directory | SingleValue | BrokenRule;

const WORK_PER_NAME_CHARACTER = 4;

export class LegacySchema implements KeyRules {
  readonly meter = new Meter();
  readonly #assertions = new Assertions(this.meter);
  readonly #prefix: string;
  readonly #root: SchemaNode;
  readonly #isEncrypted: SchemaOptions['isEncrypted'];

  static *load(prefix: string, source: unknown, options: SchemaOptions = {}): Validation<LegacySchema> {
    const schema = new LegacySchema(prefix, nodeOf(expand(source), true), options);
    yield* schema.#assertions.load();
    return schema;
  }

  private constructor(prefix: string, root: SchemaNode, { isEncrypted }: SchemaOptions) {
    this.#isEncrypted = isEncrypted;
    this.#prefix = prefix;
    this.#root = root;
  }

  *checkKey(key: string, text: string): Validation<BrokenRule | undefined> {
    this.meter.charge(text.length / CHARACTERS_PER_UNIT);
    for (const target of this.#targetsOf(key, text)) {
      ensureRoomToParse(text);
      const broken = yield* this.#check(
        target,
        key,
        readValue(text, 'source' in target ? target.types : undefined),
      );
      if (broken !== undefined) return brokenRuleOf(broken);
    }
    return undefined;
  }

  *subschemasOfCounter(key: string): Validation<Subschema[]> {
    const subschemas: Subschema[] = [];
    for (const target of this.#targetsOf(key, ''))
      if ('source' in target) subschemas.push(yield* subschemaOf(target));
    return subschemas;
  }

  /** The rules for a key. Plain text at the root key has none, since 0.5.0 did not treat it as the document. */
  #targetsOf(key: string, text: string): Target[] {
    if (key === rootKeyOf(this.#prefix) && /^\s*[[{]/.test(text))
      return this.#targetsAt(this.#root, undefined);
    return key.startsWith(this.#prefix) ? this.#targetsAt(this.#root, pathOf(this.#prefix, key)) : [];
  }

  /** The rules at `path` below a node, or at the node itself if `path` is undefined. */
  #targetsAt(node: SchemaNode, path: string | undefined): Target[] {
    if (typeof node === 'boolean') return node ? [] : [NOT_DECLARED];
    if (path === undefined) return [node];
    if ('source' in node) return [BELOW_A_VALUE];
    this.meter.charge(WORK_PER_NAME_CHARACTER * (path.length + 1));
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
      if (pattern.test(segments[0] ?? '', this.meter)) children.push([child, restAfter(1)]);
    if (children.length === 0) children.push([node.additional, restAfter(1)]);
    const implied = segments.reduce<Directory | undefined>((parent, name) => parent?.implied.get(name), node);
    if (implied !== undefined) children.push([implied, undefined]);
    return children.flatMap(([child, rest]) => this.#targetsAt(child, rest));
  }

  *#check(target: Target, key: string, value: unknown): Validation<BrokenRule | undefined> {
    if ('rule' in target) return target;
    if (typeof value === 'string' && this.#isEncrypted?.(() => key, value)) return undefined;
    if ('source' in target)
      return yield* Evaluation.checkValue(this.#assertions, this.meter, yield* subschemaOf(target), value);
    // A directory can also be stored as one JSON object, whose names are paths.
    if (!isObject(value)) return target.isImplied ? undefined : NOT_AN_OBJECT;
    for (const [name, member] of Object.entries(value)) {
      if (name.length > LIMITS.key) throw new TooExpensiveError();
      if (this.meter.isDue) yield this.meter.take();
      for (const child of this.#targetsAt(target, name)) {
        const broken = yield* this.#check(child, `${key}/${name}`, member);
        if (broken !== undefined) return { ...broken, reason: `at ${excerpt(name)} ${broken.reason}` };
      }
    }
    return undefined;
  }
}

function* subschemaOf(value: SingleValue): Validation<Subschema> {
  value.subschema ??= (yield* readSchema(value.source)).root;
  return value.subschema;
}

function nodeOf(schema: Schema, isRoot = false): SchemaNode {
  if (typeof schema === 'boolean') return schema;
  if (Object.keys(schema).length === 0) return true;
  if (!isRoot && !isDirectory(schema)) return { source: schema, types: typesOf(schema) };
  const childrenOf = (children: unknown) =>
    Object.entries((children ?? {}) as Record<string, Schema>).map(
      ([name, child]) => [name, nodeOf(child)] as const,
    );
  const properties = new Map(
    childrenOf(schema.properties).map(([name, node]) => [name.replace(/^\//, ''), node]),
  );
  return {
    properties,
    implied: impliedDirectories(properties),
    patterns: childrenOf(schema.patternProperties).map(([source, node]) => [new Pattern(source), node]),
    additional: nodeOf((schema.additionalProperties ?? true) as Schema),
  };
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
