import { schemaOf } from '../../../cli/review/schemas.ts';
import { shapeAt } from '../../../config/document/paths.ts';
import { trimName } from '../../../config/document/shape.ts';
import { addedViolations } from '../../../config/schema/document-validation.ts';
import type { KeyView } from '../../../config/schema/key-view.ts';
import type { SchemaPolicy } from '../../../config/schema/policy-schemas.ts';
import { checkValue } from '../../../config/schema/write-validation.ts';
import { runToCompletion } from '../../../server/state/work.ts';
import { isObject } from '../../../src/wire/json.ts';

export const property = (schema: unknown): object => ({ properties: { a: schema } });

export function policyWith(schema: object, isStandard = true, prefix = '/p/'): SchemaPolicy {
  return { prefix, schema: JSON.stringify(schema), isStandard };
}

/** The rule that the value at a path breaks on its own, or `valid`. */
export function ruleOf(policy: SchemaPolicy, path: string, value: string): string {
  return runToCompletion(checkValue(policy, `/p/${path}`, value))[0]?.rule ?? 'valid';
}

/** Values by path. One in a list has a lease. */
export type Keys = Readonly<Record<string, string | [string]>>;

export function viewOf(keys: Keys): KeyView {
  const entries = Object.entries(keys).map(
    ([path, value]) =>
      [`/p/${path}`, typeof value === 'string' ? { value } : { value: value[0], lease: 1 }] as const,
  );
  const byKey = new Map<string, { value: string }>(entries);
  return {
    get: key => byKey.get(key),
    entriesWithPrefix: prefix => entries.filter(([key]) => key.startsWith(prefix)),
  };
}

/** The violations of rules that span keys that a change adds, each as `key rule`. */
export function addedBy(policy: SchemaPolicy, before: Keys, after: Keys): string[] {
  const paths = Object.keys({ ...before, ...after }).filter(
    path => JSON.stringify(before[path]) !== JSON.stringify(after[path]),
  );
  const change = { before: viewOf(before), after: viewOf(after), keys: paths.map(path => `/p/${path}`) };
  return runToCompletion(addedViolations(policy, change)).map(({ key, rule }) => `${key} ${rule}`);
}

/** Whether a document can be written to an empty prefix as keys without outlines, with placeholders where rules need them. */
export function accepts(policy: SchemaPolicy, document: object): boolean {
  const { shape } = schemaOf(policy);
  const values = new Map<string, string>();
  let hasForbiddenEmpty = false;
  function addMembers(object: object, directory: string): void {
    for (const [name, member] of Object.entries(object)) {
      const [path, { size }] = [directory + trimName(name), values];
      if (isObject(member)) addMembers(member, `${path}/`);
      else if (member !== null)
        values.set(path, typeof member === 'string' ? member : JSON.stringify(member));
      if (values.size > size) continue;
      const treatment = shapeAt(path, shape).whenEmpty(member === null ? 'null' : 'object');
      if (treatment === 'store') values.set(path, member === null ? 'null' : '{}');
      hasForbiddenEmpty ||= treatment === 'reject';
    }
  }
  addMembers(document, '');
  const areKeysValid = [...values].every(([path, value]) => ruleOf(policy, path, value) === 'valid');
  return !hasForbiddenEmpty && areKeysValid && addedBy(policy, {}, Object.fromEntries(values)).length === 0;
}
