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
  const negation = findNegation(patterns);
  if (negation !== undefined) throw new UsageError(`${option}: ${negation}`);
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

/** Why a pattern that begins with `!` is refused. It would match only a name that begins so, and exempt nothing. */
export function findNegation(patterns: readonly string[]): string | undefined {
  const negated = patterns.find(pattern => pattern.startsWith('!'));
  if (negated === undefined) return undefined;
  const advice = 'narrow the other patterns instead, such as db/* to db/password';
  return `${quoteIfNeeded(negated)} cannot make an exception; ${advice}, or write ${quoteIfNeeded(`/${negated}`)} for a name that begins with !`;
}
