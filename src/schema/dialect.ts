/*
 * The subset of JSON Schema 2020-12 that a policy accepts. A keyword is either enforced or rejected, never ignored. The
 * subset has no recursion and no remote references, so the work of a validation has a bound that is known in advance.
 */

import { closestMatch } from '../text/suggestions.ts';
import { isObject } from '../wire/json.ts';
import { excerpt } from '../wire/text.ts';

export type Schema = boolean | SchemaObject;
export type SchemaObject = Readonly<Record<string, unknown>>;

/** A schema that is not in the subset. The message says where, and why. */
export class SchemaError extends Error {
  /** `location` is a JSON Pointer into the schema. */
  constructor(location: string, problem: string) {
    super(location === '' ? problem : `at ${excerpt(location, 200)}: ${problem}`);
  }
}

/** Counted after references are expanded, which can multiply them. */
const MAX_SUBSCHEMAS = 5_000;
const MAX_DEPTH = 32;

const ANNOTATIONS = [
  '$schema',
  '$id',
  '$comment',
  'title',
  'description',
  'default',
  'examples',
  'deprecated',
];
const DEFINITIONS = ['$defs', 'definitions'];

/** The keywords that apply only to values of one type. */
export const KEYWORDS_BY_TYPE: Readonly<Record<string, readonly string[]>> = {
  number: ['minimum', 'maximum', 'exclusiveMinimum', 'exclusiveMaximum', 'multipleOf'],
  string: ['minLength', 'maxLength', 'pattern'],
  array: ['items', 'prefixItems', 'contains', 'minItems', 'maxItems', 'uniqueItems'],
  object: [
    'properties',
    'patternProperties',
    'additionalProperties',
    'propertyNames',
    'required',
    'minProperties',
    'maxProperties',
  ],
};
const GENERAL_KEYWORDS = ['type', 'enum', 'const', 'allOf', 'anyOf', 'oneOf', 'not', 'if', 'then', 'else'];
const KEYWORDS: ReadonlySet<string> = new Set([
  ...GENERAL_KEYWORDS,
  ...Object.values(KEYWORDS_BY_TYPE).flat(),
]);

const WITH_ONE_SUBSCHEMA = [
  'items',
  'contains',
  'additionalProperties',
  'propertyNames',
  'not',
  'if',
  'then',
  'else',
];
const WITH_SUBSCHEMA_LIST = ['prefixItems', 'allOf', 'anyOf', 'oneOf'];
const WITH_NAMED_SUBSCHEMAS = ['properties', 'patternProperties'];

/** Returns a copy of a schema with its references expanded, and without annotations. Throws a `SchemaError`. */
export function normalise(root: unknown): Schema {
  let count = 0;
  const visit = (schema: unknown, location: string, depth: number): Schema => {
    count += 1;
    if (count > MAX_SUBSCHEMAS) throw new SchemaError('', `it has more than ${MAX_SUBSCHEMAS} subschemas`);
    if (depth > MAX_DEPTH)
      throw new SchemaError(location, `it is recursive, or nested more than ${MAX_DEPTH} levels deep`);
    if (typeof schema === 'boolean') return schema;
    if (!isObject(schema)) throw new SchemaError(location, 'expected a schema: an object, true or false');
    const rules = Object.entries(schema).filter(([name]) => ![...ANNOTATIONS, ...DEFINITIONS].includes(name));
    if (Object.hasOwn(schema, '$ref')) {
      if (rules.length > 1)
        throw new SchemaError(location, '"$ref" cannot be combined with other rules; use "allOf"');
      return visit(resolveReference(root, (schema as SchemaObject).$ref, location), location, depth + 1);
    }
    return Object.fromEntries(
      rules.map(([keyword, argument]) => {
        checkKeyword(keyword, argument, location);
        const visitChild = (child: unknown, path: string) => visit(child, `${location}/${path}`, depth + 1);
        return [keyword, mapSubschemas(keyword, argument, visitChild)];
      }),
    );
  };
  return visit(root, '', 0);
}

/** A schema and all schemas inside it. */
export function subschemasOf(schema: Schema): SchemaObject[] {
  if (typeof schema === 'boolean') return [];
  const found = [schema];
  for (const [keyword, argument] of Object.entries(schema))
    mapSubschemas(keyword, argument, child => found.push(...subschemasOf(child as Schema)));
  return found;
}

function mapSubschemas(
  keyword: string,
  argument: unknown,
  map: (child: unknown, path: string) => unknown,
): unknown {
  if (WITH_ONE_SUBSCHEMA.includes(keyword)) return map(argument, keyword);
  if (WITH_SUBSCHEMA_LIST.includes(keyword))
    return (argument as unknown[]).map((child, index) => map(child, `${keyword}/${index}`));
  if (!WITH_NAMED_SUBSCHEMAS.includes(keyword)) return argument;
  const children = Object.entries(argument as object);
  return Object.fromEntries(children.map(([name, child]) => [name, map(child, `${keyword}/${name}`)]));
}

function checkKeyword(keyword: string, argument: unknown, location: string): void {
  if (!KEYWORDS.has(keyword)) {
    const suggestion = keyword === 'format' ? 'pattern' : closestMatch(keyword, KEYWORDS);
    const fallback = isObject(argument)
      ? 'remove it, or move it into "properties" if it names a key'
      : 'remove it';
    const hint = suggestion === undefined ? fallback : `use "${suggestion}", or remove it`;
    throw new SchemaError(location, `the keyword ${excerpt(keyword)} is not supported; ${hint}`);
  }
  if (WITH_SUBSCHEMA_LIST.includes(keyword) && !Array.isArray(argument))
    throw new SchemaError(location, `"${keyword}" must be a list of schemas`);
  if (!WITH_NAMED_SUBSCHEMAS.includes(keyword)) return;
  if (!isObject(argument)) throw new SchemaError(location, `"${keyword}" must be an object`);
  // The validator would skip it.
  if (Object.hasOwn(argument, '__proto__'))
    throw new SchemaError(location, 'the name "__proto__" is not supported');
}

function resolveReference(root: unknown, reference: unknown, location: string): unknown {
  if (typeof reference !== 'string' || !/^#(?:\/|$)/.test(reference))
    throw new SchemaError(
      location,
      '"$ref" must point into this schema, as in "#/$defs/port"; nothing is fetched',
    );
  let target = root;
  for (const token of reference.split('/').slice(1)) {
    const name = token.replaceAll('~1', '/').replaceAll('~0', '~');
    if (typeof target !== 'object' || target === null || !Object.hasOwn(target, name))
      throw new SchemaError(location, `the reference ${excerpt(reference)} points to nothing`);
    target = (target as SchemaObject)[name];
  }
  return target;
}
