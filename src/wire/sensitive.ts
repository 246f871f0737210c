import { matchesKeyPattern } from './key-pattern.ts';

interface SensitivePatterns {
  readonly prefix: string;
  readonly sensitive?: readonly string[] | undefined;
}

/** Whether any policy marks the values of a key as sensitive. Its patterns are relative to its prefix. */
export function isSensitive(policies: Iterable<SensitivePatterns>, key: string): boolean {
  for (const { prefix, sensitive = [] } of policies) {
    if (!key.startsWith(prefix)) continue;
    if (sensitive.some(pattern => matchesKeyPattern(pattern, key.slice(prefix.length)))) return true;
  }
  return false;
}
