import type { RE2JS } from 're2js';
import { hasRoom } from '../../src/ports/room.ts';
import { library } from './libraries.ts';
import { NativePattern } from './native-pattern.ts';
import { countUnicodeProperties } from './pattern-compilation.ts';
import { expandedAtomsOf } from './pattern-size.ts';
import { MAX_WORK_PER_OPERATION, type Meter } from './work.ts';

/** RE2 takes too long to compile a longer pattern, and too much memory for a larger program. */
const MAX_LINEAR_LENGTH = 512;
const MAX_PROGRAM_SIZE = 5_000;
/** Compiling is the only way to learn the size. It takes this much memory per atom, and too long for more atoms. */
const COMPILATION_BYTES_PER_ATOM = 800;
const MAX_EXPANDED_ATOMS = 250_000;
const WORK_PER_COMPILATION = 5_000;
/**
 * The memory of a compiled pattern, as measured. Each Unicode property, such as `\p{L}`, has its own table of ranges.
 */
const PROGRAM_BYTES = 5_000;
const INSTRUCTION_BYTES = 200;
const UNICODE_PROPERTY_BYTES = 30_000;
/**
 * If a pattern starts with `^`, RE2 copies the ranges of a class into each instruction, for a faster match in one pass.
 * The copies are outside the heap, and can take 10 MB. This many take about 100 kB.
 */
const MAX_ONE_PASS_RANGES = 4_096;
const RANGES_PER_UNICODE_PROPERTY = 700;
const INSTRUCTIONS_PER_CAPTURE = 2;

/** The ranges of JavaScript's `\s` and `\S`. RE2 knows only the spaces of ASCII. */
const SPACES = String.raw`\t-\r\x20\xa0\u1680\u2000-\u200a\u2028\u2029\u202f\u205f\u3000\ufeff-\ufeff`;
const NON_SPACES = String.raw`\x00-\x08\x0e-\x1f!-\x9f\xa1-\u167f\u1681-\u1fff\u200b-\u2027\u202a-\u202e\u2030-\u205e\u2060-\u2fff\u3001-\ufefe\uff00-\x{10ffff}`;
const RANGES: Readonly<Record<string, string>> = { '\\s': SPACES, '\\S': NON_SPACES };
/** The RE2 equivalents of JavaScript's syntax, outside a character class. */
const TRANSLATIONS: Readonly<Record<string, string>> = {
  '\\s': `[${SPACES}]`,
  '\\S': `[${NON_SPACES}]`,
  '.': String.raw`[^\n\r\u2028\u2029]`,
  '[^]': String.raw`[\x00-\x{10ffff}]`,
  '[]': String.raw`[^\x00-\x{10ffff}]`,
};
/** An escape, a character class, which may contain POSIX classes, or a dot. */
const TOKEN = /\\.|\[(?:\\.|\[:\^?[a-z]+:\]|[^\]\\])*\]|\./gs;

interface LinearProgram {
  readonly expression: RE2JS;
  /** The instructions of the pattern as it was written. */
  readonly size: number;
}

/**
 * A regular expression of a schema, with the meaning that it has in JavaScript. RE2 matches it in linear time. What
 * RE2 cannot do, such as lookaround, is left to JavaScript's own engine, under a timeout.
 */
export class Pattern {
  readonly source: string;
  readonly #native: NativePattern;
  /** Null if RE2 cannot match the pattern; undefined unless it is compiled. */
  #linear: LinearProgram | null | undefined;

  /** Throws a `SyntaxError`. */
  constructor(source: string) {
    this.source = source;
    this.#native = new NativePattern(source);
  }

  /** Throws a `TooExpensiveError`. */
  test(text: string, meter: Meter): boolean {
    if (this.#linear === undefined) this.#linear = this.#compile(meter);
    const work = (this.#linear?.size ?? Number.POSITIVE_INFINITY) * (text.length + 1);
    if (this.#linear === null || work > MAX_WORK_PER_OPERATION) return this.#native.test(text, meter);
    meter.charge(work);
    // Use a matcher, since RE2JS's own `test` would retain a cache of automaton states.
    return this.#linear.expression.matcher(text).find();
  }

  #compile(meter: Meter): LinearProgram | null {
    meter.charge(WORK_PER_COMPILATION);
    const program = compileLinear(this.source, translate(this.source));
    if (program === undefined) return null;
    const tableBytes = UNICODE_PROPERTY_BYTES * countUnicodeProperties(this.source);
    meter.parts.add(PROGRAM_BYTES + INSTRUCTION_BYTES * program.size + tableBytes, () => {
      this.#linear = undefined;
    });
    return program;
  }
}

/** Undefined if the pattern is too large, or needs backtracking. */
export function compileLinear(source: string, translated = source): LinearProgram | undefined {
  if (source.length > MAX_LINEAR_LENGTH) return undefined;
  const { RE2JS } = library('re2js');
  try {
    const text = RE2JS.translateRegExp(translated);
    const atoms = expandedAtomsOf(text);
    if (atoms > MAX_EXPANDED_ATOMS) return undefined;
    if (atoms > MAX_PROGRAM_SIZE && !hasRoom(COMPILATION_BYTES_PER_ATOM * atoms)) return undefined;
    const maxRanges = source.length + RANGES_PER_UNICODE_PROPERTY * countUnicodeProperties(source);
    // In a capture, the pattern no longer starts with `^`.
    const isCaptured = atoms * maxRanges > MAX_ONE_PASS_RANGES;
    const expression = RE2JS.compile(isCaptured ? `(${closeQuotation(text)})` : text);
    const size = expression.programSize() - (isCaptured ? INSTRUCTIONS_PER_CAPTURE : 0);
    return size <= MAX_PROGRAM_SIZE ? { expression, size } : undefined;
  } catch {
    return undefined;
  }
}

/** For RE2, a `\Q` without `\E` quotes everything after it. */
function closeQuotation(text: string): string {
  return text.replace(/\\Q.*?\\E|\\[^Q]/gs, '').includes('\\Q') ? `${text}\\E` : text;
}

function translate(source: string): string {
  return source.replace(
    TOKEN,
    token => TRANSLATIONS[token] ?? token.replace(/\\./gs, escaped => RANGES[escaped] ?? escaped),
  );
}
