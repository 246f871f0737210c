/* What `plan` can find. */

import { excerpt } from '../../wire/text.ts';
import { type Describers, listKeys, quoteKey } from '../findings/phrases.ts';

/** A key that readers do not see after a change. */
export interface HiddenKey {
  readonly key: string;
  /** The key that takes precedence. */
  readonly hiddenBy: string;
}

export type SkipReason = 'withheld' | 'pinned' | 'encrypted';

type Facts =
  /** The value of `hiddenBy` takes the place of `keys` in the document. */
  | { readonly code: 'hidden'; readonly hiddenBy: string }
  /** `keys` hide others too, but are too many for a finding each. */
  | { readonly code: 'more-hidden' }
  /** The key differs from the goal, but is left alone. `path` is its name in the target. */
  | { readonly code: 'skipped'; readonly path: string; readonly reason: SkipReason }
  // promotion-rules.ts explains these codes.
  | { readonly code: 'lower-layers-uncovered' }
  | { readonly code: 'stale-properties' }
  | { readonly code: 'unlike-source' }
  // secret-rules.ts explains the remaining codes.
  | { readonly code: 'secret-lost'; readonly by: 'import' | 'copy' | 'edit' }
  | { readonly code: 'secret-exposed'; readonly into: string }
  | { readonly code: 'secret-copied'; readonly into: string }
  | { readonly code: 'secret-in-invalid-json' }
  | { readonly code: 'plain-secret'; readonly prefix: string }
  | { readonly code: 'plain-source'; readonly prefix: string }
  | { readonly code: 'foreign-ciphertext'; readonly prefix: string }
  | { readonly code: 'unrotated-ciphertext' }
  | { readonly code: 'identity-locked-out' };

export type PlanFinding = Facts & { readonly keys: readonly string[] };

const MAX_HIDING_KEYS = 5;

/** Whether a plan with this finding must not be applied. Any other finding is a warning. */
export function isRefusal({ code }: PlanFinding): boolean {
  return code === 'secret-exposed' || code === 'secret-in-invalid-json';
}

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
  hidden: ({ keys: [example = '', ...others], hiddenBy }) => {
    const keys = excerpt(example) + (others.length === 0 ? '' : ` and ${others.length} more`);
    return `${excerpt(hiddenBy)} hides ${keys} from applications that read the prefix as a document; change or remove ${excerpt(hiddenBy)}`;
  },
  'more-hidden': ({ keys }) => `other keys are hidden by ${keys.length} more`,
  skipped: ({ keys: [key = ''], reason }, audience) => {
    const name = /^[\w/.:@+-]+$/.test(key) ? key : quoteKey(key);
    if (reason === 'pinned') return `${name} is left alone, because a policy pins it`;
    if (reason === 'withheld')
      return `${name} is left alone as a whole, because an excluded member of its JSON value would change`;
    const remedy = audience === 'cli' ? ' (--include-encrypted changes it)' : '';
    return `${name} is left alone, because it is encrypted${remedy}`;
  },
  'lower-layers-uncovered': ({ keys }) =>
    `an object replaces the value of ${listKeys(keys)}, so the members that a lower layer has there will appear, although a canary did not see them; if there is such a layer, remove the unwanted members from it, or override them in the target`,
  'stale-properties': ({ keys }) =>
    `the target keeps ${listKeys(keys)}, although as properties the source has replaced that list or name; remove ${keys.length === 1 ? 'this key' : 'these keys'} from the target`,
  'unlike-source': ({ keys }) =>
    `the source and the target describe ${listKeys(keys)} differently, so the result is not what a canary saw; check it with raftline export, and import the intended members with --exact`,
  'secret-lost': ({ keys, by }, audience) => {
    const remedy = {
      import: 'to keep stored secrets, import with --keep-secrets',
      copy: `to keep a secret, ${audience === 'cli' ? 'name it in --exclude' : 'exclude its key'}`,
      edit: 'if that is a mistake, set the value again or roll it back',
    }[by];
    return `this empties or removes the ${keys.length === 1 ? 'secret' : 'secrets'} ${listKeys(keys)}; ${remedy}`;
  },
  'secret-exposed': ({ keys, into }) =>
    `the secret of ${listKeys(keys)} would be stored as plain text in ${quoteKey(into)}; keep its name, or first add the new name to the encrypted patterns of the policy`,
  'secret-copied': ({ keys, into }) =>
    `${quoteKey(into)} is plain text, but contains the secret of ${listKeys(keys)}; add it to the encrypted patterns of the policy, and change the secret`,
  'secret-in-invalid-json': ({ keys }) =>
    `the value of ${listKeys(keys)} is no longer valid JSON, so its encrypted members would be stored as plain text; correct the JSON`,
  'plain-secret': ({ keys, prefix }) =>
    `${listKeys(keys)} ${keys.length === 1 ? 'looks like a secret, but is' : 'look like secrets, but are'} stored as plain text; run raftline policy set ${quoteKey(prefix)} --encrypt with the current patterns and a matching one, and then set a new value`,
  'plain-source': ({ keys, prefix }) =>
    `${listKeys(keys)} ${keys.length === 1 ? 'is' : 'are'} stored as plain text, although the target encrypts such a key; give ${quoteKey(prefix)} the same patterns with raftline policy set --encrypt, and then set a new value`,
  'foreign-ciphertext': ({ keys, prefix }) =>
    `the ciphertext in ${listKeys(keys)} may not be for the recipients of ${quoteKey(prefix)}, whose readers would then fail to start; run raftline secrets rotate ${quoteKey(prefix)} with an identity file that has the old and the new secret key`,
  'unrotated-ciphertext': ({ keys }) =>
    `${listKeys(keys)} ${keys.length === 1 ? 'has' : 'have'} ciphertext that no policy asks for, which keeps its old recipients`,
  'identity-locked-out': ({ keys }) =>
    `this identity is not a recipient any more, so it cannot decrypt the new ${keys.length === 1 ? 'value' : 'values'} of ${listKeys(keys)}; give each reader the secret key of a current recipient, or add the old recipient with raftline policy set --recipient and rotate again with a current key`,
};
