import { PathPatterns } from '../../config/document/path-patterns.ts';
import { type KeyRange, rangeOfKey } from '../../src/wire/key-ranges.ts';
import type { ClientContext } from '../context/context.ts';
import { localError } from '../errors.ts';
import { rangeOfPrefix } from './key-selection.ts';

/** A range that holds keys which a pattern matches. */
export interface ExcludedRange extends KeyRange {
  /** Whether the pattern matches every key of the range. */
  readonly isExact: boolean;
}

/** The paths that a plan leaves alone, whether they are keys or members of a JSON value. */
export class Exclusion extends PathPatterns {
  constructor(patterns: readonly string[] = []) {
    if (!Array.isArray(patterns) || patterns.some(pattern => typeof pattern !== 'string'))
      throw localError('BAD_REQUEST', '"exclude" must be a list of patterns, such as ["db/*"]', {
        op: 'range',
      });
    super(patterns);
  }

  /**
   * Reads a pattern such as `db.host`, which matches none of these paths as it is written, as `db/host`. That is where an
   * import stores such a property. A pattern that matches in neither form keeps its spelling.
   */
  respelledFor(entries: Parameters<PathPatterns['unmatchedIn']>[0]): Exclusion {
    const isUnmatched = (pattern: string) => new PathPatterns([pattern]).unmatchedIn(entries).length > 0;
    return new Exclusion(
      this.patterns.map(pattern => {
        const nested = pattern.replaceAll('.', '/');
        return nested !== pattern && isUnmatched(pattern) && !isUnmatched(nested) ? nested : pattern;
      }),
    );
  }

  /** The key ranges under `base` that can contain excluded keys. */
  rangesAt(context: ClientContext, base: string): ExcludedRange[] {
    // Patterns ignore a leading slash in a path, so also cover `base/`, unless `base` already ends with a slash.
    const mayFollowSlash = !context.canonicalKey(base).endsWith('/');
    const starts = mayFollowSlash ? [base, `${base}/`] : [base];
    return this.patterns.flatMap(pattern => {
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
