/* Values that a change only removes or replaces may not fit in memory. A plan needs just a summary of their secrets. */
import type { PlanPolicy, StoredSecret, Version } from './planning/goals.ts';
import { isBlankText, secretsOf } from './secrets.ts';

/** A warning names only a few keys. Beyond this many secrets, a JSON value counts as one, whatever its members. */
export const MAX_LISTED_SECRETS = 10_000;

type Summary = Version & { readonly secrets: readonly StoredSecret[] };

/** Returns a function that replaces the value of a stored version by its secrets. Use one for each plan. */
export function secretSummarizer(policies: readonly PlanPolicy[]): (key: string, stored: Version) => Summary {
  let count = 0;
  return (key, { value, mod = 0 }) => {
    const secrets: StoredSecret[] = [];
    let hasText = false;
    for (const secret of storedSecretsOf(policies, key, value)) {
      hasText ||= secret.digest !== undefined;
      if (secrets.length <= MAX_LISTED_SECRETS) secrets.push(secret);
    }
    count += secrets.length;
    if (count <= MAX_LISTED_SECRETS || secrets.length <= 1) return { value: '', mod, secrets };
    const digest = hasText ? digestOf(value ?? '') : undefined;
    return { value: '', mod, secrets: [{ key, digest }] };
  };
}

export function* storedSecretsOf(
  policies: readonly PlanPolicy[],
  key: string,
  value: string | null | undefined,
): Generator<StoredSecret, void> {
  for (const leaf of secretsOf(policies, key, value))
    yield { key: leaf.key, digest: isBlankText(leaf.text) ? undefined : digestOf(leaf.text) };
}

/** A 53-bit hash. It need not be cryptographic: it is never shown, and a collision could only suppress a finding. */
export function digestOf(text: string): number {
  let [high, low] = [text.length, 0];
  for (let index = 0; index < text.length; index += 1) {
    const unit = text.charCodeAt(index);
    high = Math.imul(high ^ unit, 0x01000193);
    low = Math.imul((low ^ (low >>> 15)) + unit, 0xcc9e2d51);
  }
  return (high >>> 0) * 2 ** 21 + (low >>> 11);
}
