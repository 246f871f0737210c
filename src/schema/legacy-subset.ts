/*
 * The subset of JSON Schema that version 0.5.0 accepted. Below `FEATURE_LEVEL.standardSchemas` a node of that version may
 * become the leader, so no other schema can be set. Nothing here may change.
 */
import type { Ajv2020 } from 'ajv/dist/2020.js';
import { type JsonType, jsonTypeOf } from '../document/shape.ts';
import { isObject } from '../wire/json.ts';
import { MAX_NAME_SEGMENTS } from '../wire/limits.ts';
import { excerpt } from '../wire/text.ts';
import { createAjv, loadAjv } from './assertions.ts';
import type { SchemaObject } from './keywords.ts';
import { compileLinear } from './pattern.ts';
import { type Types, typesNamed, unionOf } from './subschema.ts';
import type { Validation } from './work.ts';

export type Schema = boolean | SchemaObject;

const MAX_SUBSCHEMAS = 5_000;
const MAX_DEPTH = 32;
const MAX_SUBSCHEMAS_PER_VALUE = 64;
const MAX_DIRECTORY_PATTERN_SIZE = 1_000;
const WORK_PER_COMPILATION = 10_000;

const IGNORED = '$schema $id $comment title description default examples deprecated $defs definitions'.split(
  ' ',
);
const DIRECTORY_KEYWORDS = ['properties', 'patternProperties', 'additionalProperties'];
const KEYWORDS_BY_TYPE = {
  number: ['minimum', 'maximum', 'exclusiveMinimum', 'exclusiveMaximum', 'multipleOf'],
  string: ['minLength', 'maxLength', 'pattern'],
  array: ['items', 'prefixItems', 'contains', 'minItems', 'maxItems', 'uniqueItems'],
  object: [...DIRECTORY_KEYWORDS, 'propertyNames', 'required', 'minProperties', 'maxProperties'],
};
const WITH_ONE_SUBSCHEMA = 'items contains additionalProperties propertyNames not if then else'.split(' ');
const WITH_SUBSCHEMA_LIST = ['prefixItems', 'allOf', 'anyOf', 'oneOf'];
const WITH_NAMED_SUBSCHEMAS = ['properties', 'patternProperties'];
const KEYWORDS: ReadonlySet<string> = new Set(
  [
    ['type', 'enum', 'const'],
    WITH_ONE_SUBSCHEMA,
    WITH_SUBSCHEMA_LIST,
    ...Object.values(KEYWORDS_BY_TYPE),
  ].flat(),
);

/** Checks schemas against the meta-schema. It is shared, since compiling the meta-schema takes long. */
let metaValidator: Ajv2020 | undefined;

/**
 * What version 0.5.0 would refuse in a schema; undefined if it can enforce it. The messages thrown in this file are
 * noun phrases, which complete the sentence "it requires raftline 0.6.0 …, because of …".
 */
export function* whyNotLegacy(schema: unknown): Validation<string | undefined> {
  try {
    const parts: Parts = { directories: [], values: [] };
    collectParts(expand(schema), parts, true);
    let patternSize = 0;
    for (const directory of parts.directories) {
      checkDirectory(directory);
      for (const source of patternsOf(directory)) {
        patternSize += sizeOfPattern(source);
        if (patternSize > MAX_DIRECTORY_PATTERN_SIZE)
          throw new Error('the number or size of its patternProperties');
        yield WORK_PER_COMPILATION;
      }
    }
    const regExp = Object.assign((source: string) => new RegExp(source), { code: 'RegExp' });
    yield* loadAjv();
    metaValidator ??= createAjv({});
    const ajv = createAjv({
      meta: false,
      validateSchema: false,
      strictTypes: false,
      strictTuples: false,
      allowMatchingProperties: true,
      code: { regExp },
    });
    for (const text of new Set(parts.values.map(value => JSON.stringify(value)))) {
      const value: SchemaObject = JSON.parse(text);
      const subschemas = subschemasOf(value);
      if (subschemas.length > MAX_SUBSCHEMAS_PER_VALUE)
        throw new Error('the number of subschemas for one value');
      checkTypesAreNamed(value, typesOf(value));
      for (const source of subschemas.flatMap(patternsOf)) yield sizeOfPattern(source);
      metaValidator.validateSchema(value, true);
      yield WORK_PER_COMPILATION;
      ajv.compile(value);
      yield WORK_PER_COMPILATION;
    }
    return undefined;
  } catch (error) {
    return (error as Error).message;
  }
}

interface Parts {
  readonly directories: SchemaObject[];
  readonly values: SchemaObject[];
}

function collectParts(schema: Schema, parts: Parts, isRoot = false): void {
  if (typeof schema === 'boolean') return;
  if (isRoot || isDirectory(schema)) {
    parts.directories.push(schema);
    mapSubschemas(schema, child => collectParts(child as Schema, parts));
  } else parts.values.push(schema);
}

/** Whether a schema describes the keys below a path, rather than a single value. */
export function isDirectory(schema: SchemaObject): boolean {
  return schema.type === 'object' || DIRECTORY_KEYWORDS.some(keyword => keyword in schema);
}

/** A copy of a schema with its references expanded, and without annotations. */
export function expand(root: unknown): Schema {
  let count = 0;
  const visit = (schema: unknown, depth: number): Schema => {
    count += 1;
    if (count > MAX_SUBSCHEMAS || depth > MAX_DEPTH)
      throw new Error('recursion, or too many or too deeply nested subschemas');
    if (typeof schema === 'boolean') return schema;
    if (!isObject(schema)) throw new Error('this form of "items" or "$ref"');
    const rules = Object.fromEntries(Object.entries(schema).filter(([name]) => !IGNORED.includes(name)));
    const keywords = Object.keys(rules);
    if (keywords.join() === '$ref') return visit(resolve(root, String(rules.$ref)), depth + 1);
    const unknown = keywords.find(keyword => !KEYWORDS.has(keyword));
    if (unknown !== undefined) throw new Error(`this use of ${excerpt(unknown)}`);
    return mapSubschemas(rules, child => visit(child, depth + 1));
  };
  return visit(root, 0);
}

function resolve(root: unknown, reference: string): unknown {
  const [start, ...tokens] = reference.split('/');
  if (start !== '#') return undefined;
  const names = tokens.map(token => token.replaceAll('~1', '/').replaceAll('~0', '~'));
  return names.reduce((parent, name) => Object.getOwnPropertyDescriptor(parent ?? {}, name)?.value, root);
}

function mapSubschemas(schema: SchemaObject, map: (child: unknown) => unknown): SchemaObject {
  const mapArgument = (keyword: string, argument: unknown) => {
    if (WITH_ONE_SUBSCHEMA.includes(keyword)) return map(argument);
    if (WITH_SUBSCHEMA_LIST.includes(keyword)) return (argument as unknown[]).map(child => map(child));
    if (!WITH_NAMED_SUBSCHEMAS.includes(keyword)) return argument;
    if (Object.hasOwn(argument as object, '__proto__')) throw new Error('the name "__proto__"');
    return Object.fromEntries(Object.entries(argument as object).map(([name, child]) => [name, map(child)]));
  };
  return Object.fromEntries(Object.entries(schema).map(([name, value]) => [name, mapArgument(name, value)]));
}

function subschemasOf(schema: Schema): SchemaObject[] {
  if (typeof schema === 'boolean') return [];
  const found = [schema];
  mapSubschemas(schema, child => found.push(...subschemasOf(child as Schema)));
  return found;
}

/** The types that the text of a value is read as. */
export function typesOf(schema: Schema): Types {
  if (typeof schema === 'boolean') return schema ? undefined : new Set();
  const named = (names: unknown[]) =>
    typesNamed(names.map(name => (name === 'integer' ? 'number' : name) as JsonType));
  if (schema.type !== undefined) return named([schema.type].flat());
  if (Array.isArray(schema.enum)) return named(schema.enum.map(jsonTypeOf));
  if ('const' in schema) return named([jsonTypeOf(schema.const)]);
  const ofBranches = unionOf(((schema.anyOf ?? schema.oneOf ?? [true]) as Schema[]).map(typesOf));
  return ofBranches ?? ((schema.allOf ?? []) as Schema[]).map(typesOf).find(types => types !== undefined);
}

function checkDirectory({ type = 'object', ...rules }: SchemaObject): void {
  const other =
    type === 'object' ? Object.keys(rules).find(name => !DIRECTORY_KEYWORDS.includes(name)) : 'type';
  if (other !== undefined) throw new Error(`this use of "${other}" for the keys below a path`);
  const names = Object.keys(rules.properties ?? {});
  if (names.some(name => name.replace(/^\//, '').split('/').length > MAX_NAME_SEGMENTS))
    throw new Error('a name with too many segments');
}

function checkTypesAreNamed(schema: SchemaObject, types: Types): void {
  for (const [type, keywords] of Object.entries(KEYWORDS_BY_TYPE)) {
    const keyword = keywords.find(name => name in schema);
    if (keyword !== undefined && !types?.has(type as JsonType))
      throw new Error(`"${keyword}" without its "type"`);
  }
  for (const branch of [schema.allOf, schema.anyOf, schema.oneOf].flat())
    if (isObject(branch)) checkTypesAreNamed(branch as SchemaObject, typesOf(branch as Schema) ?? types);
}

function patternsOf({ pattern, patternProperties }: SchemaObject): string[] {
  return [...(typeof pattern === 'string' ? [pattern] : []), ...Object.keys(patternProperties ?? {})];
}

function sizeOfPattern(source: string): number {
  // This throws for a pattern that is valid only in Unicode mode.
  new RegExp(source);
  const program = compileLinear(source);
  if (program === undefined) throw new Error(`the pattern ${excerpt(source)}`);
  return program.programSize();
}
