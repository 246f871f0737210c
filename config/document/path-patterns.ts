import { expandValue } from './document.ts';
import { matchesKeyPattern, reachesBelow } from './key-pattern.ts';

/** Patterns such as `db/*`, which match keys and the members of JSON values alike. */
export class PathPatterns {
  readonly patterns: readonly string[];

  constructor(patterns: readonly string[] = []) {
    this.patterns = patterns;
  }

  covers(path: string): boolean {
    return this.patterns.some(pattern => matchesKeyPattern(pattern, path));
  }

  /** Whether replacing one value by another would change a matching member. Null stands for an absent key. */
  isChangedBy(path: string, before: string | null, after: string | null): boolean {
    return this.patterns.some(pattern => {
      const [old, next] = [membersMatching(pattern, path, before), membersMatching(pattern, path, after)];
      return old.size !== next.size || [...old].some(([member, text]) => next.get(member) !== text);
    });
  }

  /** The patterns that match none of these paths, and no member of their values. */
  unmatchedIn(entries: readonly (readonly [path: string, value: string | null])[]): string[] {
    return this.patterns.filter(
      pattern =>
        !entries.some(([path]) => matchesKeyPattern(pattern, path)) &&
        !entries.some(([path, value]) => membersMatching(pattern, path, value).size > 0),
    );
  }
}

function membersMatching(pattern: string, path: string, value: string | null): Map<string, string> {
  // `expandValue` does not expand a list, but `db/*` should cover a list at `db` too.
  const isMatch = ([member, text]: [string, string]) =>
    matchesKeyPattern(pattern, member) || (/^\s*[[{]/.test(text) && reachesBelow(pattern, member));
  return new Map(value === null ? [] : [...expandValue(path, value)].filter(isMatch));
}
