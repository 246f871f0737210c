/*
 * V8 compiles a regular expression during a match: for the first text, for the first two-byte text, and again once it
 * is hot. No timeout interrupts that, and V8 aborts if it runs out of stack or heap. So every match checks both first.
 */
import { codeBytes, hasRoom } from '../../src/ports/room.ts';
import { IsolatedPattern } from './isolated-pattern.ts';
import { type Compilation, MAX_CAPTURE_RESETS, planCompilation } from './pattern-compilation.ts';
import { MAX_WORK_PER_OPERATION, type Meter } from './work.ts';

/** V8 keeps machine code in an address range that does not grow with the heap, and aborts when that range is full. */
const MAX_CODE_BYTES = 64 * 1_048_576;
const STACK_BYTES_PER_ARGUMENT = 8;
const WORK_PER_CHILD_PROCESS = 100_000;

/** A cache of compiled expressions. Their sizes are unknown, so all are dropped when V8's code could not double. */
let expressions = new WeakMap<NativePattern, RegExp>();

/** Matches with JavaScript's own engine, under a timeout. */
export class NativePattern {
  readonly #source: string;
  readonly #flags: string;
  #compilation: Compilation | undefined;
  #isolated: IsolatedPattern | undefined;

  /** Throws a `SyntaxError`. */
  constructor(source: string) {
    this.#source = source;
    this.#flags = flagsOf(source);
  }

  /** Throws a `TooExpensiveError`. */
  test(text: string, meter: Meter): boolean {
    this.#compilation ??= planCompilation(this.#source);
    const { source, captureResets, stackBytes, heapBytes } = this.#compilation;
    if (captureResets > MAX_CAPTURE_RESETS || !hasFreeStack(stackBytes) || !hasFreeHeap(heapBytes)) {
      meter.charge(Math.min(WORK_PER_CHILD_PROCESS + captureResets, MAX_WORK_PER_OPERATION));
      this.#isolated ??= new IsolatedPattern(source, this.#flags);
      return this.#isolated.test(text);
    }
    const expression = expressions.get(this) ?? new RegExp(source, this.#flags);
    expressions.set(this, expression);
    try {
      return meter.runWithTimeout(() => expression.test(text));
    } finally {
      if (codeBytes() > MAX_CODE_BYTES || !hasRoom(codeBytes())) expressions = new WeakMap();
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

function hasFreeHeap(bytes: number): boolean {
  if (bytes === 0 || hasRoom(bytes)) return true;
  expressions = new WeakMap(); // the next match may fit without them
  return false;
}

/** Probes the stack with a long argument list, since that overflow is a catchable exception. */
function hasFreeStack(bytes: number): boolean {
  try {
    return Reflect.apply(() => true, undefined, Array(Math.ceil(bytes / STACK_BYTES_PER_ARGUMENT)));
  } catch {
    return false;
  }
}
