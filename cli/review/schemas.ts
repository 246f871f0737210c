/* Loads the schemas of a cluster, for the commands that validate or convert values locally. */
import { pathOf, rootKeyOf, shapeAt } from '../../src/document/paths.ts';
import { ANY_SHAPE, type Shape } from '../../src/document/shape.ts';
import { isInDocument } from '../../src/schema/document-validation.ts';
import { whyNotLegacy } from '../../src/schema/legacy-admission.ts';
import { loadSchema, type SchemaPolicy } from '../../src/schema/policy-schemas.ts';
import type { StandardSchema } from '../../src/schema/standard-schema.ts';
import { runToCompletion } from '../../src/state/work.ts';

/**
 * Returns a test of whether `import` fails on a null or an empty object that the schema forbids at a key. Under a
 * schema that 0.5.0 accepts too, it skips them instead, because existing scripts rely on that.
 */
export function rejectsEmptyValues(policies: readonly SchemaPolicy[]): (key: string) => boolean {
  const strict = policies.filter(
    ({ schema = '{}', isStandard }) =>
      isStandard && runToCompletion(whyNotLegacy(JSON.parse(schema))) !== undefined,
  );
  return key => strict.some(policy => isInDocument(policy, key));
}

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

/** The same for the schemas of 0.5.0, which are a subset of the standard. */
export function legacyShapeOfPrefix(all: readonly SchemaPolicy[], prefix: string): Shape {
  const legacy = all.filter(({ schema, isStandard }) => schema !== undefined && !isStandard);
  return shapeOfPrefix(
    legacy.map(policy => ({ ...policy, isStandard: true })),
    prefix,
  );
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
      const own = inner.filter(({ prefix }) => rootKeyOf(prefix) === child);
      const members = [...shapes.map(shape => shape.member(name)), shapeOfPrefix(own, `${child}/`)];
      const below = inner.filter(policy => policy.prefix.startsWith(`${child}/`) && !own.includes(policy));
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
