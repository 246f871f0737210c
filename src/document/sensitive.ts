import { expandValue } from './document.ts';
import { encryptedParts } from './encrypted.ts';
import { matchesKeyPattern, reachesBelow } from './key-pattern.ts';
import { isOutline } from './outline.ts';

interface SensitivePatterns {
  readonly prefix: string;
  readonly sensitive?: readonly string[] | undefined;
  readonly encrypt?: readonly string[] | undefined;
  /** In a namespace, the path from the policy's own prefix to `prefix`. */
  readonly base?: string | undefined;
}

/**
 * Whether a policy marks a key as sensitive or encrypted, or a member of one of these values of the key. Pass all values that are
 * shown together, since a JSON object is masked as a whole.
 */
export function isSensitive(
  policies: readonly SensitivePatterns[],
  key: string,
  ...values: readonly (string | null | undefined)[]
): boolean {
  const relevant = policies.filter(
    ({ prefix, sensitive, encrypt }) =>
      (sensitive ?? encrypt) !== undefined && (key.startsWith(prefix) || prefix.startsWith(key)),
  );
  if (relevant.length === 0) return false;
  // Unlike `sensitive`, `encrypt` also applies inside lists.
  if (values.some(value => value && encryptedParts(relevant, key, value).length > 0)) return true;
  const members = values.flatMap(value =>
    value && !isOutline(key, value) ? [...expandValue(key, value).keys()] : [],
  );
  return [key, ...members].some(name => relevant.some(policy => marksAsSensitive(policy, name)));
}

function marksAsSensitive(
  { prefix, base = '', sensitive = [], encrypt = [] }: SensitivePatterns,
  key: string,
): boolean {
  if (!key.startsWith(prefix)) return false;
  const path = base + key.slice(prefix.length);
  // The value of `db` may hold `db/password` in a format other than JSON.
  return [...sensitive, ...encrypt].some(
    pattern => matchesKeyPattern(pattern, path) || reachesBelow(pattern, path),
  );
}
