import { createRequire } from 'node:module';
import type { RE2JS } from 're2js';
import { excerpt } from '../wire/text.ts';
import { SchemaError } from './dialect.ts';

const MAX_PATTERN_LENGTH = 512;
const MAX_PROGRAM_SIZE = 5_000;

/** A regular expression of a schema. RE2 does not backtrack, so a match takes at most `size` steps per character. */
export class Pattern {
  readonly size: number;
  readonly #source: string;
  readonly #program: RE2JS;

  /** Throws a `SchemaError` for a pattern that is invalid, too large, or needs backtracking. */
  constructor(source: unknown, location = '') {
    if (typeof source !== 'string' || source.length > MAX_PATTERN_LENGTH)
      throw new SchemaError(
        location,
        `a pattern must be a string of at most ${MAX_PATTERN_LENGTH} characters`,
      );
    const re2 = createRequire(import.meta.url)('re2js') as typeof import('re2js');
    try {
      // JSON Schema uses the syntax of JavaScript, so the extensions of RE2 are errors.
      new RegExp(source);
      this.#program = re2.RE2JS.compile(re2.RE2JS.translateRegExp(source));
    } catch {
      const problem = 'is invalid, or needs lookaround, a backreference or more than 1,000 repetitions';
      throw new SchemaError(location, `the pattern ${excerpt(source)} ${problem}`);
    }
    this.#source = source;
    this.size = this.#program.programSize();
    if (this.size > MAX_PROGRAM_SIZE)
      throw new SchemaError(
        location,
        `the pattern ${excerpt(source)} is too large; use "maxLength" to limit a length`,
      );
  }

  test(text: string): boolean {
    // Unlike `test` of the library, a matcher retains no cache of states.
    return this.#program.matcher(text).find();
  }

  /** Ajv identifies a pattern by this string. */
  toString(): string {
    return this.#source;
  }
}
