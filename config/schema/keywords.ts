/* The keywords of JSON Schema drafts 4 to 2020-12. No two drafts give a keyword and an argument different meanings. */
import { closestMatch, editDistance } from '../../src/text/suggestions.ts';
import { isObject } from '../../src/wire/json.ts';

export type SchemaObject = Readonly<Record<string, unknown>>;

interface Argument {
  /** Completes "must be …". */
  readonly expected: string;
  accepts(argument: unknown): boolean;
}

interface Keyword extends Argument {
  /** The keyword has no effect on values of any other type. */
  readonly appliesTo?: 'number' | 'string' | 'array' | 'object';
  /** Added in 2019-09. It has no effect in a schema that declares an earlier draft. */
  readonly isSince2019?: true;
}

const TYPE_NAMES: readonly unknown[] = ['array', 'boolean', 'integer', 'null', 'number', 'object', 'string'];

const isSchema = (argument: unknown): boolean => typeof argument === 'boolean' || isObject(argument);
const isString = (argument: unknown): boolean => typeof argument === 'string';
const isNames = (argument: unknown): boolean => Array.isArray(argument) && argument.every(isString);

const anything: Argument = { expected: 'any value', accepts: () => true };
const text: Argument = { expected: 'a string', accepts: isString };
const flag: Argument = { expected: 'true or false', accepts: argument => typeof argument === 'boolean' };
const number: Argument = { expected: 'a number', accepts: Number.isFinite };
const count: Argument = {
  expected: 'an integer of at least 0',
  accepts: argument => Number.isInteger(argument) && Number(argument) >= 0,
};
const positive: Argument = {
  expected: 'a number above 0',
  accepts: argument => Number.isFinite(argument) && Number(argument) > 0,
};
const values: Argument = {
  expected: 'a list that is not empty',
  accepts: argument => Array.isArray(argument) && argument.length > 0,
};
const names: Argument = { expected: 'a list of names', accepts: isNames };
const types: Argument = {
  expected: `one of ${TYPE_NAMES.join(', ')}, or a list of them`,
  accepts: argument =>
    [argument].flat().length > 0 && [argument].flat().every(name => TYPE_NAMES.includes(name)),
};
const schema: Argument = { expected: 'a schema: an object, true or false', accepts: isSchema };
const schemas: Argument = { expected: 'a list of schemas', accepts: values.accepts };
const namedSchemas: Argument = { expected: 'an object of schemas', accepts: isObject };
const namedLists: Argument = {
  expected: 'an object with lists of names',
  accepts: argument => isObject(argument) && Object.values(argument).every(isNames),
};
const dependencies: Argument = {
  expected: 'an object with schemas or lists of names',
  accepts: argument =>
    isObject(argument) && Object.values(argument).every(item => isNames(item) || isSchema(item)),
};

function either(first: Argument, second: Argument): Argument {
  return {
    expected: first.expected,
    accepts: argument => first.accepts(argument) || second.accepts(argument),
  };
}

function forType(
  appliesTo: Keyword['appliesTo'] & string,
  keywords: Record<string, Keyword>,
): [string, Keyword][] {
  return Object.entries(keywords).map(([name, keyword]) => [name, { ...keyword, appliesTo }]);
}

const since2019 = (argument: Argument): Keyword => ({ ...argument, isSince2019: true });

/** The keywords that constrain values, as opposed to annotations. */
export const KEYWORDS: ReadonlyMap<string, Keyword> = new Map<string, Keyword>([
  ...Object.entries({ type: types, nullable: flag, enum: values, const: anything, format: text }),
  ...Object.entries({ $ref: text, $dynamicRef: text, $recursiveRef: text }),
  ...Object.entries({ allOf: schemas, anyOf: schemas, oneOf: schemas }),
  ...['not', 'if', 'then', 'else'].map(name => [name, schema] as const),
  ...forType('number', {
    minimum: number,
    maximum: number,
    // In draft 4, these two are flags that modify the two above.
    exclusiveMinimum: either(number, flag),
    exclusiveMaximum: either(number, flag),
    multipleOf: positive,
  }),
  ...forType('string', { minLength: count, maxLength: count, pattern: text }),
  ...forType('array', {
    // Until 2019-09, a list in `items` is `prefixItems`, and `additionalItems` applies to the rest.
    items: either(schema, { ...schemas, accepts: Array.isArray }),
    prefixItems: schemas,
    additionalItems: schema,
    unevaluatedItems: since2019(schema),
    contains: schema,
    minContains: since2019(count),
    maxContains: since2019(count),
    minItems: count,
    maxItems: count,
    uniqueItems: flag,
  }),
  ...forType('object', {
    properties: namedSchemas,
    patternProperties: namedSchemas,
    additionalProperties: schema,
    unevaluatedProperties: since2019(schema),
    propertyNames: schema,
    required: names,
    minProperties: count,
    maxProperties: count,
    dependencies,
    dependentRequired: since2019(namedLists),
    dependentSchemas: since2019(namedSchemas),
  }),
]);

/** Annotations and identifiers. They obviously constrain nothing, so they are not reported as ignored. */
export const DESCRIPTIVE_KEYWORDS: ReadonlySet<string> = new Set([
  ...['$schema', '$id', 'id', '$anchor', '$dynamicAnchor', '$recursiveAnchor', '$defs', 'definitions'],
  ...['$comment', 'title', 'description', 'default', 'examples', 'deprecated'],
]);

/** The keywords whose argument is an object keyed by user-chosen names, which must not be read as keywords. */
export const NAMING_KEYWORDS: ReadonlySet<unknown> = new Set([
  ...['properties', 'patternProperties', 'dependencies', 'dependentRequired', 'dependentSchemas'],
  ...['$defs', 'definitions'],
]);

const MIN_LENGTH_FOR_TWO_TYPOS = 8;

/**
 * The keyword that an unknown one is probably a typo of. The argument must fit too: `"note": "…"` is not a typo of
 * `not`, which takes no string.
 */
export function intendedKeyword(name: string, argument: unknown): string | undefined {
  const closest = closestMatch(name, KEYWORDS.keys());
  if (closest === undefined || name.startsWith('x-') || !KEYWORDS.get(closest)?.accepts(argument))
    return undefined;
  const maxTypos = name.length < MIN_LENGTH_FOR_TWO_TYPOS ? 1 : 2;
  return editDistance(name.toLowerCase(), closest.toLowerCase()) <= maxTypos ? closest : undefined;
}
