import { UsageError } from '../program/command-spec.ts';
import { quoteIfNeeded } from '../program/output.ts';
import { containsName, keyPrefix } from './prefix.ts';

/**
 * Parses the patterns of `--exclude` or `--sensitive`, which are relative to `prefixes`. One that repeats a prefix would
 * match nothing, and so silently leave unprotected the keys that it names.
 */
export function parsePatterns(option: string, text: string, prefixes: readonly string[]): string[] {
  const patterns = text.split(',').map(pattern => pattern.trim());
  if (patterns.includes('')) throw new UsageError(`${option} has an empty pattern`);
  for (const prefix of prefixes.filter(containsName).map(keyPrefix)) {
    const absolute = patterns.find(pattern => pattern.startsWith(prefix));
    if (absolute === undefined) continue;
    const relative = quoteIfNeeded(absolute.slice(prefix.length) || '*');
    throw new UsageError(
      `${option} is relative to ${quoteIfNeeded(prefix)}; write ${relative} instead of ${quoteIfNeeded(absolute)}`,
    );
  }
  return patterns;
}
