import { expandValue } from './document.ts';
import { encryptedParts } from './encrypted.ts';
import { isJsonList, isJsonObject, jsonMembersOf, MAX_MEMBER_KEY_CHARS } from './json-members.ts';
import { endsInNameOf, matchesKeyPattern, reachesBelow } from './key-pattern.ts';
import { isOutline } from './outline.ts';
import { policiesNear } from './policy-index.ts';

/** Stands in for a masked value. In any configuration file, it means that the key keeps its value. */
export const KEPT_VALUE = '(sensitive, not shown)';

interface SensitivePatterns {
  readonly prefix: string;
  readonly sensitive?: readonly string[] | undefined;
  readonly encrypt?: readonly string[] | undefined;
  /** In a namespace, the path from the policy's own prefix to `prefix`. */
  readonly base?: string | undefined;
}

/**
 * Whether a policy marks a key as sensitive or encrypted, or a member of one of these values of the key. Pass all
 * values that are shown together, since a JSON object or list is masked as a whole.
 */
export function isSensitive(
  policies: readonly SensitivePatterns[],
  key: string,
  ...values: readonly (string | null | undefined)[]
): boolean {
  const relevant = sensitivePoliciesOf(policies, key);
  if (relevant.length === 0) return false;
  if (values.some(value => value && encryptedParts(relevant, key, value).length > 0)) return true;
  const isMarked = (name: string) => relevant.some(policy => marksAsSensitive(policy, name));
  return (
    isMarked(key) ||
    values.some(
      value =>
        value &&
        !isOutline(key, value) &&
        ([...expandValue(key, value).keys()].some(isMarked) || hasMarkedItem(key, value, isMarked)),
    )
  );
}

/** Whether a pattern covers a key with everything below it, and not only one of its members. */
export function isWhollySensitive(policies: readonly SensitivePatterns[], key: string): boolean {
  return sensitivePoliciesOf(policies, key).some(policy => hasPattern(policy, key, matchesKeyPattern));
}

/** Whether a pattern ends in the key's name, so that its value is read as a string. `true` and `false` are exempt. */
export function isNamedSecret(policies: readonly SensitivePatterns[], key: string, text: string): boolean {
  if (/^\s*(?:true|false)\s*$/.test(text)) return false;
  return sensitivePoliciesOf(policies, key).some(policy => hasPattern(policy, key, endsInNameOf));
}

/** The policies whose patterns could mark a key, or a member of its value. */
export function sensitivePoliciesOf<Policy extends SensitivePatterns>(
  policies: readonly Policy[],
  key: string,
): Policy[] {
  return policiesNear(policies, key).filter(({ sensitive, encrypt }) => (sensitive ?? encrypt) !== undefined);
}

/** Searches inside lists, which `expandValue` does not. A value that is too deep to search counts as sensitive. */
function hasMarkedItem(key: string, value: string, isMarked: (name: string) => boolean): boolean {
  if (!value.includes('[') || !(isJsonList(value) || isJsonObject(value))) return false;
  let keyChars = 0;
  for (const member of jsonMembersOf(key, value)) {
    keyChars += member.key.length;
    if (keyChars > MAX_MEMBER_KEY_CHARS || isMarked(member.key)) return true;
  }
  return false;
}

/** The value of `db` may hold `db/password` in a format other than JSON. */
function marksAsSensitive(policy: SensitivePatterns, key: string): boolean {
  return hasPattern(
    policy,
    key,
    (pattern, path) => matchesKeyPattern(pattern, path) || reachesBelow(pattern, path),
  );
}

function hasPattern(
  { prefix, base = '', sensitive = [], encrypt = [] }: SensitivePatterns,
  key: string,
  matches: (pattern: string, path: string) => boolean,
): boolean {
  if (!key.startsWith(prefix)) return false;
  const path = base + key.slice(prefix.length);
  return [...sensitive, ...encrypt].some(pattern => matches(pattern, path));
}
