import { matchesKeyPattern } from './key-pattern.ts';

interface SensitivePatterns {
  readonly prefix: string;
  readonly sensitive?: readonly string[] | undefined;
}

/** Whether any policy marks the values of a key as sensitive. Its patterns are relative to its prefix. */
export function isSensitive(policies: Iterable<SensitivePatterns>, key: string): boolean {
  for (const { prefix, sensitive = [] } of policies) {
    if (!key.startsWith(prefix)) continue;
    const path = key.slice(prefix.length);
    if (sensitive.some(pattern => matchesKeyPattern(pattern, path) || isBelow(pattern, path))) return true;
  }
  return false;
}

/**
 * The value of `db` may be a JSON object that contains `db/password`. Wildcards are not expanded here, or a pattern
 * that starts with one would mask every key.
 */
function isBelow(pattern: string, path: string): boolean {
  return pattern.replace(/^\//, '').startsWith(`${path.replace(/^\//, '')}/`);
}
