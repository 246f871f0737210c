/* A secret is replaced only by a secret. These rules count secrets and ignore their positions, since list items move. */

import { isCiphertext, type ValuePart } from '../../document/encrypted.ts';
import { OutlineIndex } from '../../document/outline-index.ts';
import { isSensitive, KEPT_VALUE } from '../../document/sensitive.ts';
import type { Change } from '../planning/change.ts';
import type { PlanPolicy } from '../planning/goals.ts';
import { nullsOf } from '../planning/merge-outlines.ts';
import {
  isBlankText,
  isContainer,
  isGarbled,
  isSecret,
  isStandIn,
  type Leaf,
  leavesOf,
  markedLeavesOf,
  mayBeGarbled,
  mayHoldCiphertext,
  secretsOf,
} from '../secrets.ts';
import type { SecretFinding } from './warnings.ts';

export const LIKE_JSON = /^\s*[[{]|"\s*:/;

/** A blank or a reference takes the place of a secret. */
export function* blankedSecrets({ goal, policies, writes }: Change): Iterable<SecretFinding> {
  // In a document, a null has no key.
  const texts = [...('values' in goal ? goal.values : [])].map(
    ([key, { value }]) => [key, value ?? ''] as const,
  );
  const nulls = nullsOf(new OutlineIndex(texts));
  for (const { key, before, after } of writes) {
    const [old, text] = [before?.plain ?? before?.value ?? '', nulls.has(key) ? 'null' : after?.value];
    if (typeof text !== 'string' || ('namedRemovals' in goal && goal.namedRemovals?.has(key))) continue;
    const secrets = realSecretsOf(policies, key, old);
    if (realSecretsOf(policies, key, text).length >= secrets.length) continue;
    const places = new Set(secrets.map(placeOf));
    const standInsOf = (value: string) =>
      leavesOf(key, value, leaf => isStandIn(leaf.text) && places.has(placeOf(leaf))).map(leaf => leaf.key);
    // `{}` or `[]` in place of JSON only removes its members.
    if (isStandIn(text) && !(isContainer(old) && isContainer(text)))
      yield { code: 'secret-blanked', keys: [key] };
    else if (standInsOf(text).length > standInsOf(old).length)
      yield { code: 'secret-blanked', keys: standInsOf(text) };
  }
}

/** A secret gets a text that is like the mask, or damaged ciphertext. In an editor, a mask may also have been moved. */
export function* garbledSecrets({ goal, policies, writes }: Change): Iterable<SecretFinding> {
  for (const { key, before, after } of writes.filter(write => mayBeGarbled(write.after?.value ?? ''))) {
    const hasSecret =
      mayHoldCiphertext(before?.value) || isSensitive(policies, key, before?.value, after?.value);
    if (!hasSecret && goal.kind !== 'edit') continue;
    const garbledIn = (value?: string | null) =>
      leavesOf(key, value, ({ text }) => (hasSecret ? isGarbled(text) : text.includes(KEPT_VALUE)));
    const garbled = garbledIn(after?.value);
    if (garbled.length > garbledIn(before?.plain ?? before?.value).length)
      yield { code: 'secret-garbled', keys: garbled.map(leaf => leaf.key) };
  }
}

/**
 * A JSON value loses a secret and gains a plain member, as with a misspelt name or a bare password. Encryption and masks
 * are counted apart, since a member that is only masked is stored as plain text.
 */
export function* unwrappedSecrets({ policies, writes }: Change): Iterable<SecretFinding> {
  const protections = [
    (leaf: Leaf) => leaf.isEncrypted || isCiphertext(leaf.text),
    (leaf: Leaf) => isSecret(policies, leaf),
  ];
  for (const { key, before, after } of writes) {
    const stored = before?.plain ?? before?.value ?? '';
    if (!isContainer(stored) || realSecretsOf(policies, key, stored).length === 0) continue;
    const [old, next] = [
      [...markedLeavesOf(policies, key, stored)],
      [...markedLeavesOf(policies, key, after?.value)],
    ];
    const places = new Set(old.map(placeOf));
    const gained = next.filter(leaf => !places.has(placeOf(leaf)) && !isBlankText(leaf.text));
    const isUnwrapped = protections.some(isProtected => {
      const countOf = (leaves: Leaf[]) =>
        leaves.filter(leaf => isProtected(leaf) && !isStandIn(leaf.text)).length;
      return countOf(next) < countOf(old) && !gained.every(isProtected);
    });
    if (isUnwrapped) yield { code: 'secret-unwrapped', keys: [key] };
  }
}

/** Patterns find no members in invalid JSON, so a stray comma would leave all of them plain. */
export function* secretsInInvalidJson(change: Change): Iterable<SecretFinding> {
  const writes = change.writes.filter(
    ({ after }) => LIKE_JSON.test(after?.value ?? '') && !isContainer(after?.value ?? ''),
  );
  for (const { keys } of unwrappedSecrets({ ...change, writes }))
    yield { code: 'secret-in-invalid-json', keys };
}

export function realSecretsOf(policies: readonly PlanPolicy[], key: string, value: string): ValuePart[] {
  return [...secretsOf(policies, key, value)].filter(({ text }) => !isStandIn(text));
}

/** Stays the same if a leaf only moves within a list, as when an item before it is removed. */
export function placeOf({ key }: ValuePart): string {
  return key.replace(/\/\d+(?=\/|$)/g, '/0');
}
