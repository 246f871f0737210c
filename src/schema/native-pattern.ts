/*
 * V8 compiles a regular expression during a match: for the first text, for the first two-byte text, and again once it is
 * hot. No timeout interrupts that, and V8 aborts if it runs out of stack or heap. So every match checks both first.
 */
import { allowOverrun, makeRoom } from '../document/heap-room.ts';
import { NoRoomError } from '../document/load-guard.ts';
import { type Meter, TooExpensiveError } from './work.ts';

/** Compiling repeated capturing groups takes up to a second at this depth, and 20 at five times as much. */
const MAX_REPEATED_DEPTH = 500;
/** Two bounds for the stack that Node.js 20 takes, as measured: by the depth, and by the characters and repetitions. */
const STACK_BYTES_PER_LEVEL = 700;
const STACK_BYTES_PER_CHARACTER = 95;
const STACK_BYTES_PER_REPETITION = 150;
const STACK_BYTES_PER_ARGUMENT = 8;
/** The most code for a property such as `\p{L}`, and for a dot or a negated class, which also match surrogate pairs. */
const PROPERTY_CODE_BYTES = 27_000;
const WILDCARD_CODE_BYTES = 6_000;
/** V8 unrolls repetitions into at most this many copies. */
const MAX_UNROLLED_COPIES = 6;
/** The estimate is usually far too high, so a smaller one rejects nothing. */
const MIN_CHECKED_CODE_BYTES = 16_000_000;

/**
 * Matches with JavaScript's own engine, under a timeout. It keeps no `RegExp`, whose code no account would cover. V8
 * caches that code by its source, until it has been unused for two full garbage collections.
 */
export class NativePattern {
  readonly #source: string;
  readonly #flags: string;
  readonly #isTooDeep: boolean;
  readonly #stackBytes: number;
  readonly #codeBytes: number;

  /** Throws a `SyntaxError`. */
  constructor(source: string) {
    const skeleton = skeletonOf(source);
    const depth = depthOf(skeleton);
    const repeatedDepth = Math.min(depth, countMatches(skeleton, /\)[*+?{]/g));
    const captures = countMatches(skeleton, /\((?!\?<?[:=!])/g);
    this.#source = source;
    this.#flags = flagsOf(source);
    this.#isTooDeep = repeatedDepth * Math.min(repeatedDepth, captures) > MAX_REPEATED_DEPTH ** 2;
    this.#stackBytes = Math.min(
      STACK_BYTES_PER_LEVEL * depth,
      STACK_BYTES_PER_CHARACTER * skeleton.replaceAll('(?:', '(').length +
        STACK_BYTES_PER_REPETITION * repeatedDepth,
    );
    this.#codeBytes = this.#flags === 'u' ? unicodeCodeBytesOf(source, skeleton) : 0;
  }

  /** Throws a `TooExpensiveError` or a `NoRoomError`. */
  test(text: string, meter: Meter): boolean {
    if (this.#isTooDeep || !hasFreeStack(this.#stackBytes)) throw new TooExpensiveError();
    const subject = hasRoomForCode(this.#codeBytes) ? text : asOneByteText(text);
    if (subject !== text) throw new NoRoomError('schema');
    const expression = new RegExp(this.#source, this.#flags);
    return meter.runWithTimeout(() => expression.test(subject));
  }
}

function flagsOf(source: string): string {
  try {
    return new RegExp(source, 'u').flags;
  } catch {
    // Many schemas have escapes such as `\_`, which the Unicode mode forbids.
    return new RegExp(source).flags;
  }
}

/** Replaces each escape and class by one character: a dot if it may match surrogate pairs, and otherwise a letter. */
function skeletonOf(source: string): string {
  return source.replace(/\\.|\[(?:\\.|[^\]\\])*\]/gs, part =>
    /^\[\^|\\[DSW]|\\u[{dD]|[\ud800-\udfff]/.test(part) ? '.' : 'a',
  );
}

/** How deeply groups are nested. */
function depthOf(skeleton: string): number {
  let [depth, maxDepth] = [0, 0];
  for (const character of skeleton) {
    if (character === '(') depth += 1;
    else if (character === ')') depth -= 1;
    maxDepth = Math.max(maxDepth, depth);
  }
  return maxDepth;
}

/** An upper bound for the code of the parts that can take thousands of times their length. */
function unicodeCodeBytesOf(source: string, skeleton: string): number {
  const bytes =
    PROPERTY_CODE_BYTES * countMatches(source, /\\p/gi) + WILDCARD_CODE_BYTES * countMatches(skeleton, /\./g);
  return /\+|\{\d/.test(skeleton) ? MAX_UNROLLED_COPIES * bytes : bytes;
}

function countMatches(text: string, expression: RegExp): number {
  return text.match(expression)?.length ?? 0;
}

/** The arguments of a call are put on the stack, and an overflow there is an ordinary exception. */
function hasFreeStack(bytes: number): boolean {
  try {
    return Reflect.apply(() => true, undefined, Array(Math.ceil(bytes / STACK_BYTES_PER_ARGUMENT)));
  } catch {
    return false;
  }
}

function hasRoomForCode(bytes: number): boolean {
  // `makeRoom` asks for twice its argument. Its collections also free the cached code of earlier matches.
  return makeRoom(bytes / 2) || bytes < MIN_CHECKED_CODE_BYTES || allowOverrun(bytes);
}

/** V8 needs little code for a string that it stores with one byte per character. Only Latin-1 text stays equal. */
function asOneByteText(text: string): string {
  return Buffer.from(text, 'latin1').toString('latin1');
}
