/* A secret that a layer inherits counts as stored. So the rules for a replacement also see what a new key overrides. */

import { isJsonObject } from '../../document/json-members.ts';
import { isOutline } from '../../document/outline.ts';
import { OutlineIndex } from '../../document/outline-index.ts';
import { parentsOf } from '../../document/paths.ts';
import { isSensitive } from '../../document/sensitive.ts';
import type { Change } from '../planning/change.ts';
import type { Write } from '../planning/goals.ts';
import { nullsOf } from '../planning/merge-outlines.ts';
import { isStandIn } from '../secrets.ts';
import { blankedSecrets, realSecretsOf } from './replacements.ts';
import type { SecretFinding } from './warnings.ts';

/** Applies a rule to the stored values that a change replaces, and to the inherited ones. */
export function alsoInherited<Found>(rule: (change: Change) => Iterable<Found>): (change: Change) => Found[] {
  return change => [
    ...rule(change),
    ...(change.inherited.values.size === 0 ? [] : rule(overridesOf(change))),
  ];
}

/** The writes that override an inherited value, with that value as their `before`. A null has no key of its own. */
function overridesOf(change: Change): Change {
  const { values, policies } = change.inherited;
  const outlines = change.writes.flatMap(({ key, after }) =>
    isOutline(key, after?.value) ? [[key, after?.value ?? ''] as const] : [],
  );
  const written = new Map(change.writes.map(({ key, after }) => [key, after]));
  const writes = [...new Set([...written.keys(), ...nullsOf(new OutlineIndex(outlines))])].flatMap(
    (key): Write[] => (values.has(key) ? [{ key, before: values.get(key), after: written.get(key) }] : []),
  );
  return { ...change, policies, writes };
}

/**
 * An import keeps a secret by not overriding its key. That is impossible if the file has a value around the secret, such
 * as a list with a blank. A copy of the secret in that list would miss the next change of the base.
 */
export function* coveredSecrets(change: Change): Iterable<SecretFinding> {
  const { goal, inherited } = change;
  if (inherited.values.size === 0) return;
  for (const { keys } of blankedSecrets(overridesOf(change))) yield { code: 'secret-covered', keys };
  if ('isVerbatim' in goal && goal.isVerbatim) return;
  const written = new Map(change.writes.map(({ key, after }) => [key, after?.value ?? '']));
  const replacesSection = (key: string, text = written.get(key) ?? '') =>
    !isStandIn(text) && !isJsonObject(text) && !isSensitive(change.policies, key);
  for (const [key, { value, isObject }] of inherited.values)
    if (!isObject && !written.has(key) && parentsOf(key).some(parent => replacesSection(parent)))
      yield {
        code: 'secret-covered',
        keys: realSecretsOf(inherited.policies, key, value).map(part => part.key),
      };
}
