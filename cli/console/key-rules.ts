/* What the schemas say about one key, in words for its editor. */
import type { Policy } from '../../client/client.ts';
import type { KeyDescription } from '../../client/tooling/read/reader.ts';
import { constantsOf } from '../../config/schema/assertions.ts';
import type { SchemaObject } from '../../config/schema/keywords.ts';
import type { SchemaShape } from '../../config/schema/schema-shape.ts';
import { closureOf, intersectionOf, type Subschema, type Types } from '../../config/schema/subschema.ts';
import { schemaOf } from '../review/schemas.ts';
import type { KeyRules } from './api.ts';

const LIMIT_PHRASES: Readonly<Record<string, (limit: unknown) => string>> = {
  minimum: limit => `at least ${limit}`,
  exclusiveMinimum: limit => `above ${limit}`,
  maximum: limit => `at most ${limit}`,
  exclusiveMaximum: limit => `below ${limit}`,
  multipleOf: divisor => `a multiple of ${divisor}`,
  minLength: limit => `length at least ${limit}`,
  maxLength: limit => `length at most ${limit}`,
  minItems: limit => `list length at least ${limit}`,
  maxItems: limit => `list length at most ${limit}`,
  format: name => `format ${name}`,
};

/** Describes the unconditional rules for a key. Rules that depend on other keys are checked in the save dialog. */
export function rulesOf(
  policies: readonly Policy[],
  key: string,
  shapeIn: KeyDescription['shapeIn'],
): KeyRules {
  const shapes = policies.flatMap(({ prefix, schema }) => {
    if (schema === undefined || !key.startsWith(prefix) || key === prefix) return [];
    // A legacy schema has the same annotations and limits when it is read as a standard one.
    const { shape } = schemaOf({ prefix, schema, isStandard: true });
    return shapeIn(prefix, shape) as SchemaShape;
  });
  const types = intersectionOf(shapes.map(({ certainTypes }) => certainTypes));
  const subschemas = closureOf(
    shapes.flatMap(shape => shape.subschemas),
    schema => [...schema.allOf, ...(alternativesOf(schema).length === 1 ? alternativesOf(schema) : [])],
  );
  const descriptions = subschemas.flatMap(({ source }) => [source.description ?? source.title]);
  const choices = choicesOf(subschemas, types);
  return {
    descriptions: [...new Set(descriptions.filter(text => typeof text === 'string'))],
    limits: [
      ...new Set([...(choices.length > 0 ? [] : describeTypes(types)), ...describeLimits(subschemas)]),
    ],
    choices,
  };
}

/** The branches of a union, except for `null`, with which generated schemas mark a setting as optional. */
function alternativesOf({ anyOf, oneOf }: Subschema): readonly Subschema[] {
  return (oneOf ?? anyOf ?? []).filter(({ types }) => !(types?.size === 1 && types.has('null')));
}

function describeTypes(types: Types): string[] {
  if (types === undefined) return [];
  if (types.size === 0) return ['the schema does not allow this key'];
  return [[...types].filter(type => type !== 'integer' || !types.has('number')).join(' or ')];
}

function describeLimits(subschemas: readonly Subschema[]): string[] {
  const all = subschemas.map(({ assertions = {} }): SchemaObject => {
    const { minimum, exclusiveMinimum, maximum, exclusiveMaximum } = assertions;
    // Draft 4 makes a limit exclusive with a flag, which the reader has turned into a second limit.
    return {
      ...assertions,
      minimum: minimum === exclusiveMinimum ? undefined : minimum,
      maximum: maximum === exclusiveMaximum ? undefined : maximum,
    };
  });
  const limits = Object.entries(LIMIT_PHRASES).flatMap(([keyword, phrase]) =>
    all.flatMap(assertions => (assertions[keyword] === undefined ? [] : phrase(assertions[keyword]))),
  );
  return [
    ...limits,
    ...subschemas.flatMap(({ pattern }) => (pattern === undefined ? [] : `pattern ${pattern.source}`)),
  ];
}

/** The allowed values of a key, as they would be stored. Empty if the schemas do not list them. */
function choicesOf(subschemas: readonly Subschema[], types: Types): string[] {
  const lists = subschemas.flatMap(schema => {
    const branches = alternativesOf(schema).map(({ assertions }) => constantsOf(assertions));
    const isListed = branches.length > 1 && branches.every(constants => constants.length > 0);
    return [constantsOf(schema.assertions), isListed ? branches.flat() : []];
  });
  if (types?.size === 1 && types.has('boolean')) lists.push([true, false]);
  const [first = [], ...others] = lists
    .filter(list => list.length > 0)
    .map(list => list.map(value => (typeof value === 'string' ? value : JSON.stringify(value))));
  return [...new Set(first)].filter(text => others.every(list => list.includes(text)));
}
