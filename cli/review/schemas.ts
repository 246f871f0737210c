/* Loads the schemas of a cluster, for the commands that validate or convert values locally. */

import { pathOf, rootKeyOf, shapeAt } from '../../config/document/paths.ts';
import { policiesNear } from '../../config/document/policy-index.ts';
import { isSensitive } from '../../config/document/sensitive.ts';
import { ANY_SHAPE, type Shape } from '../../config/document/shape.ts';
import { loadSchema, type SchemaPolicy } from '../../config/schema/policy-schemas.ts';
import type { StandardSchema } from '../../config/schema/standard-schema.ts';
import { runToCompletion } from '../../server/state/work.ts';

/** The schema of a policy that `isStandard`. */
export function schemaOf(policy: SchemaPolicy): StandardSchema {
  const schema = runToCompletion(loadSchema(policy)) as StandardSchema;
  schema.meter.removeLimit();
  return schema;
}

/** The shape of the document of a prefix, according to the standard schemas above and below it. */
export function shapeOfPrefix(all: readonly SchemaPolicy[], prefix: string): Shape {
  const policies = all.filter(({ isStandard }) => isStandard);
  const key = rootKeyOf(prefix);
  const inner = policies.filter(
    policy => policy.prefix.startsWith(`${key}/`) && rootKeyOf(policy.prefix) !== key,
  );
  const shapes = policies.flatMap(policy => {
    const isRoot = rootKeyOf(policy.prefix) === key;
    if (!isRoot && !key.startsWith(policy.prefix)) return [];
    const { shape } = schemaOf(policy);
    return isRoot ? shape : shapeAt(pathOf(policy.prefix, key), shape);
  });
  return combine(shapes, inner, key);
}

/** What the policies say about a file that is written to a prefix. A legacy schema asks for types like any other. */
export function writingRulesOf(
  policies: readonly SchemaPolicy[],
  prefix: string,
): { readonly shape: Shape; isMasked(path: string, text: string): boolean } {
  const schemas = policies.flatMap(policy =>
    policy.schema === undefined ? [] : { ...policy, isStandard: true },
  );
  return {
    shape: shapeOfPrefix(schemas, prefix),
    isMasked: (path, text) => isSensitive(policies, prefix + path, text),
  };
}

/** Merges nested schemas. The innermost decides the types, but any can require or reject an empty value. */
function combine(shapes: readonly Shape[], inner: readonly SchemaPolicy[], key: string): Shape {
  if (inner.length === 0 && shapes.length <= 1) return shapes[0] ?? ANY_SHAPE;
  return {
    types: shapes.findLast(({ types }) => types !== undefined)?.types,
    declaredName: name =>
      shapes.map(shape => shape.declaredName(name)).findLast(found => found !== undefined),
    member(name) {
      const child = `${key}/${name}`;
      const near = policiesNear(inner, child);
      const own = near.filter(({ prefix }) => rootKeyOf(prefix) === child);
      const members = [...shapes.map(shape => shape.member(name)), shapeOfPrefix(own, `${child}/`)];
      const below = near.filter(policy => policy.prefix.startsWith(`${child}/`) && !own.includes(policy));
      return combine(
        members.filter(shape => shape !== ANY_SHAPE),
        below,
        child,
      );
    },
    item: index =>
      combine(
        shapes.flatMap(shape => shape.item?.(index) ?? []),
        [],
        key,
      ),
    whenEmpty(type) {
      const treatments = shapes.map(shape => shape.whenEmpty(type));
      return (['reject', 'store'] as const).find(treatment => treatments.includes(treatment)) ?? 'omit';
    },
  };
}
