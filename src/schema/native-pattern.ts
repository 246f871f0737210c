/*
 * V8 compiles a regular expression during a match: for the first text, for the first two-byte text, and again once it is
 * hot. No timeout interrupts that, and V8 aborts if it runs out of stack or heap. So every match prepares for both.
 */
import { allowOverrun, hasRoomForCode } from '../document/heap-room.ts';
import { matchInChildProcess } from './isolated-match.ts';
import { MAX_WORK_PER_OPERATION, type Meter } from './work.ts';

/** Compiling this many can take seconds, and up to 80 MB. */
const MAX_CAPTURE_RESETS = 500_000;
/** The most code, as measured, is for a dot or a `\p{L}` that V8 unrolls six times. Most patterns take a thousandth. */
const MAX_CODE_BYTES_PER_CHARACTER = 36_000;
/** Two bounds for the stack that Node.js 20 takes, as measured: by the depth, and by the characters and repetitions. */
const STACK_BYTES_PER_LEVEL = 700;
const STACK_BYTES_PER_CHARACTER = 95;
const STACK_BYTES_PER_REPETITION = 150;
const STACK_BYTES_PER_ARGUMENT = 8;
const WORK_PER_CHILD_PROCESS = 100_000;

const ESCAPE_OR_CLASS = /\\.|\[(?:\\.|[^\]\\])*\]/gs;
const CAPTURE_START = /\((?:\?<[^=!>]+>|(?!\?))/;
/** Matches the empty text. V8 does not optimize a pattern of over 20 KiB: it neither unrolls groups nor copies code. */
const PADDING = `(?:){${'0'.repeat(20 * 1_024)}}`;
/** The start of a group that captures nothing, the end of a repeated group, or any other parenthesis or bar. */
const TOKEN = /\(\?<?[:=!]|\)[*+?{]|[()|]/g;

/** Only the measured heap shows how much code these hold, so all are dropped when it has no room for more. */
let expressions = new WeakMap<NativePattern, RegExp>();

/** Matches with JavaScript's own engine, under a timeout. */
export class NativePattern {
  readonly #source: string;
  readonly #flags: string;
  #compilation: Compilation | undefined;

  /** Throws a `SyntaxError`. */
  constructor(source: string) {
    this.#source = source;
    this.#flags = flagsOf(source);
  }

  /** Throws a `TooExpensiveError`. */
  test(text: string, meter: Meter): boolean {
    this.#compilation ??= planCompilation(this.#source);
    const { source, captureResets, stackBytes } = this.#compilation;
    if (captureResets > MAX_CAPTURE_RESETS || !hasFreeStack(stackBytes)) {
      meter.charge(Math.min(WORK_PER_CHILD_PROCESS + captureResets, MAX_WORK_PER_OPERATION));
      return matchInChildProcess(source, this.#flags, text);
    }
    // The worst case is too rare to reject a match for it, even on a node that cannot tolerate an overrun.
    allowOverrun(MAX_CODE_BYTES_PER_CHARACTER * this.#source.length);
    const expression = expressions.get(this) ?? new RegExp(source, this.#flags);
    expressions.set(this, expression);
    try {
      return meter.runWithTimeout(() => expression.test(text));
    } finally {
      if (!hasRoomForCode()) expressions = new WeakMap();
    }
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

/** What V8 is to compile, and what that costs. */
interface Compilation {
  readonly source: string;
  /** A repeated group has code that resets each capture in it. Optimizing can copy that code into each alternative. */
  readonly captureResets: number;
  readonly stackBytes: number;
}

/** Rewrites a pattern that repeats too many captures into an equivalent one with less code. */
function planCompilation(source: string): Compilation {
  const unchanged = compilationOf(source, { isOptimized: true });
  if (unchanged.captureResets <= MAX_CAPTURE_RESETS) return unchanged;
  const hasBackreference = source.match(ESCAPE_OR_CLASS)?.some(part => /^\\[1-9k]/.test(part));
  return compilationOf(hasBackreference ? source : withoutCaptures(source), { isOptimized: false });
}

function withoutCaptures(source: string): string {
  const expression = new RegExp(`(${ESCAPE_OR_CLASS.source})|${CAPTURE_START.source}`, 'gs');
  return source.replace(expression, (_, skipped: string | undefined) => skipped ?? '(?:');
}

function compilationOf(source: string, { isOptimized }: { isOptimized: boolean }): Compilation {
  const skeleton = source.replace(ESCAPE_OR_CLASS, 'a');
  const groupStarts: { captures: number; alternatives: number }[] = [];
  let [captures, alternatives, repetitions, depth, captureResets] = [0, 0, 0, 0, 0];
  for (const [token] of skeleton.matchAll(TOKEN)) {
    if (token.startsWith('(')) depth = Math.max(depth, groupStarts.push({ captures, alternatives }));
    if (token === '(') captures += 1;
    if (token === '|') alternatives += 1;
    const start = token.startsWith(')') ? groupStarts.pop() : undefined;
    if (start === undefined || token === ')') continue;
    repetitions += 1;
    const copies = isOptimized ? alternatives - start.alternatives + 1 : 1;
    captureResets += (captures - start.captures) * copies;
  }
  const stackBytes = Math.min(
    STACK_BYTES_PER_LEVEL * depth,
    STACK_BYTES_PER_CHARACTER * skeleton.replaceAll('(?:', '(').length +
      STACK_BYTES_PER_REPETITION * Math.min(depth, repetitions),
  );
  return { source: isOptimized ? source : source + PADDING, captureResets, stackBytes };
}

/** The arguments of a call are put on the stack, and an overflow there is an ordinary exception. */
function hasFreeStack(bytes: number): boolean {
  try {
    return Reflect.apply(() => true, undefined, Array(Math.ceil(bytes / STACK_BYTES_PER_ARGUMENT)));
  } catch {
    return false;
  }
}
