/* Applies the rules for replacing a secret to inherited secrets too. */

import { isJsonObject } from '../../document/json-members.ts';
import { isOutline } from '../../document/outline.ts';
import { OutlineIndex } from '../../document/outline-index.ts';
import { parentsOf } from '../../document/paths.ts';
import type { Change } from '../planning/change.ts';
import { nullsOf } from '../planning/merge-outlines.ts';

/** Applies a rule to the stored values that a change replaces, and to the inherited ones. */
export function alsoInherited<Found>(rule: (change: Change) => Iterable<Found>): (change: Change) => Found[] {
  return change => [
    ...rule(change),
    ...(change.inherited.values.size === 0 ? [] : rule(overridesOf(change))),
  ];
}

/**
 * Restates a change as if the inherited values were stored: the `before` of each write is the value that it overrides.
 * A null, or a value in the place of an inherited section, appears as a removal of what it covers.
 */
function overridesOf(change: Change): Change {
  const { values, policies } = change.inherited;
  const outlines = change.writes.flatMap(({ key, after }) =>
    isOutline(key, after?.value) ? [[key, after?.value ?? ''] as const] : [],
  );
  const added = new Map(
    change.writes.flatMap(({ key, before, after }) => (after && !before ? [[key, after]] : [])),
  );
  const nulls = nullsOf(new OutlineIndex(outlines));
  const coversSection = (key: string) => added.has(key) && !isJsonObject(added.get(key)?.value ?? '');
  const covered = [...values].flatMap(([key, { isObject }]) =>
    !isObject && parentsOf(key).some(parent => coversSection(parent) && !values.has(parent)) ? key : [],
  );
  const keys = new Set([...added.keys(), ...[...nulls].filter(key => values.has(key)), ...covered]);
  return {
    ...change,
    policies,
    writes: [...keys].map(key => ({ key, before: values.get(key), after: added.get(key) })),
  };
}
