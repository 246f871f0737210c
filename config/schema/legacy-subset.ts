/* The subset of JSON Schema that version 0.5.0 accepted, and how it read such a schema. Nothing here may change. */

import { isObject } from '../../src/wire/json.ts';
import { excerpt } from '../../src/wire/text.ts';
import { type JsonType, jsonTypeOf } from '../document/shape.ts';
import type { SchemaObject } from './keywords.ts';
import { type Types, typesNamed, unionOf } from './subschema.ts';

export type Schema = boolean | SchemaObject;

const MAX_SUBSCHEMAS = 5_000;
const MAX_DEPTH = 32;

const IGNORED = '$schema $id $comment title description default examples deprecated $defs definitions'.split(
  ' ',
);
export const DIRECTORY_KEYWORDS = ['properties', 'patternProperties', 'additionalProperties'];
export const KEYWORDS_BY_TYPE = {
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

export function mapSubschemas(schema: SchemaObject, map: (child: unknown) => unknown): SchemaObject {
  const mapArgument = (keyword: string, argument: unknown) => {
    if (WITH_ONE_SUBSCHEMA.includes(keyword)) return map(argument);
    if (WITH_SUBSCHEMA_LIST.includes(keyword)) return (argument as unknown[]).map(child => map(child));
    if (!WITH_NAMED_SUBSCHEMAS.includes(keyword)) return argument;
    if (Object.hasOwn(argument as object, '__proto__')) throw new Error('the name "__proto__"');
    return Object.fromEntries(Object.entries(argument as object).map(([name, child]) => [name, map(child)]));
  };
  return Object.fromEntries(Object.entries(schema).map(([name, value]) => [name, mapArgument(name, value)]));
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
