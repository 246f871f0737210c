/* Checks an environment against the schema of its layer. A node cannot do that, since it sees one layer at a time. */

import type { Violation } from '../../client/client.ts';
import type { ChangedEnvironment } from '../../client/config/environments.ts';
import { flatten } from '../../config/document/flatten.ts';
import { unlessTooComplex } from '../../config/document/tree.ts';
import { findBrokenChain, type LayerTexts, type Texts } from '../../config/engine/environment.ts';
import { layerOf, READERS, read, treeOfMembers } from '../../config/engine/read.ts';
import { exactViolations } from '../../config/schema/exact-validation.ts';
import type { SchemaPolicy } from '../../config/schema/policy-schemas.ts';
import { Store } from '../../server/state/store.ts';
import { keyViewOf } from '../../server/state/validate.ts';
import { runToCompletion } from '../../server/state/work.ts';
import { schemaOf } from './schemas.ts';

/**
 * The schema violations that a change introduces in an environment. The store does not record which environments are
 * meant to be incomplete, so only an environment that was valid before is checked. Removing a whole layer is allowed.
 */
export function findNewViolations({ layer, before, after, schema }: ChangedEnvironment): Violation[] {
  const exists = (stack: readonly LayerTexts[]) =>
    stack.every(({ texts }) => texts.size > 0) && findBrokenChain(stack) === undefined;
  if (schema === undefined || !exists(before) || !exists(after)) return [];
  const check = (stack: readonly LayerTexts[]) =>
    unlessTooComplex(() => stackViolationsOf(layer, schema, stack));
  const violations = check(after) ?? [];
  return violations.length > 0 && check(before)?.length === 0 ? violations : [];
}

/**
 * The violations in the document that the readers of a layer get. `stack` has its bases, lowest first, and then itself.
 */
export function stackViolationsOf(prefix: string, schema: string, stack: readonly LayerTexts[]): Violation[] {
  // Each secret has been checked in its own layer, whose patterns may differ.
  const policy = { prefix, schema, encrypt: ['*'], isStandard: true };
  const { shape } = schemaOf(policy);
  const layers = stack.map(({ prefix, texts }) =>
    layerOf(
      prefix,
      [...texts].map(([key, value]) => ({ key, value })),
      shape,
    ),
  );
  const merged = flatten(treeOfMembers(read(layers, READERS.render).document()));
  return violationsOf(policy, new Map([...merged.values].map(([path, text]) => [prefix + path, text])));
}

/** The violations of a whole document. */
export function violationsOf(policy: SchemaPolicy, values: Texts): Violation[] {
  if (policy.schema === undefined) return [];
  const store = new Store();
  for (const [key, value] of values) store.put(key, value);
  const change = { before: keyViewOf(new Store()), after: keyViewOf(store), keys: [...values.keys()] };
  return runToCompletion(
    exactViolations(policy.isStandard ? policy : { ...policy, isStandard: true }, change),
  );
}
