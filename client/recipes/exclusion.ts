import { expandValue } from '../../src/document/document.ts';
import { matchesKeyPattern, reachesBelow } from '../../src/document/key-pattern.ts';
import { localError } from '../errors.ts';
import type { ClientContext } from './context.ts';
import { type KeyRange, rangeOfKey, rangeOfPrefix } from './key-ranges.ts';

/** A range that holds keys which a pattern matches. */
export interface ExcludedRange extends KeyRange {
  /** Whether the pattern matches every key of the range. */
  readonly isExact: boolean;
}

/** The paths that a plan leaves alone, whether they are keys or members of a JSON value. */
export class Exclusion {
  readonly #patterns: readonly string[];

  constructor(patterns: readonly string[] = []) {
    if (!Array.isArray(patterns) || patterns.some(pattern => typeof pattern !== 'string'))
      throw localError('BAD_REQUEST', '"exclude" must be a list of patterns, such as ["db/*"]', {
        op: 'range',
      });
    this.#patterns = patterns;
  }

  covers(path: string): boolean {
    return this.#patterns.some(pattern => matchesKeyPattern(pattern, path));
  }

  /** Whether replacing one value by another would change an excluded member. Null stands for an absent key. */
  isChangedBy(path: string, before: string | null, after: string | null): boolean {
    return this.#patterns.some(pattern => {
      const [old, next] = [membersMatching(pattern, path, before), membersMatching(pattern, path, after)];
      return old.size !== next.size || [...old].some(([member, text]) => next.get(member) !== text);
    });
  }

  /** The patterns that match none of these paths, and no member of their values. */
  unmatchedIn(entries: readonly (readonly [path: string, value: string | null])[]): string[] {
    return this.#patterns.filter(
      pattern =>
        !entries.some(([path]) => matchesKeyPattern(pattern, path)) &&
        !entries.some(([path, value]) => membersMatching(pattern, path, value).size > 0),
    );
  }

  /** The key ranges under `base` that can contain excluded keys. */
  rangesAt(context: ClientContext, base: string): ExcludedRange[] {
    // Patterns ignore a leading slash in a path, so also cover `base/`, unless `base` already ends with a slash.
    const mayFollowSlash = !context.canonicalKey(base).endsWith('/');
    const starts = mayFollowSlash ? [base, `${base}/`] : [base];
    return this.#patterns.flatMap(pattern => {
      const [literal = '', ...rest] = pattern.replace(/^\//, '').split('*');
      const isExact = rest.every(part => part === '');
      const isName = rest.length === 0 && !literal.endsWith('/');
      return starts
        .map(start => start + literal)
        .flatMap(stem => (isName ? [rangeOfKey(stem), rangeOfPrefix(`${stem}/`)] : [rangeOfPrefix(stem)]))
        .map(range => ({ ...range, isExact }));
    });
  }
}

function membersMatching(pattern: string, path: string, value: string | null): Map<string, string> {
  // A list has no paths inside it, but `db/*` is meant to cover whatever `db` holds.
  const isMatch = ([member, text]: [string, string]) =>
    matchesKeyPattern(pattern, member) || (/^\s*[[{]/.test(text) && reachesBelow(pattern, member));
  return new Map(value === null ? [] : [...expandValue(path, value)].filter(isMatch));
}
