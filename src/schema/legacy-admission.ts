/*
 * Whether version 0.5.0 would accept a schema. Below `FEATURE_LEVEL.standardSchemas` a node of that version may become the
 * leader, so no other schema can be set. Nothing here may change.
 */
import type { Ajv2020 } from 'ajv/dist/2020.js';
import type { JsonType } from '../document/shape.ts';
import { isObject } from '../wire/json.ts';
import { MAX_NAME_SEGMENTS } from '../wire/limits.ts';
import { excerpt } from '../wire/text.ts';
import { createAjv, loadAjv } from './assertions.ts';
import type { SchemaObject } from './keywords.ts';
import {
  DIRECTORY_KEYWORDS,
  expand,
  isDirectory,
  KEYWORDS_BY_TYPE,
  mapSubschemas,
  type Schema,
  typesOf,
} from './legacy-subset.ts';
import { compileLinear } from './pattern.ts';
import type { Types } from './subschema.ts';
import type { Validation } from './work.ts';

const MAX_SUBSCHEMAS_PER_VALUE = 64;
const MAX_DIRECTORY_PATTERN_SIZE = 1_000;
const WORK_PER_COMPILATION = 10_000;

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

function subschemasOf(schema: Schema): SchemaObject[] {
  if (typeof schema === 'boolean') return [];
  const found = [schema];
  mapSubschemas(schema, child => found.push(...subschemasOf(child as Schema)));
  return found;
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
  return program.size;
}
