/* What `plan` can find. */

import { excerpt } from '../../../src/wire/text.ts';
import { type Describers, listKeys } from '../findings/phrases.ts';
import { SECRET_DESCRIBERS, type SecretFinding } from '../secrets/warnings.ts';

/** A key that readers do not see after a change. */
export interface HiddenKey {
  readonly key: string;
  /** The key that takes precedence. */
  readonly hiddenBy: string;
}

type Facts =
  /** The value of `hiddenBy` takes the place of `keys` in the document. */
  | { readonly code: 'hidden'; readonly hiddenBy: string }
  /** `keys` hide others too, but are too many for a finding each. */
  | { readonly code: 'more-hidden' }
  /** The JSON values of `keys` are left alone, because an excluded member would change. */
  | { readonly code: 'withheld' }
  /** A promotion leaves `keys` out because they are pinned, and the target has no values of its own. */
  | { readonly code: 'pin-missing' }
  /** `keys` become numbers that JSON spells differently, such as an unquoted `+4930123`. */
  | { readonly code: 'respelled-number' }
  // canary-differences.ts explains these codes.
  | { readonly code: 'lower-layers-uncovered' }
  | { readonly code: 'stale-properties' }
  | { readonly code: 'unlike-source' };

export type PlanFinding = (Facts & { readonly keys: readonly string[] }) | SecretFinding;

const MAX_HIDING_KEYS = 5;

/** One finding for each of the first keys that hide others. */
export function findingsOfHidden(hidden: readonly HiddenKey[]): PlanFinding[] {
  const groups = new Map<string, string[]>();
  for (const { key, hiddenBy } of hidden) {
    const keys = groups.get(hiddenBy) ?? [];
    groups.set(hiddenBy, keys);
    keys.push(key);
  }
  const named = [...groups].slice(0, MAX_HIDING_KEYS);
  const findings = named.map(([hiddenBy, keys]): PlanFinding => ({ code: 'hidden', keys, hiddenBy }));
  const others = [...groups.keys()].slice(MAX_HIDING_KEYS);
  return others.length === 0 ? findings : [...findings, { code: 'more-hidden', keys: others }];
}

export const PLAN_DESCRIBERS: Describers<PlanFinding> = {
  ...SECRET_DESCRIBERS,
  hidden: ({ keys: [example = '', ...others], hiddenBy }) => {
    const keys = excerpt(example) + (others.length === 0 ? '' : ` and ${others.length} more`);
    return `${excerpt(hiddenBy)} hides ${keys} from applications that read the prefix as a document; change or remove ${excerpt(hiddenBy)}`;
  },
  'more-hidden': ({ keys }) => `other keys are hidden by ${keys.length} more`,
  withheld: ({ keys }) =>
    `the JSON in ${listKeys(keys)} is left alone as a whole, because an excluded member would change; change its other members with raftline edit`,
  'pin-missing': ({ keys }) =>
    `the target lacks ${listKeys(keys)}, which its policy pins; give it a value of its own with raftline set`,
  'respelled-number': ({ keys }) =>
    `the unquoted number in ${listKeys(keys)} keeps its spelling in env and get, but not in JSON or properties, where +49 becomes 49 and 0x1F becomes 31; quote the value to keep its text, or write a plain decimal number`,
  'lower-layers-uncovered': ({ keys }) =>
    `an object replaces the value of ${listKeys(keys)}, so the members that a lower layer has there will appear, although a canary did not see them; if there is such a layer, remove the unwanted members from it, or override them in the target`,
  'stale-properties': ({ keys }) =>
    `the target keeps ${listKeys(keys)}, although as properties the source has replaced that list or name; remove ${keys.length === 1 ? 'this key' : 'these keys'} from the target`,
  'unlike-source': ({ keys }) =>
    `the source and the target describe ${listKeys(keys)} differently, so the result is not what a canary saw; check it with raftline export, and import the intended members`,
};
