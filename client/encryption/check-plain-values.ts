import { outlinesIn } from '../../src/document/outline.ts';
import { rootKeyOf } from '../../src/document/paths.ts';
import type { Violation } from '../../src/wire/policy-ops.ts';
import type { CallOptions } from '../options.ts';
import type { ClientContext } from '../recipes/context.ts';
import type { Policy } from '../recipes/policies.ts';
import { readOuterOutlines, textsOf } from '../recipes/surroundings.ts';
import { loadValidator } from './packages.ts';
import type { ValueField } from './value-fields.ts';

/** Checks values against their schemas before they are encrypted. The outlines in `writes` replace the stored ones. */
export async function checkPlainValues(
  context: ClientContext,
  policies: readonly Policy[],
  values: readonly ValueField[],
  writes: readonly ValueField[],
  options: CallOptions,
): Promise<Violation[]> {
  const schemas = policies
    .filter(({ schema }) => schema !== undefined)
    .map(policy => ({ ...policy, isStandard: !policy.legacySchema, encryption: policies }));
  const written = textsOf(writes);
  const violations: Violation[] = [];
  for (const { key, value } of values) {
    const covering = schemas.filter(({ prefix }) => key.startsWith(prefix) || key === rootKeyOf(prefix));
    if (covering.length === 0) continue;
    const { checkValue } = await loadValidator();
    const stored = textsOf(await readOuterOutlines(context, key, options));
    const outlines = outlinesIn(name => written.get(name) ?? stored.get(name));
    for (const policy of covering) {
      const validation = checkValue(policy, key, value, outlines);
      let step = validation.next();
      while (!step.done) step = validation.next();
      violations.push(...step.value);
    }
  }
  return violations;
}
